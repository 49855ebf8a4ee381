#!/usr/bin/python3
"""gRPC on the etcd port, frame by frame: what client libraries send only now and then."""

import collections
import json
import os
import socket
import struct
import unittest
import urllib.parse

import h2.config
import h2.connection
import h2.events
import h2.settings
from etcd3 import etcdrpc as pb

import etcd_rig
import harness
from etcd_json import Gateway

GET = pb.RangeRequest(key=b"small")


def framed(message, compressed=0):
    payload = message if isinstance(message, bytes) else message.SerializeToString()
    return struct.pack(">BI", compressed, len(payload)) + payload


class Client:
    """One connection. It checks none of the headers that it sends."""

    def __init__(self, test, window=65_535):
        self.socket = test.enterContext(socket.create_connection(test.address.split(":"), 30))
        self.http = h2.connection.H2Connection(h2.config.H2Configuration(
            header_encoding="ascii", validate_outbound_headers=False,
            normalize_outbound_headers=False))
        self.http.initiate_connection()
        self.http.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: window})
        self.http.increment_flow_control_window(1 << 30)
        self.headers = collections.defaultdict(dict)
        self.bodies = collections.defaultdict(bytearray)
        self.ended = []

    def start(self, path, body=b"", end=True, headers=None):
        stream = self.http.get_next_available_stream_id()
        self.http.send_headers(stream, list({
            ":method": "POST", ":scheme": "http", ":authority": "node",
            ":path": path if path.startswith("/") else f"/etcdserverpb.{path}",
            "content-type": "application/grpc", **(headers or {})}.items()))
        self.http.send_data(stream, body, end_stream=end)
        return stream

    def receive_until(self, condition):
        while not condition():
            self.socket.sendall(self.http.data_to_send())
            data = self.socket.recv(1 << 16)
            if not data:
                raise ConnectionError("the node has closed the connection")
            for event in self.http.receive_data(data):
                if isinstance(event, (h2.events.ResponseReceived, h2.events.TrailersReceived)):
                    self.headers[event.stream_id].update(event.headers)
                elif isinstance(event, h2.events.DataReceived):
                    self.bodies[event.stream_id] += event.data
                elif isinstance(event, (h2.events.StreamEnded, h2.events.StreamReset)):
                    self.ended.append(event.stream_id)

    def result(self, stream):
        """The code and the text of the status."""
        self.receive_until(lambda: stream in self.ended)
        headers = self.headers[stream]
        return (int(headers.get("grpc-status", -1)),
                urllib.parse.unquote(headers.get("grpc-message", "")))

    def call(self, *arguments, **options):
        return self.result(self.start(*arguments, **options))


class Frames(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        [cls.address] = etcd_rig.start_flotilla(cls.addClassCleanup, 1).etcd_endpoints
        cls.gateway = Gateway(cls.address)
        cls.gateway.put(b"small", b"v")
        for number in range(8):
            cls.gateway.put(b"large/%d" % number, os.urandom(1 << 20))

    def watchers(self):
        page = self.gateway.fetch("/metrics")[1]
        return float(page.split("\netcd_debugging_mvcc_watcher_total ")[1].split()[0])

    def test_a_request_may_come_in_any_pieces_and_with_any_authority(self):
        client = Client(self)
        stream = client.start("KV/Range", end=False,
                              headers={":authority": "#initially=[a:2379;b:2379]"})
        for byte in framed(GET):
            client.http.send_data(stream, bytes([byte]), pad_length=3)
        self.assertEqual(client.result(stream), (0, ""))
        self.assertEqual(pb.RangeResponse.FromString(bytes(client.bodies[stream][5:])).count, 1)

    def test_a_bad_request_ends_only_its_own_call(self):
        client = Client(self)
        for code, text, method, body, headers in (
                (13, "ends before its message", "KV/Range", b"", {}),
                (13, "ends before its message", "KV/Range", framed(GET)[:-1], {}),
                (13, "ends before its message", "Watch/Watch", b"\0\0", {}),
                (13, "not a valid message", "KV/Range", framed(b"\xff"), {}),
                (13, "not a valid message", "Watch/Watch", framed(b"\xff"), {}),
                (8, "larger than max", "KV/Put", b"\0\xff\xff\xff\xff", {}),
                (12, "neither with gzip", "KV/Range", framed(GET, 1), {"grpc-encoding": "snappy"}),
                (13, "is corrupt", "KV/Range", framed(GET, 1), {"grpc-encoding": "gzip"}),
                (12, "no such method", "KV/Nothing", b"", {}),
                (12, "", "/grpc.no.Such/Method", framed(b""), {}),
                (-1, "", "KV/Range", framed(GET), {"token": "x" * 40_000}),
                (0, "", "KV/Range", framed(GET), {"grpc-timeout": "soon"})):
            with self.subTest(method=method, text=text):
                found, message = client.call(method, body, headers=headers)
                self.assertEqual(found, code)
                self.assertIn(text, message)

    def test_the_deadline_of_a_silent_client_ends_its_call(self):
        client = Client(self)
        watch = framed(pb.WatchRequest(create_request={"key": b"k"}))
        self.assertEqual(client.call("Watch/Watch", watch, False, {"grpc-timeout": "100m"})[0], 4)
        harness.wait_for("the watch to end", lambda: self.watchers() == 0)

    def test_thousands_of_canceled_calls_leave_the_connection_open(self):
        client = Client(self)
        watch = framed(pb.WatchRequest(create_request={"key": b"k"}))
        for _ in range(3):
            streams = [client.start("Watch/Watch", watch, end=False) for _ in range(1000)]
            client.receive_until(lambda: all(client.bodies[one] for one in streams))
            for stream in streams:
                client.http.reset_stream(stream, 8)
        self.assertEqual(client.call("KV/Range", framed(GET)), (0, ""))
        harness.wait_for("the watches to end", lambda: self.watchers() == 0)

    def test_a_stream_without_a_window_delays_no_other(self):
        client = Client(self, window=1000)
        large = client.start("KV/Range", framed(pb.RangeRequest(key=b"large/0")))
        client.receive_until(lambda: len(client.bodies[large]) == 1000)
        self.assertEqual(client.call("KV/Range", framed(GET)), (0, ""))
        client.http.increment_flow_control_window(2 << 20, large)
        self.assertEqual(client.result(large), (0, ""))

    def test_a_small_response_passes_a_long_one(self):
        client = Client(self, window=1 << 30)
        request = pb.TxnRequest(
            success=8 * [{"request_range": {"key": b"large/", "range_end": b"large0"}}])
        long = client.start("KV/Txn", framed(request))
        client.receive_until(lambda: client.bodies[long])
        self.assertEqual(client.call("KV/Range", framed(GET)), (0, ""))
        self.assertLess(len(client.bodies[long]), 48 << 20)
        self.assertEqual(client.result(long), (0, ""))

    def test_json_does_not_limit_the_streams_of_a_connection(self):
        client = Client(self)
        as_json = {"content-type": "application/json"}
        watches = [client.start("/v3/watch", b'{"create_request": {"key": "aw=="}}', False, as_json)
                   for _ in range(300)]
        client.receive_until(lambda: all(client.bodies[one] for one in watches))
        ranges = [client.start("/v3/kv/range", b'{"key": "aw=="}', headers=as_json)
                  for _ in range(1500)]
        self.assertEqual(client.call("KV/Range", framed(GET)), (0, ""))
        client.receive_until(lambda: len(client.ended) > len(ranges))
        self.assertEqual({client.headers[one].get(":status") for one in ranges}, {"200"})
        client.socket.close()
        harness.wait_for("the watches to end", lambda: self.watchers() == 0)

    def test_json_and_grpc_share_a_connection(self):
        client = Client(self)
        as_json = {"content-type": "application/json"}
        for _ in range(2):
            stream = client.start("/v3/kv/range", b'{"key": "c21hbGw="}', headers=as_json)
            self.assertEqual(client.call("KV/Range", framed(GET)), (0, ""))
            client.result(stream)
            self.assertEqual(json.loads(client.bodies[stream])["count"], "1")
        for path, more in (("/v3/kv/range x", {}), ("/v3/kv/range", {"a": "b\r\nc: d"})):
            stream = client.start(path, b"{}", headers={**as_json, **more})
            client.result(stream)
            self.assertEqual(client.headers[stream], {})


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
