"""The carrier, which answers every call. It has no session or media timer that would hide a missing BYE."""

from agent import ALLOW, Agent, Dialog, State
from clock import now
from media import Media
from message import capture, uri_of
from network import HOSTS
from observations import SLOW_RESPONSE_SECONDS, Call, Leg
from transactions import ServerTransaction, after


class Carrier(Agent):
    def __init__(self, calls: dict[str, Call]) -> None:
        super().__init__("carrier", "carrier")
        self.calls = calls
        self.invites: dict[tuple[str, str, int], ServerTransaction] = {}

    def receive_call(self, invite: ServerTransaction) -> None:
        request = invite.request
        call_id, remote_tag = request["Call-ID"], request.tag("From")
        earlier = self.invites.get((call_id, remote_tag, request.cseq))
        if earlier and now() < earlier.expires:
            # A merged request (RFC 3261 §8.2.2.2).
            invite.respond(482)
            return
        self.invites[call_id, remote_tag, request.cseq] = invite
        call = self.calls[capture(r"sip:\+?(\d+)", request.uri)]
        leg = Leg(self.party, call_id, HOSTS[invite.source[0]], self.endpoint.logs[call_id])
        call.carrier_legs.append(leg)
        dialog = self.dialogs[call_id, invite.tag, remote_tag] = Dialog(
            self,
            Media(leg),
            local=f"{request['To']};tag={invite.tag}",
            remote=request["From"],
            target=uri_of(request["Contact"]),
            routes=request.record_route,
            remote_cseq=request.cseq,
            invite=invite,
            response_seconds=SLOW_RESPONSE_SECONDS if call.script.is_carrier_slow else 0,
        )

        def answer() -> None:
            if dialog.state is State.EARLY:
                dialog.state, leg.answered = State.CONFIRMED, now()
                dialog.accept_invite(invite)
                if not call.script.caller_hangs_up:
                    after(call.script.talk_seconds, hang_up)

        def hang_up() -> None:
            # A callee must not send BYE before the ACK (RFC 3261 §15). Ending a leg that never had audio is left to
            # the switch.
            if invite.acknowledged and leg.heard:
                dialog.hang_up()
            elif dialog.state is State.CONFIRMED:
                after(1, hang_up)

        invite.respond(180, self.contact, ALLOW)
        after(call.script.ring_seconds, answer)
