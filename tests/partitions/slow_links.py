"""The benchmark of `make test-long SUITE=slow-links`. docs/performance.md describes it."""

import argparse
import json
import multiprocessing
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from itertools import pairwise
from pathlib import Path
from random import Random

from clock import NEVER, now, wait_until
from network import SITES, Drop, Network
from observations import Call, Script
from traffic import Traffic
from wan import LineQuality, Wan

from cluster import Cluster, ClusterError

RATES = 300_000
ROUND_TRIPS = (0.09, 0.09, 0.09)
CASES = {
    "slow": LineQuality(ROUND_TRIPS, bits_per_second=3_000_000, loss=0),
    "lossy": LineQuality(ROUND_TRIPS, bits_per_second=3_000_000, loss=0.005),
}
# These lines are only checked with `tandem doctor`.
POOR_CASE = "poor"
POOR_LINES = LineQuality((0.3, 0.3, 0.3), bits_per_second=1_000_000, loss=0.03)
MAX_SENT_RATIO = 1.5
MAX_EXTRA_SILENCE_SECONDS = 1
TIMEOUT_SECONDS = 400
IDLE_SAMPLE_SECONDS = 10
CALLS_AT_FAILING_SITE = 4


def write_sheet(path: Path) -> None:
    random = Random(1)
    with path.open("w") as sheet:
        sheet.write("prefix,rate,description\n")
        for prefix in sorted(random.sample(range(1_000_000, 10_000_000), RATES)):
            sheet.write(f"{prefix},{random.uniform(0.002, 0.8):.5f},Destination {prefix // 900} Mobile\n")


def measure_silence(call: Call, since: float, until: float) -> float:
    """The longest time without audio in both directions."""
    times = [packet.sent for packet in call.two_way_audio(call.carrier_legs) if since < packet.sent < until]
    return max(following - last for last, following in pairwise([since, *times, until]))


class Benchmark:
    def __init__(self, name: str, cluster: Cluster, wan: Wan) -> None:
        self.name = name
        self.cluster = cluster
        self.wan = wan
        self.traffic = Traffic(Random(1))
        self.sheet = cluster.directory / "rates.csv"
        self.failures: list[str] = []
        self.payments = 0

    def report(self, text: str, is_met: bool = True) -> None:
        print(f"{self.name}: {text}{'' if is_met else '  FAILED'}", flush=True)
        if not is_met:
            self.failures.append(text)

    def wait_for_three_voters(self) -> str:
        """Returns the leader."""

        def read_roles() -> dict[str, str]:
            try:
                nodes = json.loads(self.cluster.command(SITES[0], "cluster", "status", "--json"))["nodes"]
            except ClusterError:
                return {}
            is_balanced = all(node["shards_owned"] > 300 and node["shards_backup"] > 0 for node in nodes)
            return {node["name"]: node["role"] for node in nodes if is_balanced}

        if not wait_until(lambda: sorted(read_roles().values()) == ["leader", "voter", "voter"], TIMEOUT_SECONDS):
            raise ClusterError("the cluster has not recovered")
        return next(site for site, role in read_roles().items() if role == "leader")

    def start_import(self, site: str, deck: str) -> subprocess.Popen[bytes]:
        document = self.cluster.directory / "deck.toml"
        document.write_text(f'[[deck]]\nname = "{deck}"\ncurrency = "EUR"\n')
        self.cluster.command(site, "apply", "-f", str(document))
        return self.cluster.start_command(site, "import", "rates", "--deck", deck, str(self.sheet), "-y")

    def time_payment(self, site: str) -> float:
        self.payments += 1
        began = now()
        try:
            self.cluster.command(site, "accounts", "pay", "acme", "1.00", "--ref", f"bank-{self.payments}")
        except ClusterError as error:
            self.report(str(error), is_met=False)
        return now() - began

    def place_call(self, site: str, talk_seconds: float) -> Call:
        script = Script(ring_seconds=0.3, talk_seconds=talk_seconds, caller_hangs_up=True)
        return self.traffic.run(lambda: self.traffic.place(self.traffic.pbx, site, script))

    def keep_busy(self, sites: list[str], job: subprocess.Popen[bytes]) -> None:
        """Places a call and posts a payment every two seconds, until the import has ended."""
        began = now()
        calls: list[Call] = []
        payment_seconds: list[float] = []
        while job.poll() is None and now() < began + TIMEOUT_SECONDS:
            site = sites[len(calls) % len(sites)]
            calls.append(self.place_call(site, talk_seconds=2))
            payment_seconds.append(self.time_payment(site))
            wait_until(lambda: job.poll() is not None, 2 - payment_seconds[-1], interval=0.1)
        self.report(f"the import exited with {job.poll()}", job.poll() == 0)
        wait_until(lambda: all(call.caller.ended != NEVER for call in calls), 40)
        failed = sum(not call.two_way_audio(call.carrier_legs) or not call.caller.hung_up for call in calls)
        self.report(f"{failed} of {len(calls)} calls failed", failed == 0 and bool(calls))
        self.report(f"the slowest of {len(payment_seconds)} payments took {max(payment_seconds, default=0):.1f} s")

    def read_compressed_size(self, site: str) -> int:
        sizes = re.findall(r"staged an import.*?bytes\W+(\d+)", (self.cluster.directory / f"{site}.log").read_text())
        return int(sizes[-1])

    def measure_import(self) -> None:
        leader = self.wait_for_three_voters()
        before_idle = self.wan.bytes_sent_to()
        time.sleep(IDLE_SAMPLE_SECONDS)
        before = self.wan.bytes_sent_to()
        idle_rate = max(before[site] - before_idle[site] for site in SITES) / IDLE_SAMPLE_SECONDS
        self.report(f"at rest, a node gets {8 * idle_rate / 1000:.0f} kbit/s")
        # At a follower, the rows cross the network twice.
        importer = next(site for site in SITES if site != leader)
        began = now()
        job = self.start_import(importer, "first")
        self.keep_busy(list(SITES), job)
        size = self.read_compressed_size(importer)
        sent = max(total - before[site] for site, total in self.wan.bytes_sent_to().items())
        seconds = now() - began
        self.report(
            f"{size / 1e6:.1f} MB of compressed rows in {seconds:.0f} s; a node got {sent / 1e6:.1f} MB in all, or "
            f"{sent / size:.2f} times the rows",
            sent <= MAX_SENT_RATIO * size,
        )

    def measure_takeover(self, deck: str | None) -> float:
        """Cuts the power of a follower, during an import into `deck` if there is one. Returns the longest silence."""
        leader = self.wait_for_three_voters()
        victim, survivor = [site for site in SITES if site != leader]
        calls = [self.place_call(victim, talk_seconds=TIMEOUT_SECONDS) for _ in range(CALLS_AT_FAILING_SITE)]
        if not wait_until(lambda: all(len(call.caller.heard) > 30 for call in calls), 20):
            raise ClusterError(f"{victim} connects no calls")
        before = self.wan.bytes_sent_to()[survivor]
        job = self.start_import(leader, deck) if deck else None
        if job and not wait_until(lambda: self.wan.bytes_sent_to()[survivor] > before + 3_000_000, TIMEOUT_SECONDS):
            raise ClusterError("the import sends nothing")
        killed = now()
        self.cluster.network.set_drops({Drop(victim, site) for site in (leader, survivor)})
        self.cluster.kill(victim)
        wait_until(lambda: all(call.caller.heard[-1].sent > killed + 8 for call in calls), 60)
        silence = max(measure_silence(call, killed - 1, now() - 0.5) for call in calls)
        for dialog in list(self.traffic.pbx.dialogs.values()):
            self.traffic.run(dialog.hang_up)
        if job:
            self.keep_busy([leader, survivor], job)
        self.cluster.network.set_drops(set())
        self.cluster.start(victim)
        return silence

    def measure_new_node(self) -> None:
        leader = self.wait_for_three_voters()
        victim = next(site for site in reversed(SITES) if site != leader)
        self.cluster.kill(victim)
        shutil.rmtree(self.cluster.directory / victim)
        before = self.wan.bytes_sent_to()[victim]
        began = now()
        self.cluster.start(victim)
        self.cluster.wait_ready(victim)
        sent = self.wan.bytes_sent_to()[victim] - before
        self.report(f"a node with an empty disk got {sent / 1e6:.1f} MB, and was ready after {now() - began:.0f} s")

    def read_link_findings(self) -> list[str]:
        command = [self.cluster.executable, "doctor", "--json"]
        environment = self.cluster.client_environment(SITES[0])
        output = subprocess.run(command, env=environment, capture_output=True, timeout=60, check=False).stdout
        return [finding["what"] for finding in json.loads(output)["findings"] if finding["check"] == "links"]

    def run(self) -> None:
        if self.name == POOR_CASE:
            for symptom in ("round trip", "sent again", "Mbit/s"):
                self.expect_finding(symptom)
            return
        write_sheet(self.sheet)
        self.measure_import()
        findings = self.read_link_findings()
        self.report(f"doctor reports {len(findings)} links {findings or ''}", not findings)
        self.measure_new_node()
        without = self.measure_takeover(None)
        during = self.measure_takeover("second")
        text = f"a lost site's calls were silent for {during:.1f} s during an import, and {without:.1f} s without"
        self.report(text, during <= without + MAX_EXTRA_SILENCE_SECONDS)

    def expect_finding(self, symptom: str) -> None:
        found: list[str] = []

        def is_reported() -> bool:
            found.extend(finding for finding in self.read_link_findings() if symptom in finding)
            return bool(found)

        wait_until(is_reported, TIMEOUT_SECONDS, interval=5)
        self.report(f"doctor: {found[0] if found else f'nothing with `{symptom}`'}", bool(found))


def run_case(name: str) -> None:
    cluster = Cluster(Network(), Path(tempfile.mkdtemp(prefix=f"tandem-slow-links-{name}-")))
    wan = Wan(cluster.network, Random(1), CASES.get(name, POOR_LINES))
    try:
        cluster.form()
        benchmark = Benchmark(name, cluster, wan)
        benchmark.run()
    except ClusterError as error:
        sys.exit(f"{name}: {error}; see {cluster.directory}")
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        cluster.kill_all()
        wan.stop()
    if benchmark.failures:
        sys.exit(f"{name} failed; the nodes' logs are in {cluster.directory}")
    shutil.rmtree(cluster.directory)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    names = [*CASES, POOR_CASE]
    parser.add_argument("--cases", nargs="+", choices=names, default=names, help="the lines to measure")
    options = parser.parse_args()
    if "TANDEM_BIN" not in os.environ:
        parser.error("set TANDEM_BIN to the executable")
    # An exit, unlike the default action, stops the nodes.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    has_failed = False
    for name in options.cases:
        # Each case needs namespaces of its own.
        process = multiprocessing.get_context("fork").Process(target=run_case, args=(name,), daemon=True)
        process.start()
        process.join()
        has_failed |= process.exitcode != 0
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
