"""How a case waits, and how it fails."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

# This only ends a case that would otherwise hang. Nothing is meant to come near it.
HANG_SECONDS = 150


class Failure(Exception):
    """A program has not done what it promises."""


class Lost(Failure):
    """A node has answered a read without an acknowledged write."""


def until(what: str, probe: Callable[[], T]) -> T:
    """Repeats `probe` until its result is true. An `OSError` counts as "not yet"."""
    end = time.monotonic() + HANG_SECONDS
    last = None
    while time.monotonic() < end:
        try:
            if result := probe():
                return result
        except OSError as error:
            last = error
        time.sleep(0.2)
    raise Failure(f"waited in vain until {what}; the last error: {last}")


def retry(what: str, call: Callable[..., T], *arguments: object) -> T:
    """The first result of a call that may be refused, whatever that result is."""
    return until(what, lambda: [call(*arguments)])[0]


def ensure(condition: object, why: str) -> None:
    if not condition:
        raise Failure(why)


def must_lose(case: Callable[[], object]) -> None:
    """Runs a control, in which a write is really missing."""
    try:
        case()
    except Lost:
        return
    raise Failure("the control has passed, so the check cannot fail")
