#!/usr/bin/env python3
"""Checks that the manual is true: its examples work, and what it names and links to exists.

The `$` commands in a page's ```console blocks run in order, in one bash, against a new cluster.

- A command continues after a trailing backslash. The lines after it are its standard output,
  compared exactly except for white space at the ends of lines.
- A command must succeed, unless the next one is `echo $?`.
- `...` matches any text within a line, and any number of lines if it is a line by itself.
- An 18-digit timestamp matches any other, and so does a time like 2026-01-05 10:00:02.117Z.
- 127.0.0.1:7101 and 127.0.0.1:7201 stand for the first node's addresses, and so on.

usage: ops_manual_test.py BIN_DIRECTORY [TEST...]
"""

import functools
import os
import re
import shlex
import subprocess
import unittest

import harness
from harness import REPOSITORY

harness.start()
DOCS = sorted((REPOSITORY / "docs").glob("*.md"))
GENERATED = {"kvd.md", "kvctl.md"}
PAGES = [REPOSITORY / "README.md", *(page for page in DOCS if page.name not in GENERATED)]
NODES = {"operations.md": 4}  # Other pages get three.

FENCE = re.compile(r"^( *)```(\w*)\n(.*?)^\1```$", re.M | re.S)
VARYING = [r"\b\d{18}\b", r"\b\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}Z"]
SEPARATOR = "\x1e"


def blocks(text, language):
    """The contents of the fenced blocks in that language, without the fence's indentation."""
    return [re.sub(f"^{indent}", "", body, flags=re.M)
            for indent, name, body in FENCE.findall(text) if name == language]


def prose(text):
    return FENCE.sub("", text)


def examples(text):
    """The (command, expected output) pairs of a page."""
    found = []
    for block in blocks(text, "console"):
        before, *steps = re.split(r"^\$ ", block, flags=re.M)
        if before or not steps:
            raise AssertionError(f"a console block must start with `$ `:\n{block}")
        found += [re.fullmatch(r"((?:[^\n]*\\\n)*[^\n]*)\n(.*)", step, re.S).groups()
                  for step in steps]
    return found


def output_matches(expected, actual):
    pattern = ""
    for line in map(str.rstrip, expected.splitlines()):
        if line == "...":
            pattern += r"(?:.*\n)*"
            continue
        for part in re.split("(" + "|".join([r"\.\.\.", *VARYING]) + ")", line):
            varying = [kind for kind in VARYING if re.fullmatch(kind, part)]
            pattern += ".*" if part == "..." else varying[0] if varying else re.escape(part)
        pattern += r"\n"
    # `kvctl get` ends a value with a newline only on a terminal.
    if actual and not actual.endswith("\n"):
        actual += "\n"
    return re.fullmatch(pattern, re.sub(r"[ \t]+$", "", actual, flags=re.M)) is not None


class Examples(harness.Cluster):
    """Has one test for each page with console blocks; see below."""

    def with_real_addresses(self, text):
        for node in self.nodes:
            text = text.replace(f"127.0.0.1:{7100 + node.number}", node.address)
            text = text.replace(f"127.0.0.1:{7200 + node.number}", node.http)
        return text

    def run_in_one_shell(self, commands):
        """The (standard output, exit code) of each command, and all standard error."""
        programs = harness.program("kvctl").parent
        (self.directory / "build").mkdir()
        (self.directory / "build/bin").symlink_to(programs)
        report = f"code=$?; printf '{SEPARATOR}%d{SEPARATOR}' $code; (exit $code)"
        script = "".join(f"{command}\n{report}\n" for command in commands)
        # Unlike subprocess's timeout, timeout(1) also ends the shell's children.
        shell = subprocess.run(
            ["timeout", "120", "bash", "-o", "pipefail", "-c", self.with_real_addresses(script)],
            cwd=self.directory, stdin=subprocess.DEVNULL, capture_output=True, text=True,
            env={**os.environ, "PATH": f"{programs}:{os.environ['PATH']}",
                 "KVCTL_ENDPOINTS": self.endpoints()})
        parts = shell.stdout.split(SEPARATOR)
        return list(zip(parts[0::2], map(int, parts[1::2]))), shell.stderr

    def check_page(self, page):
        steps = examples(page.read_text())
        self.form(NODES.get(page.name, 3))
        self.healthy_status()
        commands = [command for command, _ in steps]
        results, errors = self.run_in_one_shell(commands)
        next_commands = [*commands[1:], ""]
        for (command, expected), (actual, code), following in zip(steps, results, next_commands):
            context = (f"\n{page.name}: $ {command}\n--- expected\n{expected}--- got\n{actual}\n"
                       f"--- standard error of the whole page\n{errors}")
            if following != "echo $?":
                self.assertEqual(code, 0, context)
            self.assertTrue(output_matches(self.with_real_addresses(expected), actual), context)
        self.assertEqual(len(results), len(steps), f"{page.name}: the shell ended early\n{errors}")


for each in PAGES:
    if blocks(each.read_text(), "console"):
        setattr(Examples, f"test_{each.stem.lower()}",
                lambda self, page=each: self.check_page(page))


@functools.cache
def program_output(name, *arguments):
    return subprocess.run([harness.program(name), *arguments], capture_output=True, text=True,
                          check=True, timeout=60).stdout


def invocations(script):
    """The words of each kvd and kvctl command in a shell script, from the program's name on."""
    for line in script.replace("\\\n", " ").splitlines():
        if not re.search(r"\b(kvd|kvctl)\b", line):
            continue
        lexer = shlex.shlex(line, posix=True, punctuation_chars=True)
        lexer.whitespace_split = True
        commands = [[]]
        for word in lexer:
            if word and set(word) <= set(lexer.punctuation_chars):
                commands.append([])
            elif commands[-1] or not re.match(r"\w+=", word):
                commands[-1].append(word)
        for words in filter(None, commands):
            wrapped = words[0] in ("sudo", "timeout", "docker", "docker-compose")
            names = [os.path.basename(word) for word in (words if wrapped else words[:1])]
            start = next((i for i, name in enumerate(names) if name in ("kvd", "kvctl")), None)
            if start is not None:
                yield [names[start], *words[start + 1:]]


def unknown_words(name, *words):
    """The commands and flags among `words` that the program does not have."""
    words = words[:words.index("--")] if "--" in words else words
    path, unknown = [], []
    if name == "kvctl":
        for previous, word in zip(["", *words], words):
            commands = program_output(name, "__complete", *path, "").split()
            if word in commands:
                path.append(word)
            elif commands and re.fullmatch(r"[a-z][a-z-]*", word) and previous[:1] != "-":
                unknown.append(word)
                break
        long_flags = program_output(name, "__complete", *path, "--").split()
        texts = program_output(name, "--help") + program_output(name, *path, "--help")
        known = long_flags + re.findall(r"(?<![\w-])-\w\b", texts)
    else:
        known = re.findall(r"(?<![\w-])--?[a-z][a-z-]*", program_output(name, "--help"))
    flags = [word.split("=")[0] for word in words if re.match(r"--?[a-z]", word)]
    return unknown + [flag for flag in flags if flag not in known]


def anchors(text):
    """The fragments that GitHub gives to a page's headings."""
    found = set()
    for heading in re.findall(r"^#+ (.*)$", prose(text), re.M):
        title = re.sub(r"\[([^\]]*)\]\([^)]*\)", r"\1", heading)
        slug = re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
        found.add(next(name for name in [slug, *(f"{slug}-{n + 1}" for n in range(len(found)))]
                       if name not in found))
    return found


def broken_links(page):
    text = re.sub(r"`[^`]*`", "code", prose(page.read_text()))
    for link in re.findall(r"\]\(([^)\s]+)\)", text):
        if re.match(r"[a-z]+:", link):
            continue
        path, _, fragment = link.partition("#")
        target = page.parent / path if path else page
        if not target.exists():
            yield link
        elif fragment:
            target = target / "README.md" if target.is_dir() else target
            if target.suffix == ".md" and fragment not in anchors(target.read_text()):
                yield link


def markdown_files():
    if not (REPOSITORY / ".git").exists():  # an unpacked archive
        return [page for page in REPOSITORY.rglob("*.md")
                if not page.relative_to(REPOSITORY).parts[0].startswith(("build", "."))]
    names = subprocess.run(["git", "ls-files", "*.md"], cwd=REPOSITORY, capture_output=True,
                           text=True, check=True).stdout.splitlines()
    return [REPOSITORY / name for name in names if (REPOSITORY / name).exists()]


class References(harness.Cluster):
    maxDiff = None

    def test_commands_and_flags_exist(self):
        named = []
        for page in PAGES:
            text = page.read_text()
            spans = re.findall(r"`([^`]*)`", prose(text))
            inline = [" ".join(span.split()) for span in spans if re.match(r"(kvd|kvctl)\s", span)]
            for script in blocks(text, "sh") + inline:
                named += [(page.name, words) for words in invocations(script)]
        self.assertTrue(named)
        self.assertEqual([f"{page}: {shlex.join(words)}: no {word}"
                          for page, words in named for word in unknown_words(*words)], [])

    def test_links_resolve(self):
        pages = markdown_files()
        self.assertIn(REPOSITORY / "README.md", pages)
        self.assertEqual([f"{page.relative_to(REPOSITORY)}: {link}"
                          for page in pages for link in broken_links(page)], [])

    def test_the_index_lists_every_page(self):
        rows = re.findall(r"^\|.*", (REPOSITORY / "docs/README.md").read_text(), re.M)
        listed = re.findall(r"\]\(([^)]+)\)", "\n".join(rows))
        self.assertEqual(sorted([*listed, "README.md"]), [page.name for page in DOCS])

    def test_the_monitoring_page_has_real_metrics_and_every_alert(self):
        text = (REPOSITORY / "docs/monitoring.md").read_text()
        self.form(1)
        self.kvctl("put", "key", "value")
        served = harness.fetch(f"http://{self.nodes[0].http}/metrics", timeout=10)[1]
        named = set(re.findall(r"`(flotilla_\w+)`", text))
        self.assertTrue(named)
        self.assertEqual(named - set(re.findall(r"^# HELP (\w+)", served, re.M)), set())
        rules = (REPOSITORY / "deploy/prometheus/alerts.yml").read_text()
        self.assertEqual(set(re.findall(r"`(Flotilla\w+)`", text)),
                         set(re.findall(r"alert: (\w+)", rules)))


class TheChecksFindMistakes(harness.Cluster):
    def page(self, text):
        page = self.directory / "page.md"
        page.write_text(text)
        return page

    def test_wrong_output(self):
        self.assertTrue(output_matches("a ... z\n...\nat 450012345678905344\n",
                                       "a b c z\n1\n2\nat 471409109636743168"))
        for expected, actual in [("a\n", "b\n"), ("a\n", "a\nb\n"), ("", "a"), ("a\n", ""),
                                 ("a...z\n", "a\nz\n"), ("450012345678905344\n", "17\n")]:
            self.assertFalse(output_matches(expected, actual), (expected, actual))

    def test_a_failing_example(self):
        run = Examples()
        run.setUp()
        self.addCleanup(run.doCleanups)
        with self.assertRaisesRegex(AssertionError, "3 != 0"):
            run.check_page(self.page("```console\n$ kvctl get missing\n```\n"))

    def test_unknown_commands_and_flags(self):
        script = ("kvctl --keyspace users shard splat 3  # comment\n"
                  "A=1 build/bin/kvd --listen x \\\n  --lisen y && kvctl put k v --ttl=1s -o json\n"
                  "docker compose exec n1 kvctl get k --ttl 1s | grep -q kvctl\n")
        self.assertEqual([unknown_words(*words) for words in invocations(script)],
                         [["splat"], ["--lisen"], [], ["--ttl"]])

    def test_broken_links(self):
        page = self.page("# A `node's` name\n[a](#a-nodes-name) [b](page.md#b) [`c`](c.md)\n"
                         "[d](https://example.org) `[e](e.md)`\n```sh\n# b\n```\n")
        self.assertEqual(list(broken_links(page)), ["page.md#b", "c.md"])


if __name__ == "__main__":
    unittest.main(verbosity=2)
