"""product.py FOLDER [SERIES...]: tests the product template, as xtask has built it in FOLDER.

Release 1 has version 0 of the state, and the others version 1. Releases 1 to 4 are those of the
README. Of the faulty images, "hanging" hangs late in its trial, "wrong-key" cannot rejoin, and
"no-downgrade" cannot write version 0. "forgetful" does not record the board of a press.
"""

import re
import sys
from collections.abc import Callable
from pathlib import Path

import cases
from group import Board, Cut, Group, expect
from lamps import STACK_BYTES_MAX
from program import Program
from stm32g474 import IWDGRSTF, RCC_CSR, Stm32g474

# Boards in use depend on these offsets, so they are not read from the template.
ACTIVE = range(0x6000, 0x3E000)
STATE = range(0x3E000, 0x3F000)
IDENTITY = 0x3F000
UPDATE = range(0x3F800, 0x78000)
JOURNAL = 0x78000
CAUGHT_UP = "presses so far"
SWAPS = "swaps its images"
TRIAL_FAILS = ("has not rejoined", "must give version")
# probe-rs polls an idle log ten times a second.
PROBE_MICROS = 200_000


class Product(Group):
    """It checks throughout that no acknowledged press is lost, and that one board updates at a time."""

    def __init__(self, folder: Path, programs: list[Program]) -> None:
        super().__init__(Stm32g474, programs, cases.SEED)
        self.folder = folder
        self.presses = 0
        self.acknowledged = {0}
        self.updating: Board | None = None
        self.must_be_revertible = True
        self.must_agree = True
        self.listeners.append(self.observe)

    def observe(self, board: Board, text: str) -> None:
        if found := re.fullmatch(r"press (\d+) is acknowledged", text):
            expect(int(found[1]) not in self.acknowledged, "no acknowledged press is lost")
            expect(int(found[1]) <= self.presses, "no press counts twice")
            self.acknowledged.add(int(found[1]))
        elif SWAPS in text:
            expect(self.updating in (None, board), "one board updates at a time")
            self.updating = board
        elif board is self.updating and ("is confirmed" in text or "has failed" in text):
            self.updating = None
        elif any(reason in text for reason in TRIAL_FAILS):
            starts = board.starts
            what = "a probe can read the reason before the reset"
            self.after(PROBE_MICROS, lambda: expect(board.starts == starts, what))
        if self.must_be_revertible:
            expect("CannotRevert" not in text, "a board on trial can revert")
        if self.must_agree:
            expect("Diverged" not in text and "Outvoted" not in text, "the states agree")

    def write(self, board: Board, offset: int, name: str) -> None:
        board.download(board.FLASH + offset, (self.folder / name).read_bytes())

    def manufacture(self, board: Board) -> None:
        board.erase_chip()
        for program in self.programs[:2]:
            board.install(program)
        self.write(board, IDENTITY, f"board-{board.number}.bin")
        board.log.clear()

    def stage(self, release: int | str) -> None:
        for board in self.boards:
            self.write(board, UPDATE.start, f"release-{release}.bin")
            board.log.clear()
            board.on()
            self.wait_for_line([board], CAUGHT_UP)

    def next_to_swap(self) -> Board:
        self.wait("a board swaps", lambda: self.updating)
        return self.updating

    def swaps(self) -> int:
        return sum(board.count(SWAPS) for board in self.boards)

    def commit(self, board: Board | None = None) -> None:
        """Presses a button until a press is acknowledged."""
        board = board or next(b for b in self.running() if b is not self.updating)
        before = max(self.acknowledged)
        for _ in range(100):
            self.presses += 1
            self.press(board)
            if max(self.acknowledged) > before:
                return
        expect(False, "a press is acknowledged")

    def serve_until(self, board: Board, text: str) -> None:
        """The other boards take a command every three seconds meanwhile."""
        for _ in range(40):
            self.commit(next(b for b in self.running() if b not in (board, self.updating)))
            for _ in range(150):
                if board.count(text):
                    return
                self.run(0.02)
        expect(False, f"{text!r} from board {board.number}")

    def cut_power(self, board: Board, cut: Cut) -> None:
        board.plan_cut(cut)
        self.wait("the power cut", lambda: not board.is_on)
        self.commit()
        board.on()

    def expect_releases(self, *releases: int | str) -> None:
        for board in self.boards:
            self.commit(board)
        self.wait_for_line(self.boards, f"{CAUGHT_UP}: {max(self.acknowledged)}")
        running = sorted(board.program.name for board in self.boards)
        expect(running == [f"release-{n}" for n in releases], f"{releases}, not {running}")


def one_image_forms_a_group(group: Product) -> None:
    for board in group.boards:
        group.manufacture(board)
        board.on()
    group.wait_for_line(group.boards, CAUGHT_UP)
    group.expect_releases(1, 1, 1)


def boards_without_a_page_or_a_bus_wait_without_a_reset(group: Product) -> None:
    blank, torn, alone = group.boards
    blank.download(blank.FLASH + IDENTITY, b"\xff")
    torn.unreadable.add(IDENTITY // 8 + 2)
    blank.on()
    torn.on()
    starts = [board.starts for board in group.boards]
    group.press(alone)
    group.presses += 1
    group.run(35)
    expect(starts == [board.starts for board in group.boards], "no reset")
    for board in blank, torn:
        expect(board.count("cargo provision"), "the board asks for its page")
        group.write(board, IDENTITY, f"board-{board.number}.bin")
        board.on()
    group.expect_releases(1, 1, 1)


def stopped_node_is_reset_ever_more_rarely(group: Product) -> None:
    group.close()
    board = group.boards[0]
    foreign = b"foreign!" * 4096
    board.download(board.FLASH + JOURNAL, foreign)
    board.on()
    # As if the watchdog had expired in the bootloader, before anything has set the count in RAM.
    board.set_bits(RCC_CSR, IWDGRSTF)
    group.wait_for_line([board], "the node starts in 32 s")
    expect(
        board.count("the node has stopped") == board.count("the watchdog expires") == 4,
        "a reset for each stop",
    )
    expect(board.flash[JOURNAL:] == foreign, "foreign data stays")


def expect_revert(group: Product, board: Board, release: int) -> None:
    failed = f"release {release} has failed on board {board.number}"
    group.serve_until(board, failed)
    group.wait_for_line(group.boards, failed)
    group.expect_releases(1, 1, 1)
    expect(group.swaps() == 1, "the image stops at the first board")


def hanging_image_is_reverted_through_power_cuts(group: Product) -> None:
    group.stage("hanging")
    board = group.next_to_swap()
    group.serve_until(board, "the watchdog expires")
    group.cut_power(board, Cut("write", 2, STATE))
    group.cut_power(board, Cut("erase", 2, ACTIVE))
    # Near the end, where the bootloader has the most to skip before it feeds the watchdog.
    group.cut_power(board, Cut("write", 215, STATE))
    expect_revert(group, board, 2)


def image_that_cannot_rejoin_is_reverted_at_its_deadline(group: Product) -> None:
    group.stage("wrong-key")
    board = group.next_to_swap()
    expect_revert(group, board, 3)
    expect(
        board.count("has not rejoined") and not board.count("watchdog"),
        "the deadline ends the trial",
    )


def image_without_a_downgrade_is_reverted_at_once(group: Product) -> None:
    group.stage("no-downgrade")
    board = group.next_to_swap()
    expect_revert(group, board, 4)
    expect(board.count("must give version 0"), "the image names its fault")


def dead_board_keeps_its_turn_until_it_is_replaced(group: Product) -> None:
    group.stage(2)
    dead = group.next_to_swap()
    dead.off()
    group.run(60)
    group.manufacture(dead)
    group.updating = None
    dead.on()
    expect(group.next_to_swap() is not dead, "the turn passes on")
    # It gets the update too, for the next cases.
    group.updating.off()
    group.write(dead, UPDATE.start, "release-2.bin")
    dead.on()
    group.updating.on()


def good_image_survives_power_cuts_in_the_swap(group: Product) -> None:
    board = group.updating
    for operation, offsets in [
        ("erase", UPDATE),
        ("write", STATE),
        ("erase", ACTIVE),
        ("write", UPDATE),
        ("write", ACTIVE),
        ("erase", ACTIVE),
        ("write", STATE),
    ]:
        group.cut_power(board, Cut(operation, group.random.randint(2, 9), offsets))
    group.serve_until(board, "release 2 is confirmed")
    expect(group.counts["NMIs in bootloader"], "the bootloader has read a torn word")


def power_cut_in_the_confirmation_is_no_failure(group: Product) -> None:
    board = group.next_to_swap()
    group.serve_until(board, "on trial")
    group.cut_power(board, Cut("write", 1, STATE))
    group.updating = None
    expect(
        group.next_to_swap() is not board and board.program.name == "release-2",
        "the new image stays",
    )


def last_board_reverts_and_reads_the_snapshot_of_its_trial(group: Product) -> None:
    board = group.updating
    group.serve_until(board, "on trial")
    # More commands than lie between two snapshots.
    for _ in range(50):
        group.commit()
    expect(group.updating is board, "the trial still lasts")
    board.on()
    group.serve_until(board, "release 2 has failed")
    group.expect_releases(1, 2, 2)
    expect(not any(b.count("PressAt") for b in group.boards), "the new command is not used yet")


def operator_clears_the_failure_and_the_update_finishes(group: Product) -> None:
    group.press(group.boards[0], 3.2)
    group.serve_until(group.next_to_swap(), "release 2 is confirmed")
    group.run(2)
    group.expect_releases(2, 2, 2)
    expect(all(b.count("PressAt") for b in group.boards), "the new command is used")
    expect(not any(b.count("watchdog") for b in group.boards), "no watchdog expires")
    for board in group.boards:
        board.on()
    group.expect_releases(2, 2, 2)


def update_rolls_beside_an_outvoted_board_and_cures_it(group: Product) -> None:
    wrong = group.boards[2]
    group.must_agree = False
    wrong.off()
    wrong.install(next(p for p in group.programs if p.name == "release-forgetful"))
    wrong.log.clear()
    wrong.on()
    group.serve_until(wrong, "Outvoted")
    group.wait_for_line(group.boards[:2], "Diverged")
    expect(not any(b.count("Outvoted") for b in group.boards[:2]), "only one board is outvoted")

    # The outvoted board is not current, and yet must answer each turn and take its own.
    for board in group.boards:
        group.write(board, UPDATE.start, "release-4.bin")
        board.log.clear()
        board.on()
        group.wait_for_line([board], "Outvoted" if board is wrong else CAUGHT_UP)
    for _ in group.boards:
        board = group.next_to_swap()
        group.wait_for_line([board], "release 4 is confirmed")
    # With the fix, the next press gives all boards the same state.
    group.commit(group.boards[0])
    group.run(30)
    group.must_agree = True
    group.expect_releases(4, 4, 4)


SERIES = {
    "watchdog": [
        boards_without_a_page_or_a_bus_wait_without_a_reset,
        stopped_node_is_reset_ever_more_rarely,
    ],
    "bad": [
        hanging_image_is_reverted_through_power_cuts,
        image_that_cannot_rejoin_is_reverted_at_its_deadline,
        image_without_a_downgrade_is_reverted_at_once,
    ],
    "good": [
        dead_board_keeps_its_turn_until_it_is_replaced,
        good_image_survives_power_cuts_in_the_swap,
        power_cut_in_the_confirmation_is_no_failure,
        last_board_reverts_and_reads_the_snapshot_of_its_trial,
        operator_clears_the_failure_and_the_update_finishes,
        update_rolls_beside_an_outvoted_board_and_cures_it,
    ],
}


def run_series(series: dict[str, list[Callable]], folder: str, *chosen: str) -> list[Program]:
    """Each series begins with a new group of release 1."""
    programs = [Program(path) for path in sorted(Path(folder).glob("*.elf"))]
    for name in chosen or series:
        cases.run(Product(Path(folder), programs), [one_image_forms_a_group, *series[name]])
    return programs


def main(folder: str, *chosen: str) -> None:
    for program in run_series(SERIES, folder, *chosen)[:3]:
        print(f"   {program.name}: {program.sizes()}")
        expect(program.stack_bytes <= STACK_BYTES_MAX, f"at most {STACK_BYTES_MAX} bytes of stack")


if __name__ == "__main__":
    main(*sys.argv[1:])
