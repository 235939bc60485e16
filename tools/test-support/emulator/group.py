"""Three boards in virtual time, whatever their chip. Times are in microseconds unless named."""

import heapq
import itertools
import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

from defmt import Frame
from program import Program

POLL_SECONDS = 0.02


class Failure(Exception):
    """The firmware has not done what was expected."""


def expect(holds: object, what: str) -> None:
    if not holds:
        raise Failure(f"expected: {what}")


@dataclass
class Cut:
    """A power cut inside the `count`th "write" or "erase" at these offsets of the flash."""

    operation: str
    count: int
    offsets: range = range(1 << 32)


class Board:
    """Each chip adds `on`, `off`, `set_button`, `download`, `erase_chip` and `plan_cut`."""

    def __init__(self, group: "Group", number: int) -> None:
        self.group = group
        self.number = number
        self.is_on = False
        self.led = False
        self.program: Program | None = None
        self.log: list[str] = []
        self.partial_frame = b""

    def say(self, text: str) -> None:
        self.log.append(text)
        for listener in self.group.listeners:
            listener(self, text)

    def decode_log(self, data: bytes) -> None:
        *frames, self.partial_frame = (self.partial_frame + data).split(b"\0")
        for frame in filter(None, frames):
            self.say(Frame(frame, self.program.formats).text())

    def count(self, text: str) -> int:
        return sum(text in line for line in self.log)

    def install(self, program: Program) -> None:
        self.download(program.start, program.code)


class Group:
    def __init__(self, chip: type[Board], programs: list[Program], seed: int) -> None:
        self.now = 0.0
        self.programs = programs
        self.may_halt = False  # A case sets it while it makes a program crash.
        self.random = random.Random(seed)
        self.counts: Counter[str] = Counter()
        self.listeners: list[Callable[[Board, str], None]] = []
        self.events: list[tuple[float, int, Callable[[], None]]] = []
        self.order = itertools.count()
        self.boards = [chip(self, number) for number in (1, 2, 3)]

    def line(self, board: Board, text: str) -> str:
        return f"{self.now / 1e6:8.3f} s  board {board.number}: {text}"

    def after(self, delay: float, action: Callable[[], None]) -> None:
        heapq.heappush(self.events, (self.now + delay, next(self.order), action))

    def run(self, seconds: float) -> None:
        end = self.now + seconds * 1e6
        while self.events and self.events[0][0] <= end:
            self.now, _, action = heapq.heappop(self.events)
            action()
        self.now = end

    def wait(self, what: str, condition: Callable[[], object], seconds: float = 60) -> None:
        end = self.now + seconds * 1e6
        while not condition():
            expect(self.now < end, f"{what}, within {seconds} s")
            self.run(POLL_SECONDS)

    def wait_for_line(self, boards: list[Board], text: str, seconds: float = 120) -> None:
        what = f"{text!r} from boards {[board.number for board in boards]}"
        self.wait(what, lambda: all(board.count(text) for board in boards), seconds)

    def running(self) -> list[Board]:
        return [board for board in self.boards if board.is_on]

    def press(self, board: Board, seconds: float = 0.05) -> None:
        board.set_button(True)
        self.run(seconds)
        board.set_button(False)
        self.run(0.07)

    def close(self) -> None:
        for board in self.boards:
            board.off()
