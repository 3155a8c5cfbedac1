#!/usr/bin/env python3
"""Replays incidents into Prometheus, and checks what the dashboards show an hour, a day and a week later.

The samples have fixed times and arrive by remote write. Recorded series are computed with the shipped rules, at their
own intervals. Needs `prometheus`, which it starts on a free loopback port.
"""

import functools
import importlib
import json
import pathlib
import re
import socket
import struct
import subprocess
import tempfile
import time
import unittest
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

HERE = pathlib.Path(__file__).resolve().parent
Labels = dict[str, str]
Points = dict[int, float]

SCRAPE, MINUTE, HOUR, DAY = 10, 60, 3600, 86400
# All other times are seconds after this midnight.
EPOCH = 20_000 * DAY
END = 26 * HOUR
# The first two incidents fall between two points of the week's view.
OUTAGE = range(11 * MINUTE, 16 * MINUTE)
DEAD_SITE = range(22 * MINUTE, 27 * MINUTE)
GAP = range(35 * MINUTE, 65 * MINUTE)
# The times of a graph's points.
VIEWS = {
    "an hour later": range(0, 2 * HOUR + 1, SCRAPE),
    "a day later": range(0, END + 1, 2 * MINUTE),
    "a week later": range(0, 7 * DAY + 1, 10 * MINUTE),
}
NODES = ("fra-1", "ams-1", "ams-2")
# The NaN with which Prometheus marks the end of a series.
STALE = struct.pack("<Q", 0x7FF0000000000002)
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
PANELS = {
    (path.stem, panel["title"]): panel
    for path in sorted(HERE.glob("dashboards/*.json"))
    for panel in json.loads(path.read_text())["panels"]
}


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, content: bytes) -> bytes:
    """A length-delimited Protobuf field."""
    return varint(number << 3 | 2) + varint(len(content)) + content


@functools.cache
def sample_prefix(at: int) -> bytes:
    """A remote write sample without its last eight bytes, which are the value."""
    return field(2, b"\x10" + varint((EPOCH + at) * 1000) + b"\x09" + bytes(8))[:-8]


class Prometheus:
    def __init__(self, folder: str) -> None:
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            self.address = f"127.0.0.1:{probe.getsockname()[1]}"
        # Prometheus refuses samples that are more than half a block older than the newest.
        options = ["--config.file=/dev/null", "--storage.tsdb.min-block-duration=7d", "--log.level=error"]
        options += ["--web.enable-remote-write-receiver", f"--web.listen-address={self.address}"]
        self.process = subprocess.Popen(["prometheus", f"--storage.tsdb.path={folder}", *options])

    def wait_ready(self) -> None:
        deadline = time.monotonic() + 60
        while self.process.poll() is None and time.monotonic() < deadline:
            try:
                HTTP.open(f"http://{self.address}/-/ready", timeout=5).close()
                return
            except OSError:
                time.sleep(0.05)
        raise RuntimeError("Prometheus did not start")

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()

    def post(self, path: str, body: bytes, kind: str) -> bytes:
        request = urllib.request.Request(f"http://{self.address}/api/v1/{path}", body, {"Content-Type": kind})
        try:
            with HTTP.open(request, timeout=60) as response:
                return bytes(response.read())
        except urllib.error.HTTPError as error:
            raise RuntimeError(f"{error.read().decode()}: {urllib.parse.unquote_to_bytes(body[:500])!r}") from error

    def write(self, labels: Labels, points: Points, interval: int) -> None:
        parts = [field(1, field(1, key.encode()) + field(2, value.encode())) for key, value in sorted(labels.items())]
        for at, value in points.items():
            parts.append(sample_prefix(at) + struct.pack("<d", value))
            if at + interval not in points:
                parts.append(sample_prefix(at + interval) + STALE)
        message = field(1, b"".join(parts))
        snappy_literal = varint(len(message)) + b"\xfc" + struct.pack("<I", len(message) - 1) + message
        self.post("write", snappy_literal, "application/x-protobuf")

    def query(self, expr: str, times: range) -> list[tuple[Labels, Points]]:
        form = {"query": expr, "start": EPOCH + times[0], "end": EPOCH + times[-1], "step": times.step}
        response = self.post("query_range", urllib.parse.urlencode(form).encode(), "application/x-www-form-urlencoded")
        result = json.loads(response)["data"]["result"]
        return [(line["metric"], {at - EPOCH: float(value) for at, value in line["values"]}) for line in result]


def elapsed(at: int, incident: range) -> int:
    return min(max(at - incident.start, 0), len(incident))


def alive(node: str, at: int) -> bool:
    return not (node.startswith("ams") and at in DEAD_SITE)


def metrics(node: str) -> Iterator[tuple[str, Labels, Callable[[int], float]]]:
    """What a node exports. The carrier alpha has the outage."""
    for peer in NODES:
        if peer != node:
            yield "node_up", {"peer": peer}, functools.partial(alive, peer)
    yield "essential_calls_broken", {"kind": "emergency"}, lambda at: 2 * (at in OUTAGE)
    yield "emergency_calls_total", {"result": "failed"}, lambda at: node == "fra-1" and at > OUTAGE.start
    if node != "fra-1":
        return
    yield "calls_unprotected", {}, lambda at: 40 * (at in DEAD_SITE)
    yield "account_left", {"account": "acme"}, lambda _: 100
    yield "account_registrations", {"account": "acme"}, lambda _: 5
    yield "customer_calls_total", {"account": "acme", "result": "failed"}, lambda at: elapsed(at, OUTAGE)
    yield "gateway_up", {"trunk": "alpha", "gateway": "a"}, lambda at: at not in OUTAGE
    alpha = {"trunk": "alpha", "direction": "egress"}
    yield "call_attempts_total", alpha, lambda at: 5 * at
    yield "calls_answered_total", alpha, lambda at: 5 * (at - elapsed(at, OUTAGE))
    yield "call_failures_total", alpha | {"sip_code": "503"}, lambda at: 5 * elapsed(at, OUTAGE)
    # Enough trunks to fill a panel. On average, each is worse than alpha.
    for number in range(9):
        other = {"trunk": f"other{number}", "direction": "egress"}
        yield "call_attempts_total", other, lambda at: 2 * at
        yield "calls_answered_total", other, lambda at: 1.5 * at
        yield "call_failures_total", other | {"sip_code": "404"}, lambda at: 0.5 * at


def replay(prometheus: Prometheus) -> None:
    times = range(0, END + 1, SCRAPE)
    for node in NODES:
        target = {"job": "tandem", "instance": node, "node": node, "site": node[:3]}
        up: Points = {at: alive(node, at) and at not in GAP for at in times}
        prometheus.write(target | {"__name__": "up"}, up, SCRAPE)
        for name, labels, value in metrics(node):
            points = {at: value(at) for at in times if up[at]}
            prometheus.write(target | labels | {"__name__": f"tandem_{name}"}, points, SCRAPE)


def record(prometheus: Prometheus) -> None:
    """Evaluates the recording rules that the dashboards need, each after those that it reads."""
    # PyYAML has no type annotations.
    yaml = importlib.import_module("yaml")
    pending = {
        rule["record"]: (rule["expr"], group.get("interval", f"{SCRAPE}s"))
        for path in HERE.parent.glob("prometheus/rules/*.yml")
        for group in yaml.safe_load(path.read_text())["groups"]
        for rule in group["rules"]
        if "record" in rule
    }

    def provide(text: str) -> None:
        for name in re.findall(r"\w+:\w+:\w+", text):
            if name in pending:
                expr, interval = pending.pop(name)
                provide(expr)
                renamed = f'label_replace({expr}, "__name__", "{name}", "", "")'
                for labels, points in prometheus.query(renamed, range(0, END + 1, seconds(interval))):
                    prometheus.write(labels, points, seconds(interval))

    provide(json.dumps(list(PANELS.values())))


def seconds(duration: str) -> int:
    return int(duration[:-1]) * {"s": 1, "m": MINUTE}[duration[-1]]


class Dashboards(unittest.TestCase):
    prometheus: Prometheus

    @classmethod
    def setUpClass(cls) -> None:
        cls.prometheus = Prometheus(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.addClassCleanup(cls.prometheus.stop)
        cls.prometheus.wait_ready()
        replay(cls.prometheus)
        record(cls.prometheus)

    def shown(self, board: str, title: str, view: range, site: str = ".*") -> dict[str, Points]:
        """A panel's lines by legend, with the variables that Grafana would set."""
        panel = PANELS[board, title]
        step = max(view.step, seconds(panel.get("interval", "1s")))
        variables = dict.fromkeys(("node", "account", "trunk", "direction"), ".*") | {
            "site": site,
            "__range": f"{view[-1] - view[0]}s",
            "__interval": f"{step}s",
            "__interval_ms": str(step * 1000),
            "__rate_interval": f"{max(step + SCRAPE, 4 * SCRAPE)}s",
        }
        lines: dict[str, Points] = {}
        for target in panel["targets"]:
            expr = re.sub(r"\$([a-z_]+)", lambda found: variables[found[1]], target["expr"])
            times = view[-1:] if target["instant"] else range(view.start, view.stop, step)
            for labels, points in self.prometheus.query(expr, times):
                parts = re.split(r"\{\{|}}", target["legendFormat"])
                parts[1::2] = [labels.get(name, "") for name in parts[1::2]]
                legend = "".join(parts).strip()
                self.assertFalse(target["range"] and legend in lines, f"{title}: two lines are named {legend}")
                lines[legend] = points
        return lines

    def expect(self, board: str, title: str, line: str, incident: range, is_bad: Callable[[float], bool]) -> None:
        """Every view must show the incident at its time, and at no other."""
        for name, view in VIEWS.items():
            with self.subTest(panel=title, view=name):
                lines = self.shown(board, title, view)
                self.assertLessEqual(len(lines.keys() - {"none"}), 9)
                bad = [at for at, value in lines.get(line, {}).items() if is_bad(value)]
                self.assertTrue(bad, f"{line} does not show the incident; the lines are {list(lines)}")
                self.assertGreaterEqual(bad[0], incident.start)
                self.assertLessEqual(bad[-1], incident.stop + view.step + MINUTE)

    def test_carrier_outage(self) -> None:
        self.expect("trunks", "Failures by SIP code", "alpha egress 503", OUTAGE, lambda value: value > 2)
        self.expect("trunks", "NER, lowest trunks", "alpha egress", OUTAGE, lambda value: value == 0)
        self.expect("trunks", "ASR, lowest trunks", "alpha egress", OUTAGE, lambda value: value == 0)
        self.expect("trunks", "Gateways by site", "alpha a from fra", OUTAGE, lambda value: value == 0)
        self.expect("cluster", "Broken essential calls", "emergency", OUTAGE, lambda value: value == 2)

    def test_dead_site(self) -> None:
        self.expect("failover", "Node liveness", "ams-1", DEAD_SITE, lambda value: value == 0)
        self.expect("failover", "Peer connectivity", "fra-1 to ams-1", DEAD_SITE, lambda value: value == 0)
        self.expect("failover", "Unreplicated calls by site", "fra", DEAD_SITE, lambda value: value == 40)

    def test_totals_cover_the_range(self) -> None:
        for view in VIEWS.values():
            self.assertEqual(self.shown("cluster", "Emergency calls", view), {"calls": {view[-1]: 1}})
            failed = self.shown("customers", "Customers with the most failed calls", view)
            self.assertEqual(failed, {"failed": {view[-1]: len(OUTAGE)}})

    def test_zero_needs_the_selected_nodes(self) -> None:
        view, at = VIEWS["an hour later"], DEAD_SITE.start + MINUTE
        self.assertEqual(self.shown("quality", "No audio", view, "fra")["none"][at], 0)
        self.assertFalse(at in self.shown("quality", "No audio", view, "ams")["none"])

    def test_scrape_gap_is_empty(self) -> None:
        self.expect("failover", "Prometheus scrapes", "fra fra-1", GAP, lambda value: value == 0)
        # Five-minute rates reach into the start of the gap.
        blind = GAP[10 * MINUTE :]
        for (board, title), panel in PANELS.items():
            if panel["targets"][0]["range"] and title != "Prometheus scrapes":
                for name in ("an hour later", "a day later"):
                    with self.subTest(panel=title, view=name):
                        lines = self.shown(board, title, VIEWS[name])
                        self.assertEqual([line for line in lines if any(at in blind for at in lines[line])], [])

    def test_range_without_samples_is_empty(self) -> None:
        for board, title in PANELS:
            with self.subTest(panel=title):
                self.assertEqual(list(self.shown(board, title, range(3 * DAY, 4 * DAY, HOUR))), [])

    def test_timelines_use_their_mappings(self) -> None:
        for (_, title), panel in PANELS.items():
            if panel["type"] == "state-timeline":
                defaults: dict[str, Any] = panel["fieldConfig"]["defaults"]
                self.assertEqual(defaults["color"]["mode"], "fixed", title)


if __name__ == "__main__":
    unittest.main()
