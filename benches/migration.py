"""Moves a generated wholesale business onto an empty node, and compares a million CDRs of its old switch.

The tables have five mistakes. The exit code is 1 unless exactly these are found, within the time and memory targets.
"""
import argparse
import json
import random
import re
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from pages import URL, Node

CUSTOMERS = [f"customer{number:03}" for number in range(200)]
VENDORS = [f"vendor{number:02}" for number in range(20)]
COUNTRIES = [33, 34, 44, 48, 49, 61, 233, 234, 254, 351]
PREFIXES = [f"{country}{area}" for country in COUNTRIES for area in range(200, 300)]
TARGET_SECONDS = 60
TARGET_MB = 500
# The finding, cause and table that each mistake must give.
MISTAKES = [
    ("cost", "increments", "vendor03"), ("customer", "unknown", ""), ("price", "rate", "gold"),
    ("price", "rate", "standard"), ("route", "not_offered", "az"),
]

# Millionths of a dollar per second, by deck and prefix.
Decks = dict[str, dict[str, int]]


def load(node: Node, decks: Decks) -> None:
    """Imports the business with its mistakes."""
    def table(name: str, header: str, lines: list[str]) -> None:
        node.run(f"import {name} input", "\n".join([header, *lines]))

    table("decks", "name,currency", [f"{deck},USD" for deck in decks])
    for deck, prices in decks.items():
        rates = prices | ({"44200": 99_000} if deck == "standard" else {})
        increment = "60/60" if deck == "vendor03" else "1/1"
        table(f"rates --deck {deck}", "prefix,rate,increment",
              [f"{prefix},{price * 60 / 1e6:.6f},{increment}" for prefix, price in rates.items()])
    table("plans", "name,order", ["az,cost"])
    moved = CUSTOMERS[:-1]
    table("accounts", "name,currency,kind,plan,sell_deck",
          [f"{name},USD,carrier,az,{'gold' if name == 'customer007' else 'standard'}" for name in moved]
          + [f"{name},USD,carrier,," for name in VENDORS])
    table("trunks", "name,account,ingress.plan,ingress.from,egress.gateways,egress.buy_deck",
          [f"{name},{name},az,127.77.9.{at + 1},," for at, name in enumerate(moved)]
          + [f"{name},{name},,,127.77.10.{at + 1},{name}" for at, name in enumerate(VENDORS)])
    table("routes", "plan,prefix,trunk",
          [f"az,{code},{name}" for code in COUNTRIES for name in VENDORS if (code, name) != (233, "vendor05")])


def write_cdrs(path: Path, decks: Decks, calls: int, rng: random.Random) -> None:
    cheapest = {prefix: min((decks[name][prefix], name) for name in VENDORS) for prefix in PREFIXES}
    with path.open("w") as file:
        file.write("Time start,Customer,Src prefix in,Dst prefix in,Duration,Customer price,Vendor,Vendor price\n")
        for call in range(calls):
            prefix, seconds = rng.choice(PREFIXES), rng.randrange(1, 600)
            cost, vendor = cheapest[prefix]
            start = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(1_790_000_000 + call))
            file.write(f"{start},{rng.choice(CUSTOMERS)},1202555{call % 10_000:04},{prefix}{call % 10**6:06},{seconds},"
                       f"{decks['standard'][prefix] * seconds / 1e6:.6f},{vendor},{cost * seconds / 1e6:.6f}\n")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tandem", type=Path)
    parser.add_argument("--calls", type=int, default=1_000_000)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    rng = random.Random(1)
    ranges = dict.fromkeys(VENDORS, (100, 5_000)) | {"gold": (5_000, 6_000), "standard": (6_000, 9_000)}
    decks = {deck: {prefix: rng.randrange(*limits) for prefix in PREFIXES} for deck, limits in ranges.items()}
    with tempfile.TemporaryDirectory() as folder:
        cdrs = Path(folder, "old.csv")
        write_cdrs(cdrs, decks, options.calls, rng)
        node = Node(options.tandem.resolve(), Path(folder))
        try:
            node.wait_ready()
            load(node, decks)
            began = time.monotonic()
            command = [str(node.executable), "reconcile", str(cdrs), "--simulate", "--json", "--node", URL]
            result = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout)
            seconds = time.monotonic() - began
            status = Path(f"/proc/{node.process.pid}/status").read_text()
        finally:
            node.process.kill()
            node.process.wait()
    peak_mb = int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) * 1024 / 1e6
    found = sorted((it["finding"], it["cause"], it["table"]) for it in result["findings"] if it["finding"] != "order")
    print(*found, sep="\n")
    print(f"{result['calls']} CDRs compared in {seconds:.1f} s (target {TARGET_SECONDS}); "
          f"the node's memory peaked at {peak_mb:.0f} MB (target {TARGET_MB})")
    return 0 if found == MISTAKES and seconds <= TARGET_SECONDS and peak_mb <= TARGET_MB else 1


if __name__ == "__main__":
    sys.exit(main())
