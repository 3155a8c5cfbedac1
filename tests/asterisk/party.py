"""One end of a call: a phone that plays its own tone, and records the audio that arrives."""

import time
from collections import Counter
from pathlib import Path

from checks import require, wait_for
from server import MOUNT_POINT, Server
from tones import count_tone_frames


class Party:
    def __init__(self, name: str, phone: Server, channel: str, tone_hz: int) -> None:
        self.name = name
        self.phone = phone
        self.channel = channel
        self.tone_hz = tone_hz
        self.recordings = 0

    def find_events(self, event: str, **wanted: str) -> list[dict[str, str]]:
        return self.phone.ami.find_events(event, Channel=self.channel, **wanted)

    def count_user_events(self, name: str) -> int:
        return len(self.find_events("UserEvent", UserEvent=name))

    def read_variable(self, name: str) -> str:
        return self.phone.read_variable(self.channel, name)

    def run_action(self, action: str, **variables: str) -> None:
        require(not self.has_ended(), f"the call of {self.name} has ended")
        self.phone.redirect_channel(self.channel, action, TONE=str(self.tone_hz), **variables)

    def answer(self) -> None:
        self.run_action("talk")

    def wait_for_answer(self) -> None:
        """Waits until a call that this party has placed is answered."""
        wait_for(f"the answer to {self.name}", lambda: self.count_user_events("Talking") > 0 or self.has_ended())
        require(not self.has_ended(), f"the call of {self.name} has ended")

    def hold(self) -> None:
        self.run_action("hold")

    def resume(self) -> None:
        self.run_action("talk")

    def press_key(self, key: str) -> None:
        self.phone.ami.send_action("PlayDTMF", Channel=self.channel, Digit=key, Duration="120")

    def read_received_digits(self) -> str:
        return "".join(event["Digit"] for event in self.find_events("UserEvent", UserEvent="Digit"))

    def hang_up(self) -> None:
        self.phone.ami.send_action("Hangup", Channel=self.channel)

    def has_ended(self) -> bool:
        return bool(self.find_events("Hangup"))

    def start_recording(self) -> Path:
        require(not self.has_ended(), f"the call of {self.name} has ended")
        self.recordings += 1
        name = f"{self.channel.removeprefix('PJSIP/')}-{self.recordings}.sln"
        self.phone.ami.send_action("MixMonitor", Channel=self.channel, File="", Options=f"r({MOUNT_POINT}/{name})")
        return self.phone.directory / name

    def stop_recording(self) -> None:
        require(not self.has_ended(), f"the call of {self.name} has ended")
        self.phone.ami.send_action("StopMixMonitor", Channel=self.channel)


def record_tones(parties: list[Party], seconds: float) -> list[Counter[int]]:
    """The frames of each tone that each party receives, during the same time."""
    paths = [party.start_recording() for party in parties]
    time.sleep(seconds)
    for party in parties:
        party.stop_recording()
    # Asterisk creates the file with the first audio.
    return [count_tone_frames(path.read_bytes() if path.exists() else b"") for path in paths]
