#!/usr/bin/env python3
"""Backs up a loaded cluster of three nodes while one is killed, and restores it into five.

Exits non-zero unless the restored data has the same hash as a snapshot at the backup's timestamp.
It needs free space of about five times the data in the temporary directory.
"""

import argparse
import contextlib
import pathlib
import subprocess
import sys
import tempfile
import time
from typing import Iterator

import backup_speed
import harness
from backup_rig import STEP_SECONDS_MAX, Rig, stored_mib
from harness import Writer, wait_for


@contextlib.contextmanager
def step(name: str) -> Iterator[None]:
    start = time.monotonic()
    yield
    print(f"{time.monotonic() - start:6.1f} s  {name}", flush=True)


def back_up_through_a_kill(source: Rig, location: pathlib.Path, mib: int) -> str:
    """Kills the node that drives the backup after about a fifth. Returns the timestamp."""
    writer = Writer(source.shell())
    try:
        with source.spawn("bench", "--outstanding", "16", "--duration", "1h") as bench:
            writer.wait_for_more(100)
            with source.spawn("backup", "create", location, stderr=subprocess.PIPE) as backup:
                wait_for("a part of the backup",
                         lambda: backup.poll() is not None or stored_mib(location) > mib / 10,
                         STEP_SECONDS_MAX)
                source.assertIsNone(backup.poll(), "the backup ended before the kill")
                source.nodes[0].end()
                output, messages = backup.communicate(timeout=STEP_SECONDS_MAX)
            source.assertEqual(backup.returncode, 0, messages.decode())
            source.assertIn(b"resuming job", messages, "the killed node did not drive the backup")
            source.assertIsNone(bench.poll(), "the load ended before the backup")
            writer.wait_for_more(100)
    finally:
        writer.stop()
    source.check_writers(writer)
    return output.decode().strip()


def check(mib: int, location: pathlib.Path) -> bool:
    with Rig() as source:
        source.form(3)
        source.kvctl("keyspace", "alter", "default", "--retention", "24h")
        with step(f"imported {mib} MiB into three nodes"):
            source.fill("default", mib)
        # The kill must leave every shard a majority that is up to date.
        with step("all replicas have caught up"):
            source.wait_until_settled()
        snapshots = sum(node.log().count("sending a snapshot") for node in source.nodes)
        print(f"{'':10}{snapshots} Raft snapshots were needed", flush=True)
        with step("backed up under load, with one node killed"):
            timestamp = back_up_through_a_kill(source, location, mib)
        with step("hashed the source at the backup's timestamp"):
            expected = source.digest("--at", timestamp)
    with Rig() as target:
        target.form(5)
        with step("restored into five nodes"):
            target.measure("restore", location)
        with step("hashed the restored cluster"):
            restored = target.digest()
    for name, (rows, digest) in (("source", expected), ("restored", restored)):
        print(f"{name:9} {rows} rows, SHA-256 {digest}")
    return restored == expected and expected[0] > mib * 1024


def main() -> int:
    parser = argparse.ArgumentParser(prog="./dev backup-check", description=__doc__)
    parser.add_argument("bin", help="the directory of kvd and kvctl; ./dev passes it")
    parser.add_argument("--gib", type=float, help="the size of the data (default 5; 1 for --speed)")
    parser.add_argument("--speed", action="store_true",
                        help="measure backup, restore and import against their targets instead")
    parser.add_argument("--rounds", type=int, default=3, help="of --speed (default 3)")
    arguments = parser.parse_args()
    gib = arguments.gib if arguments.gib is not None else 1 if arguments.speed else 5
    if not 0.25 <= gib <= 1024 or arguments.rounds < 1:
        parser.error("--gib must be from 0.25 to 1024, and --rounds at least 1")
    harness.start(arguments.bin)
    with tempfile.TemporaryDirectory(prefix="flotilla-backup-") as scratch:
        if arguments.speed:
            passed = backup_speed.run(int(gib * 1024), arguments.rounds, pathlib.Path(scratch))
        else:
            passed = check(int(gib * 1024), pathlib.Path(scratch))
    print("passed" if passed else "FAILED")
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
