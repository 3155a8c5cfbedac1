"""A party's UDP port, and the NAT in front of a phone."""

import asyncio
import random
import socket
from collections.abc import Callable
from contextlib import suppress

from clock import now
from message import Address
from network import ADDRESSES, LOSS

# When a router forgets an idle UDP flow. This is the default of Linux.
NAT_SECONDS = 30


class Port:
    """Behind NAT, a port advertises a private address, and admits only hosts that it has an active flow to."""

    def __init__(self, party: str, number: int, receive: Callable[[bytes, Address], None]) -> None:
        self.behind_nat = party == "phone"
        self.receive = receive
        self.admitted_until: dict[str, float] = {}
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.setblocking(False)
        self.socket.bind((ADDRESSES[party], number + 20000 if self.behind_nat else number))
        self.host = "192.168.1.20" if self.behind_nat else ADDRESSES[party]
        self.number = number
        asyncio.get_running_loop().add_reader(self.socket, self.read)

    def read(self) -> None:
        datagram, source = self.socket.recvfrom(65535)
        if random.random() < LOSS:
            return
        if not self.behind_nat or now() < self.admitted_until.get(source[0], 0):
            self.admitted_until[source[0]] = now() + NAT_SECONDS
            self.receive(datagram, source)

    def send(self, datagram: bytes, destination: Address) -> None:
        self.admitted_until[destination[0]] = now() + NAT_SECONDS
        if random.random() < LOSS:
            return
        # nftables reports a dropped packet to a local sender, which a real network would not.
        with suppress(PermissionError):
            self.socket.sendto(datagram, destination)

    def close(self) -> None:
        asyncio.get_running_loop().remove_reader(self.socket)
        self.socket.close()
