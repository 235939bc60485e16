"""usage: console.py ELF...

Three NUCLEO-G474REs on a CAN bus, blank and off. Name every program that they will run.
Commands come from standard input. BOARD is 1, 2, 3 or all.

  flash BOARD ELF            write a program; like a probe, this halts the board
  flash BOARD FILE ADDRESS   write a binary file
  erase BOARD                erase the chip
  on BOARD, off BOARD        switch the power; `on` also resets a running board
  unplug BOARD, plug BOARD   cut and restore its connection to the bus
  press BOARD [SECONDS]      press its button
  run SECONDS                let time pass
  until BOARD TEXT           run until its log has TEXT, since the last `on`; at most 300 s
  status                     show each board's program and LED
"""

import sys
from pathlib import Path

from cases import SEED
from elftools.common.exceptions import ELFError
from group import Board, Failure, Group, expect
from program import Program
from stm32g474 import Stm32g474

UNKNOWN = "no such command; `help` lists them"


def load(file: str) -> Program:
    try:
        return Program(Path(file))
    except (ELFError, KeyError, AttributeError) as error:
        raise Failure(
            f"{file} is no ELF file of a template; a binary file needs its address"
        ) from error


def duration(text: str) -> float:
    expect(0 <= float(text) <= 86400, "0 to 86400 seconds")
    return float(text)


def act(group: Group, board: Board, words: list[str]) -> None:
    match words:
        case ["flash", file]:
            group.programs.append(load(file))
            board.install(group.programs[-1])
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
            board.can.is_plugged = False
        case ["plug"]:
            board.can.plug()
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
                program = board.program.name if board.program else "nothing"
                print(
                    group.line(
                        board, f"runs {program}, and its LED is {'on' if board.led else 'off'}"
                    )
                )
        case [verb, "1" | "2" | "3" | "all" as chosen, *rest]:
            for board in group.boards:
                if chosen in ("all", str(board.number)):
                    act(group, board, [verb, *rest])
        case _:
            raise Failure(UNKNOWN)


def main(files: list[str]) -> None:
    if not files or files[0].startswith("-"):
        sys.exit(__doc__)
    group = Group(Stm32g474, [load(file) for file in files], SEED)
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
