"""Tests the compiler launcher on a small project with a precompiled header."""

import os
import shutil
import subprocess
import unittest

from new_files import ROOT
from scratch import ScratchTest

LAUNCHER = "scripts/cmake/cached-compile"
PROJECT = """cmake_minimum_required(VERSION 4.4)
project(program CXX)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
add_executable(program main.cc)
target_precompile_headers(program PRIVATE value.h)
"""


class CachedCompile(ScratchTest):
    def run_tool(self, *command):
        return subprocess.check_output(command, cwd=self.root, text=True, timeout=120,
                                       env={**os.environ, "CCACHE_DIR": str(self.root / "cache")})

    def test_the_cache_follows_a_header_inside_the_precompiled_one(self):
        shutil.copy(ROOT / LAUNCHER, self.write(LAUNCHER, ""))
        self.write("CMakeLists.txt", PROJECT)
        self.write("main.cc", "int main() { return kValue; }\n")
        for value in 1, 2, 1:
            # ccache does not cache what depends on a file that was written just now.
            os.utime(self.write("value.h", f"constexpr int kValue = {value};\n"), (1, 1))
            self.run_tool("cmake", "-G", "Ninja", "-B", "build", "-DCMAKE_CXX_COMPILER=g++",
                          f"-DCMAKE_CXX_COMPILER_LAUNCHER={self.root / LAUNCHER}")
            self.run_tool("cmake", "--build", "build", "--clean-first")
            self.assertEqual(subprocess.call(self.root / "build/program"), value)
        self.assertIn("direct_cache_hit\t1\n", self.run_tool("ccache", "--print-stats"))


if __name__ == "__main__":
    unittest.main()
