#!/usr/bin/python3
"""JSON streams over HTTP/2 and HTTP/1.1 whose requests go on while the responses arrive."""

import http.client
import json
import socket
import ssl
import unittest

import auth_rig
import h2.connection
import h2.events
import harness
from etcd_json import Gateway


class Stream:
    """A request without a length, on a connection of its own."""

    def __init__(self, test, path, offers=("h2",), method="POST", **headers):
        host, port = test.address.split(":")
        context = ssl.create_default_context(cafile=test.cluster.certs / "ca.crt")
        context.set_alpn_protocols(offers)
        self.socket = test.enterContext(context.wrap_socket(
            socket.create_connection((host, port), 30), server_hostname=host))
        self.http = h2.connection.H2Connection()
        self.http.initiate_connection()
        self.http.send_headers(1, [(":method", method), (":scheme", "https"), (":path", path),
                                   (":authority", test.address), *headers.items()])
        self.headers, self.body, self.ended = {}, b"", False

    def receive(self):
        self.socket.sendall(self.http.data_to_send())
        data = self.socket.recv(1 << 16)
        if not data:
            raise ConnectionError("the node has closed the connection")
        for event in self.http.receive_data(data):
            if isinstance(event, h2.events.ResponseReceived):
                self.headers = dict(event.headers)
            elif isinstance(event, h2.events.DataReceived):
                self.body += event.data
                self.http.acknowledge_received_data(event.flow_controlled_length, 1)
            self.ended |= isinstance(event, (h2.events.StreamEnded, h2.events.StreamReset))

    def send(self, data, end=False):
        while data and not self.ended:
            if room := min(self.http.local_flow_control_window(1), 1 << 14):
                self.http.send_data(1, data[:room])
                data = data[room:]
            else:
                self.receive()
        if end:
            self.http.end_stream(1)
        self.socket.sendall(self.http.data_to_send())
        return self

    def line(self):
        """None at the end."""
        while b"\n" not in self.body and not self.ended:
            self.receive()
        line, _, self.body = self.body.partition(b"\n")
        return json.loads(line) if line else None


class Duplex(unittest.TestCase):
    def setUp(self):
        self.address, self.probes = (f"127.0.0.1:{port}" for port in harness.free_ports(2))
        self.cluster = auth_rig.start_cluster(self.addCleanup, 1, "--etcd-listen", self.address,
                                              "--etcd-metrics-listen", f"https://{self.probes}")
        self.gateway = Gateway(self.address,
                               ssl.create_default_context(cafile=self.cluster.certs / "ca.crt"))

    def watchers(self):
        page = self.gateway.fetch("/metrics")[1]
        return float(page.split("\netcd_debugging_mvcc_watcher_total ")[1].split()[0])

    def test_a_watch_takes_requests_in_any_pieces_and_outlasts_them(self):
        watch = Stream(self, "/v3/watch").send(b'{"create_request": {"key": "YQ=="}}')
        self.assertTrue(watch.line()["result"]["created"])
        self.assertEqual(watch.headers[b":status"], b"200")
        for letter in br' {"note": "}\"\\", "create_request": {"key": "Yg=="}}' + b"\n":
            watch.send(bytes([letter]))
        self.assertEqual(watch.line()["result"]["watch_id"], "1")
        watch.send(b'{"cancel_request": {}}{"create_request": {"key": "Yw=="}}', end=True)
        self.assertEqual([sorted({"canceled", "created"} & watch.line()["result"].keys())
                          for _ in range(2)], [["canceled"], ["created"]])
        self.gateway.put(b"b", b"v")
        self.assertEqual(watch.line()["result"]["events"][0]["kv"]["key"], "Yg==")
        harness.wait_for("the watches to be counted", self.watchers)
        watch.socket.close()
        harness.wait_for("the watches to end", lambda: self.watchers() == 0)

    def test_json_is_served_whatever_the_handshake_offers(self):
        for offers in ["h2"], ["h2", "http/1.1"], ["http/1.1", "h2"], ["grpc-exp", "h2"]:
            with self.subTest(offers):
                put = Stream(self, "/v3/kv/put", offers).send(b'{"key": "YQ=="}', end=True)
                self.assertIn("revision", put.line()["header"])

    def test_the_address_for_probes_serves_http2_but_no_api(self):
        self.address = self.probes
        for path, method, kind, status in (
                ("/livez", "GET", "text/plain", b"200"),
                ("/v3/kv/range", "POST", "application/json", b"404"),
                ("/etcdserverpb.KV/Range", "POST", "application/grpc", b"404")):
            stream = Stream(self, path, method=method, **{"content-type": kind}).send(b"", end=True)
            while not stream.ended:
                stream.receive()
            self.assertEqual(stream.headers[b":status"], status, path)

    def test_renewals_end_with_the_body(self):
        self.gateway.call("lease/grant", ID=7, TTL=60)
        renewals = Stream(self, "/v3/lease/keepalive")
        for _ in range(3):
            self.assertEqual(renewals.send(b'{"ID": 7}\n').line()["result"]["TTL"], "60")
        self.assertIsNone(renewals.send(b"", end=True).line())

    def chunked(self, path, **headers):
        """Returns a function that sends a chunk, and the response, which has not begun."""
        connection = http.client.HTTPSConnection(self.address, context=self.gateway.tls, timeout=30)
        self.addCleanup(connection.close)
        connection.putrequest("POST", path)
        for name, value in {"Transfer-Encoding": "chunked", **headers}.items():
            connection.putheader(name, value)
        connection.endheaders()
        return (lambda part: connection.sock.sendall(b"%x\r\n%s\r\n" % (len(part), part)),
                self.enterContext(http.client.HTTPResponse(connection.sock)))

    def test_a_chunked_body_over_http1_is_duplex_too(self):
        self.gateway.call("lease/grant", ID=7, TTL=60)
        send, response = self.chunked("/v3/lease/keepalive")
        send(b'{"ID": 7}')
        response.begin()
        for last in b'{"ID": 7}', b"":
            self.assertEqual(json.loads(response.readline())["result"]["TTL"], "60")
            send(last)
        self.assertEqual((response.chunked, response.read()), (True, b""))

        send, response = self.chunked("/v3/watch")
        send(b"nonsense")
        response.begin()
        self.assertEqual((response.status, json.loads(response.read())["error"]["code"]), (400, 3))

    def test_a_call_runs_once_its_open_body_has_the_request(self):
        put = Stream(self, "/v3/kv/put").send(b' {"key": ').send(b'"YQ=="} ignored')
        self.assertIn("revision", put.line()["header"])

        send, response = self.chunked("/v3/kv/put", Connection="close")
        send(b'{"key": "Yg=="}')
        response.begin()
        self.assertIn("revision", json.loads(response.read())["header"])

        # A connection that is kept gets the response after the body, as in etcd.
        send, response = self.chunked("/v3/kv/put")
        send(b'{"key": ')
        send(b'"Yw=="}')
        harness.wait_for("the put", lambda: "kvs" in self.gateway.call("kv/range", key=b"c"), 10)
        send(b"")
        response.begin()
        self.assertIn("revision", json.loads(response.read())["header"])
        self.assertFalse(response.will_close)

    def test_the_reset_of_a_stream_that_was_never_opened_fails_no_other(self):
        put = Stream(self, "/v3/kv/put").send(b'{"key": ')
        put.socket.sendall(bytes.fromhex("000004 03 00 00000003 00000008"))
        self.assertIn("revision", put.send(b'"YQ=="}', end=True).line()["header"])

    def test_a_chunked_call_that_is_refused_does_not_run(self):
        for body, headers, status in ((b'{"key": "YQ=="}', {"Origin": "https://other.test"}, 403),
                                      (b'{"key": 1}', {}, 400), (b"[]", {}, 400)):
            send, response = self.chunked("/v3/kv/put", **headers)
            send(body)
            send(b"")
            response.begin()
            self.assertEqual(response.status, status)
        self.assertNotIn("kvs", self.gateway.call("kv/range", key=b"a"))

    def test_errors_have_their_status(self):
        for body, end, status in ((b"nonsense", False, b"400"), (b'{"create', True, b"400"),
                                  (b'{"a": "' + b"x" * (5 << 20), False, b"429")):
            with self.subTest(body[:10]):
                stream = Stream(self, "/v3/watch").send(body, end)
                self.assertIn("error", stream.line())
                self.assertEqual((stream.headers[b":status"], stream.line()), (status, None))
        foreign = Stream(self, "/v3/watch", origin="https://other.test").send(b"{}")
        while not foreign.ended:
            foreign.receive()
        self.assertEqual(foreign.headers[b":status"], b"403")
        self.cluster.enable()
        anonymous = Stream(self, "/v3/lease/keepalive").send(b'{"ID": 7}')
        self.assertIn("user name is empty", anonymous.line()["error"]["message"])

    def test_the_node_stops_beside_open_streams(self):
        Stream(self, "/v3/watch").send(b"{")
        for end in False, True:
            Stream(self, "/v3/watch").send(b'{"create_request": {"key": "YQ=="}}', end).line()
        process = self.cluster.nodes[0].process
        process.terminate()
        self.assertEqual(process.wait(30), 0)


if __name__ == "__main__":
    harness.start()
    unittest.main()
