"""W5500-EVB-Picos. They run in `rp2040.mjs`, which answers each line of JSON with their state."""

import json
import subprocess
from pathlib import Path

from group import Board, Cut, Group, expect
from program import Program


class Rp2040(Board):
    def call(self, method: str, *arguments: object) -> None:
        self.group.call(self.number - 1, method, *arguments)

    def on(self) -> None:
        self.partial_frame = b""
        self.call("on")

    def off(self) -> None:
        self.call("off")

    def set_button(self, is_down: bool) -> None:
        self.call("setButton", is_down)

    def erase_chip(self) -> None:
        self.call("eraseChip")

    def install(self, program: Program) -> None:
        self.program = program
        self.call(
            "install", program.code.hex(), program.symbols["_SEGGER_RTT"], program.stack.start
        )

    def plan_cut(self, cut: Cut) -> None:
        self.call("planCut", cut.operation, cut.count)


class Switch(Group):
    """The three boards on an Ethernet switch."""

    def __init__(self, programs: list[Program], seed: int) -> None:
        super().__init__(Rp2040, programs, seed)
        command = ["node", Path(__file__).with_suffix(".mjs"), str(seed)]
        self.node = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def call(self, index: int | None, method: str, *arguments: object) -> None:
        print(json.dumps([index, method, arguments]), file=self.node.stdin, flush=True)
        answer = self.node.stdout.readline()
        expect(answer, "rp2040.mjs keeps running")
        for board, state in zip(self.boards, json.loads(answer), strict=True):
            board.is_on = state["isOn"]
            board.led = state["led"]
            board.unread_frames = state["unreadFrames"]
            board.decode_log(bytes(state["log"]))
            if board.program:
                board.program.stack_bytes = max(board.program.stack_bytes, state["stackBytes"])

    def run(self, seconds: float) -> None:
        self.now += seconds * 1e6
        self.call(None, "runTo", round(self.now * 1000))

    def close(self) -> None:
        if self.node.poll() is None:
            super().close()
        self.node.communicate()
