"""Tests the order of the optimized build's steps, with the package tools and CMake replaced."""

import lzma
import subprocess
import unittest

from new_files import ROOT
from scratch import ScratchTest

# CMake prints the profile that its flags name.
TOOLS = r"""
install_packages() { :; }
require_toolchain() { :; }
dpkg-query() { echo "rocksdb=$VERSION"; }
apt-get() { echo 'deb-src mirror bookworm main'; }
dpkg-source() { :; }
cmake() { [[ ! $* =~ -fprofile-use=([^\ ]+) ]] || cat "${BASH_REMATCH[1]}"; }
"""


class Optimize(ScratchTest):
    def test_the_profile_is_there_after_new_sources_were_fetched(self):
        self.write("scripts/libraries/kvd.profdata.xz", "").write_bytes(lzma.compress(b"counts\n"))
        for version in 1, 2:
            script = f'{TOOLS} VERSION={version}; source "$0"; optimize'
            result = subprocess.run(
                ["bash", "-euo", "pipefail", "-c", script, ROOT / "scripts/optimized.sh"],
                cwd=self.root, text=True, capture_output=True, timeout=60)
            self.assertEqual((result.returncode, result.stderr), (0, ""))
            self.assertIn(f"downloading the sources of rocksdb={version}", result.stdout)


if __name__ == "__main__":
    unittest.main()
