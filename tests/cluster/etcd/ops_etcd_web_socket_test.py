#!/usr/bin/python3
"""The JSON gateway over WebSockets, beside Debian's etcd."""

import base64
import json
import ssl
import struct
import unittest

import auth_rig
import etcd_rig
import harness
import websocket
from etcd_json import Gateway
from websocket import ABNF

PASSWORD = "correct horse battery"
NORMAL, PROTOCOL_ERROR, TOO_BIG = 1000, 1002, 1009


def encode(request):
    return json.dumps(request, default=lambda raw: base64.b64encode(raw).decode())


def receive(socket):
    """The next message, without headers and revisions."""
    def drop_revisions(fields):
        return {name: value for name, value in fields.items()
                if name != "header" and not name.endswith("_revision")}

    return json.loads(socket.recv(), object_hook=drop_revisions)


def exchange(socket, **request):
    socket.send(encode(request))
    return receive(socket)


class Case(unittest.TestCase):
    def connect(self, address, path, scheme="ws", **options):
        options.setdefault("suppress_origin", True)
        socket = websocket.create_connection(f"{scheme}://{address}/v3/{path}", 30,
                                             http_no_proxy=["127.0.0.1"], **options)
        self.addCleanup(socket.shutdown)
        return socket

    def assert_closed(self, socket, code):
        frame = socket.recv_frame()
        self.assertEqual((frame.opcode, frame.data), (ABNF.OPCODE_CLOSE, struct.pack("!H", code)))

    def check_stop(self, process, connect):
        """Each watch has a thread, and so many cannot all send their error at once."""
        watches = [connect() for _ in range(200)]
        for watch in watches:
            exchange(watch, create_request={"key": b"a"})
        process.terminate()
        for watch in watches:
            self.assertEqual(receive(watch)["error"]["grpc_code"], 14)
        self.assertEqual(process.wait(30), 0)


class Plain(Case):
    def setUp(self):
        self.cluster = etcd_rig.start_flotilla(self.addCleanup, 1)
        self.address, = self.cluster.etcd_endpoints
        self.gateway = Gateway(self.address)

    def converse(self, address):
        gateway = Gateway(address)
        watch = self.connect(address, "watch")
        yield exchange(watch, create_request={"key": b"a"})
        yield exchange(watch, create_request={"key": b"b", "prev_kv": True})
        # Each size has another encoding of a frame's length.
        for key, size in (b"a", 1), (b"b", 200), (b"a", 40_000), (b"b", 100):
            gateway.put(key, b"v" * size)
            yield receive(watch)
        yield exchange(watch, cancel_request={"watch_id": 0})
        yield exchange(self.connect(address, "kv/put"), key=b"b", value=b"w" * 100, prev_kv=True)
        yield receive(watch)
        yield exchange(self.connect(address, "kv/range"), key=b"a")
        yield exchange(self.connect(address, "kv/put"), value=b"no key")
        gateway.call("lease/grant", ID=7, TTL=60)
        renewals = self.connect(address, "lease/keepalive")
        for lease in 7, 8, 7:
            yield exchange(renewals, ID=lease)

    def test_responses_agree_with_etcd(self):
        etcd = etcd_rig.start_etcd(self.addCleanup)
        self.assertEqual(list(self.converse(self.address)), list(self.converse(etcd.address)))

    def test_fragments_pings_and_bursts(self):
        watch = self.connect(self.address, "watch")
        text = encode({"create_request": {"key": b"a"}})
        watch.send_frame(ABNF.create_frame(text[:5], ABNF.OPCODE_TEXT, fin=0))
        watch.ping("are you there")
        self.assertEqual(watch.recv_frame().data, b"are you there")
        watch.send_frame(ABNF.create_frame(text[5:], ABNF.OPCODE_CONT))
        self.assertEqual(receive(watch), {"result": {"created": True}})

        watch.sock.sendall(ABNF.create_frame(text, ABNF.OPCODE_TEXT).format() * 100)
        self.assertEqual([int(receive(watch)["result"]["watch_id"]) for _ in range(100)],
                         list(range(1, 101)))
        watch.send_close()
        self.assert_closed(watch, NORMAL)

    def test_large_messages_pass_both_ways(self):
        watch = self.connect(self.address, "watch", skip_utf8_validation=True)
        exchange(watch, create_request={"key": b"a"})
        value = bytes(range(256)) * 4096
        self.assertEqual(exchange(self.connect(self.address, "kv/put"), key=b"a", value=value), {})
        event, = receive(watch)["result"]["events"]
        self.assertEqual(base64.b64decode(event["kv"]["value"]), value)

    def test_bad_input_closes_with_a_reason_and_writes_nothing(self):
        put = self.connect(self.address, "kv/put")
        put.send('{"key": "YQ=="')
        self.assertEqual(receive(put)["code"], 3)
        self.assert_closed(put, NORMAL)
        for frame, code in ((b"\x81\x02{}", PROTOCOL_ERROR), (b"\x80\x80mask", PROTOCOL_ERROR),
                            (b"\xc1\x80mask", PROTOCOL_ERROR), (b"\x09\x80mask", PROTOCOL_ERROR),
                            (b"\x81" + b"\xff" * 9 + b"mask", TOO_BIG)):
            with self.subTest(frame=frame):
                put = self.connect(self.address, "kv/put")
                put.sock.sendall(frame)
                self.assert_closed(put, code)
        with self.assertRaisesRegex(websocket.WebSocketBadStatusException, "403"):
            self.connect(self.address, "kv/put", suppress_origin=False, origin="http://other.test")
        with self.assertRaisesRegex(websocket.WebSocketBadStatusException, "404"):
            self.connect(self.address, "kv/unknown")
        self.assertEqual(self.gateway.everything(), {})

    def test_a_waiter_that_leaves_gives_up_its_place(self):
        for lease in 1, 2:
            self.gateway.call("lease/grant", ID=lease, TTL=600)
        self.gateway.call("lock/lock", name=b"m", lease=1)
        waiter = self.connect(self.address, "lock/lock")
        waiter.send(encode({"name": b"m", "lease": 2}))
        harness.wait_for("the waiter", lambda: "m/2" in self.gateway.everything())
        waiter.shutdown()
        harness.wait_for("its key to go", lambda: "m/2" not in self.gateway.everything())

    def test_the_node_stops_beside_open_sockets(self):
        self.connect(self.address, "watch")
        stalled = self.connect(self.address, "watch")
        exchange(stalled, create_request={"key": b"large"})
        for _ in range(20):
            self.gateway.put(b"large", b"v" * 1_000_000)
        self.check_stop(self.cluster.nodes[0].process, lambda: self.connect(self.address, "watch"))


class Secured(Case):
    def test_tokens_and_certificates_name_the_user(self):
        address = f"127.0.0.1:{harness.free_ports(1)[0]}"
        cluster = auth_rig.start_cluster(self.addCleanup, 1, "--etcd-listen", address)
        trust = {"ca_certs": str(cluster.certs / "ca.crt")}
        gateway = Gateway(address, ssl.create_default_context(cafile=trust["ca_certs"]))
        gateway.put(b"app/k", b"v")
        cluster.add_user("app", (auth_rig.READ, "etcd", b"app/"))
        cluster.add_user("typist", (auth_rig.READ, "etcd", b"app/"), password=PASSWORD)
        cluster.enable()
        token = gateway.call("auth/authenticate", name="typist", password=PASSWORD)["token"]

        def get(key, sslopt=trust, **options):
            return exchange(self.connect(address, "kv/range", "wss", sslopt=sslopt, **options),
                            key=key)

        self.assertIn("user name is empty", get(b"app/k")["message"])
        for login in ({"subprotocols": ["Bearer", token]}, {"cookie": f"token={token}"},
                      {"header": {"Authorization": token}},
                      {"sslopt": {**trust, "certfile": str(cluster.certs / "app.crt"),
                                  "keyfile": str(cluster.certs / "app.key")}}):
            with self.subTest(login=list(login)):
                self.assertEqual(get(b"app/k", **login)["count"], "1")
                self.assertIn("permission denied", get(b"secret", **login)["message"])

    def test_a_stop_ends_every_watch_with_an_error(self):
        address = f"127.0.0.1:{harness.free_ports(1)[0]}"
        cluster = auth_rig.start_cluster(self.addCleanup, 1, "--etcd-listen", address)
        trust = {"context": ssl.create_default_context(cafile=cluster.certs / "ca.crt")}
        self.check_stop(cluster.nodes[0].process,
                        lambda: self.connect(address, "watch", "wss", sslopt=trust))


if __name__ == "__main__":
    harness.start()
    unittest.main()
