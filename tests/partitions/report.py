"""Describes a call with its faults, messages, audio and rows."""

from check_records import rows_of
from faults import Fault
from observations import Call, Leg, Packet

from cluster import Row

TIME_COLUMNS = ("answered", "duration_ms", "corrects", "corrected_duration_ms")
COLUMNS = ("id", "final", "node", "egress_call_id", *TIME_COLUMNS, "sell_amount", "sip_code", "takeovers", "reason")


def audio_periods(leg: Leg) -> list[tuple[float, str]]:
    periods: list[list[Packet]] = []
    for packet in sorted(leg.heard, key=lambda packet: (packet.relay, packet.sender, packet.sent)):
        last = periods[-1][-1] if periods else None
        if not last or (last.relay, last.sender) != (packet.relay, packet.sender) or packet.sent - last.sent > 1:
            periods.append([])
        periods[-1].append(packet)
    return [
        (first.sent, f"{leg.party:7} leg {leg.serial} hears leg {first.sender} via {first.relay} until {end:.2f}")
        for first, end in ((period[0], period[-1].sent) for period in periods)
    ]


def describe_row(row: Row) -> str:
    return " ".join(f"{column}={row[column]}" for column in COLUMNS if row.get(column))


def describe_call(call: Call, faults: list[Fault], sources: dict[str, list[Row]]) -> list[str]:
    ended = max(leg.ended for leg in call.legs)
    events = {
        (fault.began, f"FAULT   {fault}") for fault in faults if fault.overlaps(call.caller.began - 15, ended + 15)
    }
    for leg in call.legs:
        events.update(leg.messages, audio_periods(leg), [(leg.ended, f"{leg.party:7} leg {leg.serial} {leg.ending}")])
    times: dict[str, list[float]] = {}
    for at, text in sorted(events):
        times.setdefault(text, []).append(at)
    lines = [
        f"  {first:8.2f} {text}" + (f" (and {len(repeats)} more until {repeats[-1]:.2f})" if repeats else "")
        for text, (first, *repeats) in times.items()
    ]
    return lines + [f"  {name}: {describe_row(row)}" for name, rows in sources.items() for row in rows_of(call, rows)]
