"""Gives a test program its own ports, network settings and mounts."""

import ctypes
import fcntl
import socket
import struct
import subprocess

CLONE_NEWNS, CLONE_NEWNET = 0x00020000, 0x40000000
SIOCSIFFLAGS, IFF_UP = 0x8914, 1


def enter(mounts=False):
    """Enters a new network namespace, and with `mounts` a new mount namespace, if permitted."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNET | (CLONE_NEWNS if mounts else 0)) != 0:
        return False
    if mounts:
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    with socket.socket() as handle:
        fcntl.ioctl(handle, SIOCSIFFLAGS, struct.pack("16sh22x", b"lo", IFF_UP))
    return True
