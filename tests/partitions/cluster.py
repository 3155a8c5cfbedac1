"""Starts, stops and queries the three nodes."""

import csv
import http.client
import io
import json
import os
import signal
import subprocess
from contextlib import closing
from decimal import Decimal
from pathlib import Path

from clock import ORIGIN_UTC, wait_until
from network import SITES, Network

Row = dict[str, str]
TOKEN = "token-of-the-partitions-suite"
START_SECONDS = 180
NODE_TOML = """\
[node]
name = "{site}"
site = "{site}"
data_dir = "{directory}/{site}"
drain_seconds = 0
[sip]
udp = ["{address}:5060"]
[media]
address = "{address}"
ports = [20000, 21999]
workers = 1
kernel = "off"
[cluster]
listen = "{address}:7060"
join = {join}
[cluster.tls]
ca = "{directory}/certs/ca.pem"
cert = "{directory}/certs/{site}.pem"
key = "{directory}/certs/{site}.key"
[http]
listen = "{address}:8060"
tokens = [{{ token = "{token}", scopes = ["admin"] }}]
"""


class ClusterError(Exception):
    """A node did not start, exited by itself or failed a command."""


def find_faketime() -> Path:
    libraries = sorted(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    if not libraries:
        raise ClusterError("libfaketime is missing; run scripts/install partitions")
    return libraries[0]


class Cluster:
    def __init__(self, network: Network, directory: Path) -> None:
        self.network = network
        self.addresses = network.addresses
        self.directory = directory
        self.executable = os.environ["TANDEM_BIN"]
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def form(self) -> None:
        self.start_all()
        if not wait_until(self.apply_tables, START_SECONDS):
            raise ClusterError("the tables and the opening balance did not reach every node")

    def start_all(self) -> None:
        first = SITES[0]
        self.command(first, "cluster", "certs", *SITES, "--out", str(self.directory / "certs"))
        for site in SITES:
            join = json.dumps([] if site == first else [f"{self.addresses[first]}:7060"])
            address = self.addresses[site]
            (self.directory / f"{site}.toml").write_text(
                NODE_TOML.format(site=site, directory=self.directory, address=address, join=join, token=TOKEN)
            )
            self.start(site)
        self.wait_ready(*SITES)

    def apply_tables(self) -> bool:
        try:
            self.command(SITES[0], "apply", "-f", str(Path(__file__).with_name("tables.toml")))
            return all(self.balance(site) > 0 for site in SITES)
        except ClusterError as error:
            print(f"retrying: {error}", flush=True)
            return False

    def start(self, site: str, days_ahead: int = 0) -> None:
        # The node must not outlive a run that is itself killed.
        command = ["setpriv", "--pdeathsig", "KILL", "env"]
        if days_ahead:
            command += [f"LD_PRELOAD={find_faketime()}", f"FAKETIME=+{days_ahead}d"]
            command += ["DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1"]
        command += [self.executable, "node", "-c", str(self.directory / f"{site}.toml")]
        with (self.directory / f"{site}.log").open("ab") as log:
            self.processes[site] = subprocess.Popen(self.network.command_at(site, *command), stdout=log, stderr=log)

    def send_signal(self, site: str, number: signal.Signals) -> None:
        self.processes[site].send_signal(number)

    def kill(self, site: str) -> None:
        process = self.processes.pop(site)
        process.kill()
        process.wait()
        # A killed process cannot remove the shared memory of libfaketime.
        for prefix in ("faketime_shm", "sem.faketime_sem"):
            Path(f"/dev/shm/{prefix}_{process.pid}").unlink(missing_ok=True)

    def kill_all(self) -> None:
        for site in list(self.processes):
            self.kill(site)

    def shut_down(self) -> None:
        for process in self.processes.values():
            process.terminate()
        wait_until(lambda: all(process.poll() is not None for process in self.processes.values()), 30)
        self.kill_all()

    def check_running(self) -> None:
        for site, process in self.processes.items():
            if process.poll() is not None:
                raise ClusterError(f"{site} exited by itself with status {process.returncode}")

    def is_ready(self, site: str) -> bool:
        self.check_running()
        try:
            with closing(http.client.HTTPConnection(self.addresses[site], 8060, timeout=0.5)) as connection:
                connection.request("GET", "/readyz")
                return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False

    def wait_ready(self, *sites: str) -> None:
        if not wait_until(lambda: all(map(self.is_ready, sites)), START_SECONDS):
            raise ClusterError(f"not all of {', '.join(sites)} were ready within {START_SECONDS} s")

    def client_environment(self, site: str) -> dict[str, str]:
        return {
            "TANDEM_NODE": f"http://{self.addresses[site]}:8060",
            "TANDEM_TOKEN": TOKEN,
            "TANDEM_CLIENT_CONFIG": "",
        }

    def start_command(self, site: str, *arguments: str) -> subprocess.Popen[bytes]:
        """Does not wait. The output goes to commands.log."""
        command = ["setpriv", "--pdeathsig", "KILL", self.executable, *arguments]
        with (self.directory / "commands.log").open("ab") as log:
            return subprocess.Popen(command, env=self.client_environment(site), stdout=log, stderr=log)

    def command(self, site: str, *arguments: str) -> str:
        environment = self.client_environment(site)
        try:
            return subprocess.run(
                [self.executable, *arguments], env=environment, capture_output=True, text=True, timeout=60, check=True
            ).stdout
        except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
            raise ClusterError(f"`tandem {arguments[0]}` failed at {site}: {error.stderr!r}") from error

    def balance(self, site: str) -> Decimal:
        listing = json.loads(self.command(site, "accounts", "--json"))
        return sum((Decimal(account.get("balance") or 0) for account in listing["accounts"]), Decimal(0))

    def file_rows(self) -> list[Row]:
        paths = sorted(self.directory.glob("*/cdr/*.csv"))
        return [row for path in paths for row in csv.DictReader(io.StringIO(path.read_text()))]

    def history_rows(self) -> list[Row]:
        export = self.command(SITES[0], "cdr", "--since", f"{ORIGIN_UTC:%Y-%m-%d}", "--all", "--csv")
        (self.directory / "history.csv").write_text(export)
        return list(csv.DictReader(io.StringIO(export)))
