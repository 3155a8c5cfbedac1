"""Runs the parties in a thread of their own, so that slow commands do not delay their packets."""

import asyncio
import threading
from collections.abc import Callable
from random import Random
from typing import TypeVar

from agent import Agent
from callers import OutgoingCall, Pbx
from carrier import Carrier
from clock import NEVER, now
from network import SITES
from observations import Call, Leg, Script, Stall
from phones import PHONE_COUNT, Phone
from transactions import after

Result = TypeVar("Result")
PHONE_SHARE = 0.2
SLOW_CARRIER_SHARE = 0.25
# A shorter delay of the parties' timers is normal.
STALL_SECONDS = 0.05


class Traffic:
    def __init__(self, random: Random) -> None:
        self.random = random
        self.calls: dict[str, Call] = {}
        self.errors: list[str] = []
        self.stalls: list[Stall] = []
        self.loop = asyncio.new_event_loop()
        self.loop.set_exception_handler(self.record_error)
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()
        self.carrier = self.run(lambda: Carrier(self.calls))
        self.pbx = self.run(Pbx)
        self.phones = self.run(lambda: [Phone(number, Random(random.random())) for number in range(PHONE_COUNT)])
        self.run(lambda: self.measure_stall(now()))

    def run(self, action: Callable[[], Result]) -> Result:
        async def perform() -> Result:
            return action()

        return asyncio.run_coroutine_threadsafe(perform(), self.loop).result()

    def stop(self) -> None:
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()

    def record_error(self, loop: asyncio.AbstractEventLoop, context: dict[str, object]) -> None:
        self.errors.append(f"{context['message']}: {context.get('exception')!r}")
        loop.default_exception_handler(context)

    def measure_stall(self, due: float) -> None:
        if now() - due > STALL_SECONDS:
            self.stalls.append(Stall(now(), now() - due))
        self.loop.call_later(0.2, self.measure_stall, now() + 0.2)

    def place(self, agent: Agent, site: str, script: Script) -> Call:
        number = f"4420794{len(self.calls):05}"
        self.calls[number] = OutgoingCall(agent, site, number, script).call
        return self.calls[number]

    def place_calls_until(self, end: float) -> None:
        if now() > end:
            return
        random = self.random
        script = Script(random.uniform(0.3, 8), random.uniform(2, 40), random.random() < 0.5, random.random() < 0.05)
        script.is_carrier_slow = random.random() < SLOW_CARRIER_SHARE
        phone = random.choice(self.phones)
        if random.random() < PHONE_SHARE and phone.is_registered:
            phone.note_call()
            self.place(phone, phone.site, script).phone = phone.log
        else:
            self.place(self.pbx, self.pbx.first_responding(random.sample(SITES, len(SITES))), script)
        after(random.uniform(0.3, 1.7), lambda: self.place_calls_until(end))

    def forget_flows(self) -> None:
        for phone in self.phones:
            phone.forget_flows()

    def open_legs(self) -> list[Leg]:
        return [leg for call in self.calls.values() for leg in call.legs if leg.ended == NEVER]

    def end_stranded_legs(self) -> None:
        """Hangs up, so that the rows of these calls can still be checked."""
        for leg in self.open_legs():
            # A call that was connected late may still be talking.
            leg.stranded = not leg.heard or now() - leg.heard[-1].sent > 5
            leg.end("was hung up by the test", hung_up=True)
        for agent in (self.pbx, *self.phones, self.carrier):
            for dialog in agent.dialogs.values():
                dialog.hang_up()
