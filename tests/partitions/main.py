"""Runs the seeds of `make test-long SUITE=partitions` side by side. tests/README.md describes the suite."""

import argparse
import multiprocessing
import os
import shutil
import signal
import sys
import tempfile
from multiprocessing.synchronize import Lock
from pathlib import Path
from random import Random

from disks import Disks
from faults import KINDS
from network import Network
from trial import Trial
from wan import Wan

from cluster import Cluster, ClusterError


def run_seed(seed: int, options: argparse.Namespace, output: Lock) -> None:
    cluster = Cluster(Network(), Path(tempfile.mkdtemp(prefix=f"tandem-partitions-{seed}-")))
    disks = Disks(cluster.directory)
    wan = Wan(cluster.network, Random(f"wan {seed}"))
    try:
        cluster.form()
        trial = Trial(seed, cluster, disks, options.patience)
        trial.run(options.seconds, options.faults)
    except ClusterError as error:
        sys.exit(f"seed {seed}: the setup failed: {error}; see {cluster.directory}")
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        cluster.kill_all()
        wan.stop()
        disks.unmount()
    with output:
        if not trial.report():
            print(
                f"seed {seed} failed; the nodes' logs and disk images, and calls.txt, are in {cluster.directory}",
                flush=True,
            )
            sys.exit(1)
        print(f"seed {seed} passed", flush=True)
    if not options.keep:
        shutil.rmtree(cluster.directory)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=600, help="the duration of the faults")
    parser.add_argument("--faults", nargs="+", choices=KINDS, default=list(KINDS), help="the kinds to draw from")
    parser.add_argument("--patience", type=float, default=150, help="seconds to wait for the last BYEs and rows")
    parser.add_argument("--keep", action="store_true", help="also keep the logs of a seed that passes")
    options = parser.parse_args()
    seeds = os.environ.get("SEEDS", "").split() or ["1", "2", "3"]
    if not all(seed.isdecimal() for seed in seeds):
        parser.error('SEEDS must be a list of numbers, such as "1 2 3"')
    if "TANDEM_BIN" not in os.environ:
        parser.error("set TANDEM_BIN to the executable")
    # An exit, unlike the default action, stops the nodes. The seeds' processes inherit the handler.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    context = multiprocessing.get_context("fork")
    output = context.Lock()
    processes = [context.Process(target=run_seed, args=(int(seed), options, output), daemon=True) for seed in seeds]
    for process in processes:
        process.start()
    for process in processes:
        process.join()
    return int(any(process.exitcode for process in processes))


if __name__ == "__main__":
    sys.exit(main())
