"""The time base of a run, and waiting with a deadline."""

import time
from collections.abc import Callable
from datetime import UTC, datetime

NEVER = float("inf")
ORIGIN = time.monotonic()
ORIGIN_UTC = datetime.now(UTC)


def now() -> float:
    """Seconds since the start of the run."""
    return time.monotonic() - ORIGIN


def wait_until(condition: Callable[[], bool], seconds: float, interval: float = 0.5) -> bool:
    deadline = now() + seconds
    while not condition():
        if now() > deadline:
            return False
        time.sleep(interval)
    return True
