"""The lines between the sites, with their delay, bandwidth and loss.

Not every kernel has netem, so the router sends these packets through a TUN device, to a process that returns them late.
"""

import fcntl
import heapq
import multiprocessing
import os
import select
import signal
import socket
import struct
import subprocess
import time
from dataclasses import dataclass, field
from itertools import combinations
from pathlib import Path
from random import Random

from network import ADDRESSES, LOSS, ROUTER, SITES, WAN_DEVICE, Network, run_batch

ROUND_TRIP_SECONDS = (0.04, 0.09, 0.15)
BITS_PER_SECOND = 10_000_000
# A router drops what would wait longer for the line.
QUEUE_SECONDS = 0.05
ROUTING_TABLE = 100
# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000
# The source and destination of an IPv4 packet.
ADDRESS_BYTES = slice(12, 20)


@dataclass(frozen=True)
class LineQuality:
    round_trip_seconds: tuple[float, float, float] = ROUND_TRIP_SECONDS
    bits_per_second: int = BITS_PER_SECOND
    loss: float = LOSS


NORMAL_QUALITY = LineQuality()


@dataclass
class Line:
    """One direction between two sites."""

    delay_seconds: float
    # The index in SITES.
    destination: int
    busy_until: float = 0


@dataclass(order=True)
class TravellingPacket:
    arrival: float
    content: bytes = field(compare=False)


class Wan:
    """The seed decides which pair of sites has which round trip."""

    def __init__(self, network: Network, random: Random, quality: LineQuality = NORMAL_QUALITY) -> None:
        self.random = random
        self.quality = quality
        # By destination, including headers and the packets that are lost.
        self.offered_bytes = multiprocessing.RawArray("Q", len(SITES))
        self.lines: dict[bytes, Line] = {}
        self.travelling: list[TravellingPacket] = []
        self.device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(self.device, TUNSETIFF, struct.pack("16sH22x", WAN_DEVICE.encode(), IFF_TUN | IFF_NO_PI))
        for device in ("all", WAN_DEVICE):
            Path(f"/proc/sys/net/ipv4/conf/{device}/rp_filter").write_text("0")
        commands = [f"link set dev {WAN_DEVICE} up", f"route add default dev {WAN_DEVICE} table {ROUTING_TABLE}"]
        round_trips = random.sample(quality.round_trip_seconds, len(quality.round_trip_seconds))
        for pair, round_trip in zip(combinations(SITES, 2), round_trips, strict=True):
            for source, destination in (pair, reversed(pair)):
                addresses = socket.inet_aton(ADDRESSES[source]) + socket.inet_aton(ADDRESSES[destination])
                self.lines[addresses] = Line(round_trip / 2, SITES.index(destination))
                commands.append(f"rule add iif {source} to {ADDRESSES[destination]} table {ROUTING_TABLE}")
        run_batch(["ip", "-batch", "-"], commands)
        for site in SITES:
            # The default of most distributions, which loss slows down more than BBR.
            route = ["ip", "route", "change", "default", "via", ROUTER, "congctl", "cubic"]
            subprocess.run(network.command_at(site, *route), check=True)
        parent = os.getpid()
        self.process_id = os.fork()
        if self.process_id == 0:
            try:
                self.carry(parent)
            finally:
                os._exit(1)

    def stop(self) -> None:
        os.kill(self.process_id, signal.SIGKILL)
        os.waitpid(self.process_id, 0)

    def bytes_sent_to(self) -> dict[str, int]:
        return dict(zip(SITES, self.offered_bytes, strict=True))

    def carry(self, parent: int) -> None:
        # A real network does not wait for a CPU.
        os.nice(-10)
        while os.getppid() == parent:
            timeout = max(0, self.travelling[0].arrival - time.monotonic()) if self.travelling else 1
            if select.select([self.device], [], [], timeout)[0]:
                self.accept(os.read(self.device, 65535))
            while self.travelling and self.travelling[0].arrival <= time.monotonic():
                os.write(self.device, heapq.heappop(self.travelling).content)

    def accept(self, packet: bytes) -> None:
        line = self.lines.get(packet[ADDRESS_BYTES])
        now = time.monotonic()
        if not line:
            return
        self.offered_bytes[line.destination] += len(packet)
        if line.busy_until > now + QUEUE_SECONDS or self.random.random() < self.quality.loss:
            return
        line.busy_until = max(now, line.busy_until) + 8 * len(packet) / self.quality.bits_per_second
        heapq.heappush(self.travelling, TravellingPacket(line.busy_until + line.delay_seconds, packet))
