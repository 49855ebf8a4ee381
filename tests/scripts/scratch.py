"""A test case with a temporary directory to write files to."""

import pathlib
import tempfile
import unittest


class ScratchTest(unittest.TestCase):
    def setUp(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="flotilla-"))
        self.root = pathlib.Path(directory).resolve() / "project"
        self.root.mkdir()

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path
