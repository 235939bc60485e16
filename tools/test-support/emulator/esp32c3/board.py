"""A board with an ESP32-C3, 4 MB of flash, the button BOOT and an LED."""

import math
from functools import partial

from group import Board, Cut, expect

from . import system
from .bus import IROM, RAM_BYTES, Bus
from .channel import Channel, Transmission
from .cpu import NOWHERE, Cpu, Halt
from .flash import FLASH_BYTES, SECTOR_BYTES, Cache, Flash, Spi
from .image import Image
from .interrupts import Interrupts
from .pins import Pins
from .rom import rom
from .timers import Clocks, Timer
from .wifi import Mac

BUTTON = 9
# The board has both plain LEDs of the template's README, each with the level at which it lights.
LEDS = {7: True, 8: False}
PAINT = b"\xa5"
FRAME_START = b"\xff\x00"  # esp-println begins each frame of defmt so.


class Chip:
    """All that a power cut erases."""

    def __init__(self, board: "Esp32c3") -> None:
        group = board.group
        self.cpu = cpu = Cpu(IROM, group.now)
        self.bus = bus = Bus(cpu.engine, rom(), group.random.randbytes(RAM_BYTES))
        interrupts = Interrupts(bus, cpu)
        self.timer = Timer(bus, cpu, interrupts)
        self.pins = Pins(bus, interrupts)
        self.cache = Cache(bus, cpu, board.flash)
        self.mac = Mac(bus, interrupts, Clocks(bus, cpu), board.send)
        Spi(bus, cpu, board.flash)
        system.Sha(bus)
        system.add_fuses(bus, board.mac_address)
        system.add_reset(bus, board.reset)
        system.add_serial_ports(bus, board.print_byte)
        system.add_random_numbers(bus, group.random)
        system.add_analog_blocks(bus)

    def run_slice(self, now: float, until: int) -> float:
        """Returns the time of the next slice, unless an interrupt comes earlier."""
        cpu = self.cpu
        cpu.now = max(cpu.now, now)
        self.timer.raise_alarm_if_due()
        if cpu.line or not cpu.is_asleep:
            self.cache.map_changed_pages()
            cpu.run_slice(until)
        return max(cpu.now, self.timer.alarm_at()) if cpu.is_asleep and not cpu.line else cpu.now


class Esp32c3(Board):
    def __init__(self, group: Channel, number: int) -> None:
        super().__init__(group, number)
        self.chip: Chip | None = None
        self.is_plugged = True  # Otherwise it is out of the others' range.
        self.erase_chip()

    def on(self) -> None:
        expect(self.installed, f"a program on board {self.number}; flash one first")
        self.off()
        self.is_on = True
        self.chip = Chip(self)
        self.output = bytearray()
        self.has_halted = False
        self.step_at = math.inf
        self.wake()

    def off(self) -> None:
        if self.program:
            self.measure_memory()
        self.is_on = self.led = False
        self.chip = self.program = None

    def reset(self) -> None:
        self.chip.cpu.end_slice()
        self.group.after(0, self.on)

    def plug(self) -> None:
        self.is_plugged = True

    def set_button(self, is_down: bool) -> None:
        if self.chip:
            self.chip.pins.set_input(BUTTON, not is_down)
            self.wake()

    # The CPU

    def wake(self) -> None:
        self.schedule(max(self.group.now, self.chip.cpu.now))

    def schedule(self, time: float) -> None:
        if time < self.step_at and not self.has_halted:
            self.step_at = time
            self.group.after(time - self.group.now, partial(self.step, self.chip, time))

    def step(self, chip: Chip, time: float) -> None:
        if chip is not self.chip or time != self.step_at:
            return
        self.step_at = math.inf
        entry = NOWHERE if self.program else self.installed.entry
        try:
            next_time = chip.run_slice(time, entry)
        except Halt as halt:
            self.has_halted = True
            self.say(f"halted near {chip.cpu.pc:#x}: {halt}")
            return
        if chip is self.chip:
            if chip.cpu.pc == entry:
                self.enter_program()
            self.led = not chip.pins.outputs().items().isdisjoint(LEDS.items())
            self.schedule(next_time)

    def enter_program(self) -> None:
        """The bootloader is done, so the memory that it has used can be painted too."""
        self.program = self.installed
        for area in self.program.stack, *self.program.heaps:
            self.chip.bus.store(area.start, PAINT * len(area))

    def measure_memory(self) -> None:
        """The stack grows down. The allocator takes the first gap that fits, from the bottom."""
        program = self.program
        stack, *heaps = (
            self.chip.bus.load(area.start, len(area)) for area in (program.stack, *program.heaps)
        )
        program.stack_bytes = max(program.stack_bytes, len(stack.lstrip(PAINT)))
        # A program's start fills one heap with zeros.
        used = sum(len(heap.rstrip(PAINT + b"\0")) for heap in heaps)
        program.heap_bytes = max(program.heap_bytes, used)

    def print_byte(self, byte: int) -> None:
        """The ROM and the bootloader print lines of text, and the program frames of defmt."""
        output = self.output
        output.append(byte)
        if self.program and output.startswith(FRAME_START):
            if byte == 0 and output[len(FRAME_START) :].strip(b"\0"):
                self.output = bytearray()
                self.decode_log(bytes(output[len(FRAME_START) :]))
        elif byte == ord("\n"):
            self.output = bytearray()
            self.say(output.decode(errors="replace").strip())

    # The flash

    def erase_chip(self) -> None:
        """The result is a new board, which also has another MAC address."""
        self.off()
        self.flash = Flash(self.group.random, self.cut_power)
        self.installed: Image | None = None
        self.mac_address = b"\x02" + self.group.random.randbytes(5)

    def install(self, program: Image) -> None:
        for offset, data in program.parts.items():
            self.download(offset, data)
        self.installed = program

    def download(self, offset: int, data: bytes) -> None:
        """Like espflash: it stops the board, and erases the sectors that it writes."""
        expect(
            0 <= offset <= FLASH_BYTES - len(data) and offset % SECTOR_BYTES == 0,
            "the offset of a sector, with room for the file",
        )
        self.off()
        data += b"\xff" * (-len(data) % SECTOR_BYTES)
        self.flash.bytes[offset : offset + len(data)] = data

    def is_erasing(self) -> bool:
        """Nothing else takes the CPU so far ahead of the group's time."""
        return self.chip.cpu.now - self.group.now > self.flash.micros["write"]

    def plan_cut(self, cut: Cut) -> None:
        self.flash.cut = cut

    def cut_power(self, where: str) -> None:
        self.off()
        self.say(where)

    # The radio

    def send(self, queue: int, frame: bytes) -> None:
        chip = self.chip

        def finish(result: int) -> None:
            if chip is self.chip:
                chip.mac.finish(queue, result)
                self.wake()

        self.group.send(Transmission(frame, self, finish))

    def receive(self, frame: bytes) -> None:
        if self.chip.mac.receive(frame):
            self.wake()
        else:
            self.group.counts["frames without a buffer"] += 1
