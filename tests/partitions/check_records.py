"""Compares CDRs and balances with what the parties observed. No fault excuses a difference."""

from collections import Counter
from collections.abc import Iterator
from decimal import Decimal
from itertools import pairwise
from urllib.parse import unquote

from clock import NEVER
from observations import Call, Packet, Problem

from cluster import Row

TOLERANCE_SECONDS = 2
# A node counts a pause of this length as an interruption of the audio.
SILENCE_SECONDS = 1


def rows_of(call: Call, rows: list[Row]) -> list[Row]:
    ids = {row["call_id"] for row in rows if row["ingress_call_id"] == call.caller.sip_call_id}
    return [row for row in rows if row["call_id"] in ids]


def corrected_seconds(row: Row, rows: list[Row]) -> float:
    corrections = [other for other in rows if other.get("corrects") == row["id"] and other.get("corrected_duration_ms")]
    if corrections:
        return int(max(corrections, key=lambda other: int(other["attempt"]))["corrected_duration_ms"]) / 1000
    return int(row["duration_ms"] or 0) / 1000


def count_audio_seconds(audio: list[Packet], answered: float) -> float:
    """The time with two-way audio since the answer. Silence need not be billed, as in the simulation."""
    sent = [packet.sent for packet in audio if packet.sent >= answered]
    gaps = (later - earlier for earlier, later in pairwise(sent))
    return sum(gap for gap in gaps if gap < SILENCE_SECONDS)


def check_answered_leg(call: Call, sip_call_id: str, rows: list[Row]) -> Iterator[Problem]:
    legs = [leg for leg in call.carrier_legs if leg.sip_call_id == sip_call_id and leg.answered != NEVER]
    own = [row for row in rows if unquote(row["egress_call_id"]) == sip_call_id and not row.get("corrects")]
    audio = call.two_way_audio(legs)
    if not own:
        yield Problem("leg without row", f"the carrier answered {sip_call_id}", call)
        return
    if audio and not any(row["answered"] for row in own):
        yield Problem("leg without answered row", f"{sip_call_id} had audio", call)
        return
    billed = sum(corrected_seconds(row, rows) for row in own)
    # The switch's answer lies between the carrier's and the caller's, so each bound takes the one that is certain.
    least = count_audio_seconds(audio, max(legs[-1].answered, call.caller.answered)) if audio else 0
    most = sum(max(0, min(leg.ended, call.caller.ended) - leg.answered) for leg in legs)
    if billed < least - TOLERANCE_SECONDS:
        yield Problem("billed too little", f"{billed:.1f} s for {sip_call_id}, with audio for {least:.1f} s", call)
    if billed > most + TOLERANCE_SECONDS:
        # Named separately, because the cause is usually a BYE that could not reach the node at first.
        second_hangup = max(legs[-1].ended, call.caller.ended) - legs[-1].answered
        rule = "billed until a late BYE" if abs(billed - second_hangup) < 1 else "billed too much"
        yield Problem(rule, f"{billed:.1f} s for {sip_call_id}, hung up after {most:.1f} s", call)


def check_call_rows(call: Call, rows: list[Row]) -> Iterator[Problem]:
    for row_id, copies in Counter(row["id"] for row in rows).items():
        if copies > 1:
            yield Problem("repeated id", f"{copies} rows are {row_id}", call)
    finals = sum(row["final"] == "true" for row in rows)
    # A call that was refused or lost before it was dialled need not have a row.
    if finals != 1 and (rows or call.carrier_legs):
        yield Problem("final rows", f"{finals} instead of one", call)
    answered = {leg.sip_call_id for leg in call.carrier_legs if leg.answered != NEVER}
    originals = {row["id"] for row in rows if not row.get("corrects")}
    for row in rows:
        if row.get("corrects"):
            if row["final"] != "false" or row["answered"] or row["corrects"] not in originals:
                yield Problem("invalid correction", f"{row['id']} is final, is answered or corrects no row", call)
        elif unquote(row["egress_call_id"]) not in answered and corrected_seconds(row, rows) > 0:
            yield Problem("billed too much", f"the carrier never answered {row['id']}", call)
    for sip_call_id in sorted(answered):
        yield from check_answered_leg(call, sip_call_id, rows)


def check_rows(calls: list[Call], rows: list[Row], spent: dict[str, Decimal]) -> Iterator[Problem]:
    """`spent` is the opening balance minus the current one, according to each site."""
    unassigned = {row["id"] for row in rows}
    for call in calls:
        own = rows_of(call, rows)
        unassigned -= {row["id"] for row in own}
        yield from check_call_rows(call, own)
    if unassigned:
        yield Problem("row without call", ", ".join(sorted(unassigned)))
    total = sum(Decimal(row["sell_amount"] or 0) for row in rows)
    if wrong := [f"{amount} at {site}" for site, amount in spent.items() if amount != total]:
        yield Problem("balance", f"the rows add up to {total}, but the balance fell by {', '.join(wrong)}")
    if not total:
        yield Problem("balance", "no call was charged")
