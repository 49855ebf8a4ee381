"""How the scripts call Clang, which parses the code that GCC compiles."""

import functools
import subprocess
from pathlib import Path

CLANG = "clang++-22"
CLANG_FORMAT = "clang-format-22"
CLANG_TIDY = "clang-tidy-22"


@functools.cache
def standard_library_flag() -> str:
    """Selects the standard library of the g++ on the PATH, instead of Debian's older one."""
    libgcc = subprocess.check_output(["g++", "-print-libgcc-file-name"], text=True).strip()
    return f"--gcc-install-dir={Path(libgcc).resolve().parent}"
