"""A Wi-Fi channel, on which frames wait for each other and never collide."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from group import Board, Group
from program import Program

from .wifi import TX_ERROR, TX_SUCCESS

# IEEE 802.11b at 1 Mbit/s, which is the default of ESP-NOW. Access takes DIFS and a mean backoff.
ACCESS_MICROS, PREAMBLE_MICROS, BYTE_MICROS = 360, 192, 8


@dataclass
class Transmission:
    frame: bytes
    sender: Board | None = None  # None for a device that is not emulated
    finish: Callable[[int], None] = lambda result: None

    def airtime(self) -> int:
        return PREAMBLE_MICROS + BYTE_MICROS * len(self.frame)


class Channel(Group):
    """The three boards on one channel."""

    def __init__(self, chip: type[Board], programs: list[Program], seed: int) -> None:
        super().__init__(chip, programs, seed)
        self.waiting: deque[Transmission] = deque()
        self.is_busy = self.is_jammed = False
        self.loss = 0.0  # Each receiver misses this share of the frames, independently.
        self.failures = 0.0  # A MAC reports an error for this share, and does not send them.
        self.lost_frame: int | None = None  # All miss the frame that is sent after so many.
        # These count what the boards have sent.
        self.frames = self.airtime = self.frame_bytes_max = 0

    def send(self, transmission: Transmission) -> None:
        self.waiting.append(transmission)
        self.start_next()

    def end_jam(self) -> None:
        self.is_jammed = False
        self.start_next()

    def start_next(self) -> None:
        if self.waiting and not self.is_busy and not self.is_jammed:
            self.is_busy = True
            self.after(ACCESS_MICROS + self.waiting[0].airtime(), self.deliver)

    def deliver(self) -> None:
        self.is_busy = False
        sent = self.waiting.popleft()
        if sent.sender and self.random.random() < self.failures:
            self.counts["failed sends"] += 1
            sent.finish(TX_ERROR)
        else:
            sent.finish(TX_SUCCESS)
            for board in self.receivers(sent.sender):
                if self.random.random() < self.loss or self.frames == self.lost_frame:
                    self.counts["lost frames"] += 1
                else:
                    board.receive(sent.frame)
            if sent.sender:
                self.frames += 1
                self.airtime += sent.airtime()
                self.frame_bytes_max = max(self.frame_bytes_max, len(sent.frame))
        self.start_next()

    def receivers(self, sender: Board | None) -> list[Board]:
        if sender and not (sender.is_on and sender.is_plugged):
            return []
        return [board for board in self.running() if board is not sender and board.is_plugged]
