"""Expectations of the audio that the parties receive."""

from checks import TIMEOUT_SECONDS, Failure
from clock import now
from party import Party, record_tones
from tones import FRAME_SECONDS

WINDOW_SECONDS = 1.0
# A recording starts and ends within a frame, and a busy machine delays some.
MIN_FRAMES = 0.8 * WINDOW_SECONDS / FRAME_SECONDS
SILENCE = 0


def expect_tones(expected: dict[Party, int]) -> None:
    """Waits for one second in which each party receives its expected tone and no other."""
    deadline = now() + TIMEOUT_SECONDS
    while True:
        problems = []
        recorded = record_tones(list(expected), WINDOW_SECONDS)
        for (party, hz), frames in zip(expected.items(), recorded, strict=True):
            is_missing = hz != SILENCE and frames[hz] < MIN_FRAMES
            if is_missing or frames.keys() - {hz}:
                received = ", ".join(f"{count} frames of {tone} Hz" for tone, count in frames.items())
                wanted = "silence" if hz == SILENCE else f"{hz} Hz"
                problems.append(f"{party.name} receives {received or 'silence'} instead of {wanted}")
        if not problems:
            return
        if now() > deadline:
            raise Failure("; ".join(problems))
