"""./dev package-check: the Debian packages in a bare Debian 12 tree that boots systemd.

usage: bare_system_check.py PACKAGE_DIRECTORY

Needs root and micromamba. Only the installers see the network; the nodes run in a network namespace
of their own.
"""

import contextlib
import functools
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile

import harness
import manual
from harness import wait_for

run = functools.partial(harness.run, stdin=subprocess.DEVNULL, timeout=1800)
HOST_AUTHORITIES = os.environ.get("SSL_CERT_FILE", "/etc/ssl/certs/ca-certificates.crt")


def expect(what, found, wanted):
    if found != wanted:
        raise AssertionError(f"{what}: {found!r}, not {wanted!r}")
    print(f"  {what}", flush=True)


class Tree:
    def __init__(self, root, packages):
        self.root = root
        self.nspawn = ["systemd-nspawn", "--quiet", "--register=no", "--keep-unit", "--pipe",
                       "--setenv=DEBIAN_FRONTEND=noninteractive", f"--directory={root}"]
        run("debootstrap", "--variant=minbase", "bookworm", root)
        shutil.copytree(packages, root / "packages")

    def install(self, packages):
        run(*self.nspawn, "sh", "-ec",
            f"apt-get update -qq; apt-get install -y --no-install-recommends {packages}")

    def install_toolchain(self):
        installer = harness.REPOSITORY / "scripts/install-toolchain"
        for program in (shutil.which("micromamba"), installer):
            shutil.copy(program, self.root / "usr/local/bin")
        shutil.copy(HOST_AUTHORITIES, self.root / "authorities.crt")
        run(*self.nspawn, "--setenv=MAMBA_SSL_VERIFY=/authorities.crt", "install-toolchain")

    def shell(self, script):
        """Runs the script without a network, and ends whatever it leaves running."""
        return run(*self.nspawn, "--private-network", "sh", "-ec", script)

    @contextlib.contextmanager
    def booted(self):
        """Yields a function that runs a script in the booted system."""
        container = subprocess.Popen([*self.nspawn, "--private-network", "--boot"],
                                     stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                     stderr=subprocess.DEVNULL)
        children = pathlib.Path(f"/proc/{container.pid}/task/{container.pid}/children")

        def init():
            for pid in children.read_text().split():
                if pathlib.Path(f"/proc/{pid}/root/run/systemd/private").exists():
                    return pid
            return None

        try:
            pid = wait_for("systemd to start", init)
            yield lambda script: run("nsenter", "--target", pid, "--all", "env", "-i",
                                     "PATH=/usr/sbin:/usr/bin", "sh", "-ec", script)
        finally:
            container.send_signal(signal.SIGTERM)
            container.wait(timeout=120)


def with_dev_node(script):
    return f"cd /tmp; kvd --dev >kvd.log 2>&1 & timeout 60 sh -c 'until kvctl get x; " \
           f"[ $? = 3 ]; do sleep 0.2; done' >/dev/null 2>&1; {script}"


def check_programs(tree):
    tree.install("/packages/flotilla_*.deb")
    expect("a key is put and read with nothing installed but the package",
           tree.shell(with_dev_node("kvctl put color blue; kvctl get color")), "ok\nblue")


def check_service(tree):
    tree.install("systemd man-db")
    main_pid = "systemctl show --property MainPID --value flotilla"
    with tree.booted() as shell:
        expect("the installation starts no node", shell(main_pid), "0\n")
        expect("the man pages are found", shell("man -w kvd kvctl"),
               "/usr/share/man/man1/kvd.1.gz\n/usr/share/man/man1/kvctl.1.gz\n")
        shell("systemctl enable --now flotilla")
        expect("the unit is of type notify",
               shell("systemctl show --property Type --value flotilla"), "notify\n")
        expect("the node serves as soon as systemctl returns", shell("kvctl put a 1"), "ok\n")
        shell("systemctl restart flotilla")
        expect("the key survives a restart", shell("kvctl get a"), "1")

        before = shell(main_pid)
        shell("echo '# edited' >>/etc/flotilla/flotilla.toml; dpkg -i /packages/flotilla_*.deb")
        expect("an upgrade does not restart the node", shell(main_pid), before)
        expect("an upgrade keeps the configuration",
               shell("tail -n 1 /etc/flotilla/flotilla.toml"), "# edited\n")

        shell("dpkg --purge flotilla")
        expect("a purge stops the node", shell(f"test -d /proc/{before.strip()} || echo gone"),
               "gone\n")
        shell("dpkg -i /packages/flotilla_*.deb; systemctl start flotilla")
        expect("a purge keeps the data", shell("kvctl get a"), "1")


def check_tarball_service(tree):
    with tree.booted() as shell:
        shell("""dpkg --purge flotilla
                 mkdir /opt/flotilla
                 tar -xzf /packages/flotilla-*.tar.gz -C /opt/flotilla --strip-components=1
                 cp -r /opt/flotilla/etc/flotilla /etc
                 systemd-sysusers /opt/flotilla/lib/sysusers.d/flotilla.conf
                 cp /opt/flotilla/lib/systemd/system/flotilla.service /etc/systemd/system
                 systemctl daemon-reload
                 systemctl start flotilla""")
        expect("the tarball's unit serves the same data",
               shell("/opt/flotilla/bin/kvctl get a"), "1")


def check_library(tree):
    tree.install("/packages/libflotilla-dev_*.deb binutils libc6-dev make")
    tree.install_toolchain()
    manual.write_project(tree.root / "project", manual.FIND_PACKAGE)
    tree.shell("cmake -S /project -B /project/build; cmake --build /project/build")
    expect("the manual's C++ program builds and runs",
           tree.shell(with_dev_node("/project/build/app 127.0.0.1:7101")), manual.OUTPUT)


def check_python_client(tree):
    tree.install("/packages/python3-flotilla_*.deb")
    program = "import flotilla; print(flotilla.Client('127.0.0.1:7101').increment('visits'))"
    expect("the Python client runs", tree.shell(with_dev_node(f'python3 -c "{program}"')), "1\n")


def run_checks(make_tree, *checks):
    """`make_tree` takes a new path. Exits at the first failure."""
    with tempfile.TemporaryDirectory(prefix="flotilla-tree-") as directory:
        tree = make_tree(pathlib.Path(directory) / "root")
        try:
            for check in checks:
                check(tree)
        except AssertionError as failure:
            sys.exit(f"FAILED: {failure}")
    print("PASSED")


def main():
    print("creating a bare Debian 12 tree", flush=True)
    run_checks(lambda root: Tree(root, pathlib.Path(sys.argv[1])),
               check_programs, check_service, check_python_client, check_library,
               check_tarball_service)


if __name__ == "__main__":
    main()
