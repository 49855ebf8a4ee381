#!/usr/bin/env python3
"""What the Python client decides without a server: errors, retries, request ids and bad input."""

import inspect
import itertools
import pickle
import pydoc
import re
import socket
import unittest

from support import REPOSITORY, async_client, flotilla

from flotilla import Compare, Condition, Consistency, Delete, Get, Lock, Put, Retry
from flotilla import _decode, _encode, _endpoints, _retry, _sessions
from flotilla._proto import message_class
from proxy import error_status

MIB = 1 << 20


def decoded(*args, **metadata):
    status = message_class("Status", "google.rpc")(**error_status(*args, **metadata))
    return _decode.trailer_error(status.SerializeToString())


class InStepWithTheServer(unittest.TestCase):
    def test_every_reason_has_an_exported_class(self):
        table = re.findall(r'^FLOTILLA_REASON\(\w+,\s*"(\w+)",\s*\w+,\s*k(\w+),',
                           (REPOSITORY / "base/reasons.inc").read_text(), re.M)
        self.assertEqual({reason: retry.upper() for reason, retry in table},
                         {reason: kind.retry.name.replace("_", "")
                          for reason, kind in _decode.BY_REASON.items()})
        for kind in _decode.BY_REASON.values():
            self.assertIn(kind.__name__, flotilla.__all__)

    def test_limits(self):
        text = (REPOSITORY / "kv/types/limits.h").read_text().replace("'", "")
        limits = {name: int(number) << int(shift or 0)
                  for name, number, shift in re.findall(r"k(\w+)Max = (\d+)(?: << (\d+))?;", text)}
        self.assertEqual(
            [limits[name] for name in "KeyBytes ValueBytes BatchBytes BatchOps ScanRows".split()],
            [_encode.KEY_BYTES_MAX, _encode.VALUE_BYTES_MAX, _encode.BATCH_BYTES_MAX,
             _encode.BATCH_OPERATIONS_MAX, _encode.PAGE_ROWS_MAX])

    def test_version(self):
        version = re.search(r"project\(flotilla\s+VERSION\s+([\d.]+)",
                            (REPOSITORY / "CMakeLists.txt").read_text())[1]
        self.assertEqual(flotilla.__version__, version)


class Surface(unittest.TestCase):
    def test_both_clients_have_the_same_methods(self):
        def surface(kind):
            return {name: [(one.name, one.default, one.kind)
                           for one in inspect.signature(member).parameters.values()]
                    for name, member in inspect.getmembers(kind, callable) if name[0] != "_"}

        self.assertEqual(surface(flotilla.Client), surface(flotilla.AsyncClient))
        self.assertEqual(surface(flotilla.Transaction), surface(flotilla.AsyncTransaction))

    def test_help_shows_the_public_signatures(self):
        for kind in flotilla.Client, flotilla.AsyncClient, flotilla.Transaction, flotilla.HeldLock:
            self.assertNotRegex(pydoc.render_doc(kind), r"Core|\bOp\[|Pages\[")
        for method, result in ((flotilla.Client.get, "Entry | None"),
                               (flotilla.Client.scan, "Iterator[Entry]"),
                               (flotilla.Client.lock, "HeldLock"),
                               (flotilla.AsyncClient.try_lock, "AsyncHeldLock | None")):
            self.assertEqual(inspect.signature(method).return_annotation, result)


class Errors(unittest.TestCase):
    def test_future_reasons(self):
        for code, retry, kind, expected in (
                (14, "SAFE", flotilla.UnavailableError, Retry.SAFE),
                (16, "NEVER", flotilla.PermissionDeniedError, Retry.NEVER),
                (10, "RESTART_TXN", flotilla.AbortedError, Retry.RESTART_TXN),
                (99, "NEVER", flotilla.FlotillaError, Retry.NEVER),
                (14, "CHECK_OUTCOME", flotilla.OutcomeUnknownError, Retry.CHECK_OUTCOME),
                (14, "A_NEW_CLASS", flotilla.OutcomeUnknownError, Retry.CHECK_OUTCOME)):
            # Errors cross process boundaries in multiprocessing.
            error = pickle.loads(pickle.dumps(decoded("NEW", code, retry, key="value")))
            self.assertEqual((type(error), error.reason, error.retry, error.metadata, str(error)),
                             (kind, "NEW", expected, {"key": "value"}, "NEW: injected"))

    def test_a_corrupt_trailer_is_ignored(self):
        self.assertIsNone(_decode.trailer_error(b"\xff\xff"))


class Retries(unittest.TestCase):
    def final(self, effect, *failures):
        """Returns the error after (error, in doubt) pairs, when time runs out with the last."""
        attempts = _retry.RequestAttempts(effect)
        for error, in_doubt in failures[:-1]:
            attempts.failed(error, in_doubt=in_doubt, remaining=10)
        with self.assertRaises(flotilla.FlotillaError) as caught:
            attempts.failed(failures[-1][0], in_doubt=failures[-1][1], remaining=0)
        return type(caught.exception)

    def test_only_an_error_of_the_write_itself_settles_a_doubt(self):
        lost = (flotilla.UnreachableError(), True)
        settling = {kind for kind in _decode.BY_REASON.values()
                    if self.final(_retry.Effect.DEDUPLICATED, lost, (kind(), False))
                    is not flotilla.OutcomeUnknownError}
        self.assertEqual(settling, {
            flotilla.ConditionFailedError, flotilla.TxnAbortedError, flotilla.KeyTooLargeError,
            flotilla.ValueTooLargeError, flotilla.BatchTooLargeError, flotilla.BadRangeError,
            flotilla.BadRequestError, flotilla.KeyspaceNotFoundError})

    def test_only_writes_are_in_doubt(self):
        failure = (flotilla.InternalError(), True)
        self.assertIs(self.final(_retry.Effect.NONE, failure), flotilla.InternalError)
        self.assertIs(self.final(_retry.Effect.DEDUPLICATED, failure), flotilla.OutcomeUnknownError)

    def test_a_timeout_does_not_hide_its_cause(self):
        self.assertIs(self.final(_retry.Effect.DEDUPLICATED, (flotilla.NoQuorumError(), False),
                                 (flotilla.DeadlineExceededError(), False)), flotilla.NoQuorumError)

    def test_a_write_refused_at_the_servers_deadline_is_not_sent_again(self):
        for kind in (flotilla.DeadlineExceededError, flotilla.NoQuorumError):
            with self.assertRaises(kind):
                _retry.RequestAttempts(_retry.Effect.DEDUPLICATED).failed(
                    kind(), in_doubt=False, remaining=_retry.SERVER_MARGIN)

    def test_backoff_grows_and_has_jitter(self):
        for failures, ceiling in ((1, 0.01), (3, 0.04), (10_000, 0.5)):
            pauses = {_retry.backoff(failures) for _ in range(20)}
            self.assertGreater(len(pauses), 10)
            self.assertTrue(ceiling / 2 <= min(pauses) and max(pauses) <= ceiling)

    def test_a_slow_write_stays_within_the_servers_window(self):
        sessions = _sessions.Sessions()
        slow = sessions.begin_write()
        later = []
        for _ in range(_sessions.WINDOW):
            later.append(sessions.begin_write())
            sessions.end_write(later[-1])
        self.assertIs(later[-2].writer, slow.writer)
        self.assertNotEqual(later[-1].writer.client_id, slow.writer.client_id)
        self.assertEqual(slow.writer.lowest, 1)
        sessions.end_write(slow)
        self.assertEqual((slow.writer.lowest, slow.writer.finished), (_sessions.WINDOW + 1, set()))


class BadInput(unittest.TestCase):
    def test_endpoints(self):
        self.assertEqual(
            _endpoints.parse_endpoints("a:1, http://b:2/ [::1]:3,:4,a:1,unix:/s,dns:5"),
            ["a:1", "b:2", "[::1]:3", "127.0.0.1:4", "unix:/s", "dns:5"])
        for bad in ("", [], "host", "host:0", "host:65536", "::1:7101", "https://a:1", ["a:1,b:2"]):
            self.assertRaises(flotilla.BadRequestError, flotilla.Client, bad)
        for bad in (None, 7101, [("a", 1)], b"a:1"):
            self.assertRaises(TypeError, flotilla.Client, bad)

    def test_mistakes_are_found_without_a_server(self):
        big, absent = bytes(8 * MIB), Condition.absent()
        mistakes = {
            TypeError: [
                lambda c: c.put("k", 1), lambda c: c.put("k", None), lambda c: c.get(7),
                lambda c: c.put("k", "v", ttl="1s"), lambda c: c.put("k", "v", ttl=True),
                lambda c: c.put("k", "v", condition=5), lambda c: c.batch_get("key"),
                lambda c: c.put("k", "v", condition=Condition.version_is("5")),
                lambda c: c.get("k", consistency="eventual"), lambda c: c.get("k", keyspace=b"x"),
                lambda c: c.batch([("k", "v")]), lambda c: c.batch({"k": "v"}),
                lambda c: c.batch([Get("k")]), lambda c: c.increment("k", 1.5),
                lambda c: c.delete_range("a", None), lambda c: c.scan(prefix=1),
                lambda c: c.transaction(isolation=4), lambda c: c.join_session(None),
                lambda c: c.transaction().get("k", lock=True),
                lambda c: c.transaction().rollback_to("name"),
                lambda c: c.execute(compare=[absent])],
            flotilla.BadRequestError: [
                lambda c: c.get(""), lambda c: c.get("\ud800"), lambda c: c.put("k", "v", ttl=0),
                lambda c: c.get("k", timeout=-1), lambda c: c.get("k", timeout=float("nan")),
                lambda c: c.get("k", timeout=float("inf")), lambda c: c.delete_prefix(""),
                lambda c: c.get("k", consistency=Consistency.BOUNDED),
                lambda c: c.get("k", read_timestamp=1, max_staleness=1),
                lambda c: c.get("k", read_timestamp=0), lambda c: c.scan(prefix="a", end="b"),
                lambda c: c.scan(limit=-1), lambda c: c.scan(page_size=10_001),
                lambda c: c.aggregate(value_is="a", value_prefix="b"),
                lambda c: c.batch([Put("k", "v", keyspace="other")]),
                lambda c: c.execute(success=[Delete("k", absent)]),
                lambda c: c.create_keyspace("k", partitioning="ring"),
                lambda c: c.transaction(timeout=601),
                lambda c: c.transaction().get("k", nowait=True),
                lambda c: c.transaction().scan(lock=Lock.SHARE, nowait=True, skip_locked=True)],
            flotilla.KeyTooLargeError: [
                lambda c: c.get(bytes(16385)), lambda c: c.scan(start=bytes(16385))],
            flotilla.ValueTooLargeError: [
                lambda c: c.put("k", big + b"x"), lambda c: c.transaction().put("k", big + b"x")],
            flotilla.BatchTooLargeError: [
                lambda c: c.batch([Put("k", big)] * 8),
                lambda c: c.batch_get(itertools.repeat("k")),
                lambda c: c.execute(compare=[Compare("k", absent)] * 1001)],
        }
        with socket.socket() as closed_port:
            closed_port.bind(("127.0.0.1", 0))
            for make in (flotilla.Client, async_client):
                with make(f"127.0.0.1:{closed_port.getsockname()[1]}", timeout=0.1) as client:
                    for kind, calls in mistakes.items():
                        for number, call in enumerate(calls):
                            with self.subTest(make=make, kind=kind, number=number):
                                self.assertRaises(kind, call, client)


if __name__ == "__main__":
    unittest.main()
