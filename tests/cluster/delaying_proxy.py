"""A TCP proxy on loopback that delays what it passes, like a long link."""

import contextlib
import queue
import socket
import threading
import time

import harness


def _spawn(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


class DelayingProxy(contextlib.AbstractContextManager):
    """Connections to `address` reach `target`, and each direction takes `seconds`."""

    def __init__(self, target, seconds):
        self._target = ("127.0.0.1", int(target.rpartition(":")[2]))
        self._seconds = seconds
        port = harness.free_ports(1)[0]
        self.address = f"127.0.0.1:{port}"
        self._listener = socket.create_server(("127.0.0.1", port))
        _spawn(self._accept)

    def __exit__(self, *_):
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                _spawn(self._serve, self._listener.accept()[0])

    def _serve(self, client):
        with client, contextlib.suppress(OSError), socket.create_connection(self._target) as server:
            backwards = threading.Thread(target=self._pass, args=(server, client), daemon=True)
            backwards.start()
            self._pass(client, server)
            backwards.join()

    def _pass(self, source, sink):
        def receive():
            with contextlib.suppress(OSError):
                while data := source.recv(1 << 20):
                    in_flight.put((time.monotonic() + self._seconds, data))
            in_flight.put(None)

        in_flight = queue.SimpleQueue()
        _spawn(receive)
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for due, data in iter(in_flight.get, None):
                time.sleep(max(0, due - time.monotonic()))
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
