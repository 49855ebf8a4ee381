import sys; sys.path.insert(0,'/tmp/stage')
import structure,pathlib
f={str(p):p.read_text() for t in 'base raft kv shard client cmd'.split() for p in pathlib.Path(t).rglob('*') if p.suffix in('.h','.cc') and 'node_modules' not in p.parts}
print(*structure.layer_violations(f),*structure.class_violations(f),sep='\n')
print('lines',sum(t.count('\n') for t in f.values()))
for r in sorted(structure.class_fields(f),reverse=True)[:16]: print(*r)
