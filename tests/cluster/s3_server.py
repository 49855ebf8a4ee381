"""A real S3-compatible server for tests: SeaweedFS on loopback, with authentication.

    with S3Server() as server:
        subprocess.run([..., server.url("nightly")], env={**os.environ, **server.environment})

As a program, it prints the variables as NAME=VALUE lines and then an empty line, and serves until
its standard input is closed. Without SeaweedFS, it prints only SKIPPED=REASON.
"""

import ctypes
import json
import os
import pathlib
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest

from harness import free_ports

ROOT = pathlib.Path(__file__).resolve().parents[2]
REGION = "us-east-1"
PARTS = ("master", "volume", "filer", "s3")
START_TIMEOUT_SECONDS = 60
PR_SET_PDEATHSIG = 1


def find_weed():
    installed = ROOT / "build/tools/seaweedfs/bin"
    weed = shutil.which("weed", path=installed) or shutil.which("weed")
    if weed is None:
        raise unittest.SkipTest("needs SeaweedFS: install micromamba and run `./dev setup`, "
                                "or put `weed` on the PATH")
    return weed


def die_with_parent():
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


class S3Server:
    """Has one bucket. The objects and the port survive stop() and start(); close() deletes them.

    The server also ends with the thread that has started it.
    """

    def __init__(self, bucket="backups"):
        self.bucket = bucket
        self.process = None
        self._weed = find_weed()
        self._temporary = tempfile.TemporaryDirectory(prefix="flotilla-s3-")
        self._directory = pathlib.Path(self._temporary.name)
        names = [f"{part}.port{kind}" for part in PARTS for kind in ("", ".grpc")]
        self._ports = dict(zip(names, free_ports(len(names))))
        self.endpoint = f"http://127.0.0.1:{self._ports['s3.port']}"
        self._user = self._identity("user", ["Read", "Write", "List"])
        # Only this identity may create buckets, which SeaweedFS also does on a first write.
        self._admin = self._identity("admin", ["Admin"])
        self.environment = {
            "AWS_ACCESS_KEY_ID": self._user["credentials"][0]["accessKey"],
            "AWS_SECRET_ACCESS_KEY": self._user["credentials"][0]["secretKey"],
            "AWS_SESSION_TOKEN": "",
            "AWS_ENDPOINT_URL_S3": self.endpoint,
            "AWS_REGION": REGION,
            "no_proxy": "127.0.0.1",
        }

    def url(self, prefix):
        return f"s3://{self.bucket}/{prefix}?endpoint={self.endpoint}&region={REGION}"

    def start(self):
        """Returns once the bucket exists and accepts writes."""
        config = self._directory / "s3.json"
        config.write_text(json.dumps({"identities": [self._user, self._admin]}))
        log_path = self._directory / "weed.log"
        with open(log_path, "a") as log:
            self.process = subprocess.Popen(
                [self._weed, "-logtostderr", "server", f"-dir={self._directory}", "-ip=127.0.0.1",
                 "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
                 "-master.volumeSizeLimitMB=1024", "-volume.max=64", "-volume.minFreeSpace=0",
                 "-filer", f"-filer.localSocket={self._directory}/filer.sock",
                 "-s3", f"-s3.config={config}", f"-s3.localSocket={self._directory}/s3.sock",
                 "-s3.port.iceberg=0", *(f"-{name}={port}" for name, port in self._ports.items())],
                cwd=self._directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                env={"PATH": os.defpath, "HOME": str(self._directory),
                     "TMPDIR": str(self._directory)},
                preexec_fn=die_with_parent)
        deadline = time.monotonic() + START_TIMEOUT_SECONDS
        while not self._accepts_writes():
            if self.process.poll() is not None or time.monotonic() > deadline:
                self.stop()
                raise RuntimeError(f"SeaweedFS did not start:\n{log_path.read_text()[-4000:]}")
            time.sleep(0.1)
        return self

    def stop(self):
        """Kills the server."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def close(self):
        self.stop()
        self._temporary.cleanup()

    def __enter__(self):
        return self.start()

    def __exit__(self, *exception):
        self.close()

    @staticmethod
    def _identity(name, actions):
        keys = {"accessKey": secrets.token_hex(10).upper(), "secretKey": secrets.token_hex(20)}
        return {"name": name, "credentials": [keys], "actions": actions}

    def _accepts_writes(self):
        return (self._status("PUT", "") in ("200", "409")
                and self._status("PUT", "/ready", "--data-binary", "x") == "200"
                and self._status("DELETE", "/ready") == "204")

    def _status(self, method, path, *options):
        keys = self._admin["credentials"][0]
        return subprocess.run(
            ["curl", "--silent", "--noproxy", "*", "--max-time", "10", "--output", os.devnull,
             "--write-out", "%{http_code}", "--aws-sigv4", f"aws:amz:{REGION}:s3",
             "--user", f"{keys['accessKey']}:{keys['secretKey']}",
             "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--request", method, *options,
             f"{self.endpoint}/{self.bucket}{path}"],
            capture_output=True, text=True).stdout


def main():
    try:
        find_weed()
    except unittest.SkipTest as skip:
        print(f"SKIPPED={skip}\n")
        return
    with S3Server() as server:
        for name, value in server.environment.items():
            print(f"{name}={value}")
        print(flush=True)
        sys.stdin.read()


if __name__ == "__main__":
    main()
