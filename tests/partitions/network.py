"""The network: a router with the parties' addresses, and one namespace for each site or other host.

The namespaces are anonymous and have no link to the machine's network, so runs cannot collide or leave them behind.
"""

import ctypes
import os
import subprocess
from collections.abc import Iterable, Mapping
from typing import NamedTuple

SITES = ("fra", "lon", "ams")
PARTIES = ("pbx", "phone", "carrier")
ADDRESSES = {
    "fra": "192.0.2.11",
    "lon": "192.0.2.12",
    "ams": "192.0.2.13",
    "pbx": "198.51.100.1",
    "phone": "198.51.100.2",
    "carrier": "203.0.113.1",
}
HOSTS = {address: name for name, address in ADDRESSES.items()}
ROUTER = "192.0.2.1"
WAN_DEVICE = "wan"
# The share of packets that every path loses while there is no fault.
LOSS = 0.001
CLONE_NEWNET = 0x40000000


class Drop(NamedTuple):
    """Packet loss in one direction."""

    source: str
    destination: str
    percent: int = 100


def enter_new_namespace() -> str:
    """Returns a path to the namespace that is valid until this process exits."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "cannot create a network namespace; run the suite as root")
    return f"/proc/{os.getpid()}/fd/{os.open('/proc/self/ns/net', os.O_RDONLY)}"


def run_batch(command: list[str], lines: Iterable[str]) -> None:
    subprocess.run(command, input="\n".join(lines) + "\n", text=True, check=True)


class Network:
    """Moves the process into the router's namespace. Existing threads would not follow, so create it first.

    Each of `hosts` gets a namespace. The router has the other addresses.
    """

    def __init__(self, addresses: Mapping[str, str] = ADDRESSES, hosts: Iterable[str] = SITES) -> None:
        self.addresses = addresses
        self.namespaces = {host: enter_new_namespace() for host in hosts}
        self.drops: set[Drop] = set()
        enter_new_namespace()
        with open("/proc/sys/net/ipv4/ip_forward", "w") as forwarding:
            forwarding.write("1")
        ip = ["ip", "-batch", "-"]
        local = [address for name, address in addresses.items() if name not in self.namespaces]
        run_batch(ip, ["link set lo up", *(f"address add {address}/32 dev lo" for address in local)])
        for site, namespace in self.namespaces.items():
            router_side = [
                f"link add name {site} type veth peer name uplink netns {namespace}",
                f"address add {ROUTER} peer {addresses[site]} dev {site}",
                f"link set dev {site} up",
            ]
            site_side = [
                "link set lo up",
                f"address add {addresses[site]} peer {ROUTER} dev uplink",
                "link set dev uplink up",
                f"route add default via {ROUTER}",
            ]
            run_batch(ip, router_side)
            run_batch(self.command_at(site, *ip), site_side)

    def command_at(self, site: str, *command: str) -> list[str]:
        return ["nsenter", f"--net={self.namespaces[site]}", *command]

    def set_drops(self, drops: set[Drop]) -> None:
        """Replaces all rules in one transaction, so that the end of one fault does not interrupt another."""
        if drops == self.drops:
            return
        lines = ["add table ip faults", "flush table ip faults"]
        for hook in ("prerouting", "output"):
            lines.append(f"add chain ip faults {hook} {{ type filter hook {hook} priority 0; }}")
            # These packets have passed the rules on their way into the device.
            lines.append(f'add rule ip faults {hook} iifname "{WAN_DEVICE}" accept')
            for source, destination, percent in drops:
                path = f"ip saddr {self.addresses[source]} ip daddr {self.addresses[destination]}"
                share = f"numgen random mod 100 < {percent}" if percent < 100 else ""
                lines.append(f"add rule ip faults {hook} {path} {share} drop")
        run_batch(["nft", "-f", "-"], lines)
        self.drops = drops
