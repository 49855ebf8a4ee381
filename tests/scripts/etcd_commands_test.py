"""Each command that runs etcd's programs installs them, so it works as a machine's first."""

import subprocess
import unittest

from new_files import ROOT

# Prints the packages that a command asks for, and ends before it builds or downloads anything.
PACKAGES_OF = """
source scripts/setup.sh
source scripts/etcd.sh
install_packages() { echo "$@"; }
install_s3_server() { :; }
for name in build_programs install_kubernetes mkdir; do eval "$name() { exit; }"; done
"$1"
"""


class Packages(unittest.TestCase):
    def test_the_commands_install_what_the_shared_fixtures_start(self):
        for command in "beside_etcd", "etcd_sizes", "etcd_clients", "kubernetes":
            with self.subTest(command):
                asked = subprocess.check_output(["bash", "-ec", PACKAGES_OF, "test", command],
                                                cwd=ROOT, text=True).split()
                self.assertLessEqual({"etcd-server", "etcd-client", "iproute2"}, set(asked))


if __name__ == "__main__":
    unittest.main()
