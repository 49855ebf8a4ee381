"""What the suite compares Flotilla with, apart from etcd: RocksDB alone, and the bare machine."""

import mmap
import multiprocessing
import os
import re
import shutil
import socket
import statistics
import time

from servers import fail, harness

MESSAGE = bytes(300)
SAMPLES = 2000


class DbBench:
    """A RocksDB database with 16-byte keys and 256-byte values, read past the page cache."""

    def __init__(self, directory, keys, cache_bytes):
        if not shutil.which("db_bench"):
            fail("db_bench is not installed", "apt-get install rocksdb-tools")
        self.command = ["db_bench", f"--db={directory}", f"--num={keys}", "--key_size=16",
                        "--value_size=256", "--compression_type=none", "--bloom_bits=10",
                        f"--cache_size={cache_bytes}", "--disable_wal=1"]
        harness.run(*self.command, "--benchmarks=fillseq,flush", timeout=3600)

    def reads_per_second(self, threads, seconds):
        output = harness.run(
            *self.command, "--benchmarks=readrandom", "--use_existing_db=1", "--use_direct_reads=1",
            f"--threads={threads}", f"--duration={max(1, round(seconds))}",
            f"--seed={time.time_ns()}", timeout=600)
        return int(re.search(r"^readrandom .* (\d+) ops/sec", output, re.M)[1])


def median_us(operation):
    times = []
    for _ in range(SAMPLES):
        began = time.perf_counter()
        operation()
        times.append(time.perf_counter() - began)
    return statistics.median(times) * 1e6


def echo(listener):
    with listener.accept()[0] as connection:
        while message := connection.recv(4096):
            connection.sendall(message)


def round_trip_us():
    """Between two processes, over TCP on loopback."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = multiprocessing.get_context("fork").Process(target=echo, args=(listener,))
        server.start()
        with socket.create_connection(listener.getsockname()) as connection:
            result = median_us(lambda: (connection.sendall(MESSAGE), connection.recv(4096)))
        server.join()
    return result


def sync_us(directory):
    """A direct write of 4 KiB over existing blocks, and fdatasync."""
    file = os.open(directory / "sync-probe", os.O_CREAT | os.O_WRONLY | os.O_DIRECT)
    try:
        with mmap.mmap(-1, 4096) as block:
            return median_us(lambda: (os.pwrite(file, block, 0), os.fdatasync(file)))
    finally:
        os.close(file)
