"""The C++ examples of docs/clients.md, as the files of a project."""

import re

from harness import REPOSITORY


def blocks(language):
    text = (REPOSITORY / "docs/clients.md").read_text()
    return re.findall(rf"^```{language}\n(.*?)^```$", text, re.M | re.S)


FIND_PACKAGE, FETCH_CONTENT = blocks("cmake")
MAIN, = blocks("cpp")
OUTPUT, = blocks("text")


def write_project(directory, cmake):
    directory.mkdir(parents=True)
    (directory / "CMakeLists.txt").write_text(cmake)
    (directory / "main.cc").write_text(MAIN)
