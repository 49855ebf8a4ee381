"""Tests the choice of files to lint, in small git repositories."""

import shutil
import unittest

import new_files
from scratch import ScratchTest

LEGACY = ["kv/old.cc", "kv/old.h", "tools/old.py"]


def lines(word, numbers=range(20)):
    return "".join(f"{word} {number} {word * 5}\n" for number in numbers)


class Selection(ScratchTest):
    def setUp(self):
        super().setUp()
        self.git("init", "--quiet", "--initial-branch=main")
        self.write(".gitignore", "/build/\n")
        for name in LEGACY:
            self.write(name, lines(name))
        self.commit()
        self.base = self.git("rev-parse", "HEAD").strip()

    def git(self, *arguments):
        return new_files.git(self.root, "-c", "user.name=Test", "-c", "user.email=t@example.com",
                             "-c", "commit.gpgsign=false", *arguments)

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "--quiet", "--message=change")

    def move(self, source, target, text=None):
        self.write(target, text or (self.root / source).read_text())
        (self.root / source).unlink()

    def selected(self):
        return new_files.new_files(self.root, self.base, LEGACY)

    def test_an_edited_file_stays_old(self):
        self.write("kv/old.cc", lines("rewritten"))
        self.assertEqual(self.selected(), [])

    def test_committed_staged_and_untracked_files_are_new(self):
        self.write("a.cc", lines("a"))
        self.commit()
        self.write("b.h", lines("b"))
        self.git("add", "b.h")
        self.write("tests/c d.py", lines("c"))
        status = self.git("status", "--porcelain")
        self.assertEqual(self.selected(), ["a.cc", "b.h", "tests/c d.py"])
        self.assertEqual(self.git("status", "--porcelain"), status)

    def test_ignored_deleted_and_other_files_are_left_out(self):
        self.write("gone.cc", lines("gone"))
        self.commit()
        (self.root / "gone.cc").unlink()
        self.write("build/generated.cc", lines("generated"))
        self.write("README.md", "#!/bin/sh\n")
        self.write("Dockerfile", "FROM debian\n")
        self.assertEqual(self.selected(), [])

    def test_scripts_without_a_suffix_are_found_by_their_first_line(self):
        shell = self.write("run", "#!/usr/bin/env bash\n")
        python = self.write("tool", "#!/usr/bin/python3\n")
        self.assertEqual(self.selected(), ["run", "tool"])
        self.assertIs(new_files.language_of(shell), new_files.Language.SHELL)
        self.assertIs(new_files.language_of(python), new_files.Language.PYTHON)

    def test_a_renamed_and_edited_file_is_old_before_and_after_the_commit(self):
        self.move("kv/old.cc", "kv/engine/renamed.cc", lines("kv/old.cc", range(5, 25)))
        self.assertEqual(self.selected(), [])
        self.commit()
        self.assertEqual(self.selected(), [])

    def test_moves_are_followed_through_a_complete_rewrite(self):
        self.move("kv/old.cc", "first.cc")
        self.commit()
        self.write("first.cc", lines("rewritten"))
        self.commit()
        self.move("first.cc", "second.cc")
        self.commit()
        self.assertEqual(self.selected(), [])

    def test_a_move_on_a_merged_branch_is_followed(self):
        self.git("checkout", "--quiet", "-b", "side")
        self.move("kv/old.cc", "renamed.cc")
        self.commit()
        self.git("checkout", "--quiet", "main")
        self.write("a.cc", lines("a"))
        self.commit()
        self.git("merge", "--quiet", "--no-edit", "side")
        self.assertEqual(self.selected(), ["a.cc"])

    def test_a_file_moved_and_rewritten_in_one_step_is_known_by_its_name(self):
        self.move("kv/old.cc", "kv/engine/old.cc", lines("rewritten"))
        self.commit()
        self.assertEqual(self.selected(), [])

    def test_a_copy_and_a_namesake_are_new(self):
        self.write("copy.cc", lines("kv/old.cc"))
        self.write("raft/old.h", lines("namesake"))
        self.assertEqual(self.selected(), ["copy.cc", "raft/old.h"])

    def test_a_new_file_stays_new_when_it_moves(self):
        self.write("a.cc", lines("a"))
        self.commit()
        self.move("a.cc", "b.cc")
        self.commit()
        self.assertEqual(self.selected(), ["b.cc"])

    def test_a_file_created_where_an_old_one_moved_away_is_new(self):
        self.move("kv/old.cc", "renamed.cc")
        self.commit()
        self.write("kv/old.cc", lines("successor"))
        self.assertEqual(self.selected(), ["kv/old.cc"])

    def test_a_shallow_clone_and_an_archive_select_the_same_files(self):
        self.move("kv/old.cc", "kv/engine/old.cc")
        self.write("a.cc", lines("a"))
        self.commit()
        self.git("clone", "--quiet", "--depth=1", self.root.as_uri(), "../shallow")
        self.root = self.root.with_name("shallow")
        self.write("build/generated.cc", lines("generated"))
        self.assertFalse(new_files.has_commit(self.root, self.base))
        self.assertEqual(self.selected(), ["a.cc"])
        shutil.rmtree(self.root / ".git")
        self.assertEqual(self.selected(), ["a.cc"])


class LegacyList(ScratchTest):
    @unittest.skipUnless(new_files.has_commit(new_files.ROOT, new_files.BASE_COMMIT),
                         "this checkout lacks the first release")
    def test_the_list_names_exactly_the_sources_of_the_first_release(self):
        archive = self.root.with_name("release.tar")
        new_files.git(new_files.ROOT, "archive", f"--output={archive}", new_files.BASE_COMMIT)
        shutil.unpack_archive(archive, self.root)
        self.assertEqual(new_files.LEGACY_LIST.read_text().splitlines(),
                         sorted(new_files.source_files(self.root)))


if __name__ == "__main__":
    unittest.main()
