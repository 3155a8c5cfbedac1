"""Draws faults from a seed, and applies them."""

import signal
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random

from clock import NEVER, now
from disks import Disks
from network import PARTIES, SITES, Drop

from cluster import START_SECONDS, Cluster

NETWORK_KINDS = ("partition", "one-way", "flapping", "loss", "island")
NODE_KINDS = ("kill", "power-off", "pause", "two-crashes", "drain", "slow-disk")
KINDS = NETWORK_KINDS + NODE_KINDS
# A slow disk stalls for a time in the first range, and then works for one in the second.
STALL_SECONDS = (1, 3)
BETWEEN_STALLS_SECONDS = (0.3, 1.2)


@dataclass
class Fault:
    kind: str
    description: str
    stopped: list[str] = field(default_factory=list)
    drops: set[Drop] = field(default_factory=set)
    flap_seconds: float = NEVER
    # The site that is drained, or whose disk is slow.
    site: str = ""
    # The phones' router forgets their SIP flows first.
    forgets_flows: bool = False
    offset: float = 0
    seconds: float = 0
    # The actual times. A fault that stops or drains nodes has ended only when they are ready again.
    began: float = NEVER
    lifted: float = NEVER
    ended: float = NEVER

    @property
    def sites(self) -> set[str]:
        """No two faults have one of these at the same time."""
        return {self.site} if self.site else set(self.stopped)

    def overlaps(self, since: float, until: float) -> bool:
        return self.began <= until and since <= self.ended

    def __str__(self) -> str:
        ready = f", ready at {self.ended:.1f}" if self.stopped else ""
        return f"{self.kind}: {self.description}, until {self.lifted:.1f}{ready}"


def between(left: list[str], right: list[str], percent: int = 100) -> set[Drop]:
    return {Drop(*path, percent) for one in left for other in right for path in ((one, other), (other, one))}


def draw_island(random: Random, site: str, others: list[str]) -> Fault:
    kept, lost = random.choice(
        [(["pbx", "carrier"], ["phone"])] * 2 + [(["pbx"], ["phone"]), (["pbx"], ["phone", "carrier"])]
    )
    description = f"{site} alone keeps {' and '.join(kept)}, and loses {' and '.join(lost)}"
    return Fault("island", description, drops=between([site], others + lost) | between(others, kept))


def draw_fault(random: Random, kind: str) -> Fault:
    site, *others = random.sample(SITES, len(SITES))
    peers = others[: random.choice([1, 2, 2, 2])]
    links = f"between {site} and {'+'.join(peers)}"
    match kind:
        case "partition" if random.random() < 0.15:
            return Fault(kind, "between all sites", drops=between([site], others) | between(others[:1], others[1:]))
        case "partition":
            return Fault(kind, links, drops=between([site], peers))
        case "one-way":
            sources, destinations = random.choice([([site], peers), (peers, [site])])
            drops = {Drop(source, destination) for source in sources for destination in destinations}
            return Fault(kind, f"nothing from {'+'.join(sources)} to {'+'.join(destinations)}", drops=drops)
        case "flapping":
            period = random.uniform(0.5, 4)
            return Fault(kind, f"every {period:.1f} s {links}", drops=between([site], peers), flap_seconds=period)
        case "loss":
            percent = random.randint(2, 30)
            return Fault(kind, f"{percent}% {links}", drops=between([site], peers, percent))
        case "island":
            return draw_island(random, site, others)
        case "power-off":
            # Unlike after a kill, no TCP reset or ICMP error reveals the failure.
            return Fault(kind, site, [site], between([site], [*others, *PARTIES]))
        case "two-crashes":
            return Fault(kind, " and ".join(others), others)
        case "drain" if random.random() < 0.5:
            return Fault(kind, f"{site}, after the phones' NAT has forgotten SIP", site=site, forgets_flows=True)
        case "drain" | "slow-disk":
            return Fault(kind, site, site=site)
        case _:
            return Fault(kind, site, [site])


def draw_plan(random: Random, seconds: float, kinds: list[str]) -> list[Fault]:
    """Uses every kind before it repeats one. About a third of the faults begin during the previous one."""
    plan: list[Fault] = []
    unused: list[str] = []
    offset = 10.0
    while offset < seconds - 1:
        unused = unused or random.sample(kinds, len(kinds))
        fault = draw_fault(random, unused[-1])
        if any(
            fault.sites & other.sites and offset < other.offset + other.seconds + STALL_SECONDS[1] for other in plan
        ):
            offset += 1
            continue
        unused.pop()
        fault.offset = offset
        fault.seconds = min(random.uniform(1, random.choice([6, 20, 40])), seconds - offset)
        plan.append(fault)
        offset += random.uniform(0, fault.seconds) if random.random() < 0.3 else fault.seconds + random.uniform(5, 20)
    return plan


def current_drops(plan: list[Fault]) -> set[Drop]:
    active = (fault for fault in plan if fault.began <= now() < fault.lifted)
    return {drop for fault in active if (now() - fault.began) // fault.flap_seconds % 2 == 0 for drop in fault.drops}


class Injector:
    """Applies a plan."""

    def __init__(self, cluster: Cluster, disks: Disks, forget_flows: Callable[[], None], random: Random) -> None:
        self.cluster = cluster
        self.disks = disks
        self.forget_flows = forget_flows
        self.random = random
        self.next_stalls = dict.fromkeys(SITES, 0.0)
        # The last `drain` or `undrain` of each site.
        self.commands: dict[str, subprocess.Popen[bytes]] = {}

    def run(self, plan: list[Fault]) -> None:
        """Returns when every fault is lifted and every node is ready."""
        origin = now()
        deadline = origin + max((fault.offset + fault.seconds for fault in plan), default=0) + START_SECONDS
        while any(fault.ended == NEVER for fault in plan) and now() < deadline:
            self.cluster.check_running()
            for fault in plan:
                if fault.began == NEVER and now() >= origin + fault.offset:
                    self.begin(fault, plan)
                elif fault.lifted == NEVER and now() >= origin + fault.offset + fault.seconds:
                    self.lift(fault)
            self.cluster.network.set_drops(current_drops(plan))
            active = [fault for fault in plan if fault.began <= now() < fault.lifted]
            for fault in active:
                if fault.kind == "slow-disk":
                    self.stall_disk(fault.site)
            for fault in plan:
                is_recovering = fault.lifted < fault.ended == NEVER
                if is_recovering and not any(fault.sites & other.sites for other in active):
                    self.check_recovery(fault)
            time.sleep(0.1)
        for site in list(self.commands):
            self.stop_command(site)
        self.cluster.wait_ready(*SITES)

    def begin(self, fault: Fault, plan: list[Fault]) -> None:
        fault.began = now()
        self.cluster.network.set_drops(current_drops(plan))
        if fault.forgets_flows:
            self.forget_flows()
        if fault.kind == "drain":
            self.start_command("drain", fault.site)
        for site in fault.stopped:
            self.cluster.send_signal(site, signal.SIGSTOP)
        # All are stopped first, so that neither of two nodes can react to the other's crash.
        if fault.kind != "pause":
            for site in fault.stopped:
                self.cluster.kill(site)

    def lift(self, fault: Fault) -> None:
        fault.lifted = now()
        if fault.kind == "drain":
            self.start_command("undrain", fault.site)
        for site in fault.stopped:
            if fault.kind == "pause":
                self.cluster.send_signal(site, signal.SIGCONT)
            else:
                self.cluster.start(site)

    def stall_disk(self, site: str) -> None:
        if self.disks.is_stalled(site):
            self.next_stalls[site] = now() + self.random.uniform(*BETWEEN_STALLS_SECONDS)
        elif now() >= self.next_stalls[site]:
            self.disks.stall(site, self.random.uniform(*STALL_SECONDS))

    def check_recovery(self, fault: Fault) -> None:
        if fault.kind == "slow-disk" and self.disks.is_stalled(fault.site):
            return
        if fault.kind == "drain":
            status = self.commands[fault.site].poll()
            if status is None:
                return
            # It fails without a quorum, and the drain may have been committed after it.
            if status != 0 or not self.cluster.is_ready(fault.site):
                self.start_command("undrain", fault.site)
                return
        if all(map(self.cluster.is_ready, fault.stopped)):
            fault.ended = now()

    def start_command(self, command: str, site: str) -> None:
        self.stop_command(site)
        self.commands[site] = self.cluster.start_command(site, "cluster", command, site)

    def stop_command(self, site: str) -> None:
        if process := self.commands.pop(site, None):
            process.kill()
            process.wait()
