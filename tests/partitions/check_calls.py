"""Finds calls that were harmed. excuses.py decides whether a fault made that unavoidable."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise

from clock import NEVER
from excuses import WAN_ALLOWANCE, Case, Excuse
from faults import Fault
from observations import Call, Problem, Stall

# The longest that a new call waits for its trunk's limits during a failure.
QUOTA_WAIT_SECONDS = 10


@dataclass
class Harm:
    rule: str
    detail: str
    at: float
    excuse: Excuse | None


def find_failures(case: Case, hangup: float) -> Iterator[Harm]:
    call = case.call
    caller = call.caller
    if caller.ended < hangup:
        detail = f"{caller.party} {caller.ending}"
        if caller.answered != NEVER:
            yield Harm("cut call", detail, caller.ended, case.excuse_loss(caller.ended))
        elif caller.rang:
            yield Harm("failed call", detail, caller.ended, case.excuse_loss(caller.ended))
        else:
            until = caller.ended if caller.failure_status else caller.began + QUOTA_WAIT_SECONDS
            yield Harm("refused call", detail, caller.ended, case.excuse_unrouted(until))
    for leg in call.carrier_legs:
        if leg.answered < leg.ended < min(hangup, caller.ended):
            if call.two_way_audio([leg]):
                yield Harm("cut call", f"carrier {leg.ending}", leg.ended, case.excuse_loss(leg.ended))
            elif caller.answered != NEVER:
                yield Harm("answer dropped", f"carrier {leg.ending}", leg.ended, case.excuse_dropped_answer(leg.ended))
    for leg in call.legs:
        for at in leg.second_byes:
            yield Harm("second BYE", f"the {leg.party} had left", at, case.excuse_second_bye(at))
        if leg.stranded:
            detail = f"{leg.party} had neither audio nor BYE"
            yield Harm("left hanging", detail, leg.ended, case.excuse_missing_bye(leg))


def find_silences(case: Case, hangup: float, stalls: list[Stall]) -> Iterator[Harm]:
    call = case.call
    answered = min(leg.answered for leg in call.legs)
    ended = min(hangup, call.caller.ended)
    if not answered < ended < NEVER:
        return
    for last, following in pairwise([answered, *(packet.sent for packet in case.audio if packet.sent < ended), ended]):
        if following - last <= WAN_ALLOWANCE:
            continue
        # What held up the parties on a busy machine has held up the nodes too.
        extra_seconds = sum(stall.seconds for stall in stalls if last <= stall.ended <= following + stall.seconds)
        if following - last <= WAN_ALLOWANCE + extra_seconds:
            continue
        if last == answered and len(call.carrier_legs) > 1:
            extra_seconds += call.script.ring_seconds
        detail = f"no two-way audio from {last:.1f} to {following:.1f}"
        yield Harm("silence", detail, last, case.excuse_silence(last, following, extra_seconds))


def check_call(call: Call, faults: list[Fault], stalls: list[Stall]) -> tuple[list[Problem], Excuse | None]:
    """Returns the call's problems, and the gravest excuse for its other harms."""
    case = Case(call, call.two_way_audio(call.carrier_legs), faults)
    hangup = min((leg.ended for leg in call.legs if leg.hung_up), default=NEVER)
    problems: list[Problem] = []
    excuses = set()
    for harm in [*find_failures(case, hangup), *find_silences(case, hangup, stalls)]:
        if harm.excuse:
            excuses.add(harm.excuse)
        elif all(problem.rule != harm.rule for problem in problems):
            problems.append(Problem(harm.rule, f"at {harm.at:.1f}, {harm.detail}", call))
    return problems, next((excuse for excuse in Excuse if excuse in excuses), None)
