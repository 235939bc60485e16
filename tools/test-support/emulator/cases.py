"""Runs test cases. SEED chooses the randomness, and VERBOSE=1 prints all logs."""

import os
import sys
from collections import deque
from collections.abc import Callable

from group import Board, Failure, Group, expect

SEED = int(os.environ.get("SEED", "1"))


def run(group: Group, cases: list[Callable]) -> None:
    """Each case goes on with the boards as the previous one has left them."""
    recent: deque[str] = deque(maxlen=60)
    record = print if "VERBOSE" in os.environ else recent.append

    def listen(board: Board, text: str) -> None:
        record(group.line(board, text))
        expect(group.may_halt or not text.startswith("halted"), "no board halts")

    group.listeners.insert(0, listen)
    try:
        for case in cases:
            case(group)
            print(f"   ok  {case.__name__.replace('_', ' ')}", flush=True)
    except Failure as failure:
        print(*recent, sep="\n")
        sys.exit(f"{case.__name__} fails with SEED={SEED}: {failure}")
    finally:
        group.close()
