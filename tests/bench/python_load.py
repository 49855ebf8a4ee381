#!/usr/bin/python3
"""usage: python_load.py SOURCE ENDPOINTS KEYSPACE SECONDS

Measures the Python client that is in the directory SOURCE, and prints calls per second as JSON.
"""

import asyncio
import concurrent.futures
import itertools
import json
import sys
import time

source, endpoints, keyspace, seconds = sys.argv[1:]
sys.path.insert(0, source)
import flotilla  # noqa: E402

VALUE = bytes(256)
OPERATIONS = {
    "put": lambda client, key: client.put(key, VALUE),
    "get": lambda client, key: client.get(key),
    "transaction": lambda client, key: client.transact(lambda txn: txn.put(key, VALUE))}
KEYS = itertools.cycle([f"key{number:06}" for number in range(10_000)])


def until(end):
    return itertools.takewhile(lambda _: time.monotonic() < end, range(10**9))


def with_threads(client, op, count):
    def work(_):
        return len([OPERATIONS[op](client, next(KEYS)) for _ in until(end)])

    end = time.monotonic() + float(seconds)
    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        return sum(pool.map(work, range(count))) / float(seconds)


async def with_tasks(op, count):
    async def work():
        return len([await OPERATIONS[op](client, next(KEYS)) for _ in until(end)])

    async with flotilla.AsyncClient(endpoints, keyspace=keyspace) as client:
        end = time.monotonic() + float(seconds)
        return sum(await asyncio.gather(*(work() for _ in range(count)))) / float(seconds)


def main():
    rates = {}
    for op in OPERATIONS:
        for name, count in ("one thread", 1), ("32 threads", 32):
            with flotilla.Client(endpoints, keyspace=keyspace) as client:
                rates[f"{op}s/s, {name}"] = with_threads(client, op, count)
        rates[f"{op}s/s, 128 tasks"] = asyncio.run(with_tasks(op, 128))
    print(json.dumps(rates))


if __name__ == "__main__":
    main()
