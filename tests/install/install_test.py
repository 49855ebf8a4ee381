"""`cmake --install`, the Debian packages, and the C++ client in a project outside the checkout.

usage: install_test.py BIN_DIRECTORY
"""

import functools
import json
import os
import re
import shutil
import subprocess
import sys
import unittest

import harness
import manual
from harness import REPOSITORY

# The client must not look for these.
SERVER_PACKAGES = ("RocksDB", "GTest", "benchmark", "spdlog", "CLI11", "tomlplusplus",
                   "prometheus-cpp")
PUBLIC_HEADERS = ("admin", "client", "errors", "login", "one_shot", "options", "scanner",
                  "transaction")

run = functools.partial(harness.run, stderr=subprocess.STDOUT)


def build_directory():
    return harness.program("kvd").parents[1]


def files_in(root):
    return {str(path.relative_to(root)) for path in root.rglob("*") if path.is_file()}


class Installation(harness.Cluster):
    def install(self, prefix, *options, destination=""):
        run("cmake", "--install", build_directory(), "--prefix", prefix, *options,
            env={**os.environ, "DESTDIR": str(destination)})

    def test_the_packages_hold_what_cmake_installs(self):
        installed, unpacked = self.directory / "installed", self.directory / "unpacked"
        self.install("/usr", destination=installed)
        self.install("/usr", "--component", "python", destination=installed)
        packages = run(REPOSITORY / "deploy/debian/build-packages", build_directory(),
                       self.directory).split()
        self.assertEqual(len(packages), 3)
        for package in packages:
            run("dpkg-deb", "--extract", package, unpacked)
        files = files_in(installed)
        self.assertEqual({name.removesuffix(".gz") for name in files_in(unpacked)}, files)
        self.assertLessEqual({
            "etc/flotilla/flotilla.toml", "usr/bin/kvctl", "usr/bin/kvd",
            "usr/include/flotilla/client/client.h", "usr/include/flotilla/v1/kv.proto",
            "usr/lib/python3/dist-packages/flotilla/__init__.py",
            "usr/lib/systemd/system/flotilla.service",
            "usr/share/bash-completion/completions/kvctl", "usr/share/man/man1/kvctl.1",
            "usr/share/man/man1/kvd.1", "usr/share/zsh/vendor-completions/_kvctl"}, files)
        self.assertEqual([name for name in files if "google" in name or "internal/" in name], [])
        self.assertEqual((unpacked / "usr/lib/systemd/system/flotilla.service").read_text(),
                         (REPOSITORY / "deploy/flotilla.service").read_text())
        pages = list((installed / "usr/share/doc").rglob("*.md"))
        self.assertGreater(len(pages), 40)
        self.assertEqual([(page.name, link) for page in pages
                          for link in re.findall(r"\]\(([\w./-]+)[#)]", page.read_text())
                          if not (page.parent / link).exists()], [])
        self.assertIn("libedit2", run("dpkg-deb", "--field", packages[0], "Depends"))
        for program in ("kvd", "kvctl"):
            self.assertIn(f"{unpacked}/usr/bin/../lib/flotilla/libstdc++.so.6",
                          run("ldd", unpacked / "usr/bin" / program))

    def test_another_prefix_gets_its_own_paths_and_keeps_an_edited_configuration(self):
        prefix = self.directory / "opt"
        self.install(prefix, "--component", "runtime")
        configuration = prefix / "etc/flotilla/flotilla.toml"
        self.assertIn(f"ExecStart={prefix}/bin/kvd --config {configuration}",
                      (prefix / "lib/systemd/system/flotilla.service").read_text())
        configuration.write_text("# edited\n")
        self.install(prefix, "--component", "runtime")
        self.assertEqual(configuration.read_text(), "# edited\n")

    def check_project(self, cmake, *options):
        """Builds the manual's program with g++, and runs it."""
        project = self.directory / "project"
        build = project / "build"
        manual.write_project(project, cmake + "add_subdirectory(neighbor)\n")
        shutil.copytree(REPOSITORY / "tests/install/neighbor", project / "neighbor")
        run("cmake", "-G", "Ninja", "-S", project, "-B", build, "-DCMAKE_CXX_COMPILER=g++",
            "-DCMAKE_EXPORT_COMPILE_COMMANDS=ON", "-DCMAKE_CXX_COMPILER_LAUNCHER=ccache", *options,
            *(f"-DCMAKE_DISABLE_FIND_PACKAGE_{name}=ON" for name in SERVER_PACKAGES))
        run("cmake", "--build", build, "-j", "2",
            env={**os.environ, "CCACHE_BASEDIR": str(self.directory), "CCACHE_DEPEND": "1"})

        command, = (entry["command"].split()
                    for entry in json.loads((build / "compile_commands.json").read_text())
                    if entry["file"] == str(project / "main.cc"))
        flags = [word for word in command if word.startswith(("-W", "-f", "-O", "-g", "-std"))]
        # CMake itself scans every C++20 source for modules.
        self.assertEqual(flags, [
            "-fmodules-ts", "-fmodule-mapper=CMakeFiles/app.dir/main.cc.o.modmap",
            "-fdeps-format=p1689r5"])
        self.assertNotRegex((build / "build.ninja").read_text(), "rocksdb|gtest|spdlog|isal")

        self.form(1)
        self.assertEqual(run(build / "app", self.endpoints()), manual.OUTPUT)
        call = ("import ctypes, sys\n"
                "print(ctypes.CDLL(sys.argv[1]).CountNodes(sys.argv[2].encode()))")
        self.assertEqual(
            run(sys.executable, "-c", call, build / "neighbor/libplugin.so", self.endpoints()),
            "1\n")

    def test_find_package_after_the_installation_was_moved(self):
        self.install(self.directory / "first", "--component", "development")
        prefix = (self.directory / "first").rename(self.directory / "second")
        self.check_project(manual.FIND_PACKAGE, f"-DCMAKE_PREFIX_PATH={prefix}")

    def test_fetch_content(self):
        repository = self.directory / "repository"
        for folder in ("base", "client", "proto", "scripts/cmake"):
            shutil.copytree(REPOSITORY / folder, repository / folder)
        shutil.copy(REPOSITORY / "CMakeLists.txt", repository)
        run("git", "init", "-q", "-b", "main", repository)
        run("git", "-C", repository, "add", ".")
        run("git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@localhost",
            "commit", "-q", "-m", "The working tree")
        self.check_project(manual.FETCH_CONTENT, f"-DFLOTILLA_URL=file://{repository}")

    def test_the_installed_headers_compile_with_gcc(self):
        self.install(self.directory, "--component", "development")
        include = self.directory / "include"
        every = sorted(path.stem for path in (include / "flotilla/client").glob("*.h"))
        for names in (*([name] for name in PUBLIC_HEADERS), every):
            run("g++", "-std=c++20", "-fsyntax-only", f"-I{include}", f"-I{include}/flotilla",
                "-xc++", "-", input="".join(f'#include "client/{name}.h"\n' for name in names),
                cwd=self.directory)


if __name__ == "__main__":
    harness.start()
    unittest.main()
