"""Draws faults from a seed, and applies them."""

import signal
import time
from dataclasses import dataclass, field
from random import Random

from clock import NEVER, now
from network import PARTIES, SITES, Drop

from cluster import Cluster

KINDS = ("partition", "one-way", "flapping", "loss", "island", "kill", "power-off", "pause", "two-crashes")


@dataclass
class Fault:
    kind: str
    description: str
    stopped: list[str] = field(default_factory=list)
    drops: set[Drop] = field(default_factory=set)
    flap_seconds: float = NEVER
    offset: float = 0
    seconds: float = 0
    # The actual times. A fault that stops nodes has ended only when they are ready again.
    began: float = NEVER
    lifted: float = NEVER
    ended: float = NEVER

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
        if any(set(fault.stopped) & set(other.stopped) and offset < other.offset + other.seconds + 1 for other in plan):
            offset += 1
            continue
        unused.pop()
        fault.offset = offset
        fault.seconds = min(random.uniform(1, random.choice([6, 20, 40])), seconds - offset)
        plan.append(fault)
        offset += random.uniform(0, fault.seconds) if random.random() < 0.3 else fault.seconds + random.uniform(5, 20)
    return plan


def inject(cluster: Cluster, plan: list[Fault]) -> None:
    """Returns when every fault is lifted and every node is ready."""
    origin = now()
    while any(fault.lifted == NEVER for fault in plan):
        cluster.check_running()
        for fault in plan:
            if fault.began == NEVER and now() >= origin + fault.offset:
                begin(cluster, fault, plan)
            elif fault.lifted == NEVER and now() >= origin + fault.offset + fault.seconds:
                lift(cluster, fault)
        cluster.network.set_drops(current_drops(plan))
        stopped = {site for fault in plan if fault.began <= now() < fault.lifted for site in fault.stopped}
        for fault in plan:
            is_recovering = fault.lifted < fault.ended == NEVER and stopped.isdisjoint(fault.stopped)
            if is_recovering and all(map(cluster.is_ready, fault.stopped)):
                fault.ended = now()
        time.sleep(0.1)
    cluster.wait_ready(*SITES)
    for fault in plan:
        fault.ended = min(fault.ended, now())


def current_drops(plan: list[Fault]) -> set[Drop]:
    active = (fault for fault in plan if fault.began <= now() < fault.lifted)
    return {drop for fault in active if (now() - fault.began) // fault.flap_seconds % 2 == 0 for drop in fault.drops}


def begin(cluster: Cluster, fault: Fault, plan: list[Fault]) -> None:
    fault.began = now()
    cluster.network.set_drops(current_drops(plan))
    for site in fault.stopped:
        cluster.send_signal(site, signal.SIGSTOP)
    # All are stopped first, so that neither of two nodes can react to the other's crash.
    if fault.kind != "pause":
        for site in fault.stopped:
            cluster.kill(site)


def lift(cluster: Cluster, fault: Fault) -> None:
    fault.lifted = now()
    for site in fault.stopped:
        if fault.kind == "pause":
            cluster.send_signal(site, signal.SIGCONT)
        else:
            cluster.start(site)
