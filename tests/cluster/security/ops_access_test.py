#!/usr/bin/env python3
"""Authorization on a real cluster: every RPC, every path to a key, and revocation.

usage: ops_access_test.py BIN_DIRECTORY [TEST...]
"""

import base64
import itertools
import json
import re
import signal
import struct
import time
import unittest

import grpc
import harness
from auth_rig import (ADMIN, DENIED, OK, READ, UNAUTHENTICATED, WRITE, Refusal, basic, grant,
                      open_stream, outcome, start_cluster)
from harness import wait_for

harness.start()

PUBLIC_RPCS = {"Auth/Login", "Auth/GetAuthStatus", "Health/Check", "Health/Watch",
               "ServerReflection/ServerReflectionInfo"}
PUBLIC_PAGES = {"/healthz", "/readyz"}
PIPELINE, TRANSACT = "KV.Pipeline", "Transactions.Transact"
PASSWORD = "correct horse"

# The users have grants on the prefix m/ of these keyspaces, and none on the keyspace `vault`.
KEYSPACES = ("shop", "hashed")
SPLITS = [b"c-secret", b"m/5", b"t-secret", b"x-secret"]
OUTSIDE = [b"a-secret", b"m", b"m.\xff", b"m0", b"u-secret"]
INSIDE = [b"m/", b"m/1", b"m/7", b"m/\xff"]
RIGHTS = {"reader": {READ}, "writer": {WRITE}, "editor": {READ, WRITE}}
SHARE, UPDATE = ({"strength": f"LOCK_STRENGTH_{name}"} for name in ("SHARE", "UPDATE"))

cluster = None


def setUpModule():
    global cluster
    # A leader that the balancer moves forgets the locks that some tests hold.
    cluster = start_cluster(unittest.addModuleCleanup, 3, "--balance", "false")
    for fields in ({"name": "shop", "split_keys": SPLITS},
                   {"name": "hashed", "partitioning": "PARTITIONING_HASH", "shards": 2},
                   {"name": "vault"}):
        cluster.root.call("Directory.CreateKeyspace", **fields)
    for keyspace in KEYSPACES:
        fill(keyspace, OUTSIDE, b"secret")
    fill("vault", INSIDE, b"secret")
    for name, permissions in {**RIGHTS, "keeper": {ADMIN}}.items():
        cluster.add_user(name, *itertools.product(permissions, KEYSPACES, [b"m/"]))
    cluster.add_user("idle")
    cluster.add_user("watcher", roles=["monitor"])
    cluster.add_user("saver", roles=["backup"])
    cluster.enable()


def fill(keyspace, keys, value=b"1"):
    cluster.root.call("KV.Batch", header={"keyspace": keyspace},
                      operations=[{"put": {"key": key, "value": value}} for key in keys])


def scan(caller, keyspace, **fields):
    return [row for page in caller.responses("KV.Scan", header={"keyspace": keyspace}, **fields)
            for row in page.rows]


def short_name(path):
    return path.rsplit(".", 1)[1]


class AccessCase(unittest.TestCase):
    maxDiff = None

    def assert_no_secret(self, shown):
        self.assertNotRegex(str(shown), f"secret|{b'secret'.hex()}|vault")

    def refusal(self, function, *arguments, **fields):
        with self.assertRaises(Refusal) as caught:
            function(*arguments, **fields)
        return caught.exception


class DenyByDefault(AccessCase):
    @classmethod
    def setUpClass(cls):
        cls.paths = cluster.connect().reflect()

    def probe(self, caller, path):
        # An empty request would turn authentication off, or wait for a job or a watch.
        requests = {"Auth/SetAuthEnabled": b"\x08\x01", "Directory/WatchJobs": b"\x08\x7f",
                    "Watches/Watch": b"\x12\x00"}
        return caller.probe(path, requests.get(short_name(path), b""))

    def admitted(self, caller, reason):
        """The RPCs that do not refuse the caller with `reason`, or PERMISSION_DENIED in Peer."""
        return {short_name(path) for path in self.paths
                if getattr(self.probe(caller, path), "reason", OK) != (
                    DENIED if "Peer/" in path else reason)}

    def test_reflection_lists_every_rpc_of_the_protocol(self):
        declared = set()
        for file in (harness.REPOSITORY / "proto/flotilla").rglob("*.proto"):
            for service, body in re.findall(r"^service (\w+) {(.*?)^}", file.read_text(),
                                            re.M | re.S):
                declared |= {f"{service}/{name}" for name in re.findall(r"rpc (\w+)\(", body)}
        self.assertLessEqual({"KV/Get", "Peer/Call"}, declared)
        self.assertEqual(set(map(short_name, self.paths)), declared | PUBLIC_RPCS)

    def test_nobody_gets_only_the_public_rpcs(self):
        cluster.cert("--user", "stranger")
        # Login is public, but refuses the empty request with the same reason.
        for name, caller in (("no credentials", cluster.connect()),
                             ("no such user", cluster.connect("stranger")),
                             ("a bad token beats a certificate", cluster.connect("root", "AAAA"))):
            with self.subTest(name):
                self.assertEqual(self.admitted(caller, UNAUTHENTICATED),
                                 PUBLIC_RPCS - {"Auth/Login"})

    def test_a_user_without_rights_gets_only_the_public_rpcs(self):
        self.assertEqual(self.admitted(cluster.connect("idle"), DENIED), PUBLIC_RPCS)

    def test_the_certificate_of_a_node_is_no_user(self):
        self.assertEqual(outcome(cluster.connect("node").call, "KV.Get", key=b"k"), UNAUTHENTICATED)

    def test_plaintext_gets_only_reflection(self):
        # The server that refuses plaintext does not know the node's health.
        caller = cluster.connect_plaintext()
        self.assertLessEqual({short_name(path) for path in self.paths if not caller.probe(path)},
                             {"ServerReflection/ServerReflectionInfo"})

    def test_every_rpc_has_a_rule_that_admits_root(self):
        refused = set()
        for path in self.paths:
            refusal = self.probe(cluster.root, path)
            self.assertNotIn("has no access rule", str(refusal), path)
            if refusal and refusal.reason in (DENIED, UNAUTHENTICATED):
                refused.add(short_name(path))
        self.assertEqual(refused, {"Auth/Login", "Peer/Call", "Peer/Exchange"})

    def test_grants_and_the_lesser_roles_administer_nothing(self):
        routing = {"Cluster/ListNodes", "Directory/ListKeyspaces", "Directory/ListShards",
                   "Directory/WatchDirectory", "Directory/GetTimestamp"}
        # These check each of the requests inside, of which the empty message has none.
        containers = {"KV/Pipeline", "Transactions/Transact", "Transactions/Execute",
                      "Watches/Watch"}
        # These show only the caller's own leases.
        anybody = PUBLIC_RPCS | routing | containers | {"Leases/Inspect", "Leases/List"}
        leasing = {"Leases/Grant", "Leases/KeepAlive", "Leases/Revoke"}
        listings = {"Transactions/ListLocks", "Transactions/ListDeadlocks", "Directory/ListJobs",
                    "Directory/WatchJobs", "Cluster/ListLostWrites"}
        monitor = anybody | listings | {"Cluster/Status", "Cluster/VacuumStatus", "KV/Batch",
                                        "Cluster/GetUpgradeStatus", "Transactions/List",
                                        "KV/BatchGet", "Diagnostics/Diagnose",
                                        "Diagnostics/DescribeNode", "Auth/ListTenants"}
        reads = {"KV/Get", "KV/Scan", "KV/Aggregate", "KV/History", "Directory/LocateKey",
                 "Locks/Describe"}
        for user, expected in (("editor", anybody | leasing), ("watcher", monitor),
                               ("keeper", anybody | leasing | listings |
                                {"Cluster/ReadLostWrites"}),
                               ("saver", monitor | reads | {"Backups/Run"})):
            with self.subTest(user):
                self.assertEqual(self.admitted(cluster.connect(user), DENIED), expected)

    def test_the_console_shows_only_what_the_user_may_read(self):
        def keys_of(user, query):
            status, body = cluster.https(f"/api/keys?{query}", user=user)
            self.assertEqual(status, 200, body)
            return [base64.b64decode(row["key"]) for row in json.loads(body)["rows"]]

        cluster.add_user("patchy", *itertools.product([READ], KEYSPACES, [b"a", b"u"]))
        for keyspace in KEYSPACES:
            self.assertEqual(keys_of("patchy", f"keyspace={keyspace}"), [b"a-secret", b"u-secret"])
            self.assertEqual(keys_of("patchy", f"keyspace={keyspace}&start=62"), [b"u-secret"])
            self.assertEqual(keys_of("patchy", f"keyspace={keyspace}&prefix=61&start=62"), [])
        history = f"history?keyspace=shop&key={b'a-secret'.hex()}"
        for expected, user, page in (
                *((401, None, page) for page in ("session", "cluster", "keys", history)),
                *((403, user, history) for user in ("reader", "watcher", "idle")),
                (403, "reader", "cluster"), (403, "reader", "keys?keyspace=vault"),
                (403, "reader", "keys?keyspace=missing"), (403, "writer", "keys?keyspace=shop"),
                (403, "watcher", "keys?keyspace=shop"), (200, "patchy", history),
                (404, "root", "keys?keyspace=missing"), (400, "root", "cluster?history=-1"),
                (400, "root", "keys?keyspace=shop&prefix=zz"), (405, "root", "login"),
                (200, "root", "history?keyspace=shop&key=" + "61" * 16384),
                (400, "root", "history?keyspace=shop&key=" + "61" * 16385)):
            with self.subTest(user=user, page=page[:60]):
                self.assertEqual(cluster.https(f"/api/{page}", user=user)[0], expected)
        self.assert_no_secret(cluster.https("/api/session", user="reader"))
        bound = base64.b64encode(SPLITS[0]).decode()
        for user in "root", "watcher":
            status, body = cluster.https("/api/cluster?shards=1", user=user)
            self.assertEqual((status, bound in body), (200, user == "root"))

    def test_http_routes(self):
        status, body = cluster.https("/no-such-page")
        pages = set(re.findall(r"/[\w/.-]+", body))
        self.assertEqual(status, 404)
        self.assertLess(PUBLIC_PAGES, pages)
        cluster.add_user("scraper", roles=["monitor"], password=PASSWORD)
        cluster.add_user("guest", password=PASSWORD)
        foreign = cluster.directory / "foreign"
        harness.run(harness.program("kvctl"), "cert", "create", "--dir", foreign,
                    "--hosts", "127.0.0.1")
        for page, (expected, options) in itertools.product(pages, (
                (401, {}), (401, {"authorization": "Bearer AAAA"}), (401, {"authorization": "?"}),
                (401, {"authorization": basic("scraper", "wrong password")}),
                (401, {"user": "root", "certs": foreign}),
                (403, {"user": "idle"}), (403, {"user": "keeper"}),
                (403, {"authorization": basic("guest", PASSWORD)}),
                (200, {"user": "watcher"}), (200, {"user": "root"}),
                (200, {"authorization": basic("scraper", PASSWORD)}),
                (200, {"authorization": "Bearer " + cluster.login("scraper", PASSWORD)}))):
            with self.subTest(page=page, options=options):
                status, body = cluster.https(page, **options)
                self.assertEqual(status, 200 if page in PUBLIC_PAGES else expected, body[:200])
                self.assertEqual("flotilla_" in body, page == "/metrics" and status == 200)
                self.assertNotIn("secret", body)


def kv_requests(key):
    """(permissions, name, fields) for each way in which the service KV uses one key."""
    put, own = {"key": key, "value": b"1"}, {"put": {"key": b"m/own", "value": b"1"}}
    condition = {"condition": {"exists": True}}
    return [({READ}, "get", {"key": key}),
            ({READ}, "get", {"key": key, "consistency": "CONSISTENCY_EVENTUAL"}),
            ({READ}, "batch_get", {"keys": [b"m/own", key]}),
            ({READ}, "history", {"key": key}),
            ({WRITE}, "put", put),
            ({READ, WRITE}, "compare_and_set", {**put, **condition}),
            ({READ, WRITE}, "batch", {"operations": [own, {"put": {**put, **condition}}]}),
            ({READ, WRITE}, "batch", {"operations": [own, {"delete": {"key": key, **condition}}]}),
            ({WRITE}, "batch", {"operations": [own, {"put": put}]}),
            ({WRITE}, "batch", {"operations": [own, {"delete": {"key": key}}]}),
            ({WRITE}, "delete", {"key": key})]


def kv_range_requests(bounds):
    reads = [({READ}, "scan", bounds), ({READ}, "scan", {**bounds, "reverse": True}),
             ({READ}, "scan", {**bounds, "keys_only": True}), ({READ}, "aggregate", bounds)]
    return reads if "prefix" in bounds else reads + [
        ({WRITE}, "delete_range", bounds),
        ({WRITE}, "batch", {"operations": [{"delete_range": bounds}]})]


def steps(key):
    """The same for the steps of a transaction."""
    return [({WRITE}, "put", {"key": key, "value": b"1"}), ({WRITE}, "delete", {"key": key}),
            *locking("get", {"key": key}), *locking("batch_get", {"keys": [b"m/own", key]})]


def locking(name, fields):
    return [({READ}, name, fields), ({READ}, name, {**fields, "lock": SHARE}),
            ({READ, WRITE}, name, {**fields, "lock": UPDATE}),
            ({READ, WRITE}, name, {**fields, "lock": {}})]


class PrefixGrants(AccessCase):
    KEYS = [(True, b"m/7"), *((False, key) for key in OUTSIDE[:4])]
    RANGES = [(True, {"start": b"m/", "end": b"m0"}), (True, {"prefix": b"m/"}),
              (False, {}), (False, {"prefix": b"m"}), (False, {"start": b"m/"}),
              (False, {"end": b"m0"}), (False, {"start": b"m", "end": b"m0"}),
              (False, {"start": b"m/", "end": b"m0\0"})]

    def tearDown(self):
        for keyspace, keys in (("shop", OUTSIDE), ("hashed", OUTSIDE), ("vault", INSIDE)):
            self.assertEqual([(row.key, row.value) for row in scan(cluster.root, keyspace)
                              if keyspace == "vault" or not row.key.startswith(b"m/")],
                             [(key, b"secret") for key in keys])

    def cases(self, user, for_key, for_range=lambda bounds: []):
        """(expected outcome, keyspace, name, fields) of all requests, inside and outside."""
        for keyspace in (*KEYSPACES, "vault", "missing"):
            for make, targets in ((for_key, self.KEYS), (for_range, self.RANGES)):
                for inside, target in targets if keyspace in KEYSPACES else targets[:1]:
                    for needs, name, fields in make(target):
                        allowed = inside and keyspace in KEYSPACES and needs <= RIGHTS[user]
                        yield OK if allowed else DENIED, keyspace, name, fields

    def test_unary_calls(self):
        for user, node in zip(RIGHTS, cluster.nodes):
            caller = cluster.connect(user, node=node)
            for expected, keyspace, name, fields in self.cases(user, kv_requests,
                                                               kv_range_requests):
                method = "KV." + name.title().replace("_", "")
                self.assertEqual(
                    outcome(caller.responses, method, header={"keyspace": keyspace}, **fields),
                    expected, (user, keyspace, name, fields))

    def test_each_request_of_a_pipeline(self):
        for user, node in zip(RIGHTS, cluster.nodes):
            stream = open_stream(self, cluster.connect(user, node=node), PIPELINE)
            own = {"header": {"keyspace": "shop"}, "key": b"m/own"}
            allowed = {"put" if user == "writer" else "get": own}
            for expected, keyspace, name, fields in self.cases(user, kv_requests,
                                                               kv_range_requests):
                if name not in ("history", "aggregate"):
                    header = {"keyspace": keyspace}
                    sent = stream.send(allowed, {name: {"header": header, **fields}})
                    self.assertEqual([outcome(stream.receive, one) for one in sent],
                                     [OK, expected], (user, keyspace, name, fields))

    def test_each_step_of_a_transaction(self):
        for user, node in zip(RIGHTS, cluster.nodes):
            stream = open_stream(self, cluster.connect(user, node=node), TRANSACT)
            for expected, keyspace, name, fields in self.cases(
                    user, steps, lambda bounds: locking("scan", bounds)):
                if (keyspace, name) == ("hashed", "scan") and "lock" in fields:
                    expected = DENIED  # It would lock whole shards.
                named = {} if keyspace == "shop" else {"keyspace": keyspace}
                step = stream.begin(keyspace="shop")
                self.assertEqual(outcome(step, **{name: {**fields, **named}}), expected,
                                 (user, keyspace, name, fields))
                step(roll_back={"confirm": True})

    def test_a_transaction_with_a_denied_write_does_not_commit(self):
        step = open_stream(self, cluster.connect("editor"), TRANSACT).begin(keyspace="shop")
        for key in (b"m/partial", b"a-secret"):
            step(wait=False, put={"key": key, "value": b"1"})
        self.assertEqual(outcome(step, commit={}), DENIED)
        self.assertEqual(scan(cluster.root, "shop", prefix=b"m/partial"), [])

    def test_a_pessimistic_scan_does_not_lock_the_shards_of_a_hash_keyspace(self):
        stream = open_stream(self, cluster.connect("editor"), TRANSACT)
        step = stream.begin(keyspace="hashed", locking="LOCKING_PESSIMISTIC")
        self.assertEqual(outcome(step, scan={"prefix": b"m/"}), DENIED)

    def test_comparisons_and_both_branches_of_execute(self):
        def parts(key):
            return [({READ}, "compare", {"key": key, "condition": {"exists": True}}),
                    *((needs, branch, {name: fields}) for branch in ("success", "failure")
                      for needs, name, fields in steps(key)[:3])]

        for user, node in zip(RIGHTS, cluster.nodes):
            caller = cluster.connect(user, node=node)
            stream = open_stream(self, caller, TRANSACT)
            for expected, keyspace, part, fields in self.cases(user, parts):
                named = ({**fields, "keyspace": keyspace} if part == "compare" else
                         {name: {**one, "keyspace": keyspace} for name, one in fields.items()})
                self.assertEqual(
                    [outcome(caller.call, "Transactions.Execute", keyspace=keyspace,
                             **{part: [fields]}),
                     outcome(stream.request, execute={"keyspace": "shop", part: [named]})],
                    [expected] * 2, (user, keyspace, part, fields))

    def test_an_empty_keyspace_in_a_step_is_checked_as_it_is_read(self):
        cluster.add_user("mixed", (READ, "default"), (READ, "shop", b"m/"))
        caller = cluster.connect("mixed")
        get = {"keyspace": "", "key": b"a-secret"}
        step = open_stream(self, caller, TRANSACT).begin(keyspace="shop")
        self.assertFalse(step(get=get).found)
        self.assert_no_secret(step(scan={"keyspace": ""}))
        self.assert_no_secret(
            caller.call("Transactions.Execute", keyspace="shop", success=[{"get": get}]))

    def test_a_prefix_does_not_authorize_the_bounds_beside_it(self):
        for method in ("KV.Scan", "KV.Aggregate"):
            self.assertIn(outcome(cluster.connect("reader").call, method, prefix=b"m/", start=b"a",
                                  end=b"z", header={"keyspace": "shop"}), ("BAD_REQUEST", DENIED))

    def test_an_edited_continuation_token_stays_in_the_range(self):
        caller = cluster.connect("reader")
        pipeline, transact = (open_stream(self, caller, name) for name in (PIPELINE, TRANSACT))
        for keyspace in KEYSPACES:
            cluster.root.call("KV.DeleteRange", header={"keyspace": keyspace}, start=b"m/",
                              end=b"m0")
            fill(keyspace, INSIDE)
            header, step = {"keyspace": keyspace}, transact.begin(keyspace=keyspace)
            paths = {"Scan": lambda **fields: caller.responses("KV.Scan", header=header, **fields),
                     "Pipeline": lambda **fields: [pipeline.request(
                         scan={"header": header, **fields})],
                     "Transact": lambda **fields: [step(scan=fields)]}
            for (name, pages), reverse in itertools.product(paths.items(), (False, True)):
                bounds = {"prefix": b"m/", "reverse": reverse}
                token = pages(limit=1, **bounds)[0].continuation_token

                def keys_from(key):
                    keys, following = [], resume_at(token, key)
                    while following:
                        for page in pages(continuation_token=following, **bounds):
                            keys += [row.key for row in page.rows]
                            following = page.continuation_token
                    return keys

                with self.subTest(keyspace=keyspace, path=name, reverse=reverse):
                    # The node accepts an edited token, so the other checks are not empty.
                    self.assertEqual(keys_from(b"m/2"), INSIDE[1::-1] if reverse else INSIDE[2:])
                    for key in (b"", b"\0", b"\xff", *OUTSIDE):
                        try:
                            self.assertLessEqual(set(keys_from(key)), set(INSIDE), key)
                        except Refusal as refusal:
                            self.assertIn(refusal.reason, ("BAD_TOKEN", "BAD_REQUEST"), key)


def resume_at(token, key):
    """The scan token with another resume key, of less than 128 bytes, and a valid CRC32C."""
    body = token[:5] + bytes([len(key)]) + key
    crc = 0xFFFFFFFF
    for byte in body:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return body + struct.pack("<I", crc ^ 0xFFFFFFFF)


class Listings(AccessCase):
    def locks(self, user, method="ListLocks", field="locks"):
        return [one for node in cluster.nodes for one in getattr(
            cluster.connect(user, node=node).call(f"Transactions.{method}"), field)]

    def test_keyspaces(self):
        reader = cluster.connect("reader")
        self.assertEqual({one.name for one in reader.call("Directory.ListKeyspaces").keyspaces},
                         set(KEYSPACES))
        for name in ("vault", "missing"):
            self.assertEqual([outcome(reader.call, "Directory.ListKeyspaces", name=name),
                              outcome(reader.call, "Directory.ListShards", keyspace=name)],
                             [DENIED] * 2)

    def test_only_an_admin_of_the_whole_keyspace_changes_it(self):
        cluster.add_user("owner", (ADMIN, "own"))
        owner, keeper = cluster.connect("owner"), cluster.connect("keeper")
        for verb, fields in (("Create", {}), ("Alter", {"replicas": 3}), ("Drop", {})):
            self.assertEqual(
                [outcome(caller.call, f"Directory.{verb}Keyspace", name=name, **fields)
                 for caller, name in ((keeper, "shop"), (owner, "shop"), (owner, "own"))],
                [DENIED, DENIED, OK], verb)
        # A shard that disappears would invalidate the page tokens of another test.
        wait_for("the drop", lambda: not owner.call("Directory.ListJobs", running=True).jobs)

    def test_shards_and_their_page_tokens(self):
        everything = cluster.root.call("Directory.ListShards", keyspace="shop").shards
        self.assertEqual([shard.start for shard in everything[1:]], SPLITS)
        for user, bounds in (("reader", [(b"m/", b"m/5"), (b"m/5", b"m0")]), ("writer", []),
                             ("watcher", [(b"", b"")] * len(everything))):
            caller, shards, token = cluster.connect(user), [], ""
            while True:
                page = caller.call("Directory.ListShards", page_size=1, page_token=token)
                self.assertNotRegex(str(page), f"secret|{b'secret'.hex()}")
                shards += page.shards
                token = page.next_page_token
                if not token:
                    break
            self.assertEqual([(one.start, one.end) for one in shards if one.keyspace == "shop"],
                             bounds, user)
            self.assertEqual("vault" in {one.keyspace for one in shards}, user == "watcher")
            for shard in everything:
                self.assert_no_secret(caller.call("Directory.ListShards", group_id=shard.group_id))

    def test_locate_key(self):
        reader = cluster.connect("reader")
        for keyspace, key in itertools.product(KEYSPACES, INSIDE):
            found = reader.call("Directory.LocateKey", keyspace=keyspace, key=key)
            self.assertTrue(found.shard.group_id)
            self.assert_no_secret(found)
        for user, key in (("reader", b"m0"), ("watcher", b"m/1")):
            self.assertEqual(outcome(cluster.connect(user).call, "Directory.LocateKey",
                                     keyspace="shop", key=key), DENIED)

    def test_watch_directory(self):
        changes = cluster.connect("reader").start("Directory.WatchDirectory", iter([{}]))
        self.addCleanup(changes.cancel)
        first = next(changes)
        self.assertEqual({one.name for one in first.keyspaces}, set(KEYSPACES))
        self.assertIn(b"m/5", [shard.start for shard in first.shards])
        self.assert_no_secret(first)
        cluster.root.call("Directory.CreateKeyspace", name="vault2", split_keys=[b"secret"])
        cluster.root.call("Directory.AlterKeyspace", name="shop", retention={"seconds": 4321})
        for change in changes:
            self.assert_no_secret(change)
            if any(one.retention.seconds == 4321 for one in change.keyspaces):
                break

    def test_locks_and_the_errors_that_they_cause(self):
        holder = open_stream(self, cluster.root, TRANSACT).begin(keyspace="shop")
        self.addCleanup(holder, roll_back={"confirm": True})
        holder(batch_get={"keys": [b"a-secret", b"m/7"], "lock": UPDATE})
        holder(get={"keyspace": "vault", "key": b"m/secret", "lock": UPDATE})
        holder(scan={"start": b"d-secret", "end": b"m/3", "lock": UPDATE})
        self.assertLessEqual({b"a-secret", b"m/7", b"m/secret", b"d-secret"},
                             {lock.key for lock in self.locks("root")})
        self.assertEqual([lock.key for lock in self.locks("keeper")], [b"m/7"])
        self.assertEqual({(lock.key, lock.end) for lock in self.locks("watcher")}, {(b"", b"")})

        editor = cluster.connect("editor")
        step = open_stream(self, editor, TRANSACT).begin(keyspace="shop")
        for lock in ({"patience": "LOCK_PATIENCE_NO_WAIT"}, {"timeout": {"nanos": 50_000_000}}):
            refusal = self.refusal(step, get={"key": b"m/1", "lock": lock})
            self.assertEqual(refusal.reason, "LOCK_TIMEOUT")
            self.assert_no_secret(refusal)
        self.assert_no_secret(self.refusal(
            open_stream(self, editor, PIPELINE).request, timeout_ms=200,
            put={"header": {"keyspace": "shop"}, "key": b"m/1"}))

    def test_a_deadlock_through_a_foreign_key(self):
        keys = [b"a-secret", b"m/d1", b"m/d2"]
        streams = [open_stream(self, cluster.connect(user), TRANSACT)
                   for user in ("root", "root", "editor")]
        # The last transaction is the youngest, and so the victim.
        cycle = [stream.begin(keyspace="shop") for stream in streams]
        for step, key in zip(cycle, keys):
            step(get={"key": key, "lock": UPDATE})
        for step, key in zip(cycle[:2], (keys[2], keys[0])):
            step(wait=False, get={"key": key, "lock": UPDATE})
        refusal = self.refusal(cycle[2], get={"key": keys[1], "lock": UPDATE})
        self.assertEqual(refusal.reason, "DEADLOCK")
        self.assert_no_secret(refusal)
        for user, shown in (("root", keys), ("keeper", [b"", *keys[1:]]), ("watcher", [b""] * 3)):
            deadlock = self.locks(user, "ListDeadlocks", "deadlocks")[0]
            self.assertEqual(sorted(step.key for step in deadlock.steps), shown, user)
        for stream in streams:
            stream.close()
        wait_for("the locks to be released", lambda: not self.locks("root"))

    def test_the_monitor_role_sees_no_key_through_kvctl(self):
        for command in ("status", "member list", "node list", "group list", "shard list",
                        "keyspace list", "job list", "txn list", "lock list", "vacuum status",
                        "lost-writes list"):
            with self.subTest(command):
                result = cluster.kvctl("--user", "watcher", *command.split(), "-o", "json",
                                       check=False)
                self.assertIn(result.returncode, (0, 9), result.stderr)
                self.assertNotRegex(result.stdout, f"secret|{b'secret'.hex()}")

    def test_the_backup_role_takes_backups_but_does_not_restore(self):
        place = cluster.directory / "backups"
        create = ("backup", "create", place, "--keyspace", "vault")
        restore = ("restore", place, "--keyspace", "vault", "--into", "copy")
        for user, command, code in (("watcher", create, 8), ("keeper", create, 8),
                                    ("saver", create, 0), ("saver", restore, 8),
                                    ("saver", ("put", "k", "v"), 8)):
            result = cluster.kvctl("--user", user, *command, check=False)
            self.assertEqual(result.returncode, code, (user, command, result.stderr))


class Revocation(AccessCase):
    GET = {"header": {"keyspace": "shop"}, "key": b"m/1"}

    def open_streams(self, caller, key):
        """A pipeline, and a stream with a transaction that has locked and written the key."""
        pipeline, transact = (open_stream(self, caller, name) for name in (PIPELINE, TRANSACT))
        pipeline.request(get=self.GET)
        step = transact.begin(keyspace="shop")
        step(get={"key": key, "lock": UPDATE})
        step(put={"key": key, "value": b"1"})
        return pipeline, transact, step

    def assert_rolled_back(self, key):
        step = open_stream(self, cluster.root, TRANSACT).begin(keyspace="shop")
        self.assertFalse(step(get={"key": key, "lock": {"timeout": {"seconds": 1}}}).found)
        step(roll_back={"confirm": True})

    def test_a_lost_grant_reaches_open_streams_on_another_node(self):
        lost = (ADMIN, "shop", b"m/")
        cluster.add_user("demoted", lost, (READ, "hashed"))
        pipeline, transact, step = self.open_streams(
            cluster.connect("demoted", node=cluster.nodes[2]), b"m/demoted")
        cluster.change("AlterRole", name="demoted", revoke=[grant(*lost)])
        wait_for("the denial", lambda: outcome(pipeline.request, get=self.GET) == DENIED, 1)
        self.assert_rolled_back(b"m/demoted")
        self.assertEqual(outcome(step, commit={}), "TXN_ABORTED")
        self.assertEqual(outcome(transact.begin(), get={"keyspace": "shop", "key": b"m/1"}), DENIED)
        pipeline.request(get={**self.GET, "header": {"keyspace": "hashed"}})
        cluster.change("AlterRole", name="demoted", grant=[grant(*lost)])
        pipeline.request(get=self.GET)

    def test_a_commit_right_after_the_revocation_fails(self):
        cluster.add_user("hasty", (ADMIN, "shop", b"m/"), (READ, "hashed"))
        _, _, step = self.open_streams(cluster.connect("hasty", node=cluster.nodes[1]), b"m/hasty")
        cluster.change("DeleteRole", name="hasty")
        self.assertIn(outcome(step, commit={}), ("TXN_ABORTED", DENIED))
        self.assert_rolled_back(b"m/hasty")

    def test_a_new_grant_leaves_transactions_alone(self):
        cluster.add_user("promoted", (ADMIN, "shop", b"m/"))
        _, _, step = self.open_streams(cluster.connect("promoted"), b"m/promoted")
        cluster.change("AlterUser", name="promoted", add_roles=["monitor"])
        step(commit={})

    def test_deleting_the_user_or_changing_the_password_ends_streams(self):
        for name, method, fields in (("deleted", "DeleteUser", {}),
                                     ("changed", "SetPassword", {"password": b"another one"})):
            with self.subTest(method):
                cluster.add_user(name, (ADMIN, "shop", b"m/"), password=PASSWORD)
                caller = cluster.connect(token=cluster.login(name, PASSWORD), node=cluster.nodes[1])
                *streams, _ = self.open_streams(caller, b"m/ended")
                changes = caller.start("Directory.WatchDirectory", iter([{}]))
                next(changes)
                cluster.change(method, name=name, **fields)
                wait_for("the streams to end", lambda: all(one.end for one in streams), 1)
                self.assertEqual([one.end.reason for one in streams], [UNAUTHENTICATED] * 2)
                self.assertRaisesRegex(grpc.RpcError, UNAUTHENTICATED, list, changes)
                self.assert_rolled_back(b"m/ended")
                if method == "DeleteUser":
                    cluster.add_user(name, roles=[name], password=PASSWORD)
                self.assertEqual(outcome(caller.call, "KV.Get", **self.GET), UNAUTHENTICATED)

    def test_an_isolated_node_stops_serving_eventual_reads(self):
        # The directory's leader could go on for as long as its leader lease lasts.
        node = next(node for node in cluster.nodes if 'flotilla_raft_leader{group="1"} 0'
                    in cluster.https("/metrics", "root", node=node)[1])
        get = {**self.GET, "consistency": "CONSISTENCY_EVENTUAL"}
        reader, root = (cluster.connect(user, node=node) for user in ("reader", "root"))
        pipeline = open_stream(self, reader, PIPELINE)

        def outcomes():
            return {outcome(reader.call, "KV.Get", **get), outcome(pipeline.request, get=get)}

        def refused():
            elapsed, seen = time.monotonic() - paused, outcomes()
            self.assertFalse(OK in seen and elapsed > 1.1, f"served after {elapsed:.2f} s")
            return seen == {"NO_QUORUM"}

        self.assertEqual(outcomes(), {OK})
        try:
            for peer in cluster.others(node):
                peer.send(signal.SIGSTOP)
            paused = time.monotonic()
            wait_for("the refusal", refused, 5)
            root.call("KV.Get", **get)
        finally:
            for peer in cluster.others(node):
                peer.send(signal.SIGCONT)
        wait_for("the node to serve again", lambda: outcomes() == {OK})
        cluster.wait_ready()


if __name__ == "__main__":
    unittest.main()
