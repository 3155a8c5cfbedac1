"""Previews and makes a price change for the accounts of one product.

The exit code is 1 unless the preview has the right totals within the target, and the change is one revision.
"""
import argparse
import json
import signal
import sys
import tempfile
import time
from pathlib import Path

from pages import Node

TARGET_SECONDS = 5
CHANNELS = 20
PRICE_CHANGE = "products price trunk channels 16 --from 2099-03-01"


def tables(accounts: int) -> str:
    product = (f"[[product]]\nname = 'trunk'\nchannels = {CHANNELS}\ncredit_limit = '100'\n"
               "fee = [{ name = 'channels', per = 'channel', amount = '15' }]\n")
    rows = (f"[[account]]\nname = 'firm{number}'\ncurrency = 'EUR'\nproduct = 'trunk'\n" for number in range(accounts))
    return product + "".join(rows)


def run_timed(node: Node, command: str) -> tuple[str, float]:
    """The output of a command, and its duration in seconds."""
    began = time.monotonic()
    output = node.run(command)
    return output, time.monotonic() - began


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tandem", type=Path)
    parser.add_argument("--accounts", type=int, default=10_000)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    with tempfile.TemporaryDirectory() as folder:
        node = Node(options.tandem.resolve(), Path(folder))
        try:
            node.wait_ready()
            node.run("apply -f input", tables(options.accounts))
            before = json.loads(node.run("apply -f input --dry-run --json", "# nothing"))["revision"]
            preview, preview_seconds = run_timed(node, f"{PRICE_CHANGE} --dry-run")
            applied, change_seconds = run_timed(node, PRICE_CHANGE)
        finally:
            node.process.kill()
            node.process.wait()
    units = options.accounts * CHANNELS
    totals = f"monthly fees change from {units * 15}.00 to {units * 16}.00 EUR on 2099-03-01"
    is_right = totals in preview and f"revision {before + 1}\n" in applied
    print(*(line for line in preview.splitlines() if "warning" in line), sep="\n")
    print(f"{options.accounts} accounts: previewed in {preview_seconds:.1f} s (target {TARGET_SECONDS}), "
          f"changed in {change_seconds:.1f} s")
    return 0 if is_right and preview_seconds <= TARGET_SECONDS else 1


if __name__ == "__main__":
    sys.exit(main())
