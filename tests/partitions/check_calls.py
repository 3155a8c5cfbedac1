"""Finds calls that were harmed, and decides whether a fault made that unavoidable."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise

from clock import NEVER
from faults import Fault
from network import SITES, Drop
from observations import Call, Packet, Problem

SILENCE_SECONDS = 5
TAKEOVER_SECONDS = 15
# The time that a cluster gets after a fault to replicate its calls again.
RECOVERY_SECONDS = 5


@dataclass
class Harm:
    rule: str
    detail: str
    at: float
    # Whether even a correct takeover from a dead site can cause it.
    fits_takeover: bool = False


def find_harms(call: Call, audio: list[Packet]) -> Iterator[Harm]:
    caller = call.caller
    hangup = min((leg.ended for leg in call.legs if leg.hung_up), default=NEVER)
    connected = [leg for leg in call.carrier_legs if call.two_way_audio([leg])]
    was_refused = caller.failure_status == 503 and not caller.rang
    if caller.ended < hangup and not was_refused:
        rule = "failed call" if caller.answered == NEVER else "cut call"
        yield Harm(rule, f"{caller.party} {caller.ending}", caller.ended, not caller.has_response)
    for leg in call.carrier_legs:
        if leg.answered < leg.ended < min(hangup, caller.ended):
            # A takeover repeats an attempt whose answer went to the dead node.
            rule = "cut call" if leg in connected else "answer dropped"
            yield Harm(rule, f"carrier {leg.ending}", leg.ended, leg not in connected)
    answered = min(leg.answered for leg in call.legs)
    ended = min(hangup, caller.ended)
    if answered < ended < NEVER:
        for last, following in pairwise([answered, *(packet.sent for packet in audio if packet.sent < ended), ended]):
            detail = f"no two-way audio from {last:.1f} to {following:.1f}"
            takeover_limit = TAKEOVER_SECONDS + (call.script.ring_seconds if last == answered else 0)
            if following - last > SILENCE_SECONDS:
                yield Harm("silence", detail, last + SILENCE_SECONDS, fits_takeover=True)
            if following - last > takeover_limit:
                yield Harm("silence", detail, last + takeover_limit)


def carrying_sites(call: Call, audio: list[Packet], at: float) -> tuple[set[str], float]:
    """The sites on which the call depended at that time, and since when their faults can explain a harm."""
    earlier = [packet for packet in audio if packet.sent <= at]
    if not earlier:
        # Until the carrier gets an INVITE, the parties cannot see to which node a call was forwarded.
        dialling = {leg.site for leg in call.carrier_legs[:1]} or set(SITES)
        return {call.caller.site} | dialling, call.caller.began
    last = earlier[-1]
    moved = next((new.sent for new, old in pairwise(reversed(earlier)) if old.relay != new.relay), call.caller.began)
    # A fault explains nothing once the call has recovered from it.
    since = max(moved, last.sent - RECOVERY_SECONDS)
    # NAT admits SIP only from the site that the phone called.
    return ({last.relay, call.caller.site} if call.caller.party == "phone" else {last.relay}), since


def disables(fault: Fault, site: str, call: Call) -> bool:
    return site in fault.stopped or any(Drop(site, party) in fault.drops for party in (call.caller.party, "carrier"))


def find_excuse(call: Call, audio: list[Packet], harm: Harm, faults: list[Fault]) -> str | None:
    sites, since = carrying_sites(call, audio, harm.at)
    recent = [fault for fault in faults if fault.overlaps(since, harm.at)]
    causes = [fault for fault in recent if any(disables(fault, site, call) for site in sites)]
    if not causes:
        return None
    if any(not fault.stopped for fault in causes):
        return "its node could not reach a party"
    if call.caller.party == "phone":
        return "its node stopped, and the caller is behind NAT"
    # A takeover needs a checkpoint from before the failure, and a quorum after it.
    first = causes[0]
    window = first.began - RECOVERY_SECONDS, min(harm.at, max(first.began, since) + TAKEOVER_SECONDS)
    others = [fault for fault in faults if fault is not first and fault.kind != "loss" and fault.overlaps(*window)]
    if len(first.stopped) > 1 or len(causes) > 1 or others:
        return "its node stopped close to a second failure"
    return "normal for a takeover from a dead site" if harm.fits_takeover else None


def check_call(call: Call, faults: list[Fault]) -> tuple[list[Problem], set[str]]:
    """Returns the call's problems, and the excuses for its other harms."""
    audio = call.two_way_audio(call.carrier_legs)
    problems: list[Problem] = []
    excuses = set()
    for harm in find_harms(call, audio):
        if excuse := find_excuse(call, audio, harm, faults):
            excuses.add(excuse)
        elif all(problem.rule != harm.rule for problem in problems):
            problems.append(Problem(harm.rule, f"at {harm.at:.1f}, {harm.detail}", call))
    for leg in call.legs:
        if leg.stranded:
            problems.append(Problem("left hanging", f"{leg.party} had neither audio nor BYE at {leg.ended:.1f}", call))
    return problems, excuses
