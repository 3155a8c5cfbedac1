"""Runs the scenarios of `make test-long SUITE=asterisk`. tests/README.md describes the suite."""

import argparse
import multiprocessing
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from checks import Failure
from clock import now
from configuration import ADDRESSES
from lab import Lab
from network import SITES, Network
from scenarios import SCENARIOS

from cluster import Cluster, ClusterError

MODES = ("on", "off")


def run_scenario(name: str, lab: Lab) -> list[str]:
    """Returns the problems that it found."""
    problems = []
    try:
        lab.start()
        SCENARIOS[name].run(lab)
        lab.cluster.check_running()
    except (Failure, ClusterError) as error:
        problems.append(str(error))
    finally:
        lab.stop()
    return problems + lab.find_refusals()


def reset_cluster(cluster: Cluster) -> None:
    """Keeps a failed scenario from failing the next."""
    for site in SITES:
        if site not in cluster.processes:
            cluster.start(site)
    cluster.wait_ready(*SITES)
    cluster.command(SITES[0], "calls", "hangup", "--account", "smith")


def run_mode(mode: str, options: argparse.Namespace) -> None:
    directory = Path(tempfile.mkdtemp(prefix=f"tandem-asterisk-{mode}-"))
    cluster = Cluster(Network(ADDRESSES, hosts=ADDRESSES), directory)
    failed = []
    try:
        cluster.start_all()
        for name in options.scenarios or SCENARIOS:
            started = now()
            lab = Lab(cluster, options.root, directory / name, SCENARIOS[name].settings, direct_media=mode == "on")
            problems = run_scenario(name, lab)
            result = f"{'FAILED' if problems else 'passed'}  {name}, direct_media {mode} ({now() - started:.0f} s)"
            print("\n    ".join([result, *problems]), flush=True)
            if problems:
                failed.append(name)
                reset_cluster(cluster)
    except ClusterError as error:
        sys.exit(f"direct_media {mode}: the cluster failed: {error}; see {directory}")
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        cluster.kill_all()
    if failed:
        sys.exit(f"direct_media {mode}: failed: {' '.join(failed)}; the logs and recordings are in {directory}")
    if options.keep:
        print(f"direct_media {mode}: the logs and recordings are in {directory}", flush=True)
    else:
        shutil.rmtree(directory)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help=f"by default all: {', '.join(SCENARIOS)}")
    parser.add_argument("--root", type=Path, required=True, help="a Debian system with Asterisk")
    parser.add_argument("--direct-media", choices=MODES, help="run only with this setting, not with both")
    parser.add_argument("--keep", action="store_true", help="also keep the logs of a run that passes")
    options = parser.parse_args()
    for name in options.scenarios:
        if name not in SCENARIOS:
            parser.error(f"there is no scenario {name}; --help lists them")
    if len(set(options.scenarios)) < len(options.scenarios):
        parser.error("name each scenario only once")
    if "TANDEM_BIN" not in os.environ:
        parser.error("set TANDEM_BIN to the executable")
    subprocess.run(["chroot", options.root, "/usr/sbin/asterisk", "-V"], check=True)
    # An exit, unlike the default action, stops the nodes and the Asterisks. The modes' processes inherit the handler.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    context = multiprocessing.get_context("fork")
    modes = [options.direct_media] if options.direct_media else MODES
    processes = [context.Process(target=run_mode, args=(mode, options), daemon=True) for mode in modes]
    for process in processes:
        process.start()
    for process in processes:
        process.join()
    return int(any(process.exitcode for process in processes))


if __name__ == "__main__":
    sys.exit(main())
