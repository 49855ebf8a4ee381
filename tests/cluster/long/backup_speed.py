"""`./dev backup-check --speed`: backup, restore and import, each beside a reference in the same
round. Backup and restore of one shard are compared with `tar | zstd` of a replica's tables, their
memory with that for a quarter of the data, and an import with `kvctl bench` on as many keys."""

import dataclasses
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import time
from typing import Callable

from backup_rig import MIB, Rig, Usage, random_rows, stored_mib
from harness import wait_for

BENCH_SECONDS = 3
IMPORT_ROWS = 300_000
IMPORT_VALUE_BYTES = 256
# Memory is compared with at least this much, because a ratio of two small growths is noise.
MEMORY_MIB_MIN = 64.0


class UnbalancedRig(Rig):
    """Splits and moves would compete with what is measured."""

    FLAGS = ("--balance", "false")


@dataclasses.dataclass(frozen=True)
class Figure:
    """A value and its reference, in each round."""

    name: str
    unit: str
    rounds: list[tuple[float, float]]
    bound: float
    at_least: bool = True

    def ratios(self) -> list[float]:
        return [value / reference for value, reference in self.rounds]

    def met(self) -> bool:
        ratio = statistics.median(self.ratios())
        return ratio >= self.bound if self.at_least else ratio <= self.bound

    def __str__(self) -> str:
        value, reference = (statistics.median(column) for column in zip(*self.rounds))
        ratios = self.ratios()
        return (f"{self.name:44}{value:9,.0f} /{reference:9,.0f} {self.unit:7}"
                f"{statistics.median(ratios):5.2f} ({min(ratios):.2f} to {max(ratios):.2f})  "
                f"{'>=' if self.at_least else '<='} {self.bound}{'' if self.met() else '  MISSED'}")


def link_tables(source: Rig, keyspace: str, tables: pathlib.Path) -> None:
    """Flushes the keyspace's shard, and hard-links the tables and blob files of one replica."""
    group, = (one["group_id"] for one in source.json("group", "list")["groups"]
              if one["keyspace"] == keyspace)
    source.kvctl("group", "snapshot", group, "--timeout", "60s")
    database = source.nodes[0].data / "groups" / group / "db"

    def linked() -> bool:
        shutil.rmtree(tables, ignore_errors=True)
        tables.mkdir()
        files = {*database.glob("*.sst"), *database.glob("*.blob")}
        try:
            for path in files:
                os.link(path, tables / path.name)
        except FileNotFoundError:
            return False
        sizes = [path.stat().st_size for path in tables.iterdir()]
        time.sleep(2)
        return (files == {*database.glob("*.sst"), *database.glob("*.blob")}
                and sizes == [path.stat().st_size for path in tables.iterdir()])

    wait_for("compactions to end", linked, 300)


def tar_seconds(tables: pathlib.Path, archive: pathlib.Path) -> float:
    """The time of `tar | zstd`. Like a backup, it reads from the disk and syncs its output."""
    for path in tables.iterdir():
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    start = time.monotonic()
    with open(archive, "wb") as output:
        with subprocess.Popen(["tar", "-C", tables, "-cf", "-", "."],
                              stdout=subprocess.PIPE) as tar:
            subprocess.run(["zstd", "-q"], stdin=tar.stdout, stdout=output, check=True)
        os.fsync(output.fileno())
    seconds = time.monotonic() - start
    assert tar.returncode == 0, "tar failed"
    archive.unlink()
    return seconds


def back_up_and_restore(source: Rig, keyspace: str, location: pathlib.Path) -> tuple[Usage, Usage]:
    backup = source.measure("backup", "create", location, "--keyspace", keyspace, "--rate", "0")
    with UnbalancedRig() as target:
        target.form(3)
        restore = target.measure("restore", location)
    shutil.rmtree(location)
    return backup, restore


def measure_copies(source: Rig, mib: int, rounds: int, scratch: pathlib.Path) -> list[Figure]:
    link_tables(source, "large", scratch / "tables")
    size = sum(path.stat().st_size for path in (scratch / "tables").iterdir()) / MIB
    print(f"{mib} MiB of values are {size:.0f} MiB of tables", flush=True)
    tars, large, small = [], [], []
    for _ in range(rounds):
        tars.append(tar_seconds(scratch / "tables", scratch / "tables.tar.zst"))
        small.append(back_up_and_restore(source, "small", scratch / "backup"))
        large.append(back_up_and_restore(source, "large", scratch / "backup"))
    memories: dict[str, Callable[[Usage], float]] = {
        "memory of kvctl": lambda usage: usage.kvctl_mib,
        "growth of a node": lambda usage: usage.node_mib}
    figures = []
    for i, name in enumerate(("backup", "restore")):
        figures.append(Figure(f"{name} / tar | zstd", "MiB/s", [
            (mib / usages[i].seconds, mib / tar) for usages, tar in zip(large, tars)], 0.5))
        for what, of in memories.items():
            figures.append(Figure(f"{name}: {what}, all / a quarter", "MiB", [
                (of(one[i]), max(of(quarter[i]), MEMORY_MIB_MIN))
                for one, quarter in zip(large, small)], 1.5, at_least=False))
    return figures


def puts_per_second(cluster: Rig, *options: str) -> float:
    with cluster.spawn("bench", "--outstanding", "256", "--duration", f"{BENCH_SECONDS}s",
                       "--value-size", IMPORT_VALUE_BYTES, "-o", "json", *options) as bench:
        return float(json.loads(cluster.finish(bench))["ops_per_s"])


def measure_foreground(source: Rig, rounds: int, scratch: pathlib.Path) -> list[Figure]:
    """Each run during a backup is compared with the mean of the runs before and after it."""
    puts_per_second(source)
    alone = puts_per_second(source)
    pairs, rates = [], []
    for number in range(2 * rounds):
        location = scratch / f"throttled{number}"
        with source.spawn("backup", "create", location, "--keyspace", "large",
                          stderr=subprocess.PIPE) as backup:
            wait_for("the first chunk", lambda: stored_mib(location))
            start, stored = time.monotonic(), stored_mib(location)
            during = puts_per_second(source)
            rates.append((stored_mib(location) - stored) / (time.monotonic() - start))
            source.assertNotEqual(backup.poll(), 0, "the backup ended too early: raise --gib")
            backup.terminate()
            source.assertIn(b"error: interrupted", backup.communicate(timeout=60)[1])
        wait_for("the backup's job to end", lambda: not source.json("job", "list")["jobs"])
        shutil.rmtree(location)
        before, alone = alone, puts_per_second(source)
        pairs.append((during, (before + alone) / 2))
    print(f"beside the puts, a backup stored {statistics.median(rates):.0f} MiB/s", flush=True)
    return [Figure("puts during a backup / without", "ops/s", pairs, 0.85)]


def measure_import(rounds: int, scratch: pathlib.Path) -> list[Figure]:
    files = {"CSV": scratch / "rows.csv", "JSON Lines": scratch / "rows.jsonl"}
    rows = list(random_rows(IMPORT_ROWS, IMPORT_VALUE_BYTES))
    files["CSV"].write_bytes(b"key,value\n" + b"".join(b"%s,%s\n" % row for row in rows))
    files["JSON Lines"].write_bytes(b"".join(b'{"key":"%s","value":"%s"}\n' % row for row in rows))
    figures = {name: Figure(f"import of {name} / batched puts", "rows/s", [], 1) for name in files}
    for _ in range(rounds):
        with UnbalancedRig() as cluster:
            cluster.form(3)
            puts = puts_per_second(cluster, "--keys", str(IMPORT_ROWS))
        for name, path in files.items():
            with UnbalancedRig() as cluster:
                cluster.form(3)
                seconds = cluster.measure("import", path).seconds
            figures[name].rounds.append((IMPORT_ROWS / seconds, puts))
    return list(figures.values())


def run(mib: int, rounds: int, scratch: pathlib.Path) -> bool:
    """Prints the figures. Returns whether all are within their bounds."""
    with UnbalancedRig() as source:
        source.form(3)
        for keyspace, size in (("large", mib), ("small", mib // 4)):
            source.kvctl("keyspace", "create", keyspace)
            source.fill(keyspace, size)
        source.wait_until_settled()
        figures = measure_copies(source, mib, rounds, scratch)
        figures += measure_foreground(source, rounds, scratch)
    figures += measure_import(rounds, scratch)
    print(f"{'medians':44}{'value':>9} /{'reference':>9}{'':8}ratio (range)         bound")
    print(*figures, sep="\n")
    return all(figure.met() for figure in figures)
