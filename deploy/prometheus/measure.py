#!/usr/bin/env python3
"""Measures the CPU time that a real Prometheus spends on the rules for a large, busy cluster.

    measure.py --trunks 1000 --nodes 10

Half of the trunks are customers with an account, and half are carriers. Each has calls on every node. Their samples are
written in advance through remote write, so that Prometheus does nothing but evaluate rules while it is measured. Each
recorded series gets 80 minutes of history, one sample per cycle of the slowest group. Prometheus then runs for one such
cycle, with every duration divided by --speed.

Exits with 1 if the result is above the target, or if an evaluation failed or was missed.
"""

import argparse
import contextlib
import functools
import json
import pathlib
import re
import socket
import struct
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor

import yaml

HERE = pathlib.Path(__file__).resolve().parent
# All times are in seconds at normal speed. The target is CPU time per SCRAPE.
SCRAPE, TARGET = 10, 2.0
WARM_UP, CYCLE, SCRAPED_HISTORY, RECORDED_HISTORY, DAY = 30, 240, 300, 4_800, 86_400
UNITS = {"s": 1, "m": 60, "h": 3_600, "d": DAY}
SITES = ("fra", "lon", "ams")
# The buckets of crates/runtime/switch/src/trunks/trunk_metrics.rs. No rule reads those of the call duration, so they are left out.
PDD = ["0.05", "0.1", "0.25", "0.5", "1", "1.5", "2", "3", "4", "5", "7.5", "10", "15", "30", "+Inf"]
MOS = ["1.5", "2", "2.5", "2.8", "3", "3.2", "3.4", "3.6", "3.8", "4", "4.1", "4.2", "4.3", "4.4", "+Inf"]

Labels = dict[str, str]
# The labels, the value now, and its growth per second.
Series = tuple[Labels, float, float]


def gauge(name: str, labels: Labels, value: float) -> Series:
    return {"__name__": name} | labels, value, 0


def counter(name: str, labels: Labels, rate: float) -> Series:
    return {"__name__": name} | labels, rate * DAY, rate


def of_trunk(number: int, node: Labels) -> Iterator[Series]:
    """What one node exports for one trunk. Trunks differ in their traffic, and one in 25 has many failures."""
    is_customer, cps = number % 2 == 0, 0.05 * (1 + number % 7)
    bad = 0.1 + number % 8 / 20 if number % 25 == 0 else 0.01
    trunk = node | {"trunk": f"{'customer' if is_customer else 'carrier'}-{number}"}
    way = trunk | {"direction": "ingress" if is_customer else "egress"}
    answered = cps * (0.7 - bad)
    yield gauge("tandem_channels_used", trunk, round(cps * 100))
    yield gauge("tandem_channels_limit", trunk, 500)
    yield gauge("tandem_calls_active", way, round(answered * 100))
    yield counter("tandem_call_attempts_total", way, cps)
    yield counter("tandem_calls_answered_total", way, answered)
    yield counter("tandem_media_one_way_total", way, answered / 1_000)
    yield counter("tandem_media_silent_total", way, 0)
    for code, share in (("486", 0.1), ("487", 0.2), ("404", bad / 2), ("503", bad / 2)):
        yield counter("tandem_call_failures_total", way | {"sip_code": code}, cps * share)
    for name, mean in (("tandem_call_duration_seconds", 100), ("tandem_mos", 4.2)):
        yield counter(f"{name}_count", way, answered)
        yield counter(f"{name}_sum", way, answered * mean)
    for place, bound in enumerate(MOS, 1):
        yield counter("tandem_mos_bucket", way | {"le": bound}, answered * (place / len(MOS)) ** 6)
    if is_customer:
        account = {"account": trunk["trunk"]}
        for result, share in (("answered", 0.7 - bad), ("unanswered", 0.3), ("failed", bad)):
            yield counter("tandem_customer_calls_total", trunk | account | {"result": result}, cps * share)
        yield counter("tandem_calls_rejected_total", trunk | account | {"reason": "no_route"}, cps * bad / 2)
        for name, value in (("unbilled", cps), ("registrations", 5), ("channels_used", 10), ("channels_limit", 500)):
            yield gauge(f"tandem_account_{name}", node | account, value)
    else:
        yield gauge("tandem_gateway_up", trunk | {"gateway": f"gw{number}.example.net:5060"}, 1)
        for place, bound in enumerate(PDD, 1):
            yield counter("tandem_post_dial_delay_seconds_bucket", way | {"le": bound}, cps * min(place / 8, 1))


def node_labels(number: int) -> Labels:
    site = SITES[number % len(SITES)]
    return {"job": "tandem", "instance": f"192.0.2.{number}:8080", "node": f"{site}-{number}", "site": site}


def scraped(trunks: int, nodes: int) -> Iterator[Series]:
    for number in range(nodes):
        node = node_labels(number)
        yield gauge("up", node, 1)
        yield gauge("tandem_raft_leader", node, int(number == 0))
        for trunk in range(trunks):
            yield from of_trunk(trunk, node)


def money(trunks: int) -> Iterator[Series]:
    """What only the Raft leader exports. The rules read a day of it."""
    for number in range(0, trunks, 2):
        labels = node_labels(0) | {"account": f"customer-{number}"}
        yield counter("tandem_account_charged_total", labels, 0.001 * (1 + number % 7))
        yield gauge("tandem_account_left", labels, 1_000 + number)


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(tag: int, value: bytes) -> bytes:
    """A length-delimited protobuf field."""
    return bytes([tag << 3 | 2]) + varint(len(value)) + value


def snappy(body: bytes) -> bytes:
    """Snappy's format, as one uncompressed literal."""
    return varint(len(body)) + b"\xfc" + struct.pack("<I", len(body) - 1) + body


@functools.cache
def label_field(name: str, value: str) -> bytes:
    return field(1, field(1, name.encode()) + field(2, value.encode()))


def seconds(duration: str) -> int:
    return int(duration[:-1]) * UNITS[duration[-1]]


class Prometheus:
    """A running Prometheus. Its times are in seconds at normal speed since its start."""

    def __init__(self, url: str, rules: pathlib.Path, speed: int) -> None:
        self.url, self.rules, self.speed, self.started = url, rules, speed, time.time()

    def now(self) -> int:
        return int((time.time() - self.started) * self.speed / SCRAPE) * SCRAPE

    def ask(self, path: str, body: bytes | None = None) -> str:
        with urllib.request.urlopen(self.url + path, body, timeout=120) as response:
            return response.read().decode()

    def metric(self, name: str) -> float:
        """The sum of one of its own metrics."""
        return sum(map(float, re.findall(rf"^{name}(?:{{.*}})? (\S+)$", self.ask("/metrics"), re.MULTILINE)))

    def write(self, series: Iterable[Series], times: range) -> int:
        """Stores a sample of each series at each time, and returns the number of series."""
        stamps = [b"\x10" + varint(round((self.started + at / self.speed) * 1_000)) for at in times]

        @functools.cache
        def samples(value: float, rate: float) -> bytes:
            values = (b"\x09" + struct.pack("<d", value + rate * at / self.speed) for at in times)
            return b"".join(field(2, one + stamp) for one, stamp in zip(values, stamps))

        encode = lambda labels: b"".join([label_field(*pair) for pair in sorted(labels.items())])
        encoded = [field(1, encode(labels) + samples(value, rate)) for labels, value, rate in series]
        batch = max(200_000 // len(times), 1)
        bodies = (b"".join(encoded[first : first + batch]) for first in range(0, len(encoded), batch))
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(lambda body: self.ask("/api/v1/write", snappy(body)), bodies))
        return len(encoded)

    def write_history(self, rule: dict) -> int:
        """Gives the series of a recording rule their value at time 0 as a constant history."""
        form = urllib.parse.urlencode({"query": rule["expr"], "time": self.started + 0.001}).encode()
        result = json.loads(self.ask("/api/v1/query", form))["data"]["result"]
        # Rounding lets most series share their encoded samples.
        series = ((one["metric"] | {"__name__": rule["record"]}, float(f"{float(one['value'][1]):.4g}"), 0) for one in result)
        return self.write(series, range(-RECORDED_HISTORY, self.now() + 1, CYCLE))

    def load(self, groups: list[dict]) -> None:
        self.rules.write_text(yaml.safe_dump({"groups": groups}))
        self.ask("/-/reload", b"")


@contextlib.contextmanager
def start(speed: int) -> Iterator[Prometheus]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    with tempfile.TemporaryDirectory() as folder:
        config = pathlib.Path(folder, "prometheus.yml")
        config.write_text(f"global: {{evaluation_interval: {SCRAPE * 1_000 // speed}ms}}\nrule_files: [rules*.yml]\n")
        options = [f"--config.file={config}", f"--web.listen-address={address}", f"--query.lookback-delta={300_000 // speed}ms"]
        # Long blocks let the head accept the history, and prevent a compaction during the measurement.
        options += ["--storage.tsdb.min-block-duration=7d", "--storage.tsdb.max-block-duration=7d"]
        options += [f"--storage.tsdb.path={folder}/data", "--web.enable-remote-write-receiver", "--web.enable-lifecycle", "--log.level=error"]
        process = subprocess.Popen(["prometheus", *options])
        try:
            prometheus = Prometheus(f"http://{address}", config.with_name("rules.yml"), speed)
            while process.poll() is None:
                with contextlib.suppress(OSError):
                    prometheus.ask("/-/ready")
                    break
                time.sleep(0.1)
            yield prometheus
        finally:
            process.kill()
            process.wait()


def read_groups(speed: int) -> Iterator[tuple[dict, int]]:
    """Each rule group with its durations divided by `speed`, and its normal interval. Recording rules come first."""
    faster = lambda found: f"{found[1]}{seconds(found[2]) * 1_000 // speed}ms"
    for path in sorted((HERE / "rules").glob("*.yml"), key=lambda path: path.stem != "recording"):
        text = path.read_text()
        quick = re.sub(r"(\[|:|offset |for: |interval: )(\d+[smhd])\b", faster, text)
        for group, normal in zip(yaml.safe_load(quick)["groups"], yaml.safe_load(text)["groups"]):
            yield group, seconds(normal.get("interval", f"{SCRAPE}s"))


def fill(prometheus: Prometheus, groups: list[tuple[dict, int]], trunks: int, nodes: int) -> int:
    """Writes the history, and the samples that the coming cycle will read. Returns the time at which they end."""
    series, leaders = list(scraped(trunks, nodes)), list(money(trunks))
    prometheus.write(leaders, range(-DAY, 1, SCRAPE))
    prometheus.write(series, range(-SCRAPED_HISTORY, 1, SCRAPE))
    rules = (rule for group, _ in groups for rule in group["rules"] if "record" in rule)
    recorded = sum(map(prometheus.write_history, rules))
    began = prometheus.now()
    middle = began + WARM_UP + CYCLE
    prometheus.write(series + leaders, range(SCRAPE, middle + 1, SCRAPE))
    # Makes up for the time that this took, and as much again for its own.
    end = middle + 2 * (prometheus.now() - began) + WARM_UP
    count = prometheus.write(series + leaders, range(middle + SCRAPE, end + 1, SCRAPE))
    print(f"{trunks} trunks on {nodes} nodes: {count} scraped and {recorded} recorded series")
    return end


def measure(prometheus: Prometheus, groups: list[tuple[dict, int]], is_verbose: bool) -> float:
    """Runs the rules for one cycle, and returns their CPU time per SCRAPE."""
    prometheus.load([group for group, _ in groups])
    # An evaluation that spans the end of the cycle is then made up for by one that spans its start.
    time.sleep(WARM_UP / prometheus.speed)
    before = prometheus.metric("process_cpu_seconds_total")
    time.sleep(CYCLE / prometheus.speed)
    used = prometheus.metric("process_cpu_seconds_total") - before
    faults = sum(map(prometheus.metric, ("prometheus_rule_group_iterations_missed_total", "prometheus_rule_evaluation_failures_total")))
    last = json.loads(prometheus.ask("/api/v1/rules"))["data"]["groups"]
    intervals = {group["name"]: interval for group, interval in groups}
    for group in last:
        print(f"{group['evaluationTime']:6.2f} s every {intervals[group['name']]:3} s  {group['name']}")
        for rule in group["rules"] if is_verbose else ():
            print(f"    {rule['evaluationTime']:6.3f} s  {rule['name']}")
    if faults:
        sys.exit(f"measure.py: {faults:.0f} evaluations failed or were missed; lower --speed")
    return used * SCRAPE / CYCLE


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--trunks", type=int, default=1_000, help="the number of trunks (1000)")
    parser.add_argument("--nodes", type=int, default=10, help="the number of nodes (10)")
    parser.add_argument("--speed", type=int, default=4, help="how many times faster than real time (4)")
    parser.add_argument("--verbose", action="store_true", help="show the time of each rule")
    parser.add_argument("--pictures", metavar="DIR", help="also draw the dashboards into this folder")
    asked = parser.parse_args()
    groups = list(read_groups(asked.speed))
    with start(asked.speed) as prometheus:
        end = fill(prometheus, groups, asked.trunks, asked.nodes)
        cpu = measure(prometheus, groups, asked.verbose)
        if prometheus.now() > end:
            sys.exit("measure.py: the samples ended before the cycle did; lower --speed")
        print(f"{cpu:.2f} s of CPU time per {SCRAPE} s; the target is {TARGET:.0f} s", flush=True)
        if asked.pictures:
            subprocess.run([HERE.parent / "grafana/picture.py", prometheus.url, "--minutes", "2", "--to", asked.pictures], check=True)
    sys.exit(cpu > TARGET)


if __name__ == "__main__":
    main()
