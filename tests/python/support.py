"""Puts the client and the cluster harness on sys.path, and lets one test drive both clients."""

import asyncio
import inspect
import pathlib
import sys
import threading
import unittest

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
PROJECT = REPOSITORY / "client/python"
SOURCE = PROJECT / "src"
sys.path[:0] = [str(SOURCE), str(REPOSITORY / "tests/cluster")]

import flotilla  # noqa: E402
import harness  # noqa: E402, F401

# A timeout that a test waits out, although some requests must succeed within it, on a busy machine.
SHORT = 2.5

_LOOP = asyncio.new_event_loop()
threading.Thread(target=_LOOP.run_forever, daemon=True).start()


def run(awaitable):
    """Runs on the tests' one event loop and waits for the result."""
    async def wrapped():
        return await awaitable
    return asyncio.run_coroutine_threadsafe(wrapped(), _LOOP).result(120)


class Awaited:
    """Gives an asyncio client, or an object that it made, the interface of the blocking one."""

    def __init__(self, target):
        self.target = target

    def __getattr__(self, name):
        attribute = getattr(self.target, name)
        if not callable(attribute):
            return attribute

        def call(*args, **kwargs):
            args = [unwrapped(one) for one in args]
            kwargs = {name: unwrapped(one) for name, one in kwargs.items()}
            result = attribute(*args, **kwargs)
            if inspect.isawaitable(result):
                result = run(result)
            wrap = hasattr(result, "__anext__") or hasattr(result, "__aenter__")
            return Awaited(result) if wrap else result
        return call

    def transact(self, function, **options):
        return run(self.target.transact(
            lambda txn: asyncio.to_thread(function, Awaited(txn)), **options))

    def __iter__(self):
        return self

    def __next__(self):
        try:
            return run(self.target.__anext__())
        except StopAsyncIteration:
            raise StopIteration from None

    def __enter__(self):
        return Awaited(run(self.target.__aenter__()))

    def __exit__(self, *error):
        return run(self.target.__aexit__(*error))


def unwrapped(given):
    return given.target if isinstance(given, Awaited) else given


def async_client(*args, **options):
    return Awaited(flotilla.AsyncClient(*args, **options))


class ClientTest(unittest.TestCase):
    """A test with a client of the kind that `make` creates, and a keyspace of its own."""

    make = flotilla.Client
    cluster = None
    keyspaces = 0

    def connect(self, endpoints=None, **options):
        client = type(self).make(endpoints or self.cluster.endpoints(),
                                 **{"keyspace": self.keyspace, **options})
        self.addCleanup(client.close)
        return client

    def setUp(self):
        ClientTest.keyspaces += 1
        self.keyspace = f"test-{ClientTest.keyspaces}"
        self.client = self.connect()
        self.client.create_keyspace(self.keyspace, split_keys=["m"])
        self.contents()  # It waits for the new shards' elections, which a short timeout may not.

    def contents(self, **options):
        return {row.key.decode(): row.value.decode() for row in self.client.scan(**options)}
