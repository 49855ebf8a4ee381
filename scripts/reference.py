#!/usr/bin/env python3
"""Generates the reference of kvd and kvctl from their help (see base/help_format.h for its layout).

By default, writes docs/kvd.md and docs/kvctl.md. The output depends only on the programs' help.
"""

import argparse
import dataclasses
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

DOCS = Path(__file__).resolve().parents[1] / "docs"
PROGRAMS = ("kvd", "kvctl")
GLOBAL_OPTIONS = "Global options"
HEADING = re.compile(r"[A-Z][\w ,/-]{0,40}:")
ITEM = re.compile(r"  (?!\d+\. )(\S.*?)(?:  +(\S.*))?")  # A numbered list stays as it is.
CONTINUATION_INDENT = "    "


@dataclasses.dataclass
class Paragraph:
    text: str


@dataclasses.dataclass
class Verbatim:
    lines: list[str]


@dataclasses.dataclass
class Items:
    """Options, arguments or commands: each a term and its description."""

    rows: list[tuple[str, str]]


Block = Paragraph | Verbatim | Items


@dataclasses.dataclass
class Section:
    title: str  # Empty for the description.
    blocks: list[Block]

    def rows(self) -> list[tuple[str, str]]:
        return [row for block in self.blocks if isinstance(block, Items) for row in block.rows]

    def lists_commands(self) -> bool:
        return self.title == "Commands" or self.title.endswith(" commands")


@dataclasses.dataclass
class Page:
    """The help of a program or of one of its commands."""

    path: tuple[str, ...]
    usage: str
    sections: list[Section]
    commands: list["Page"]

    def name(self) -> str:
        return " ".join(self.path)

    def walk(self) -> Iterator["Page"]:
        yield self
        for command in self.commands:
            yield from command.walk()

    def section(self, title: str) -> Section:
        return next((one for one in self.sections if one.title == title), Section(title, []))

    def own_sections(self) -> list[Section]:
        return [one for one in self.sections if one.title != GLOBAL_OPTIONS]

    def summary(self) -> str:
        first = self.section("").blocks[0]
        assert isinstance(first, Paragraph), f"{self.name()} has no description"
        return first.text


def parse_items(lines: list[str]) -> Items | None:
    """Returns None unless each line is a term, with or without text, or continues the text."""
    rows: list[tuple[str, str]] = []
    for line in lines:
        if item := ITEM.fullmatch(line):
            rows.append((item[1], item[2] or ""))
        elif rows and line.startswith(CONTINUATION_INDENT):
            rows[-1] = (rows[-1][0], f"{rows[-1][1]} {line.strip()}".strip())
        else:
            return None
    return Items(rows) if all(text for _, text in rows) else None


def parse_blocks(title: str, lines: list[str]) -> list[Block]:
    if title == "Examples":
        # The examples end where the footer's text starts.
        end = next((i for i, line in enumerate(lines) if line[:1].strip()), len(lines))
        text = "\n".join(line[2:] for line in lines[:end]).strip("\n")
        return [Verbatim(text.split("\n")), *parse_blocks("", lines[end:])]
    blocks: list[Block] = []
    for run in re.findall(r"(?:^ .*\n)+|(?:^\S.*\n)+", "\n".join(lines) + "\n", re.MULTILINE):
        part = run.splitlines()
        if run.startswith(" "):
            blocks.append(parse_items(part) or Verbatim([line.removeprefix("  ") for line in part]))
        else:
            blocks.append(Paragraph(" ".join(part)))
    return blocks


def run_program(binaries: Path, *command: str) -> str:
    # The programs' own variables must not change what is printed.
    env = {name: value for name, value in os.environ.items()
           if not name.startswith(("FLOTILLA_", "KVCTL_"))}
    return subprocess.run([binaries / command[0], *command[1:]], env=env, check=True, timeout=60,
                          stdout=subprocess.PIPE, encoding="utf-8").stdout


def read_page(binaries: Path, *path: str) -> Page:
    """Reads the help of a program or command, and that of all commands below it."""
    first, *lines = run_program(binaries, *path, "--help").splitlines()
    if not first.startswith("Usage: "):
        raise ValueError(f"`{' '.join(path)} --help` does not use the layout of base/help_format.h")
    parts: list[tuple[str, list[str]]] = [("", [])]
    for before, line in zip([first, *lines], lines):
        if not before and HEADING.fullmatch(line):
            parts.append((line[:-1], []))
        else:
            parts[-1][1].append(line)
    sections = [Section(title, parse_blocks(title, body)) for title, body in parts]
    commands = [read_page(binaries, *path, name)
                for section in sections if section.lists_commands() for name, _ in section.rows()]
    return Page(path, first.removeprefix("Usage: "), sections, commands)


# ---- Markdown ------------------------------------------------------------------------------------


def markdown_text(text: str) -> str:
    """Escapes what is outside of `code`, and marks options and defaults as code."""
    text = re.sub(r" \[default: ([^\s\]]+)\]", r" Default: `\1`.", text)
    text = re.sub(r" \[default: ([^\]]+)\]", r" Default: \1.", text)
    text = re.sub(r" \[env: ([^\]]+)\]", r" Environment: `\1`.", text)
    parts = text.replace(" [required]", " Required.").split("`")
    for i in range(0, len(parts), 2):
        escaped = re.sub(r"([\\*<$]|(?<!\w)_|_(?!\w))", r"\\\1", parts[i])
        parts[i] = re.sub(r"(?<![\w-])(--?[a-z][a-z-]*)", r"`\1`", escaped)
    return "`".join(parts)


def markdown_block(page: Page, section: Section, block: Block) -> str:
    if isinstance(block, Paragraph):
        return markdown_text(block.text)
    if isinstance(block, Verbatim):
        language = "sh" if section.title == "Examples" else "text"
        return "\n".join([f"```{language}", *block.lines, "```"])
    kind = ("Command" if section.lists_commands() else
            "Argument" if section.title == "Arguments" else
            "Option" if block.rows[0][0].startswith("-") else "Name")
    lines = [f"| {kind} | Description |", "| --- | --- |"]
    for term, text in block.rows:
        name = f"[`{term}`](#{'-'.join([*page.path, term])})" if kind == "Command" else f"`{term}`"
        cells = (cell.replace("|", "\\|") for cell in (name, markdown_text(text)))
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


def markdown(program: Page) -> str:
    parts = []
    for page in program.walk():
        parts.append(f"{'#' * len(page.path)} {page.name()}")
        if page is program:
            parts.append("<!-- Generated from --help by scripts/reference.py. Do not edit. -->")
        for section in page.own_sections():
            if section.title and page is program:
                parts.append(f"## {section.title}")
            elif section.title not in ("", "Arguments", "Options", "Commands", "Examples"):
                parts.append(f"**{section.title}**")
            parts += [markdown_block(page, section, block) for block in section.blocks]
            if not section.title:
                parts.append(f"Usage: `{page.usage}`")
    return "\n\n".join(parts) + "\n"


# ---- man pages -----------------------------------------------------------------------------------


def roff(text: str) -> str:
    """Escapes one line, so that it prints as written and can be copied into a shell."""
    special = {"\\": r"\e", "-": r"\-", "'": r"\(aq", "`": r"\(ga", '"': r"\(dq", "~": r"\(ti",
               "^": r"\(ha"}
    escaped = "".join(special.get(c, c if c.isascii() else rf"\[u{ord(c):04X}]") for c in text)
    return rf"\&{escaped}" if escaped.startswith(".") else escaped


def roff_text(text: str) -> str:
    """Like roff(), with `code` in bold. A long list of addresses may break after a comma."""
    parts = [roff(part) for part in text.split("`")]
    marked = "".join(rf"\fB{part}\fR" if i % 2 else part for i, part in enumerate(parts))
    return re.sub(r",(?=\S)", r",\\:", marked)


def man_block(block: Block) -> list[str]:
    if isinstance(block, Paragraph):
        return [".PP", roff_text(block.text)]
    if isinstance(block, Verbatim):
        return [".PP", ".RS 4", ".nf", *map(roff, block.lines), ".fi", ".RE"]
    return [line for term, text in block.rows
            for line in (".TP", rf"\fB{roff(term)}\fR", roff_text(text))]


def man_blocks(section: Section, after_heading: bool) -> list[str]:
    lines = [line for block in section.blocks for line in man_block(block)]
    return lines[1:] if after_heading and lines[:1] == [".PP"] else lines


def man_page(program: Page) -> str:
    name = program.name()
    summary = program.summary().split(". ")[0].rstrip(".")
    lines = [r'.\" Generated from --help by scripts/reference.py. Do not edit.',
             f'.TH {name.upper()} 1 "" "Flotilla" "Flotilla Manual"', ".nh", ".ad l",
             ".SH NAME", rf"{name} \- {roff(summary[0].lower() + summary[1:])}",
             ".SH SYNOPSIS", rf"\fB{name}\fR{roff(program.usage.removeprefix(name))}"]
    for section in program.sections:
        lines += [f'.SH "{(section.title or "Description").upper()}"', *man_blocks(section, True)]
    if program.commands:
        lines.append('.SH "COMMAND REFERENCE"')
    for page in list(program.walk())[1:]:
        lines += [f'.SS "{roff(page.name())}"',
                  rf"\fB{roff(page.name())}\fR{roff(page.usage.removeprefix(page.name()))}"]
        for section in page.own_sections():
            if section.title:
                lines += [".PP", rf"\fI{roff(section.title)}:\fR"]
            lines += man_blocks(section, False)
    lines += ['.SH "SEE ALSO"', *(f".BR {other} (1)" for other in PROGRAMS if other != name)]
    return "\n".join(lines) + "\n"


# ---- completion ----------------------------------------------------------------------------------


def bash_completion(program: Page) -> str:
    """For a program without commands: completes its options, and file names otherwise."""
    options = sorted({option for section in program.sections for term, _ in section.rows()
                      if term.startswith("-") for option in re.findall(r"--[\w-]+", term)})
    name = program.name()
    listed = "".join(f"    {option}\n" for option in options)
    return f"""# {name} completion for bash. Generated from --help by scripts/reference.py.
_{name}() {{
  local options=(
{listed}  )
  local word=${{COMP_WORDS[COMP_CWORD]}}
  COMPREPLY=()
  if [[ $word == -* ]]; then
    mapfile -t COMPREPLY < <(compgen -W "${{options[*]}}" -- "$word")
  fi
}}
complete -o default -F _{name} {name}
"""


def install_files(binaries: Path, pages: dict[str, Page]) -> dict[str, str]:
    files = {f"man1/{name}.1": man_page(page) for name, page in pages.items()}
    files["bash/kvd"] = bash_completion(pages["kvd"])
    for shell, name in (("bash", "kvctl"), ("zsh", "_kvctl"), ("fish", "kvctl.fish")):
        files[f"{shell}/{name}"] = run_program(binaries, "kvctl", "completion", shell)
    return files


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, metavar="DIR",
                        help="the directory that holds kvd and kvctl")
    parser.add_argument("--docs", type=Path, default=DOCS, metavar="DIR",
                        help="the directory of the Markdown pages (default: docs/)")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--check", action="store_true",
                      help="write nothing, and fail if a Markdown page is out of date")
    mode.add_argument("--install-files", type=Path, metavar="OUTDIR",
                      help="write the man pages and completion scripts instead")
    arguments = parser.parse_args()
    binaries = arguments.bin.resolve()
    try:
        pages = {name: read_page(binaries, name) for name in PROGRAMS}
        if arguments.install_files:
            files = {arguments.install_files / name: text
                     for name, text in install_files(binaries, pages).items()}
        else:
            files = {arguments.docs / f"{name}.md": markdown(page) for name, page in pages.items()}
        if arguments.check:
            stale = [path for path, text in files.items()
                     if not path.exists() or path.read_text(encoding="utf-8") != text]
            for path in stale:
                print(f"error: {path} is out of date: run `scripts/reference.py --bin "
                      f"{arguments.bin}`", file=sys.stderr)
            return 1 if stale else 0
        for path, text in files.items():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, encoding="utf-8")
    except (OSError, ValueError, subprocess.SubprocessError) as error:
        print(f"error: cannot generate the reference: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
