"""The tones that identify the parties, and their detection in a recording."""

import cmath
import math
from array import array
from collections import Counter

SAMPLE_RATE = 8000
FRAME_SAMPLES = 160
FRAME_SECONDS = FRAME_SAMPLES / SAMPLE_RATE
# A frame holds whole periods of each, so that they do not leak into each other. None is a fax tone.
PARTY_HZ = (500, 600, 700, 800, 900, 1000, 1200, 1300)
MUSIC_HZ = 1500
PROMPT_HZ = 1700
SILENCE_AMPLITUDE = 100
PHASORS = {
    hz: [cmath.exp(-2j * math.pi * hz * index / SAMPLE_RATE) for index in range(FRAME_SAMPLES)]
    for hz in (*PARTY_HZ, MUSIC_HZ, PROMPT_HZ)
}


def synthesize_tone(hz: int, seconds: int) -> bytes:
    """Signed 16-bit samples."""
    second = array(
        "h", (round(8000 * math.sin(2 * math.pi * hz * index / SAMPLE_RATE)) for index in range(SAMPLE_RATE))
    )
    return second.tobytes() * seconds


def detect_tone(frame: list[int]) -> int | None:
    """The tone that has most of a frame's energy."""
    energy = sum(sample * sample for sample in frame)
    if energy < FRAME_SAMPLES * SILENCE_AMPLITUDE**2:
        return None
    for hz, phasors in PHASORS.items():
        amplitude = abs(sum(sample * phasor for sample, phasor in zip(frame, phasors, strict=True)))
        if 2 * amplitude**2 / FRAME_SAMPLES > 0.7 * energy:
            return hz
    return None


def count_tone_frames(recording: bytes) -> Counter[int]:
    """The number of frames of each tone."""
    samples = array("h", recording).tolist()
    starts = range(0, len(samples) - FRAME_SAMPLES + 1, FRAME_SAMPLES)
    detected = (detect_tone(samples[start : start + FRAME_SAMPLES]) for start in starts)
    return Counter(hz for hz in detected if hz is not None)
