#!/usr/bin/env python3
"""Three sites carry calls, watched by Prometheus with the printed configuration and by Alertmanager with the shipped one.

Nothing may be sent in the healthy minutes. Then every kind of finding about traffic and membership is staged, and each
finding of `tandem doctor` must have its alert in Alertmanager. TANDEM_BIN names the executable, and MINUTES shortens
the healthy time.
"""

import http.server
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable
from typing import Any

from carrier import Carrier

HERE = pathlib.Path(__file__).resolve().parent
TANDEM = os.path.abspath(os.environ["TANDEM_BIN"])
HEALTHY_SECONDS = 60 * float(os.environ.get("MINUTES") or 10)
# A warning alerts after five minutes, and a vendor's missing costs are looked for every five.
ALERT_TIMEOUT_SECONDS = 780
NODES = {"fra-1": "127.28.1.1", "lon-1": "127.28.1.2", "ams-1": "127.28.1.3"}
PROMETHEUS, ALERTMANAGER, RECEIVER = "127.28.5.1:9090", "127.28.5.1:9093", ("127.28.5.1", 9099)
# The check and the subject of each finding that must appear.
STAGED = {
    ("quality", "Nigeria"), ("vendors", "beta"), ("vendors", "prepaid"), ("fraud", "stolen"), ("trunks", "dead"),
    ("trunks", "registers"), ("authentication", "typo"), ("essential calls", "emergency"), ("essential calls", "police"),
    ("listeners", "police"), ("accounts", "uncosted"), ("differences", ""),
}  # fmt: skip
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))

Labels = dict[str, str]
Finding = dict[str, str]
processes: list["subprocess.Popen[bytes]"] = []
notified: list[Labels] = []


class Receiver(http.server.BaseHTTPRequestHandler):
    """Records the alerts that Alertmanager sends."""

    def do_POST(self) -> None:
        message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        notified.extend(alert["labels"] for alert in message["alerts"] if alert["status"] == "firing")
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        pass


def start(name: str, *command: str) -> "subprocess.Popen[bytes]":
    with open(f"{name}.log", "ab") as log:
        processes.append(subprocess.Popen(command, stdout=log, stderr=log))
    return processes[-1]


def ask(*words: str) -> str:
    command = [TANDEM, *words, "--node", f"http://{NODES['fra-1']}:8060"]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def get(url: str) -> Any:
    try:
        return json.load(HTTP.open(url, timeout=20))
    except OSError:
        return None


def wait_until(what: str, seconds: float, condition: Callable[[], object]) -> None:
    began = time.monotonic()
    while not condition():
        if time.monotonic() > began + seconds:
            sys.exit(f"FAILED: waited {seconds:.0f} s for {what}\n{ask('doctor')}\nalerts: {list_alerts()}")
        time.sleep(2)
    print(f"ok      {what}, after {time.monotonic() - began:.0f} s", flush=True)


def start_node(name: str, more: str = "") -> "subprocess.Popen[bytes]":
    host = NODES[name]
    join = [] if name == "fra-1" else [f"{NODES['fra-1']}:7060"]
    pathlib.Path(f"{name}.toml").write_text(f"""
        node = {{ name = "{name}", site = "{name[:3]}", data_dir = "{os.getcwd()}/{name}" }}
        sip = {{ udp = ["{host}:5060"] }}
        media = {{ address = "{host}", ports = [20000, 21999] }}
        http = {{ listen = "{host}:8060" }}
        cluster = {{ listen = "{host}:7060", join = {json.dumps(join)} }}
        {more}""")
    return start(name, TANDEM, "node", "-c", f"{name}.toml")


def apply_tables(is_staged: bool) -> None:
    text = (HERE / "tables.toml").read_text()
    if is_staged:
        text = re.sub(r"^ *# staged: (.*)\n.*", r"\1", text, flags=re.MULTILINE)
    pathlib.Path("tables.toml").write_text(text)
    subprocess.run([TANDEM, "apply", "-f", "tables.toml", "--node", f"http://{NODES['fra-1']}:8060"], check=True)


def start_monitoring() -> None:
    printed = ask("prometheus", "prometheus").replace("127.0.0.1:9093", ALERTMANAGER)
    pathlib.Path("prometheus.yml").write_text(printed)
    shipped = (HERE / "../../deploy/prometheus/alertmanager.yml").read_text()
    webhook = rf"\1\n    webhook_configs: [{{url: 'http://{RECEIVER[0]}:{RECEIVER[1]}/'}}]"
    pathlib.Path("alertmanager.yml").write_text(re.sub(r"(  - name: \w+)", webhook, shipped))
    threading.Thread(target=http.server.ThreadingHTTPServer(RECEIVER, Receiver).serve_forever, daemon=True).start()
    start("alertmanager", "prometheus-alertmanager", "--config.file=alertmanager.yml", "--storage.path=alertmanager",
          f"--web.listen-address={ALERTMANAGER}", "--cluster.listen-address=")  # fmt: skip
    start("prometheus", "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=series",
          f"--web.listen-address={PROMETHEUS}")  # fmt: skip
    wait_until("Prometheus scrapes three nodes", 60, lambda: len(query("up==1")) == len(NODES))


def query(text: str) -> list[Any]:
    answer = get(f"http://{PROMETHEUS}/api/v1/query?query={text}")
    return list(answer["data"]["result"]) if answer else []


def start_calls(caller: int, number: str, rate: float, *more: str) -> None:
    targets = [word for name in ("fra-1", "lon-1") for word in ("--target", f"{NODES[name]}:5060")]
    start(f"calls-{caller}", TANDEM, "load", *targets, "--caller", f"127.28.2.{caller}:5060", "--to", number,
          "--rate", str(rate), "--seconds", "1800", "--hold", "20", *more)  # fmt: skip


def list_findings() -> list[Finding]:
    found = json.loads(ask("doctor", "--json") or '{"findings": []}')["findings"]
    return [finding for finding in found if finding["severity"] != "notice"]


def list_alerts() -> list[Labels]:
    """What Alertmanager has sent, or suppresses in favour of an alert that it has sent."""
    alerts = get(f"http://{ALERTMANAGER}/api/v2/alerts") or []
    return notified + [alert["labels"] for alert in alerts if alert["status"]["inhibitedBy"]]


def find_alert(finding: Finding) -> str | None:
    name = finding.get("alert") or f"{finding['severity'].capitalize()}Finding"
    if name == "TooFewCopies":
        # It follows the loss of a node that had a copy, and is sent only after half an hour, so pending is enough.
        return name if query(f'ALERTS{{alertname="{name}",node="{finding["subject"]}"}}') else None
    for labels in list_alerts():
        is_about_it = not finding["subject"] or finding["subject"] in labels.values()
        if labels["alertname"] == name and is_about_it and labels.get("check", finding["check"]) == finding["check"]:
            return name
    return None


def wait_for_alerts(expected: set[tuple[str, str]], seconds: float) -> None:
    """Waits until the expected findings exist, and every finding has its alert."""
    began = time.monotonic()
    alerted: set[tuple[str, str]] = set()

    def has_all_alerts() -> bool:
        is_complete = True
        for finding in list_findings():
            alert, key = find_alert(finding), (finding["check"], finding["subject"])
            is_complete = is_complete and alert is not None
            if alert and key not in alerted:
                alerted.add(key)
                print(f"{time.monotonic() - began:5.0f} s {alert}: {finding['what']}", flush=True)
        return is_complete and expected <= alerted

    wait_until("every finding has its alert", seconds, has_all_alerts)


def run() -> None:
    alpha, beta, dead, registrar = (Carrier(f"127.28.3.{last}") for last in range(1, 5))
    backup = f'backup = {{ directory = "{os.getcwd()}/backups" }}'
    nodes = {name: start_node(name, backup if name == "fra-1" else "") for name in NODES}
    wait_until("the cluster forms", 90, lambda: ask("cluster", "status").count(" up ") == len(NODES))
    apply_tables(is_staged=False)
    wait_until("doctor has no finding", 90, lambda: "no problems found" in ask("doctor"))
    start_monitoring()
    for caller, (number, rate) in enumerate([("+4930", 3.0), ("+23480", 0.5), ("+4420", 1.0), ("+1202", 0.1)], 1):
        start_calls(caller, f"{number}5550000", rate)
    time.sleep(HEALTHY_SECONDS)
    if notified or query('ALERTS{alertstate="firing"}'):
        sys.exit(f"FAILED: a healthy cluster alerts: {notified}\n{ask('doctor')}")
    print(f"ok      no alert in {HEALTHY_SECONDS:.0f} s", flush=True)

    alpha.refused_prefixes.append("234")
    beta.refused_prefixes.append("44")
    dead.is_silent = True
    registrar.refused_methods.append("REGISTER")
    apply_tables(is_staged=True)
    start_calls(20, "+49305550000", 1.0)
    start_calls(21, "+49305550000", 0.1, "--username", "typo", "--password", "an old password")
    nodes["ams-1"].terminate()
    nodes["ams-1"].wait()
    nodes["ams-1"] = start_node("ams-1", 'hep = { collector = "127.28.5.1:9060" }')
    wait_for_alerts(STAGED, ALERT_TIMEOUT_SECONDS)

    nodes["ams-1"].kill()
    wait_for_alerts({("cluster", "ams"), ("cluster", "ams-1")}, 180)
    print("passed")


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="tandem-findings-") as directory:
        os.chdir(directory)
        try:
            run()
        finally:
            for process in processes:
                process.kill()
                process.wait()


if __name__ == "__main__":
    main()
