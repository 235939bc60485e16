"""esp_now.py show|check FOLDER [CASE...]: runs the ESP32-C3's template, as FOLDER/lamp-ID.elf.

With names of cases, it starts three new boards and runs only those.
"""

import os
import statistics
import sys
from pathlib import Path

import cases
import lamps
from esp32c3.board import Esp32c3
from esp32c3.channel import Channel, Transmission
from esp32c3.flash import SLOWEST, TYPICAL
from esp32c3.image import Image
from group import expect
from lamps import each_button_switches_all_lamps, leader, leader_known_to, start, switch

# The manual promises these.
STACK_BYTES_MAX = 16_000
HEAP_SHARE_MAX = 0.8
PRESS_SECONDS_MAX = 0.2
PRESSES = int(os.environ.get("PRESSES", "300"))
# ESP-NOW's format, from ESP-IDF's page on it. Version 2 chains elements for longer payloads.
ELEMENT_BYTES_MAX, PAYLOAD_BYTES_MAX = 250, 1470
ACTION_FRAME, VENDOR_CATEGORY, VENDOR_ELEMENT, ESP_NOW, MORE_DATA = 0xD0, 127, 221, 4, 0x10
BROADCAST, ESPRESSIF = b"\xff" * 6, b"\x18\xfe\x34"
CHECKSUM = bytes(4)  # The MAC has verified it, so nothing reads it.


def new_boards_form_a_group(group: Channel) -> None:
    start(group, group.boards)
    # The last board becomes a voter a moment after it shows the lamp.
    group.run(5)


def role_changes(group: Channel) -> int:
    return sum(board.count("RoleChanged") for board in group.boards)


def neighbour_sends(group: Channel, payload: bytes) -> None:
    frame = bytes([ACTION_FRAME, 0, 0, 0]) + BROADCAST + b"\x02other" + BROADCAST
    frame += (group.random.getrandbits(12) << 4).to_bytes(2, "little")
    frame += bytes([VENDOR_CATEGORY]) + ESPRESSIF + group.random.randbytes(4)
    version = 1 if len(payload) <= ELEMENT_BYTES_MAX else 2
    for offset in range(0, max(1, len(payload)), ELEMENT_BYTES_MAX):
        more = MORE_DATA if offset + ELEMENT_BYTES_MAX < len(payload) else 0
        body = ESPRESSIF + bytes([ESP_NOW, version | more]) + payload[offset:][:ELEMENT_BYTES_MAX]
        frame += bytes([VENDOR_ELEMENT, len(body)]) + body
    group.send(Transmission(frame + CHECKSUM))


def group_works_between_the_frames_of_a_neighbour(group: Channel) -> None:
    for board in group.boards:
        # Each frame begins as if a member had sent it to this board.
        addresses = bytes([board.number % 3 + 1, board.number])
        for length in 0, 1, 2, 250, 251, *range(PAYLOAD_BYTES_MAX, 2, -61):
            neighbour_sends(group, (addresses + group.random.randbytes(length))[:length])
        switch(group, board)


def long_frames_during_an_erase_fit_the_heap(group: Channel) -> None:
    """They wait in the radio's buffers, and then in esp-radio's queue, all at once."""
    board = leader(group)
    board.flash.micros = SLOWEST
    board.on()
    erases = board.flash.erases
    group.wait("the erase of a start", lambda: board.flash.erases > erases)
    before = group.counts["frames without a buffer"]
    for _ in range(60):
        neighbour_sends(group, group.random.randbytes(PAYLOAD_BYTES_MAX))
    group.run(1)
    expect(group.counts["frames without a buffer"] > before, "the buffers run out")
    board.flash.micros = TYPICAL
    leader(group)
    group.run(5)
    each_button_switches_all_lamps(group)


def group_works_while_sends_fail(group: Channel) -> None:
    group.failures = 1
    group.wait("failed sends", lambda: group.counts["failed sends"] > 0)
    group.run(10)
    group.failures = 0
    leader(group)
    group.run(5)
    group.failures, before = 0.1, group.counts["failed sends"]
    while group.counts["failed sends"] < before + 5:
        each_button_switches_all_lamps(group)
    group.failures = 0
    group.run(5)


def leader_steps_down_on_a_jammed_channel_and_the_group_recovers(group: Channel) -> None:
    jammed = leader(group)
    group.is_jammed = True
    group.wait("the leader steps down", lambda: leader_known_to(jammed) is None)
    # Meanwhile the frames whose sends have timed out pile up in the driver.
    group.run(120)
    group.end_jam()
    leader(group)
    group.run(5)
    each_button_switches_all_lamps(group)


def leader_outlasts_the_slowest_erases(group: Channel) -> None:
    changes = role_changes(group)
    erases = {board: board.flash.erases + 2 for board in group.boards}
    for board in group.boards:
        board.flash.micros = SLOWEST
    while any(board.flash.erases < wanted for board, wanted in erases.items()):
        switch(group, leader(group))
        # A board that erases would miss the next press.
        while any(board.is_erasing() for board in group.boards):
            group.run(0.6)
        expect(role_changes(group) == changes, "no erase costs the leader")
    for board in group.boards:
        board.flash.micros = TYPICAL


def board_with_a_new_id_asks_for_an_erase(group: Channel) -> None:
    board = group.boards[0]
    group.may_halt = True
    board.install(group.programs[1])
    board.on()
    group.wait_for_line([board], "halted")
    expect(board.count("erase the journal, which a new id needs"), "the advice to erase")
    group.may_halt = False
    board.install(group.programs[0])
    start(group, [board])


def stack_and_heap_keep_their_margins(group: Channel) -> None:
    for board in group.running():
        board.measure_memory()
    for image in group.programs:
        expect(0 < image.stack_bytes <= STACK_BYTES_MAX, f"a margin of stack: {image.sizes()}")
        heap_bytes_max = HEAP_SHARE_MAX * image.heap_size()
        expect(0 < image.heap_bytes <= heap_bytes_max, f"a margin of heap: {image.sizes()}")


def long_commands_take_two_frames(group: Channel) -> None:
    """This needs images whose commands are padded."""
    group.loss = 0.1
    each_button_switches_all_lamps(group)
    lamps.two_boards_go_on_without_their_leader(group)
    expect(group.counts["lost frames"], "frames are lost")
    expect(group.frame_bytes_max > ELEMENT_BYTES_MAX + 40, "a full frame")


def timed_press(group: Channel, board: Esp32c3) -> float:
    """Returns the seconds until all LEDs have switched, or 10 if they do not."""
    wanted, pressed_at = not board.led, group.now
    board.set_button(True)
    group.after(50_000, lambda: board.set_button(False))
    while any(it.led != wanted for it in group.boards) and group.now - pressed_at < 10e6:
        group.run(0.001)
    seconds = (group.now - pressed_at) / 1e6
    # The next press comes at any time between two heartbeats.
    group.run(group.random.uniform(0.4, 1.2))
    return seconds


def one_lost_frame_does_not_delay_a_press(group: Channel) -> None:
    follower = next(board for board in group.boards if board is not leader(group))
    first = group.frames
    timed_press(group, follower)
    for nth in range(group.frames - first):
        group.lost_frame = group.frames + nth
        seconds = timed_press(group, follower)
        expect(seconds <= PRESS_SECONDS_MAX, f"a quick press without its frame {nth}")
    group.lost_frame = None


def presses_are_quick_at_a_loss_of_5_percent(group: Channel) -> None:
    before = group.airtime
    group.run(80)
    idle = (group.airtime - before) / 80e6
    lost = group.counts["lost frames"]
    group.loss, before, started_at = 0.05, group.airtime, group.now
    times = [timed_press(group, group.boards[nth % 3]) for nth in range(PRESSES)]
    group.loss = 0
    airtime = (group.airtime - before - idle * (group.now - started_at)) / PRESSES
    slow = sum(seconds > PRESS_SECONDS_MAX for seconds in times)
    print(
        f"   {slow} of {PRESSES} presses take over {PRESS_SECONDS_MAX} s, the median "
        f"{statistics.median(times):.3f} s and the slowest {max(times):.3f} s; the airtime is "
        f"{idle:.2%} when idle, and {airtime / 1000:.1f} ms more for each press"
    )
    expect(group.counts["lost frames"] > lost, "frames are lost")
    expect(slow <= PRESSES / 100, "99 % of the presses are quick")


CASES = [
    *lamps.CASES,
    group_works_between_the_frames_of_a_neighbour,
    long_frames_during_an_erase_fit_the_heap,
    group_works_while_sends_fail,
    leader_steps_down_on_a_jammed_channel_and_the_group_recovers,
    leader_outlasts_the_slowest_erases,
    one_lost_frame_does_not_delay_a_press,
    presses_are_quick_at_a_loss_of_5_percent,
    board_with_a_new_id_asks_for_an_erase,
    stack_and_heap_keep_their_margins,
]
ON_REQUEST = [new_boards_form_a_group, long_commands_take_two_frames]


def main(mode: str, folder: str, *names: str) -> None:
    images = [Image(Path(folder, f"lamp-{number}.elf")) for number in (1, 2, 3)]
    group = Channel(Esp32c3, images, cases.SEED)
    for board, image in zip(group.boards, images, strict=True):
        board.install(image)
    if names:
        known = {case.__name__: case for case in CASES + ON_REQUEST}
        cases.run(group, [new_boards_form_a_group, *(known[name] for name in names)])
    else:
        cases.run(group, [lamps.three_boards_agree] if mode == "show" else CASES)
    deepest = max(images, key=lambda image: image.stack_bytes)
    deepest.heap_bytes = max(image.heap_bytes for image in images)
    print(f"   esp32c3: {deepest.sizes()}")


if __name__ == "__main__":
    main(*sys.argv[1:])
