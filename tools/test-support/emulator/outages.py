"""outages.py FOLDER [SERIES...]: stops the product's group or a board, and takes the way back.

The cases follow the table "When the group or a board has stopped" in the product's README.
`product.py` describes the images, and checks throughout that no acknowledged press is lost.
Release 3 panics at the fifth press, and the state of "outgrown" does not fit its buffer.
"""

import sys
import zlib
from collections.abc import Callable

from group import Board, Cut, Failure, expect
from product import (
    ACTIVE,
    CAUGHT_UP,
    IDENTITY,
    JOURNAL,
    STATE,
    UPDATE,
    Product,
    run_series,
)

INSTALLS = "is installed now"
FAILED = "the urgent image has failed"
STOPPED = "the node has stopped"


def restart(board: Board) -> None:
    board.log.clear()
    board.on()


def stage_urgently(group: Product, board: Board, release: int | str) -> None:
    group.write(board, UPDATE.start, f"urgent-{release}.bin")
    restart(board)


def download(group: Product, boards: list[Board], release: int | str) -> None:
    """Flashes an ELF file without an erase."""
    for board in boards:
        board.install(next(p for p in group.programs if p.name == f"release-{release}"))
        restart(board)


def replace(group: Product, board: Board) -> None:
    group.manufacture(board)
    board.on()
    group.wait_for_line([board], CAUGHT_UP)
    # It votes a moment later.
    group.run(2)


def expect_no_commit(group: Product, board: Board) -> None:
    # A leader steps down first.
    group.run(3)
    before = max(group.acknowledged)
    board.log.clear()
    group.presses += 1
    group.press(board)
    group.wait_for_line([board], "no answer")
    expect(max(group.acknowledged) == before, "the group commits nothing")


def crashing_group_backs_off(group: Product) -> None:
    download(group, group.boards, 3)
    group.wait_for_line(group.boards, CAUGHT_UP)
    group.commit()
    group.may_halt = True
    group.presses += 1
    group.press(group.boards[0])
    group.wait_for_line(group.boards, "panicked")
    group.wait(
        "a board backs off", lambda: any(b.count("the node starts in") for b in group.boards)
    )
    group.close()
    group.may_halt = False


def urgent_fix_survives_power_cuts_and_is_confirmed_without_a_commit(group: Product) -> None:
    board = group.boards[0]
    stage_urgently(group, board, 4)
    # In the record of the attempt, in the request, and in the swap.
    for cut in Cut("write", 1, UPDATE), Cut("write", 2, STATE), Cut("erase", 30, ACTIVE):
        board.plan_cut(cut)
        group.wait("the power cut", lambda: not board.is_on)
        board.on()
    group.wait_for_line([board], "release 4 is confirmed")
    expect(not board.count(CAUGHT_UP), "the board has been alone")


def mended_group_has_the_press_at_which_it_crashed(group: Product) -> None:
    download(group, group.boards[1:], 4)
    group.wait_for_line(group.boards, f"{CAUGHT_UP}: 5")
    group.expect_releases(4, 4, 4)


def board_with_too_old_a_release_takes_an_urgent_update(group: Product) -> None:
    board = group.boards[0]
    group.manufacture(board)
    board.on()
    group.wait(
        "the board names its fault",
        lambda: board.count("update the firmware") or board.count("SnapshotUnreadable"),
    )
    # The leader may send a snapshot of the new version.
    group.must_be_revertible = False
    stage_urgently(group, board, 4)
    group.wait_for_line([board], "release 4 is confirmed")
    group.expect_releases(4, 4, 4)


def outgrown_state_is_mended_by_a_larger_buffer(group: Product) -> None:
    download(group, group.boards, "outgrown")
    group.wait_for_line(group.boards, CAUGHT_UP)
    board = group.boards[0]
    while not board.count("the state does not fit SNAPSHOT"):
        expect(group.presses < 300, "the log fills")
        group.presses += 1
        group.press(board)
    for board in group.boards:
        stage_urgently(group, board, 4)
    group.wait_for_line(group.boards, "release 4 is confirmed")
    group.expect_releases(4, 4, 4)


def image_that_cannot_load_the_journal_is_replaced_without_an_erase(group: Product) -> None:
    download(group, group.boards, "outgrown")
    group.wait_for_line(group.boards, "the stored snapshot has")
    for board in group.boards:
        stage_urgently(group, board, 4)
    group.wait_for_line(group.boards, "release 4 is confirmed")
    group.expect_releases(4, 4, 4)


def hanging_urgent_image_is_taken_back_and_not_tried_again(group: Product) -> None:
    board = group.boards[0]
    stage_urgently(group, board, "hanging")
    group.wait_for_line([board], FAILED)
    expect(board.count(INSTALLS) == 1, "the image is tried once")
    restart(board)
    group.expect_releases(1, 1, 1)
    group.run(3)
    expect(FAILED in board.log[0], "the board names the failure before anything can crash")
    expect(not board.count(INSTALLS) and not group.swaps(), "the image is left alone")


def urgent_image_whose_node_stops_late_is_taken_back(group: Product) -> None:
    """An older copy of the journal stops the node once it hears its peers."""
    board = group.boards[0]
    older = bytes(board.flash[JOURNAL:])
    for _ in range(3):
        restart(board)
        group.wait_for_line([board], CAUGHT_UP)
    board.download(board.FLASH + JOURNAL, older)
    board.can.is_plugged = False
    stage_urgently(group, board, 4)
    group.wait_for_line([board], "on trial")
    # From here on, the watchdog would expire only after the trial's minimum.
    group.run(6)
    board.can.plug()
    group.wait_for_line([board], STOPPED, 5)
    group.wait("the trial ends", lambda: board.count(FAILED) or board.count("is confirmed"))
    expect(board.count(FAILED), "the image is taken back")


def board_with_an_older_or_foreign_journal_is_erased(group: Product) -> None:
    board = group.boards[0]
    for journal in bytes(board.flash[JOURNAL:]), b"foreign!" * 4096:
        board.download(board.FLASH + JOURNAL, journal)
        restart(board)
        group.wait_for_line([board], STOPPED)
        replace(group, board)
        group.expect_releases(1, 1, 1)


def confirmed_image_that_cannot_rejoin_is_mended(group: Product) -> None:
    board = group.boards[0]
    stage_urgently(group, board, "wrong-key")
    group.wait_for_line([board], "release 3 is confirmed")
    expect_no_commit(group, board)
    stage_urgently(group, board, 4)
    group.wait_for_line([board], "release 4 is confirmed")
    group.expect_releases(1, 1, 4)


def majority_returns_with_the_power_or_the_bus(group: Product) -> None:
    alone, off, unplugged = group.boards
    off.off()
    unplugged.can.is_plugged = False
    expect_no_commit(group, alone)
    off.on()
    unplugged.can.plug()
    group.expect_releases(1, 1, 1)


def boards_with_other_keys_are_provisioned_again(group: Product) -> None:
    alone, *strangers = group.boards
    for board in strangers:
        page = bytes(board.flash[IDENTITY:][:12]) + group.random.randbytes(32)
        board.download(board.FLASH + IDENTITY, page + zlib.crc32(page).to_bytes(4, "little"))
        restart(board)
    group.wait_for_line(strangers, "Unauthentic")
    expect_no_commit(group, alone)
    for board in strangers:
        group.write(board, IDENTITY, f"board-{board.number}.bin")
        board.on()
    group.expect_releases(1, 1, 1)


def erased_majority_does_not_return(group: Product) -> None:
    remaining, *erased = group.boards
    for board in erased:
        group.manufacture(board)
    for board in erased:
        board.on()
    group.run(20)
    expect_no_commit(group, remaining)
    expect(not any(board.count(CAUGHT_UP) for board in erased), "no second group begins")


def new_group_waits_for_all_first_members(group: Product) -> None:
    *early, late = group.boards
    for board in group.boards:
        group.manufacture(board)
    group.acknowledged = {0}
    for board in early:
        board.on()
    group.wait_for_line(early, "WaitingForSeed")
    late.on()
    group.wait_for_line(group.boards, f"{CAUGHT_UP}: 0")
    group.expect_releases(1, 1, 1)


def board_without_an_image_gets_one_without_an_erase(group: Product) -> None:
    board = group.boards[0]
    board.download(board.FLASH + ACTIVE.start, b"\xff")
    group.may_halt = True
    restart(board)
    group.wait_for_line([board], "flash the program `lamp` too")
    download(group, [board], 1)
    group.may_halt = False
    group.expect_releases(1, 1, 1)


def board_with_a_mixed_image_gets_one_without_an_erase(group: Product) -> None:
    board = group.boards[0]
    stage_urgently(group, board, "hanging")
    group.wait_for_line([board], INSTALLS)
    group.run(7)
    stage_urgently(group, board, 4)
    end, mixed_starts = group.now + 60e6, 0
    while group.now < end:
        try:
            group.run(1)
        except Failure as failure:
            # The emulator runs no mixed image, so the board hangs until the watchdog expires.
            if "none of the given programs" not in str(failure):
                raise
            mixed_starts += 1
    expect(mixed_starts > 1 and not board.count(CAUGHT_UP), "the board does not start")
    download(group, [board], 1)
    group.expect_releases(1, 1, 1)


def board_starts_after_staging_is_repeated_in_its_trial(group: Product) -> None:
    group.stage(2)
    board = group.next_to_swap()
    group.wait_for_line([board], "on trial")
    group.write(board, UPDATE.start, "release-2.bin")
    group.updating = None
    restart(board)
    group.wait_for_line([board], CAUGHT_UP)
    expect(board.program and board.program.name == "release-2", "the new image stays")
    expect(group.next_to_swap() is not board, "the turn passes on")


SERIES: dict[str, list[Callable]] = {
    "crash": [
        crashing_group_backs_off,
        urgent_fix_survives_power_cuts_and_is_confirmed_without_a_commit,
        mended_group_has_the_press_at_which_it_crashed,
        board_with_too_old_a_release_takes_an_urgent_update,
    ],
    "outgrown": [
        outgrown_state_is_mended_by_a_larger_buffer,
        image_that_cannot_load_the_journal_is_replaced_without_an_erase,
    ],
    "trial": [
        hanging_urgent_image_is_taken_back_and_not_tried_again,
        urgent_image_whose_node_stops_late_is_taken_back,
        board_with_an_older_or_foreign_journal_is_erased,
        confirmed_image_that_cannot_rejoin_is_mended,
    ],
    "majority": [
        majority_returns_with_the_power_or_the_bus,
        boards_with_other_keys_are_provisioned_again,
        erased_majority_does_not_return,
        new_group_waits_for_all_first_members,
    ],
    "start": [
        board_without_an_image_gets_one_without_an_erase,
        board_with_a_mixed_image_gets_one_without_an_erase,
        board_starts_after_staging_is_repeated_in_its_trial,
    ],
}


if __name__ == "__main__":
    run_series(SERIES, *sys.argv[1:])
