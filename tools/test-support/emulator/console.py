"""usage: console.py ELF...

Three boards, blank and off: NUCLEO-G474REs on a CAN bus, or ESP32-C3s on a radio channel, as the
programs need. Name every program that they will run.
Commands come from standard input. BOARD is 1, 2, 3 or all.

  flash BOARD ELF            write a program; like a probe, this halts the board
  flash BOARD FILE ADDRESS   write a binary file
  erase BOARD                erase the chip
  on BOARD, off BOARD        switch the power; `on` also resets a running board
  unplug BOARD, plug BOARD   cut and restore its connection to the bus or the channel
  loss PERCENT               let each ESP32-C3 miss this share of the frames
  press BOARD [SECONDS]      press its button
  run SECONDS                let time pass
  until BOARD TEXT           run until its log has TEXT, since the last `on`; at most 300 s
  status                     show each board's program and LED
"""

import sys
from pathlib import Path

from cases import SEED
from elftools.common.exceptions import ELFError
from elftools.elf.elffile import ELFFile
from esp32c3.board import Esp32c3
from esp32c3.channel import Channel
from esp32c3.image import Image
from fdcan import Fdcan
from group import Board, Failure, Group, expect
from program import Program
from stm32g474 import Stm32g474

UNKNOWN = "no such command; `help` lists them"


def load(file: str) -> Program:
    try:
        with open(file, "rb") as stream:
            is_risc_v = ELFFile(stream)["e_machine"] == "EM_RISCV"
        return (Image if is_risc_v else Program)(Path(file))
    except (ELFError, KeyError, AttributeError) as error:
        raise Failure(
            f"{file} is no ELF file of a template; a binary file needs its address"
        ) from error


def duration(text: str) -> float:
    expect(0 <= float(text) <= 86400, "0 to 86400 seconds")
    return float(text)


def connection(board: Board) -> Esp32c3 | Fdcan:
    return board if isinstance(board, Esp32c3) else board.can


def status(board: Board) -> str:
    program = board.program.name if board.program else "nothing"
    text = f"runs {program}, and its LED is {'on' if board.led else 'off'}"
    if isinstance(board, Esp32c3) and board.chip:
        for pin, is_high in board.chip.pins.outputs().items():
            text += f"; GPIO{pin} is {'high' if is_high else 'low'}"
    return text


def act(group: Group, board: Board, words: list[str]) -> None:
    match words:
        case ["flash", file]:
            program = load(file)
            expect(type(program) is type(group.programs[0]), "a program for these boards' chip")
            group.programs.append(program)
            board.install(program)
        case ["flash", file, address]:
            board.download(int(address, 0), Path(file).read_bytes())
        case ["erase"]:
            board.erase_chip()
        case ["on"]:
            board.log.clear()
            board.on()
        case ["off"]:
            board.off()
        case ["unplug"]:
            connection(board).is_plugged = False
        case ["plug"]:
            connection(board).plug()
        case ["press"]:
            group.press(board)
        case ["press", seconds]:
            group.press(board, duration(seconds))
        case ["until", *text] if text:
            group.wait_for_line([board], " ".join(text), 300)
        case _:
            raise Failure(UNKNOWN)


def execute(group: Group, words: list[str]) -> None:
    match words:
        case []:
            pass
        case ["help"]:
            print(__doc__)
        case ["run", seconds]:
            group.run(duration(seconds))
        case ["status"]:
            for board in group.boards:
                print(group.line(board, status(board)))
        case ["loss", percent] if isinstance(group, Channel):
            expect(0 <= float(percent) <= 100, "0 to 100 percent")
            group.loss = float(percent) / 100
        case [verb, "1" | "2" | "3" | "all" as chosen, *rest]:
            for board in group.boards:
                if chosen in ("all", str(board.number)):
                    act(group, board, [verb, *rest])
        case _:
            raise Failure(UNKNOWN)


def main(files: list[str]) -> None:
    if not files or files[0].startswith("-"):
        sys.exit(__doc__)
    programs = [load(file) for file in files]
    is_esp32c3 = isinstance(programs[0], Image)
    group = Channel(Esp32c3, programs, SEED) if is_esp32c3 else Group(Stm32g474, programs, SEED)
    group.listeners.append(lambda board, text: print(group.line(board, text), flush=True))
    if sys.stdin.isatty():
        print(__doc__)
    for line in sys.stdin:
        try:
            execute(group, line.lstrip("\ufeff").partition("#")[0].split())
        except (Failure, OSError, ValueError) as error:
            print(f"{line.strip()}: {error}", file=sys.stderr)
            if not sys.stdin.isatty():
                sys.exit(1)


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except (Failure, OSError) as error:
        sys.exit(str(error))
