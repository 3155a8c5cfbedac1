"""What the parties intended and observed. The checks take their facts about a call only from here."""

from bisect import bisect_left
from dataclasses import dataclass, field
from itertools import count
from typing import NamedTuple

from clock import NEVER, now

SERIALS = count(1)
# How long a slow carrier needs to respond to a CANCEL or re-INVITE.
SLOW_RESPONSE_SECONDS = 1.2


class Packet(NamedTuple):
    sent: float
    relay: str
    sender: int


class Move(NamedTuple):
    """A party was told to send its audio to this site."""

    at: float
    site: str


class Stall(NamedTuple):
    """The parties' thread got no CPU."""

    ended: float
    seconds: float


class Registration(NamedTuple):
    since: float
    # None if the phone's router has dropped the flow in a fault. An idle flow still counts, because keeping it open is
    # the node's job.
    site: str | None


@dataclass
class PhoneLog:
    """Through which site a phone behind NAT could be reached."""

    fails_over: bool
    registrations: list[Registration] = field(default_factory=list)

    def site_at(self, at: float) -> str | None:
        return next((it.site for it in reversed(self.registrations) if it.since <= at), None)


@dataclass
class Leg:
    """One party's view of a call."""

    party: str
    sip_call_id: str
    # The site that got or sent the INVITE.
    site: str
    messages: list[tuple[float, str]]
    serial: int = field(default_factory=lambda: next(SERIALS))
    began: float = field(default_factory=now)
    has_response: bool = False
    rang: bool = False
    answered: float = NEVER
    ended: float = NEVER
    ending: str = ""
    failure_status: int = 0
    # Whether the party ended the leg because its script said so.
    hung_up: bool = False
    # Whether the leg was still open when the run stopped waiting for it.
    stranded: bool = False
    heard: list[Packet] = field(default_factory=list)
    moves: list[Move] = field(default_factory=list)
    # When it got a BYE for a dialog that an earlier BYE had ended.
    second_byes: list[float] = field(default_factory=list)

    def end(self, ending: str, hung_up: bool = False) -> None:
        if self.ended == NEVER:
            self.ended, self.ending, self.hung_up = now(), ending, hung_up


@dataclass
class Script:
    ring_seconds: float
    talk_seconds: float
    # Only one party hangs up, so that a BYE that is not forwarded leaves the other in the call.
    caller_hangs_up: bool
    cancels: bool = False
    is_carrier_slow: bool = False


@dataclass
class Call:
    # Unique, which lets the carrier assign its legs to calls.
    number: str
    script: Script
    caller: Leg
    carrier_legs: list[Leg] = field(default_factory=list)
    phone: PhoneLog | None = None

    @property
    def legs(self) -> list[Leg]:
        return [self.caller, *self.carrier_legs]

    def two_way_audio(self, legs: list[Leg]) -> list[Packet]:
        """The caller's packets that these carrier legs heard, if the caller heard them at about the same time."""
        packets = []
        for leg in legs:
            returned = [*sorted(packet.sent for packet in self.caller.heard if packet.sender == leg.serial), NEVER]
            for packet in leg.heard:
                nearest = returned[bisect_left(returned, packet.sent - 0.2)]
                if packet.sender == self.caller.serial and nearest <= packet.sent + 0.2:
                    packets.append(packet)
        return sorted(packets)


class Problem(NamedTuple):
    rule: str
    detail: str
    call: Call | None = None
