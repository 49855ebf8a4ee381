"""./dev package-check: the tarball in a tree that has BusyBox and no library at all.

usage: tarball_check.py PACKAGE_DIRECTORY

Needs root.
"""

import http.server
import pathlib
import shutil
import ssl
import sys
import threading

from bare_system_check import expect, run, run_checks, with_dev_node

# Where Fedora and Red Hat keep their authorities; Debian's path does not exist in the tree.
AUTHORITIES = "etc/pki/tls/certs/ca-bundle.crt"


class Tree:
    def __init__(self, root, tarball):
        self.root = root
        for directory in ("usr/bin", "etc", "tmp", "opt/flotilla"):
            (root / directory).mkdir(parents=True)
        (root / "bin").symlink_to("usr/bin")
        (root / "etc/os-release").write_text("ID=busybox\n")
        (root / "etc/hosts").write_text("127.0.0.1 localhost one two three\n")
        shutil.copy(shutil.which("busybox"), root / "usr/bin")
        run("chroot", root, "/bin/busybox", "--install", "-s", "/usr/bin")
        run("tar", "-xzf", tarball, "-C", root / "opt/flotilla", "--strip-components=1")
        for name, program in ("kvd", "kvd"), ("kvctl", "kvctl"), ("etcd", "kvd"):
            (root / "usr/bin" / name).symlink_to(f"/opt/flotilla/bin/{program}")

    def shell(self, script, network=("--private-network",)):
        return run("systemd-nspawn", "--quiet", "--register=no", "--keep-unit", "--pipe",
                   "--resolv-conf=off", "--timezone=off", f"--directory={self.root}", *network,
                   "/bin/sh", "-ec", script)


def check_programs(tree):
    script = "kvctl put color blue; kvctl get color; echo; cat /proc/$!/comm"
    expect("a key is put and read, and the process has its name",
           tree.shell(with_dev_node(script)), "ok\nblue\nkvd\n")
    expect("a link named etcd takes etcd's command line",
           tree.shell("etcd --version").split(":")[0], "etcd Version")
    expect("the programs run from a path with a space",
           tree.shell("cp -a /opt/flotilla '/tmp/a b'; cd '/tmp/a b/bin'; ./kvd --version"),
           tree.shell("kvd --version"))


def check_cluster(tree):
    expect("three nodes find each other by name, under TLS, and write a backup", tree.shell("""
        cd /tmp
        kvctl cert create --dir certs --hosts one,two,three >/dev/null
        export KVCTL_ENDPOINTS=one:7101,two:7102,three:7103
        n=0
        for host in one two three; do
          n=$((n + 1))
          kvd --data-dir $host --listen 127.0.0.1:710$n --advertise $host:710$n --http-listen off \\
            --join $KVCTL_ENDPOINTS --bootstrap-expect 3 --tls-dir certs >$host.log 2>&1 &
        done
        timeout 30 sh -c 'until kvctl --tls-dir certs status; do sleep 0.2; done' >status 2>&1 ||
          { tail status one.log; exit 1; }
        kvctl --tls-dir certs put color red
        kvctl --tls-dir certs backup create backup >/dev/null 2>&1
        kvctl --tls-dir certs get color"""), "ok\nred")


def check_authorities(tree):
    paths = []

    class Bucket(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            paths.append(self.path)
            self.send_error(403)

        def log_message(self, *_):
            pass

    certificate, key = tree.root / AUTHORITIES, tree.root / "key"
    certificate.parent.mkdir(parents=True)
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost",
        "-keyout", key, "-out", certificate)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    with http.server.HTTPServer(("127.0.0.1", 0), Bucket) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        tree.shell("AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=key kvctl backup list "
                   f"'s3://bucket/x?region=r&endpoint=https://localhost:{server.server_port}' "
                   "|| true", network=())
        server.shutdown()
    expect("S3 over HTTPS trusts another distribution's authorities", bool(paths), True)


def main():
    [tarball] = pathlib.Path(sys.argv[1]).glob("*.tar.gz")
    run_checks(lambda root: Tree(root, tarball), check_programs, check_cluster, check_authorities)


if __name__ == "__main__":
    main()
