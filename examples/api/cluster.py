"""Sends a request of the generated client to whichever Tandem node answers."""

import os
import time
from collections.abc import Callable
from typing import Any

import httpx
from tandem_client import AuthenticatedClient
from tandem_client.models import Problem
from tandem_client.types import Response

# Longer than a leader election, and than the 15 s after which a node answers 504.
RETRY_SECONDS = 60


class RefusedError(Exception):
    """Tandem refused the request. Repeating it will not help."""

    def __init__(self, status: int, problem: Problem) -> None:
        super().__init__(problem.error)
        self.status = status
        self.problem = problem


class Cluster:
    """The nodes in `TANDEM_NODES`, a comma-separated list of URLs, with the token in `TANDEM_TOKEN`."""

    def __init__(self) -> None:
        urls = os.environ.get("TANDEM_NODES", "http://127.0.0.1:8060").split(",")
        token = os.environ["TANDEM_TOKEN"]
        timeout = httpx.Timeout(20, connect=2)
        # A proxy from the environment would see the token.
        self.clients = [
            AuthenticatedClient(base_url=url, token=token, timeout=timeout, httpx_args={"trust_env": False})
            for url in urls
        ]
        self.current = 0

    def send(self, operation: Callable[..., Response[Any]], *path: str, **arguments: object) -> Response[Any]:
        """Runs an operation's `sync_detailed`, and repeats it at the next node after a failure.

        The failed attempt may have taken effect, so a change must carry an `idempotency_key`.
        """
        deadline = time.monotonic() + RETRY_SECONDS
        while True:
            try:
                response = operation(*path, client=self.clients[self.current], **arguments)
            except httpx.TransportError as error:
                failure = str(error)
            else:
                if not isinstance(response.parsed, Problem):
                    return response
                if response.status_code not in (429, 503, 504):
                    raise RefusedError(response.status_code, response.parsed)
                failure = response.parsed.error
            if time.monotonic() > deadline:
                raise TimeoutError(f"no node served the request within {RETRY_SECONDS} s: {failure}")
            self.current = (self.current + 1) % len(self.clients)
            time.sleep(0.2)
