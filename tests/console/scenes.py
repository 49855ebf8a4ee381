"""Clusters and workloads for the console to show."""

import subprocess

import harness


def zoned_cluster(add_cleanup, count, *flags):
    """Forms a cluster with one node in each of the zones a, b and so on."""
    cluster = harness.Measurement()
    cluster.FLAGS = (*harness.TOLERATE_SLOW_DISK, *flags)
    cluster.setUp()
    add_cleanup(cluster.doCleanups)
    cluster.form(count, prepare=lambda node: node.flags.extend(
        ("--labels", f"zone={'abcde'[node.number - 1]}")))
    return cluster


def create_ranges(cluster, keyspace, bounds):
    cluster.kvctl("keyspace", "create", keyspace, "--replicas", str(min(3, len(cluster.nodes))),
                  "--timeout", "5m", *(f"--split-at={bound}" for bound in bounds), timeout=300)


def start_writer(add_cleanup, cluster, keyspace, prefix):
    writer = harness.Writer(cluster.shell("--keyspace", keyspace), prefix)
    add_cleanup(writer.stop)
    writer.wait_for_more(1)


def lock(add_cleanup, cluster, *keys):
    """Starts a transaction that locks the keys, or waits for them, until the cleanup."""
    process = subprocess.Popen(
        [harness.program("kvctl"), "--endpoints", cluster.endpoints(), "--timeout", "1m", "txn",
         "--pessimistic"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True)
    add_cleanup(process.communicate)
    add_cleanup(process.kill)
    process.stdin.writelines(f"put '{key}' locked\n" for key in keys)
    process.stdin.flush()
