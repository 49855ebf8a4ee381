"""Runs an interactive program on a pseudo-terminal."""

import fcntl
import os
import pathlib
import pty
import select
import signal
import subprocess
import termios
from collections.abc import Sequence
from typing import Self

import harness

IUTF8 = 0o40000  # An input mode of Linux terminals, which termios does not name.


def take_terminal() -> None:
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)
    signal.signal(signal.SIGINT, signal.SIG_DFL)


class Terminal:
    """The pty is the program's controlling terminal, so Ctrl-C sends it SIGINT.

    With `suspend_output`, the program blocks in its first write.
    """

    def __init__(self, command: Sequence[str | pathlib.Path], home: pathlib.Path,
                 locale: str = "C", suspend_output: bool = False) -> None:
        self._descriptor, child = pty.openpty()
        # As in a real terminal, Backspace erases a whole character in canonical mode too.
        modes = termios.tcgetattr(child)
        modes[0] |= IUTF8
        termios.tcsetattr(child, termios.TCSANOW, modes)
        if suspend_output:
            termios.tcflow(child, termios.TCOOFF)
        path = f"{harness.program('kvctl').parent}:{os.environ['PATH']}"
        self.process = subprocess.Popen(
            command, stdin=child, stdout=child, stderr=child, start_new_session=True,
            env={"TERM": "dumb", "LC_ALL": locale, "HOME": str(home), "PATH": path},
            preexec_fn=take_terminal)
        os.close(child)
        self._screen = b""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        os.close(self._descriptor)

    def in_raw_mode(self) -> bool:
        return not termios.tcgetattr(self._descriptor)[3] & termios.ICANON

    def type(self, keys: str, encoding: str = "utf-8") -> None:
        os.write(self._descriptor, keys.encode(encoding))

    def read_until(self, text: str) -> str:
        """Returns the output before `text`."""
        wanted = text.encode()

        def shown() -> bool:
            if wanted not in self._screen and select.select([self._descriptor], [], [], 0)[0]:
                self._screen += os.read(self._descriptor, 65536)
            return wanted in self._screen

        harness.wait_for(f"{text!r} on the terminal", shown, seconds=30, pause=0.005)
        before, _, self._screen = self._screen.partition(wanted)
        return before.decode(errors="replace")

    def enter(self, line: str, prompt: str, encoding: str = "utf-8") -> str:
        """Types a line, and returns the output before the next prompt."""
        self.type(line + "\r", encoding)
        return self.read_until("\n" + prompt)
