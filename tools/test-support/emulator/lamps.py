"""lamps.py show|check CHIP FOLDER: runs a plain template, built as FOLDER/lamp-ID.elf."""

import re
import sys
from functools import partial
from pathlib import Path

import cases
from group import Board, Cut, Group, expect
from nrf52840 import Nrf52840
from program import Program
from rp2040 import Switch
from stm32g474 import Stm32g474

# The manual promises it.
STACK_BYTES_MAX = 8000
LAMP = "the lamp is on"


def start(group: Group, boards: list[Board]) -> None:
    for board in boards:
        board.log.clear()
        board.on()
        group.run(0.1)
    group.wait_for_line(boards, LAMP)
    group.run(0.2)


def agree(group: Group, is_lit: bool, seconds: float = 30) -> None:
    group.wait(
        f"all LEDs are {'on' if is_lit else 'off'}",
        lambda: all(board.led == is_lit for board in group.running()),
        seconds,
    )


def switch(group: Group, board: Board, seconds: float = 30) -> None:
    wanted = not board.led
    group.press(board)
    agree(group, wanted, seconds)
    group.run(0.2)


def light(group: Group) -> None:
    """A board starts dark, so only a lit lamp shows that it has the state."""
    if not group.running()[0].led:
        switch(group, group.running()[0])


def leader_known_to(board: Board) -> int | None:
    changes = [line for line in board.log if "LeaderChanged" in line]
    found = changes and re.search(r"Some\(\D*(\d+)", changes[-1])
    return int(found[1]) if found else None


def leader(group: Group) -> Board:
    def agreed() -> list[Board]:
        known = {leader_known_to(board) for board in group.running()}
        return [board for board in group.running() if known == {board.number}]

    group.wait("the running boards agree on a leader", agreed)
    return agreed()[0]


def cut_a_start(group: Group, board: Board, cut: Cut) -> None:
    board.plan_cut(cut)
    board.on()
    group.wait("the power cut", lambda: not board.is_on)


def group_forms_after_power_cuts_in_the_first_start(group: Group) -> None:
    # The very first erase is the one that flashlog cannot cover.
    for erase, board in enumerate(group.boards, 2):
        cut_a_start(group, board, Cut("erase", erase))
        cut_a_start(group, board, Cut("erase", 1))
    start(group, group.boards)


def each_button_switches_all_lamps(group: Group) -> None:
    for board in group.boards:
        switch(group, board)


def two_boards_go_on_without_their_leader(group: Group) -> None:
    lost = leader(group)
    lost.off()
    switch(group, leader(group))
    light(group)
    start(group, [lost])
    agree(group, True)


def lamp_outlasts_a_power_cut_of_all(group: Group) -> None:
    light(group)
    for board in group.boards:
        board.off()
    start(group, group.boards)
    agree(group, True)


def boards_survive_power_cuts_inside_writes_and_erases(group: Group) -> None:
    for board in group.boards:
        board.plan_cut(Cut("write", group.random.randint(1, 4)))
        group.press(board)
        group.wait("the power cut", lambda: len(group.running()) == 2)
        # Each start copies the journal to a fresh page.
        cut_a_start(group, board, Cut("erase", 1))
        cut_a_start(group, board, Cut("write", group.random.randint(1, 8)))
        leader(group)
        group.run(1)
        light(group)
        start(group, [board])
        agree(group, True)


def blank_replacement_gets_a_snapshot_and_votes(group: Group) -> None:
    # More commands than the log holds.
    for _ in range(40):
        switch(group, leader(group))
    light(group)
    new, other, _ = group.boards
    new.erase_chip()
    new.install(group.programs[0])
    start(group, [new])
    agree(group, True)
    group.run(5)
    other.off()
    switch(group, leader(group))
    start(group, [other])


def group_recovers_from_faults_of_the_bus(group: Group) -> None:
    for board in group.boards:
        board.can.go_bus_off()
    switch(group, group.boards[0])
    for board in group.boards:
        board.can.is_plugged = False
    group.run(5)
    for board in group.boards:
        board.can.plug()
        board.can.repeat_share = 0.3
    leader(group)
    each_button_switches_all_lamps(group)


def w5500_is_read_until_empty_whether_or_not_it_interrupts_again(group: Switch) -> None:
    for _ in range(2):
        for board in group.boards:
            switch(group, board, 0.5)
        group.wait("no unread frame", lambda: not any(b.unread_frames for b in group.boards), 0.1)
        group.call(None, "interruptAgain")


CHIPS = {
    "nrf52840": (partial(Group, Nrf52840), []),
    "stm32g474": (partial(Group, Stm32g474), [group_recovers_from_faults_of_the_bus]),
    "rp2040": (Switch, [w5500_is_read_until_empty_whether_or_not_it_interrupts_again]),
}
CASES = [
    group_forms_after_power_cuts_in_the_first_start,
    each_button_switches_all_lamps,
    two_boards_go_on_without_their_leader,
    lamp_outlasts_a_power_cut_of_all,
    boards_survive_power_cuts_inside_writes_and_erases,
    blank_replacement_gets_a_snapshot_and_votes,
]


def three_boards_agree(group: Group) -> None:
    def tell(event: str) -> None:
        lamps = ["(*)" if b.led else "( )" if b.is_on else " - " for b in group.boards]
        print(f"{group.now / 1e6:6.1f} s ", *lamps, f" {event}", flush=True)

    print("           1   2   3   (*) is a lit LED, and - a board without power")
    start(group, group.boards)
    first = leader(group)
    tell(f"three new boards form a group, and board {first.number} leads")
    for board in group.boards[1:]:
        switch(group, board)
        tell(f"a press at board {board.number}")
    first.off()
    second = leader(group)
    tell(f"board {first.number} loses power, and board {second.number} takes over")
    switch(group, second)
    tell(f"a press at board {second.number}")
    start(group, [first])
    tell(f"board {first.number} returns, and catches up")
    lamp_outlasts_a_power_cut_of_all(group)
    tell("all lose power, and start again from their flash")


def main(mode: str, chip: str, folder: str) -> None:
    programs = [Program(Path(folder, f"lamp-{number}.elf")) for number in (1, 2, 3)]
    new_group, own_cases = CHIPS[chip]
    group = new_group(programs, cases.SEED)
    for board, program in zip(group.boards, programs, strict=True):
        board.install(program)
    cases.run(group, [three_boards_agree] if mode == "show" else CASES + own_cases)
    deepest = max(programs, key=lambda program: program.stack_bytes)
    print(f"   {chip}: {deepest.sizes()}")
    expect(deepest.stack_bytes <= STACK_BYTES_MAX, f"at most {STACK_BYTES_MAX} bytes of stack")


if __name__ == "__main__":
    main(*sys.argv[1:])
