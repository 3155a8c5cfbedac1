"""SIP transactions over UDP (RFC 3261 §17, RFC 6026)."""

import asyncio
from collections import defaultdict
from collections.abc import Callable

from clock import NEVER, now
from message import Address, Message, address_of, capture, unique
from network import HOSTS
from transport import Port

T1 = 0.5
T2 = 4.0
TIMEOUT = 64 * T1


def after(seconds: float, action: Callable[[], object]) -> None:
    asyncio.get_running_loop().call_later(seconds, action)


def retransmit(send: Callable[[], None], is_done: Callable[[], bool], longest: float, interval: float = T1) -> None:
    if not is_done():
        send()
        after(interval, lambda: retransmit(send, is_done, longest, min(2 * interval, longest)))


class ClientTransaction:
    def __init__(
        self,
        endpoint: "Endpoint",
        request: Message,
        destination: Address,
        on_response: Callable[[Message], None] = lambda _: None,
    ) -> None:
        self.endpoint = endpoint
        self.request = request
        self.destination = destination
        self.on_response = on_response
        self.status = 0
        self.expires = now() + TIMEOUT
        endpoint.clients[request.transaction_key()] = self
        longest, enough = (TIMEOUT, 100) if request.method == "INVITE" else (T2, 200)
        retransmit(
            lambda: endpoint.send(request, destination), lambda: self.status >= enough or now() > self.expires, longest
        )

    def receive(self, response: Message) -> None:
        is_invite, was_open = self.request.method == "INVITE", self.status < 200
        if was_open:
            self.status = response.status
        if is_invite and response.status >= 300 and self.status >= 300:
            self.endpoint.send(self.request.companion("ACK", response["To"]), self.destination)
        if was_open or (is_invite and response.status // 100 == 2):
            self.on_response(response)


class ServerTransaction:
    def __init__(self, endpoint: "Endpoint", request: Message, source: Address) -> None:
        self.endpoint = endpoint
        self.request = request
        self.source = source
        self.tag = request.tag("To") or unique()
        self.response: Message | None = None
        self.acknowledged = False
        self.expires = NEVER

    def respond(self, status: int, *headers: tuple[str, str], body: str = "") -> None:
        self.response = self.request.response(status, self.tag, self.source)
        self.response.headers += headers
        self.response.body = body
        if status >= 200:
            self.expires = now() + TIMEOUT
        if status >= 200 and self.request.method == "INVITE":
            retransmit(lambda: self.send_to(self.source), lambda: self.acknowledged or now() > self.expires, T2)
        else:
            self.send_to(self.source)

    def send_to(self, source: Address) -> None:
        _, sent_by, _ = self.request.transaction_key()
        port = source[1] if ";rport" in self.request["Via"] else address_of(f"sip:{sent_by}")[1]
        if self.response:
            self.endpoint.send(self.response, (source[0], port))


class Endpoint:
    """Matches messages to transactions, and logs them by Call-ID."""

    def __init__(
        self,
        party: str,
        port: int,
        on_request: Callable[[ServerTransaction], None],
        on_ack: Callable[[Message], None],
    ) -> None:
        self.party = party
        self.on_request = on_request
        self.on_ack = on_ack
        self.port = Port(party, port, self.receive)
        self.clients: dict[tuple[str, str, str], ClientTransaction] = {}
        self.servers: dict[tuple[str, str, str], ServerTransaction] = {}
        self.logs: dict[str, list[tuple[float, str]]] = defaultdict(list)

    def log(self, message: Message, arrow: str, peer: Address) -> None:
        relay = HOSTS.get(capture(r"c=IN IP4 (\S+)", message.body)) if arrow == "<-" else None
        parts = [
            f"{self.party:7} {arrow} {HOSTS.get(peer[0], peer[0])}",
            f"{message.status or ''} {message.method} cseq={message.cseq}".lstrip(),
            f"call-id={message['Call-ID']} tags={message.tag('From')[-6:]}/{message.tag('To')[-6:]}",
            f"relay={relay}" if relay else "",
            capture(r"(a=(?:inactive|sendonly|recvonly))", message.body),
            message["Reason"],
        ]
        self.logs[message["Call-ID"]].append((now(), " ".join(filter(None, parts))))

    def send(self, message: Message, destination: Address) -> None:
        self.log(message, "->", destination)
        self.port.send(message.encode(), destination)

    def find_server(self, request: Message, method: str = "") -> ServerTransaction | None:
        server = self.servers.get(request.transaction_key(method))
        return server if server and now() < server.expires else None

    def receive(self, datagram: bytes, source: Address) -> None:
        if not datagram.strip():
            return
        message = Message.parse(datagram)
        self.log(message, "<-", source)
        if message.status:
            if client := self.clients.get(message.transaction_key()):
                client.receive(message)
        elif message.method == "ACK":
            if server := self.find_server(message, "INVITE"):
                server.acknowledged = True
            self.on_ack(message)
        elif server := self.find_server(message):
            server.send_to(source)
        else:
            server = self.servers[message.transaction_key()] = ServerTransaction(self, message, source)
            self.on_request(server)
