"""The suite's parts `tenants_idle` and `tenants_flood`. Flotilla has three nodes, with TLS."""

import contextlib
import pathlib
import re
import tempfile
import time

from servers import PROGRAMS, etcd_rig, harness

TENANTS = 1000
FLOODS = {"lists": "64 lists of 10 MB at a time", "writes": "64 puts of 1 MiB at a time",
          "watches": "1,000 watches that do not read", "small": "2,000 small puts at a time",
          "leases": "500 grants of leases at a time"}
IDLE_SECONDS = 30


def load_rig():
    """It needs gRPC for Python, which the other parts do without."""
    harness.start(PROGRAMS)
    import tenant_rig
    return tenant_rig


def idle_cost(pids: list[int]) -> tuple[float, float]:
    """The percent of a core and the resident MiB of the process that takes the most."""
    before = [harness.cpu_seconds_of(pid) for pid in pids]
    time.sleep(IDLE_SECONDS)
    seconds = max(harness.cpu_seconds_of(pid) - earlier for pid, earlier in zip(pids, before))
    statuses = "".join(pathlib.Path(f"/proc/{pid}/status").read_text() for pid in pids)
    resident_kib = max(map(int, re.findall(r"^VmRSS:\s+(\d+)", statuses, re.M)))
    return 100 * seconds / IDLE_SECONDS, resident_kib / 1024


def start_etcd(stack: contextlib.ExitStack, *flags: str) -> list[etcd_rig.Etcd]:
    directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
    return etcd_rig.start_etcd_cluster(stack.callback, directory, 3,
                                       ("--log-level", "error", *flags))


def tenants_idle(run):
    """The cost of 1,000 tenants with a key each and no client, beside that of one idle etcd."""
    count = max(1, round(TENANTS * run.scale))
    with contextlib.ExitStack() as stack:
        cluster = load_rig().start_cluster(stack.callback, 3, *run.kvd_flags)
        begun = time.monotonic()
        for number in range(count):
            cluster.change("CreateTenant", keyspace={"name": f"t{number}"})
            cluster.root.call("KV.Put", header={"keyspace": f"t{number}"}, key=b"k", value=b"v")
        run.table.add("time to create a tenant and its key, ms",
                      1000 * (time.monotonic() - begun) / count)
        members = start_etcd(stack)
        time.sleep(IDLE_SECONDS)
        for _ in run.rounds:
            ours, theirs = (idle_cost([one.process.pid for one in servers])
                            for servers in (cluster.nodes, members))
            run.table.add(f"CPU of a node with {count:,} idle tenants, % of a core", ours[0],
                          "a member of one idle etcd", theirs[0], "5 %")
            run.table.add(f"memory of a node with {count:,} idle tenants, MiB", ours[1],
                          "a member of one idle etcd", theirs[1], "2,048 MiB")


def quiet_report(rig, seconds: float, quiet: list, flood: list | None = None) -> dict:
    """`quiet` are the options of tenant_load.go, and `flood` its mode and options."""
    with contextlib.ExitStack() as stack:
        load = rig.Load(stack.callback, "quiet", *quiet)
        if flood:
            rig.Load(stack.callback, *flood)
        time.sleep(seconds)
        return load.finish()


def tenants_flood(run):
    """A quiet tenant's latency beside a flood, and the same for two prefixes of one etcd."""
    rig, seconds = load_rig(), 4 * run.seconds
    for mode, flood_name in FLOODS.items():
        for _ in run.rounds:
            put_p99 = {}
            for system in "Flotilla", "etcd":
                with contextlib.ExitStack() as stack:
                    if system == "etcd":
                        members = start_etcd(stack, "--quota-backend-bytes", str(8 << 30))
                        endpoints = ",".join(one.address for one in members)
                        quiet, flood = (["-endpoints", endpoints, "-prefix", name]
                                        for name in ("/quiet/", "/flood/"))
                    else:
                        cluster = rig.start_cluster(stack.callback, 3, *run.kvd_flags)
                        for name in "quiet", "flood":
                            cluster.kvctl("tenant", "create", name)
                        quiet, flood = map(cluster.load_options, ("quiet", "flood"))
                    alone = quiet_report(rig, seconds, quiet)
                    beside = quiet_report(rig, seconds, quiet, [mode, *flood])
                for kind in "put", "get":
                    run.table.add(f"{system}, flood of {mode}: p99 of a quiet {kind}, ms",
                                  beside[kind]["p99_ms"], "alone", alone[kind]["p99_ms"], "2")
                run.table.add(f"{system}, flood of {mode}: quiet requests that fail",
                              sum(beside["failed"].values()))
                put_p99[system] = beside["put"]["p99_ms"]
            run.table.add(f"p99 of a quiet put beside {flood_name}, ms", put_p99["Flotilla"],
                          "etcd", put_p99["etcd"])
