"""Sends speech through a node between real user agents, and scores each direction with PESQ (ITU-T P.862).

It needs numpy and pesq from PyPI, and a network namespace of its own, in which it drops packets. `make bench SUITE=speech` provides
both. It exits with 1 if a call fails, uses other codecs than intended, or scores below the minimum.
"""

import argparse
import csv
import itertools
import re
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import numpy as np
from peers import (
    LEAD_SECONDS,
    NODE,
    RATE,
    SAMPLE_RATES,
    Baresip,
    Chromium,
    Peer,
    Pjsua,
    Rtpengine,
    Samples,
    holds_within,
    is_bound,
)
from pesq import PesqError, pesq

End = tuple[type[Peer], str]
Call = tuple[End, End]

PROMPTS = Path(__file__).resolve().parents[2] / "crates/media/prompts/prompts"
API = f"http://{NODE}:8060"
# The lowest acceptable score by the percentage of lost packets. Broken audio scores below 2 even without loss.
MINIMUM = {0: 3.0, 5: 2.0}
CALLS: list[Call] = [
    *(((Baresip, a), (Baresip, b)) for a, b in itertools.combinations(SAMPLE_RATES, 2)),
    # Relayed, for comparison.
    ((Baresip, "PCMA"), (Baresip, "PCMA")),
    *(((Baresip, codec), (Rtpengine, "G729")) for codec in SAMPLE_RATES),
    *(((Pjsua, a), (Baresip, b)) for a, b in (("PCMA", "opus"), ("PCMU", "G722"), ("PCMA", "PCMU"))),
    *(((Chromium, "opus"), (Baresip, codec)) for codec in ("PCMA", "PCMU", "G722")),
]


def reference() -> Samples:
    """The built-in prompts, which are µ-law, with a pause after each."""
    parts = []
    for path in sorted(PROMPTS.glob("*.wav")):
        data = path.read_bytes()
        bits = ~np.frombuffer(data[data.index(b"data") + 8 :], np.uint8)
        magnitude = ((8 * (bits & 15).astype(np.int32) + 132) << (bits >> 4 & 7)) - 132
        # Half the level leaves headroom for resamplers.
        parts += [np.where(bits & 128, -magnitude, magnitude) / 2, np.zeros(RATE // 4)]
    return np.concatenate(parts)


def score(speech: Samples, heard: Samples) -> float:
    """The narrowband MOS-LQO of a recording, from 1 to 4.55; 0 if it has no speech."""
    loud = np.flatnonzero(np.abs(heard) > 1000)
    if not len(loud):
        return 0
    start = max(loud[0] - np.flatnonzero(np.abs(speech) > 1000)[0] - RATE // 2, 0)
    padded = np.pad(speech, RATE // 2)
    return max(pesq(RATE, padded, heard[start : start + len(padded)], "nb", PesqError.RETURN_VALUES), 0)


def is_ready() -> bool:
    try:
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{API}/readyz").close()
    except OSError:
        return False
    return True


def tables(pairs: list[tuple[Peer, Peer]]) -> str:
    """A trunk for each peer, and a route to each callee."""
    text = '[[account]]\nname = "lab"\ncurrency = "EUR"\nbilling = "postpaid"\nplan = "all"\n'
    text += '[[user]]\nname = "browser"\naccount = "lab"\npassword = "browser-secret"\ncaller = "+442071230000"\n'
    text += '[[plan]]\nname = "all"\n'
    for index, (_, callee) in enumerate(pairs):
        text += f'[[plan.route]]\nprefix = "{callee.number[1:]}"\ntrunks = ["callee-{index}"]\n'
    for index, pair in enumerate(pairs):
        for role, peer in zip(("caller", "callee"), pair, strict=True):
            text += f'[[trunk]]\nname = "{role}-{index}"\naccount = "lab"\nmedia = "relay"\ntranscode = true\n'
            text += f'codecs = ["{peer.codec}"]\n'
            if peer.codec in ("G729", "AMR", "AMR-WB"):
                text += f'licensed_codecs = ["{peer.codec}"]\n'
            text += f'ingress = {{ from = ["{peer.address}"], plan = "all", caller_policy = "pass" }}\n'
            text += f'egress = {{ gateways = ["{peer.address}:5060"] }}\n'
    return text


@contextmanager
def node(tandem: Path, folder: Path, pairs: list[tuple[Peer, Peer]]) -> Iterator[None]:
    (folder / "node.toml").write_text(
        f'[node]\nname = "one"\nsite = "lab"\ndata_dir = "{folder}/data"\ndrain_seconds = 0\n'
        f'[sip]\nudp = ["{NODE}:5060"]\nws = ["{NODE}:8080"]\n'
        # Peers on loopback may send from another address than they announce.
        f'[media]\naddress = "{NODE}"\nports = [20000, 29999]\nlatch_from = ["127.0.0.0/8"]\n'
        f'[cluster]\nlisten = "{NODE}:7060"\njoin = []\n[http]\nlisten = "{NODE}:8060"\n'
    )
    (folder / "tables.toml").write_text(tables(pairs))
    with (folder / "node.log").open("wb") as log:
        process = subprocess.Popen([tandem, "node", "-c", folder / "node.toml"], stdout=log, stderr=log)
    try:
        if not holds_within(30, is_ready):
            sys.exit(f"the node did not start:\n{(folder / 'node.log').read_text()}")
        apply = [tandem, "apply", "--node", API, "-f", folder / "tables.toml"]
        subprocess.run(apply, check=True, stdout=subprocess.DEVNULL)
        yield
    finally:
        process.terminate()
        process.wait()


def set_loss(percent: int) -> None:
    """Drops this share of the media packets that arrive at the node."""
    rule = f"ip daddr {NODE} udp dport 20000-29999 numgen random mod 100 < {percent} drop;" if percent else ""
    chain = f"chain lossy {{ type filter hook input priority 0; {rule} }}"
    rules = f"table ip loss\nflush table ip loss\ntable ip loss {{ {chain}; }}\n"
    subprocess.run(["nft", "-f", "-"], input=rules, text=True, check=True)


def talk(tandem: Path, folder: Path, calls: list[Call], speech: Samples) -> list[tuple[float, float]]:
    """Runs calls at the same time. Returns the scores at the callee and at the caller, or 0 for the wrong codecs."""
    pairs = [
        (
            a(a_codec, f"127.0.2.{index + 1}", folder / f"{index}a"),
            b(b_codec, f"127.0.3.{index + 1}", folder / f"{index}b"),
        )
        for index, ((a, a_codec), (b, b_codec)) in enumerate(calls)
    ]
    with ExitStack() as stack:
        stack.enter_context(node(tandem, folder, pairs))
        for _, callee in pairs:
            callee.start(speech, None)
            stack.callback(callee.stop)
        for caller, callee in pairs:
            holds_within(10, lambda callee=callee: is_bound(callee.address, 5060))
            caller.start(speech, f"sip:{callee.number}@{NODE}")
            stack.callback(caller.stop)
        length = len(speech) + (LEAD_SECONDS + 2) * RATE
        time.sleep(length / RATE)
        holds_within(15, lambda: all(len(peer.heard()) >= length for pair in pairs for peer in pair))
    rows = (row for path in folder.glob("data/cdr/*.csv") for row in csv.DictReader(path.read_text().splitlines()))
    codecs = {row["egress_trunk"]: set(row["codec"].split("/")) for row in rows}
    return [
        (score(speech, b.heard()), score(speech, a.heard()))
        if codecs.get(f"callee-{index}") == {a.codec, b.codec}
        else (0, 0)
        for index, (a, b) in enumerate(pairs)
    ]


def name(call: Call) -> str:
    return " - ".join(f"{peer.__name__.lower()} {codec}" for peer, codec in call)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tandem", type=Path, help="the executable")
    parser.add_argument("--only", default="", help="only the calls whose name matches this pattern, such as 'opus'")
    parser.add_argument("--loss", type=int, choices=MINIMUM, action="append", help="percent; the default is both")
    parser.add_argument("--parallel", type=int, default=6, help="simultaneous calls")
    parser.add_argument("--keep", type=Path, help="a new directory for the recordings and logs")
    options = parser.parse_args()
    if subprocess.check_output(["ip", "-brief", "address", "show", "up"]):
        sys.exit("this script changes the firewall: run it with `unshare --map-root-user --net`")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    speech, is_good = reference(), True
    calls = [call for call in CALLS if re.search(options.only, name(call))]
    print(f"{'caller - callee':36} loss  at callee  at caller")
    with tempfile.TemporaryDirectory(prefix="tandem-speech-") as temporary:
        for loss, first in itertools.product(options.loss or MINIMUM, range(0, len(calls), options.parallel)):
            set_loss(loss)
            batch, folder = calls[first : first + options.parallel], (options.keep or Path(temporary)).resolve()
            for call, scores in zip(
                batch, talk(options.tandem, folder / f"{loss}-{first}", batch, speech), strict=True
            ):
                verdict = "" if min(scores) >= MINIMUM[loss] else "  TOO LOW"
                print(f"{name(call):36} {loss:3}% {scores[0]:10.2f} {scores[1]:10.2f}{verdict}", flush=True)
                is_good &= not verdict
    return 0 if is_good else 1


if __name__ == "__main__":
    sys.exit(main())
