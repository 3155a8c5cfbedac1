"""Decides whether the faults made harm to a call unavoidable.

The bounds are those of docs/operate/failover.md. While a call's node runs and reaches both parties, nothing excuses
harm to it.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum

from faults import Fault
from network import SITES
from observations import SLOW_RESPONSE_SECONDS, Call, Leg, Packet

# The longest silence that failover.md promises when a node stops, and when it loses a party.
GAP_AFTER_STOP = 0.8
GAP_AFTER_LOST_UPLINK = 3.5
# Added to each promise, which holds for round trips of 60 ms without loss: an election and a takeover take about eight
# round trips between sites, each up to 90 ms longer here, and one TCP segment and one SIP message may be lost.
WAN_ALLOWANCE = 8 * 0.09 + 0.35 + 0.5
# The successor of a failed leader waits for the longest lease that it may have granted. The parties cannot see which
# node leads, so every takeover gets this.
LEADER_ALLOWANCE = 1.2
# How long the nodes may need once an obstacle is gone: to reconnect and elect a leader, or to find a phone that has
# registered again (docs/operate/phones.md).
RECOVERY_SECONDS = 4
# A call that no node could take over for this long may be given up. That is the limit for a ringing call.
PATIENCE_SECONDS = 6
# The time that a message, or the checkpoint behind it, may be under way.
IN_FLIGHT_SECONDS = 0.5
STEP_SECONDS = 0.1


class Excuse(Enum):
    """A call counts under the first one in this order that it needs."""

    COPIES_DESTROYED = "its node failed, and its standby may have failed or never got a copy"
    NO_NODE_REACHED_BOTH = "no node reached both parties"
    NO_QUORUM = "its node failed, and no node with a quorum reached both parties"
    PROMISED_GAP = "its node failed, and it went on within the promised gap"
    SENT_TO_FAILED_NODE = "new call: its node failed before it rang"
    REFUSED_WITHOUT_QUORUM = "new call: its node had no quorum, and so no credit"
    REFUSED_WITH_STALLED_DISK = "new call: its node's disk stalled"


@dataclass
class Failure:
    """A site that a call depended on stopped, or lost a party."""

    site: str
    at: float
    has_stopped: bool


def moments(since: float, until: float) -> Iterator[float]:
    while since < until:
        yield since
        since += STEP_SECONDS
    yield until


class Case:
    """One call among the faults of its run."""

    def __init__(self, call: Call, audio: list[Packet], faults: list[Fault]) -> None:
        self.call = call
        self.audio = audio
        self.faults = faults

    def is_up(self, site: str, at: float) -> bool:
        return not any(site in fault.stopped and fault.began <= at <= fault.ended for fault in self.faults)

    def is_linked(self, one: str, other: str, at: float) -> bool:
        """A link that flaps or loses packets counts as broken throughout."""
        drops = (drop for fault in self.faults if fault.began <= at <= fault.lifted for drop in fault.drops)
        return not any({drop.source, drop.destination} == {one, other} for drop in drops)

    def has_quorum(self, site: str, at: float) -> bool:
        """Whether it and its link to another site have worked for RECOVERY_SECONDS."""
        recent = [fault for fault in self.faults if fault.overlaps(at - RECOVERY_SECONDS, at)]
        unusable = {stopped for fault in recent for stopped in fault.stopped}
        for fault in recent:
            unusable |= {drop.source for drop in fault.drops if drop.destination == site}
            unusable |= {drop.destination for drop in fault.drops if drop.source == site}
        return site not in unusable and any(other != site and other not in unusable for other in SITES)

    def may_be_rejoining(self, site: str, at: float) -> bool:
        """A site that had no quorum can join again only through the leader, which may be at any site."""
        others = [other for other in SITES if other != site]
        while self.has_quorum(site, at):
            recently = moments(at - RECOVERY_SECONDS, at)
            if all(self.is_linked(site, other, moment) for moment in recently for other in others):
                return False
            at -= STEP_SECONDS
        return True

    def is_isolated(self, site: str, at: float) -> bool:
        return not any(self.is_linked(site, other, at) for other in SITES if other != site)

    def serves(self, site: str, at: float) -> bool:
        """Whether the site runs, and has a network path to both parties."""
        parties = (self.call.caller.party, "carrier")
        return self.is_up(site, at) and all(self.is_linked(site, party, at) for party in parties)

    def had_fault(self, kind: str, site: str, since: float, until: float) -> bool:
        return any(fault.kind == kind and fault.site == site and fault.overlaps(since, until) for fault in self.faults)

    def obstacle(self, at: float) -> Excuse | None:
        """What keeps all nodes from taking the call over."""
        sites = [site for site in SITES if self.serves(site, at)]
        if self.call.phone:
            sites = [site for site in sites if site == self.call.phone.site_at(at)]
        if not sites:
            return Excuse.NO_NODE_REACHED_BOTH
        if not any(self.has_quorum(site, at) for site in sites):
            return Excuse.NO_QUORUM
        return None

    def first_sites(self, until: float) -> list[str]:
        """The sites that may have had the call before its audio. The parties cannot see where a node forwards it."""
        caller = self.call.caller
        if self.call.carrier_legs:
            return [caller.site, self.call.carrier_legs[0].site]
        if any(self.had_fault(kind, caller.site, caller.began, until) for kind in ("drain", "slow-disk")):
            return list(SITES)
        return [caller.site]

    def has_lost_flow_before_answer(self, until: float) -> bool:
        """Whether a fault dropped the caller's SIP flow while it waited for a final response."""
        caller = self.call.caller
        if not self.call.phone or caller.answered <= until:
            return False
        return any(not it.site and caller.began <= it.since <= until for it in self.call.phone.registrations)

    def failure_before(self, at: float) -> Failure | None:
        """The failure that the call had not recovered from at this time."""
        earlier = [packet for packet in self.audio if packet.sent <= at]
        if earlier:
            sites = [earlier[-1].relay]
            since = earlier[-1].sent - IN_FLIGHT_SECONDS
        else:
            sites = self.first_sites(at)
            since = self.call.caller.began
        for leg in self.call.legs:
            for move in leg.moves:
                # A node that takes one leg without reaching the other party has no excuse.
                if since - RECOVERY_SECONDS <= move.at <= at and self.serves(move.site, move.at - IN_FLIGHT_SECONDS):
                    sites.append(move.site)
        for moment in moments(since, at):
            for site in sites:
                if not self.serves(site, moment):
                    return Failure(site, moment, not self.is_up(site, moment))
        return None

    def has_lost_copies(self, failure: Failure, until: float) -> bool:
        """A standby that dies or is fenced loses its checkpoints, and one that is cut off gets no new ones.

        The parties cannot see which of the other two sites is the standby.
        """
        since = failure.at - RECOVERY_SECONDS
        others = [site for site in SITES if site != failure.site]
        for fault in self.faults:
            if set(fault.stopped) & set(others) and fault.overlaps(since, until):
                return True
        before = list(moments(since, failure.at - 2 * STEP_SECONDS))
        if any(self.is_isolated(site, moment) for site in others for moment in before):
            return True
        if all(self.is_linked(failure.site, site, moment) for site in others for moment in before):
            return False
        moves = [move.at for leg in self.call.legs for move in leg.moves if move.at <= failure.at + IN_FLIGHT_SECONDS]
        changed = max(moves, default=self.call.caller.began)
        around_change = list(moments(changed - RECOVERY_SECONDS, changed + IN_FLIGHT_SECONDS))
        return any(not self.is_linked(failure.site, site, moment) for site in others for moment in around_change)

    def excuse_for_good(self, failure: Failure, until: float) -> Excuse | None:
        """Whether nothing could bring the call back after what happened until then."""
        stays_with_one_site = self.call.phone and not self.call.phone.fails_over
        if stays_with_one_site and Excuse.NO_NODE_REACHED_BOTH in map(self.obstacle, moments(failure.at, until)):
            return Excuse.NO_NODE_REACHED_BOTH
        return Excuse.COPIES_DESTROYED if self.has_lost_copies(failure, until) else None

    def excuse_silence(self, since: float, until: float, extra_seconds: float) -> Excuse | None:
        """The time of the promised gap starts again after each obstacle."""
        if self.has_lost_flow_before_answer(since + IN_FLIGHT_SECONDS):
            return Excuse.NO_NODE_REACHED_BOTH
        failure = self.failure_before(min(since + WAN_ALLOWANCE, until - STEP_SECONDS / 2))
        if not failure:
            return None
        allowance = WAN_ALLOWANCE + LEADER_ALLOWANCE + extra_seconds
        if self.call.script.is_carrier_slow:
            allowance += SLOW_RESPONSE_SECONDS
        gap = GAP_AFTER_STOP if failure.has_stopped else GAP_AFTER_LOST_UPLINK
        deadline = max(failure.at, since) + gap + allowance
        excuse = Excuse.PROMISED_GAP
        for moment in moments(failure.at, until):
            if until <= deadline or moment > deadline:
                break
            # A node that restarts before it is fenced keeps its calls, and must join first.
            if any(failure.site in it.stopped and 0 <= moment - it.lifted < STEP_SECONDS for it in self.faults):
                deadline = max(deadline, moment + gap + allowance)
            if obstacle := self.obstacle(moment):
                # A quorum counts only once it has had time to recover, unlike a path to a party.
                recovery = 0 if obstacle is Excuse.NO_QUORUM and failure.has_stopped else RECOVERY_SECONDS
                deadline = max(deadline, moment + recovery + allowance)
                excuse = obstacle
        if until <= deadline:
            return excuse
        if not self.audio or self.audio[-1].sent < until:
            return self.excuse_loss(deadline)
        return self.excuse_for_good(failure, deadline)

    def excuse_loss(self, at: float) -> Excuse | None:
        """For a call that failed or was cut at this time."""
        if self.has_lost_flow_before_answer(at):
            return Excuse.NO_NODE_REACHED_BOTH
        failure = self.failure_before(at)
        if not failure:
            return None
        if excuse := self.excuse_for_good(failure, at):
            return excuse
        blocked_seconds = 0.0
        for moment in moments(failure.at, at):
            if obstacle := self.obstacle(moment):
                blocked_seconds += STEP_SECONDS
                if blocked_seconds >= PATIENCE_SECONDS or moment >= at - IN_FLIGHT_SECONDS:
                    return obstacle
        return None

    def excuse_missing_bye(self, leg: Leg) -> Excuse | None:
        """A phone that does not fail over sends nothing that would open its NAT again."""
        phone = self.call.phone
        if leg is not self.call.caller or not phone or phone.fails_over:
            return None
        for moment in moments(leg.began, leg.ended):
            site = phone.site_at(moment)
            if not site or not self.is_up(site, moment) or not self.is_linked(site, leg.party, moment):
                return Excuse.NO_NODE_REACHED_BOTH
        return None

    def excuse_dropped_answer(self, at: float) -> Excuse | None:
        """A takeover repeats an attempt whose answer went to the failed node."""
        return Excuse.PROMISED_GAP if self.failure_before(at) else None

    def excuse_second_bye(self, at: float) -> Excuse | None:
        """Only a node that has nothing but the dialogs on its disk cannot ask the party first."""
        failure = self.failure_before(at)
        return Excuse.COPIES_DESTROYED if failure and self.has_lost_copies(failure, at) else None

    def excuse_unrouted(self, until: float) -> Excuse | None:
        """For a call that has not rung until then."""
        if self.has_lost_flow_before_answer(until):
            return Excuse.NO_NODE_REACHED_BOTH
        caller = self.call.caller
        sites = self.first_sites(until)
        if any(not self.serves(site, moment) for site in sites for moment in moments(caller.began, until)):
            return Excuse.SENT_TO_FAILED_NODE
        if any(self.may_be_rejoining(site, moment) for site in sites for moment in moments(caller.began, until)):
            return Excuse.REFUSED_WITHOUT_QUORUM
        since = caller.began - RECOVERY_SECONDS
        if caller.failure_status == 503 and self.had_fault("slow-disk", caller.site, since, until):
            return Excuse.REFUSED_WITH_STALLED_DISK
        return None
