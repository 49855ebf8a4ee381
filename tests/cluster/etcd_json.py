"""A client of the etcd API's JSON gateway. Bytes in requests are sent as base64."""

import base64
import contextlib
import http.client
import json


class Refused(Exception):
    """Its text is the HTTP status and the error's message."""


def text_of(encoded):
    return base64.b64decode(encoded).decode()


class Gateway:
    def __init__(self, address, tls=None, headers=None):
        self.address, self.tls, self.headers = address, tls, headers or {}

    @contextlib.contextmanager
    def open(self, path, body=None):
        connection = (http.client.HTTPSConnection(self.address, context=self.tls, timeout=30)
                      if self.tls else http.client.HTTPConnection(self.address, timeout=30))
        if isinstance(body, dict):
            body = json.dumps(body, default=lambda raw: base64.b64encode(raw).decode())
        with contextlib.closing(connection):
            connection.request("GET" if body is None else "POST", path, body, self.headers)
            yield connection

    def fetch(self, path, body=None):
        with self.open(path, body) as connection:
            response = connection.getresponse()
            return response.status, response.read().decode()

    def call(self, method, **fields):
        status, text = self.fetch(f"/v3/{method}", fields)
        if status != 200:
            raise Refused(f"{status} {json.loads(text)['message']}")
        return json.loads(text)

    def put(self, key, value=b"", **fields):
        """Returns the revision."""
        return int(self.call("kv/put", key=key, value=value, **fields)["header"]["revision"])

    def everything(self, **fields):
        found = self.call("kv/range", key=b"\0", range_end=b"\0", **fields)
        return {text_of(one["key"]): one for one in found.get("kvs", [])}

    @contextlib.contextmanager
    def watch(self, **fields):
        """Gives the iterator of the results and errors that follow the watch's creation."""
        with self.open("/v3/watch", {"create_request": fields}) as connection:
            lines = (line.get("result") or line["error"]
                     for line in map(json.loads, connection.getresponse()))
            if reason := next(lines).get("cancel_reason"):
                raise Refused(reason)
            yield lines
