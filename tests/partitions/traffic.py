"""Runs the parties in a thread of their own, so that slow commands do not delay their packets."""

import asyncio
import threading
from collections.abc import Callable
from random import Random
from typing import TypeVar

from agent import Agent
from callers import OutgoingCall, Pbx, Phone
from carrier import Carrier
from clock import NEVER, now
from network import SITES
from observations import Call, Leg, Script
from transactions import after

Result = TypeVar("Result")


class Traffic:
    def __init__(self, random: Random) -> None:
        self.random = random
        self.calls: dict[str, Call] = {}
        self.errors: list[str] = []
        self.longest_stall = 0.0
        self.loop = asyncio.new_event_loop()
        self.loop.set_exception_handler(self.record_error)
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()
        self.carrier = self.run(lambda: Carrier(self.calls))
        self.pbx = self.run(Pbx)
        self.phone = self.run(lambda: Phone(random.choice(SITES)))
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
        self.longest_stall = max(self.longest_stall, now() - due)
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
        if random.random() < 0.25:
            self.place(self.phone, self.phone.site, script)
        else:
            self.place(self.pbx, self.pbx.first_responding(random.sample(SITES, len(SITES))), script)
        after(random.uniform(0.5, 3.5), lambda: self.place_calls_until(end))

    def open_legs(self) -> list[Leg]:
        return [leg for call in self.calls.values() for leg in call.legs if leg.ended == NEVER]

    def end_stranded_legs(self) -> None:
        """Hangs up, so that the rows of these calls can still be checked."""
        for leg in self.open_legs():
            # A call that was connected late may still be talking.
            leg.stranded = not leg.heard or now() - leg.heard[-1].sent > 5
            leg.end("was hung up by the test", hung_up=True)
        for agent in (self.pbx, self.phone, self.carrier):
            for dialog in agent.dialogs.values():
                dialog.hang_up()
