"""What all parties have in common: dialogs and the requests within them (RFC 3261 §12 to §15)."""

from dataclasses import dataclass, field
from enum import Enum, auto

from clock import NEVER, now
from media import Media
from message import Address, Message, address_of, unique, uri_of
from transactions import TIMEOUT, ClientTransaction, Endpoint, ServerTransaction, after

ALLOW = ("Allow", "INVITE, ACK, CANCEL, BYE, OPTIONS, UPDATE")
# A node's BYE that has crossed the party's own arrives within this time, even if its retransmissions have backed off.
CROSSING_BYE_SECONDS = 4.5
# Two nodes that cannot ask each other may both find a dialog alive, and end it within this time.
CONCURRENT_BYE_SECONDS = 1.5


class State(Enum):
    EARLY = auto()
    CONFIRMED = auto()
    ENDED = auto()


@dataclass
class Dialog:
    agent: "Agent"
    media: Media
    local: str
    remote: str
    target: str
    routes: list[str]
    local_cseq: int = 0
    remote_cseq: int = -1
    state: State = State.EARLY
    # The callee's side of the first INVITE.
    invite: ServerTransaction | None = None
    accepted: list[ServerTransaction] = field(default_factory=list)
    # How long it needs to respond to a CANCEL or re-INVITE.
    response_seconds: float = 0
    # From when on every node can know that a BYE has ended the dialog.
    left: float = NEVER

    @property
    def next_hop(self) -> Address:
        return address_of(self.routes[0] if self.routes else self.target)

    def request(self, method: str, cseq: int) -> Message:
        request = self.agent.request(method, self.target, self.local, self.remote, self.media.leg.sip_call_id, cseq)
        request.headers += [("Route", route) for route in self.routes]
        return request

    def send_bye(self) -> None:
        def receive(response: Message) -> None:
            if response.status == 200:
                self.left = now() + CROSSING_BYE_SECONDS

        self.state = State.ENDED
        self.local_cseq += 1
        ClientTransaction(self.agent.endpoint, self.request("BYE", self.local_cseq), self.next_hop, receive)

    def hang_up(self, ending: str = "hung up", as_scripted: bool = True) -> None:
        if self.state is State.CONFIRMED:
            self.media.leg.end(ending, as_scripted)
            self.send_bye()

    def accept_invite(self, transaction: ServerTransaction) -> None:
        def check_ack() -> None:
            if not transaction.acknowledged:
                self.hang_up(f"got no ACK for CSeq {transaction.request.cseq}", as_scripted=False)

        self.accepted.append(transaction)
        transaction.respond(200, self.agent.contact, ALLOW, body=self.media.describe(transaction.request.body))
        after(TIMEOUT, check_ack)

    def answer_reinvite(self, transaction: ServerTransaction) -> None:
        if self.state is State.ENDED:
            transaction.respond(487)
        else:
            self.accept_invite(transaction)

    def receive_ack(self, ack: Message) -> None:
        for transaction in self.accepted:
            if transaction.request.cseq == ack.cseq:
                if ack.body and not transaction.acknowledged:
                    self.media.accept(ack.body)
                transaction.acknowledged = True

    def terminate(self, ending: str) -> None:
        if self.invite and self.state is State.EARLY:
            self.invite.respond(487)
        # A caller's INVITE outlives any one of its early dialogs.
        if self.invite or self.state is State.CONFIRMED:
            self.media.leg.end(ending)
        self.state = State.ENDED

    def receive(self, transaction: ServerTransaction) -> None:
        request = transaction.request
        if request.cseq < self.remote_cseq:
            transaction.respond(500)
            return
        self.remote_cseq = request.cseq
        if request.method == "BYE":
            transaction.respond(200)
            self.left = now() + CONCURRENT_BYE_SECONDS
            self.terminate("got BYE")
        elif request.method == "OPTIONS":
            transaction.respond(200, ALLOW)
        elif request.method not in ("INVITE", "UPDATE"):
            transaction.respond(501)
        elif self.state is State.EARLY and (request.method == "INVITE" or request.body):
            transaction.respond(500, ("Retry-After", "1"))
        else:
            self.target = uri_of(request["Contact"]) or self.target
            if request.method == "INVITE":
                after(self.response_seconds, lambda: self.answer_reinvite(transaction))
            else:
                transaction.respond(200, self.agent.contact, body=request.body and self.media.describe(request.body))


class Agent:
    def __init__(self, party: str, user: str, port: int = 5060) -> None:
        self.party = party
        self.user = user
        self.endpoint = Endpoint(party, port, self.receive, self.receive_ack)
        self.sent_by = f"{self.endpoint.port.host}:{self.endpoint.port.number}"
        self.contact = ("Contact", f"<sip:{user}@{self.sent_by}>")
        # By Call-ID, local tag and remote tag.
        self.dialogs: dict[tuple[str, str, str], Dialog] = {}

    def request(self, method: str, uri: str, local: str, remote: str, call_id: str, cseq: int) -> Message:
        headers = [
            ("Via", f"SIP/2.0/UDP {self.sent_by};rport;branch=z9hG4bK{unique()}"),
            ("Max-Forwards", "70"),
            ("From", local),
            ("To", remote),
            ("Call-ID", call_id),
            ("CSeq", f"{cseq} {method}"),
        ]
        return Message(f"{method} {uri} SIP/2.0", headers)

    def find_dialog(self, request: Message, local_tag: str) -> Dialog | None:
        return self.dialogs.get((request["Call-ID"], local_tag, request.tag("From")))

    def receive_ack(self, ack: Message) -> None:
        if dialog := self.find_dialog(ack, ack.tag("To")):
            dialog.receive_ack(ack)

    def receive(self, transaction: ServerTransaction) -> None:
        request = transaction.request
        dialog = self.find_dialog(request, request.tag("To"))
        if request.method == "BYE" and dialog and dialog.left <= now():
            dialog.media.leg.second_byes.append(now())
        if request.method == "CANCEL":
            self.receive_cancel(transaction)
        elif dialog and dialog.state is not State.ENDED:
            dialog.receive(transaction)
        elif request.tag("To") or request.method not in ("INVITE", "OPTIONS"):
            transaction.respond(481)
        elif request.method == "INVITE":
            self.receive_call(transaction)
        else:
            transaction.respond(200, ALLOW)

    def receive_cancel(self, cancel: ServerTransaction) -> None:
        invite = self.endpoint.find_server(cancel.request, "INVITE")
        if not invite:
            cancel.respond(481)
            return
        cancel.tag = invite.tag
        dialog = self.find_dialog(invite.request, invite.tag)

        def respond() -> None:
            cancel.respond(200)
            if dialog and dialog.invite is invite and dialog.state is State.EARLY:
                dialog.terminate("got CANCEL")

        after(dialog.response_seconds if dialog else 0, respond)

    def receive_call(self, invite: ServerTransaction) -> None:
        invite.respond(501)
