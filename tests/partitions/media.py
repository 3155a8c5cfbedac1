"""A leg's SDP, and RTP that carries its sender and its time of sending."""

import struct

from clock import NEVER, now
from message import Address, capture
from network import HOSTS
from observations import Leg, Move, Packet
from transactions import after
from transport import Port

PACKET_SECONDS = 0.1
PCMA = 8
RTP = struct.Struct("!BBHII Id788x")
# A node that resumes after a pause forwards old packets, which no phone would play.
LATE_SECONDS = 1
ANSWERS = {"sendrecv": "sendrecv", "sendonly": "recvonly", "recvonly": "sendonly", "inactive": "inactive"}


class Media:
    def __init__(self, leg: Leg) -> None:
        self.leg = leg
        self.port = Port(leg.party, 10000 + 2 * (leg.serial % 10000), self.receive)
        self.destination: Address | None = None
        self.direction = "sendrecv"
        self.version = 0
        self.sequence = 0
        self.tick()

    def accept(self, sdp: str) -> None:
        host, port = capture(r"c=IN IP4 (\S+)", sdp), int(capture(r"m=audio (\d+)", sdp) or 0)
        destination = (host, port) if host in HOSTS and port else None
        if destination and destination != self.destination:
            self.leg.moves.append(Move(now(), HOSTS[host]))
        self.destination = destination
        self.direction = ANSWERS[capture(r"a=(sendonly|recvonly|inactive)", sdp) or "sendrecv"]

    def describe(self, offer: str = "") -> str:
        """Answers the offer, or makes one."""
        if offer:
            self.accept(offer)
        self.version += 1
        return (
            f"v=0\r\no=- {self.leg.serial} {self.version} IN IP4 {self.port.host}\r\ns=-\r\n"
            f"c=IN IP4 {self.port.host}\r\nt=0 0\r\nm=audio {self.port.number} RTP/AVP {PCMA}\r\n"
            f"a=rtpmap:{PCMA} PCMA/8000\r\na={self.direction if offer else 'sendrecv'}\r\n"
        )

    def tick(self) -> None:
        if self.leg.ended != NEVER:
            self.port.close()
            return
        if self.leg.answered != NEVER and self.destination and self.direction.startswith("send"):
            self.sequence = (self.sequence + 1) % 65536
            header = (0x80, PCMA, self.sequence, int(now() * 8000), self.leg.serial)
            self.port.send(RTP.pack(*header, self.leg.serial, now()), self.destination)
        after(PACKET_SECONDS, self.tick)

    def receive(self, datagram: bytes, source: Address) -> None:
        if len(datagram) == RTP.size:
            *_, sender, sent = RTP.unpack(datagram)
            if 0 <= now() - sent < LATE_SECONDS:
                self.leg.heard.append(Packet(sent, HOSTS[source[0]], sender))
