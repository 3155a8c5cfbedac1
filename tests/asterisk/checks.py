"""Failed expectations, and waiting for expected ones."""

from collections.abc import Callable

from clock import wait_until

# Long enough for a busy machine. Only a failing scenario waits this long.
TIMEOUT_SECONDS = 30


class Failure(Exception):
    """An expectation was not met."""


def require(condition: bool, problem: str) -> None:
    if not condition:
        raise Failure(problem)


def wait_for(
    expectation: str, condition: Callable[[], bool], seconds: float = TIMEOUT_SECONDS, interval: float = 0.05
) -> None:
    require(wait_until(condition, seconds, interval), f"waited {seconds} s for {expectation}")
