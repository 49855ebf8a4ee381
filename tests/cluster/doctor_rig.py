"""What the tests of `kvctl doctor` share: its checked report, and clients that cause findings."""

import json
import shlex
import subprocess

import harness
from harness import wait_for

USAGE, UNAVAILABLE, NOT_ALLOWED, UNHEALTHY = 2, 5, 8, 9  # kvctl's exit codes
SEVERITIES = CRITICAL, WARNING, NOTICE = "critical", "warning", "notice"
CONVOY_WAITERS = 5


def rules_of(report):
    return sorted(finding["rule"] for finding in report["findings"])


def text_of(finding):
    return "\n".join([finding["summary"], *finding["evidence"]])


def send(process, line):
    process.stdin.write(line + "\n")
    process.stdin.flush()


class Doctor:
    """A mixin for a harness.Cluster."""

    client_flags = ()  # for the clients that run in the background

    def doctor(self, *flags, **options):
        """Returns the report, after checking what must hold for every report."""
        result = self.kvctl("doctor", "-o", "json", *flags, check=False, **options)
        self.assertIn(result.returncode, (0, UNHEALTHY), result.stderr)
        report = json.loads(result.stdout)
        findings = report["findings"]
        self.assertEqual((result.returncode, report["healthy"]),
                         (UNHEALTHY, False) if findings else (0, True))
        ranks = [SEVERITIES.index(finding["severity"]) for finding in findings]
        self.assertEqual(ranks, sorted(ranks), "the worst finding must come first")
        for finding in findings:
            for field in "summary", "evidence", "advice":
                self.assertTrue(finding[field], finding)
            self.assertRegex(finding["command"], r"^kvctl [\w ,-]+$")
        return report

    def wait_for_rules(self, *rules, flags=(), until=lambda report: True, **options):
        """Waits for a report that has exactly these findings and satisfies `until`."""
        report = None

        def matches():
            nonlocal report
            report = self.doctor(*flags, **options)
            return rules_of(report) == sorted(rules) and until(report)

        try:
            wait_for(f"the findings {list(rules)}", matches, 45, pause=0.25)
        except AssertionError as error:
            raise AssertionError(f"{error}; last report: {json.dumps(report, indent=2)}") from None
        return report

    def wait_for_health(self):
        return self.wait_for_rules()

    def finding(self, report, rule, severity, *named):
        """The only finding of the rule whose summary and evidence have all phrases in `named`."""
        found = [one for one in report["findings"]
                 if one["rule"] == rule and all(phrase in text_of(one) for phrase in named)]
        self.assertEqual([one["severity"] for one in found], [severity], f"{named} in {report}")
        return found[0]

    def wait_for_finding(self, rule, severity, *named, **options):
        """Waits until this is the only finding."""
        return self.finding(self.wait_for_rules(rule, **options), rule, severity, *named)

    def follow(self, finding, code=0, **options):
        """Runs the suggested command, and returns all that it prints."""
        result = self.kvctl(*shlex.split(finding["command"])[1:], check=False, **options)
        output = result.stdout + result.stderr
        self.assertEqual(result.returncode, code, f"{finding['command']}: {output}")
        return output

    def spawn(self, *arguments):
        """Runs kvctl in the background, until the end of the test at the latest."""
        process = self.enterContext(subprocess.Popen(
            [harness.program("kvctl"), "--endpoints", self.endpoints(), *self.client_flags,
             *arguments],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True))
        self.addCleanup(process.kill)
        return process

    def open_transaction(self, statement):
        """Runs the statement in a transaction that stays open, and returns the transaction's id."""
        def listed():
            return {one["transaction_id"] for one in self.json("txn", "list")["transactions"]}

        before = listed()
        process = self.spawn("txn", "--lifetime", "5m", "-o", "json")
        send(process, statement)
        self.assertTrue(json.loads(process.stdout.readline())["found"])
        opened, = listed() - before
        return opened

    def queue_for_lock(self, key, count=CONVOY_WAITERS):
        """Starts transactions that commit as soon as they get the lock."""
        return [self.spawn("txn", "--isolation", "read-committed", "--lifetime", "5m", "--timeout",
                           "5m", "-c", f"get {key} for update; commit") for _ in range(count)]

    def start_load(self, keys, operation="get"):
        """Spreads requests evenly over this many keys with the prefix kvctl-bench/."""
        return self.spawn("bench", "--op", operation, "--keys", str(keys), "--value-size", "8",
                          "--outstanding", "32", "--duration", "5m")
