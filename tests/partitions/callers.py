"""The PBX, and the calls that it and the phones place."""

from agent import ALLOW, Agent, Dialog, State
from clock import NEVER, now
from media import Media
from message import Message, address_of, credentials, unique, uri_of
from network import ADDRESSES, SITES
from observations import Call, Leg, Script
from transactions import TIMEOUT, ClientTransaction, after

PASSWORD = "phone-secret"
CHALLENGES = (401, 407)
PROBE_SECONDS = 5
ANSWER_SECONDS = 60


class Pbx(Agent):
    """Monitors the sites with OPTIONS."""

    def __init__(self) -> None:
        super().__init__("pbx", "+442071230000")
        self.last_response = dict.fromkeys(SITES, now())
        for site in SITES:
            self.probe(site)

    def probe(self, site: str) -> None:
        uri = f"sip:{ADDRESSES[site]}"
        request = self.request("OPTIONS", uri, f"{self.contact[1]};tag={unique()}", f"<{uri}>", unique(), 1)
        ClientTransaction(self.endpoint, request, address_of(uri), lambda _: self.last_response.update({site: now()}))
        after(PROBE_SECONDS, lambda: self.probe(site))

    def first_responding(self, sites: list[str]) -> str:
        return next((site for site in sites if now() - self.last_response[site] < PROBE_SECONDS + 1), sites[0])


class OutgoingCall:
    def __init__(self, agent: Agent, site: str, number: str, script: Script) -> None:
        call_id = unique()
        self.agent = agent
        self.leg = Leg(agent.party, call_id, site, agent.endpoint.logs[call_id])
        self.call = Call(number, script, self.leg)
        self.media = Media(self.leg)
        self.local = f"<sip:{agent.user}@{ADDRESSES[site]}>;tag={unique()}"
        self.forks: dict[str, Dialog] = {}
        self.acks: dict[str, Message] = {}
        self.sent_cancel = False
        self.transaction = self.invite()
        after(TIMEOUT, self.check_response)
        after(ANSWER_SECONDS, lambda: self.give_up(f"got no answer in {ANSWER_SECONDS} s"))
        if script.cancels:
            after(script.ring_seconds / 2, lambda: self.give_up("cancelled", as_scripted=True))

    def invite(self, challenge: Message | None = None) -> ClientTransaction:
        uri = f"sip:+{self.call.number}@{ADDRESSES[self.leg.site]}"
        cseq = challenge.cseq + 1 if challenge else 1
        request = self.agent.request("INVITE", uri, self.local, f"<{uri}>", self.leg.sip_call_id, cseq)
        request.headers += [self.agent.contact, ALLOW]
        request.body = self.media.describe()
        if challenge:
            request.headers.append(credentials(challenge, request, self.agent.user, PASSWORD))
        return ClientTransaction(self.agent.endpoint, request, address_of(uri), self.receive)

    def check_response(self) -> None:
        if not self.transaction.status:
            self.give_up("got no response")

    def give_up(self, ending: str, as_scripted: bool = False) -> None:
        if self.leg.answered == NEVER:
            self.leg.end(ending, as_scripted)
            self.cancel()

    def cancel(self) -> None:
        # A CANCEL must wait for a provisional response (RFC 3261 §9.1).
        if 100 <= self.transaction.status < 200 and not self.sent_cancel:
            self.sent_cancel = True
            invite = self.transaction.request
            cancel = invite.companion("CANCEL", invite["To"])
            ClientTransaction(self.agent.endpoint, cancel, self.transaction.destination)
            after(TIMEOUT, self.end_early_dialogs)

    def end_early_dialogs(self) -> None:
        for dialog in self.forks.values():
            if dialog.state is State.EARLY:
                dialog.state = State.ENDED

    def fork(self, response: Message) -> Dialog:
        tag = response.tag("To")
        if tag not in self.forks:
            target, routes = uri_of(response["Contact"]), response.record_route[::-1]
            self.forks[tag] = Dialog(self.agent, self.media, self.local, response["To"], target, routes, response.cseq)
            self.agent.dialogs[self.leg.sip_call_id, response.tag("From"), tag] = self.forks[tag]
        return self.forks[tag]

    def receive(self, response: Message) -> None:
        self.leg.has_response = True
        if response.status < 200:
            if response.status > 100 and response.tag("To"):
                self.leg.rang = True
                self.fork(response)
            if self.leg.ended != NEVER:
                self.cancel()
        elif response.status < 300:
            self.receive_answer(response)
        elif response.status in CHALLENGES and response.cseq < 3 and self.leg.ended == NEVER:
            self.transaction = self.invite(response)
        else:
            self.leg.failure_status = response.status
            self.leg.end(f"got {response.status}")
            self.end_early_dialogs()

    def receive_answer(self, response: Message) -> None:
        """Acknowledges every copy of a 2xx, but processes only the first of each dialog (RFC 3261 §13.2.2.4)."""
        dialog, tag = self.fork(response), response.tag("To")
        is_copy = tag in self.acks
        if not is_copy:
            dialog.target, dialog.routes = uri_of(response["Contact"]), response.record_route[::-1]
            self.acks[tag] = dialog.request("ACK", response.cseq)
        ack = self.acks[tag]
        self.agent.endpoint.send(ack, address_of(ack["Route"] or ack.uri))
        if is_copy:
            return
        if self.leg.answered != NEVER or self.leg.ended != NEVER:
            dialog.send_bye()
            return
        dialog.state, self.leg.answered = State.CONFIRMED, now()
        self.media.accept(response.body)
        after(TIMEOUT, self.end_early_dialogs)
        if self.call.script.caller_hangs_up:
            after(self.call.script.talk_seconds, dialog.hang_up)
