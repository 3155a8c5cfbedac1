"""The phones behind NAT."""

from random import Random

from agent import Agent
from callers import CHALLENGES, PASSWORD
from clock import now
from message import Message, address_of, credentials, unique
from network import ADDRESSES, SITES
from observations import PhoneLog, Registration
from transactions import ClientTransaction, after

PHONE_COUNT = 8
PROBE_SECONDS = 2
# How many probes pass, on average, until a phone that fails over picks another site, as DNS SRV weights allow.
PROBES_PER_MOVE = 20


class Phone(Agent):
    """Every other phone fails over as docs/operate/failover.md defines it.

    The others stay with one site and send no keep-alives, so only that site can keep their NAT open.
    """

    def __init__(self, number: int, random: Random) -> None:
        super().__init__("phone", f"phone{number}", 5060 + number)
        self.random = random
        self.log = PhoneLog(fails_over=number % 2 == 0)
        self.site = SITES[number % len(SITES)]
        self.is_registered = False
        self.call_id = unique()
        self.cseq = 0
        self.transaction: ClientTransaction | None = None
        self.check_site()

    def check_site(self) -> None:
        after(PROBE_SECONDS, self.check_site)
        if self.transaction and self.log.fails_over:
            if self.transaction.status < 200 or not self.is_registered:
                self.site = SITES[SITES.index(self.site) - 1]
                self.is_registered = False
            elif self.random.randrange(PROBES_PER_MOVE) == 0:
                self.site = self.random.choice(SITES)
                self.is_registered = False
        if not self.is_registered:
            self.send("REGISTER")
        elif self.log.fails_over:
            self.send("OPTIONS")

    def send(self, method: str, challenge: Message | None = None) -> None:
        def receive(response: Message) -> None:
            if response.cseq != self.cseq:
                return
            if response.status in CHALLENGES and not challenge:
                self.send(method, response)
            elif response.status == 200:
                self.is_registered = True
                self.log.registrations.append(Registration(now(), self.site))

        if self.transaction:
            self.transaction.expires = now()
        self.cseq += 1
        uri = f"sip:{ADDRESSES[self.site]}"
        user = f"<sip:{self.user}@{ADDRESSES[self.site]}>"
        request = self.request(method, uri, f"{user};tag={unique()}", user, f"{method}-{self.call_id}", self.cseq)
        request.headers += [self.contact, ("Expires", "3600")]
        if challenge:
            request.headers.append(credentials(challenge, request, self.user, PASSWORD))
        self.transaction = ClientTransaction(self.endpoint, request, address_of(uri), receive)

    def forget_flows(self) -> None:
        """The router drops the phone's SIP flows, but not those with audio."""
        self.endpoint.port.admitted_until.clear()
        self.log.registrations.append(Registration(now(), None))

    def note_call(self) -> None:
        """An INVITE opens the flow again."""
        self.log.registrations.append(Registration(now(), self.site))
