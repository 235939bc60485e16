"""A board with a Cortex-M4 from Unicorn, its interrupt controller, and NOR flash.

The CPU runs in slices, and takes interrupts between them. Only the running program's own pages are
plain memory; every other access to the flash goes through the chip's model.
"""

import ctypes
import re
import struct
from collections import defaultdict
from collections.abc import Callable

import unicorn
from group import Board, Cut, Failure, Group, expect
from program import RAM, Program
from unicorn import Uc, UcError
from unicorn.arm_const import (
    UC_ARM_REG_LR,
    UC_ARM_REG_PC,
    UC_ARM_REG_PRIMASK,
    UC_ARM_REG_SP,
    UC_ARM_REG_XPSR,
    UC_CPU_ARM_CORTEX_M4,
)

SLICE = 2000  # instructions
HANDLER_SLICES_MAX = 50
CYCLES_PER_INSTRUCTION = 1.5
EXCEPTION_FRAME_BYTES = 0x68  # with the FPU's registers
HANDLER_RETURN = 0x3000_0000  # an address that neither chip uses
PERIPHERALS = 0x4000_0000
PAINT = b"\xa5"
NMI = 2
# Offsets in the system control space, and instructions.
ISER, ICER, ISPR, ICPR, VTOR, AIRCR = 0xE100, 0xE180, 0xE200, 0xE280, 0xED08, 0xED0C
WFE, SEV, ENDLESS_LOOP = b"\x20\xbf", b"\x40\xbf", b"\xfe\xe7"
BARRIER = b"\xbf\xf3\x4f\x8f\xbf\xf3\x6f\x8f"  # DSB and ISB, at which a pending NMI is taken


class Cortex(Board):
    """A chip fills `readers` and `writers`. Other registers keep what is written to them."""

    FLASH: int
    FLASH_BYTES: int
    PAGE_BYTES: int
    RAM_BYTES: int
    mhz: float

    def __init__(self, group: Group, number: int) -> None:
        super().__init__(group, number)
        self.ram = ctypes.create_string_buffer(self.RAM_BYTES)
        self.registers: defaultdict[int, int] = defaultdict(int)
        self.readers: dict[int, Callable[[], int]] = {}
        self.writers: dict[int, Callable[[int], None]] = {}
        self.cpus: dict[Program, tuple[Uc, object]] = {}
        self.starts = 0
        self.cut: Cut | None = None
        self.erase_chip()

    def on(self) -> None:
        self.off()
        ctypes.memset(self.ram, PAINT[0], self.RAM_BYTES)
        self.reset()

    def off(self) -> None:
        self.leave_program()
        self.is_on = False
        self.led = False

    def reset(self) -> None:
        self.off()
        self.is_on = True
        self.starts += 1
        self.enabled = self.pending = 0
        self.is_asleep = self.has_event = self.is_due = self.has_nmi = False
        self.busy_until = self.stalled_until = self.handled_until = 0.0
        self.vectors = self.FLASH
        self.registers.clear()
        self.reset_peripherals()
        self.enter_program(*struct.unpack_from("<2I", self.flash))
        self.wake()

    def after(self, delay: float, action: Callable[[], None]) -> None:
        """Schedules an action that a reset or a power cut cancels."""
        starts = self.starts
        self.group.after(delay, lambda: self.is_on and self.starts == starts and action())

    # Programs

    def enter_program(self, stack: int, entry: int) -> None:
        self.leave_program()
        offset = self.vectors - self.FLASH
        for program in self.group.programs:
            words = range(offset // 8, (offset + len(program.code) + 7) // 8)
            if self.flash.startswith(program.code, offset) and self.unreadable.isdisjoint(words):
                break
        else:
            raise Failure(
                f"board {self.number} has none of the given programs at {self.vectors:#x}"
            )
        if program not in self.cpus:
            cpu = self.new_cpu(program)
            self.cpus[program] = cpu, cpu.context_save()
        self.cpu, initial = self.cpus[program]
        self.cpu.context_restore(initial)
        # The last of the program's own pages also has the bytes that follow it in the flash.
        end = offset + len(program.code)
        self.cpu.mem_write(self.FLASH + end, bytes(self.flash[end : end + 0xFFF & ~0xFFF]))
        self.cpu.mem_write(RAM, PAINT * (program.stack.stop - RAM))
        self.cpu.reg_write(UC_ARM_REG_SP, stack)
        self.pc = entry
        self.program = program
        self.partial_frame = b""
        self.log_at = 0

    def leave_program(self) -> None:
        if program := self.program:
            self.read_log()
            used = self.ram[program.stack.start - RAM : program.stack.stop - RAM].lstrip(PAINT)
            program.stack_bytes = max(program.stack_bytes, len(used))
        self.program = None

    def read_log(self) -> None:
        block = self.program.symbols["_SEGGER_RTT"] - RAM
        start, size, end = struct.unpack_from("<3I", self.ram, block + 28)
        if end != self.log_at and end < size and self.ram[block : block + 6] == b"SEGGER":
            ring = self.ram[start - RAM : start - RAM + size] * 2
            self.decode_log(ring[self.log_at :][: (end - self.log_at) % size])
            self.log_at = end
            struct.pack_into("<I", self.ram, block + 40, end)

    # The CPU

    def new_cpu(self, program: Program) -> Uc:
        cpu = Uc(unicorn.UC_ARCH_ARM, unicorn.UC_MODE_THUMB | unicorn.UC_MODE_MCLASS)
        cpu.ctl_set_cpu_model(UC_CPU_ARM_CORTEX_M4)
        size = len(program.code) + 0xFFF & ~0xFFF
        cpu.mem_map(program.start, size, unicorn.UC_PROT_READ | unicorn.UC_PROT_EXEC)
        cpu.mem_write(program.start, program.code)
        cpu.mem_map_ptr(
            RAM,
            self.RAM_BYTES,
            unicorn.UC_PROT_READ | unicorn.UC_PROT_WRITE,
            ctypes.addressof(self.ram),
        )
        cpu.mem_map(HANDLER_RETURN, 0x1000)
        rest = program.start + size - self.FLASH
        cpu.mmio_map(
            self.FLASH + rest,
            self.FLASH_BYTES - rest,
            lambda _, at, count, __: self.read_flash(rest + at, count),
            None,
            lambda _, at, __, value, ___: self.is_on and self.write_flash(rest + at, value),
            None,
        )
        cpu.mmio_map(PERIPHERALS, 0x2000_0000, self.read, None, self.write, None)
        cpu.mmio_map(0xE000_0000, 0x10_0000, lambda *_: 0, None, self.write_system, None)
        for opcode, hook in (WFE, self.wfe), (SEV, self.sev), (BARRIER, self.barrier):
            for found in re.finditer(re.escape(opcode), program.code):
                at = program.start + found.start()
                # Each hook slows every instruction down.
                if at % 2 == 0:
                    cpu.hook_add(unicorn.UC_HOOK_CODE, hook, None, at, at)
        return cpu

    def read(self, _cpu: Uc, offset: int, _size: int, _data: None) -> int:
        reader = self.readers.get(PERIPHERALS + offset)
        return reader() if reader else self.registers[PERIPHERALS + offset]

    def write(self, _cpu: Uc, offset: int, _size: int, value: int, _data: None) -> None:
        writer = self.writers.get(PERIPHERALS + offset)
        if writer and self.is_on:
            writer(value)
        else:
            self.registers[PERIPHERALS + offset] = value

    def set_bits(self, address: int, bits: int) -> None:
        self.registers[address] |= bits

    def clear_bits(self, address: int, bits: int) -> None:
        self.registers[address] &= ~bits

    def write_system(self, _cpu: Uc, offset: int, _size: int, value: int, _data: None) -> None:
        bank = offset & ~0x7F
        bits = value << 8 * (offset - bank)
        if bank == ISER:
            self.enabled |= bits
        elif bank == ICER:
            self.enabled &= ~bits
        elif bank == ISPR:
            self.pending |= bits
        elif bank == ICPR:
            self.pending &= ~bits
        elif offset == VTOR:
            self.vectors = value
        elif offset == AIRCR and value & 0xFFFF_0004 == 0x05FA_0004:
            self.after(max(0, self.busy_until - self.group.now), self.reset)

    def wfe(self, cpu: Uc, at: int, *_: object) -> None:
        self.is_asleep = not self.has_event
        self.has_event = False
        self.resume_at = at + len(WFE)
        cpu.emu_stop()

    def sev(self, *_: object) -> None:
        self.has_event = True

    def barrier(self, cpu: Uc, *_: object) -> None:
        if self.has_nmi:
            cpu.emu_stop()

    def wake(self, delay: float = 0) -> None:
        if self.is_on and not self.is_due:
            self.is_due = True
            self.after(delay, self.step)

    def interrupts(self) -> int:
        return (self.pending | self.lines()) & self.enabled

    def slice_micros(self) -> float:
        return CYCLES_PER_INSTRUCTION * SLICE / self.mhz

    def timer_now(self) -> float:
        """The time that timers show. It is ahead of the group's time while a long handler runs."""
        return max(self.group.now, self.handled_until)

    def step(self) -> None:
        now = self.group.now
        self.resume_at = None
        was_busy = now < self.busy_until
        try:
            self.take_interrupts()
            if not self.is_asleep and not was_busy:
                self.run_slice()
        except UcError as error:
            # The CPU stays due, so only a reset gets it going again.
            if self.is_on:
                self.read_log()
                self.say(f"halted at {self.cpu.reg_read(UC_ARM_REG_PC):#x}: {error}")
            return
        self.is_due = False
        if not self.is_on:
            return

        micros = self.slice_micros()
        if now < self.busy_until:
            if not was_busy:
                self.after(self.busy_until - now + micros, self.wake)
        elif self.is_asleep:
            self.read_log()
            if self.interrupts() and self.resume_at:
                self.wake(micros / 4)
        else:
            # The length of a slice that has ended early is not known.
            self.wake(micros / 4 if self.resume_at else micros)

    def run_slice(self) -> None:
        program = self.program
        try:
            self.cpu.emu_start(self.pc | 1, HANDLER_RETURN, count=SLICE)
        except UcError:
            # A bootloader has jumped out of its own pages.
            target = self.cpu.reg_read(UC_ARM_REG_PC)
            if not (self.is_on and program.start < self.vectors <= target):
                raise
            self.enter_program(self.cpu.reg_read(UC_ARM_REG_SP), target)
            return
        self.pc = self.resume_at or self.cpu.reg_read(UC_ARM_REG_PC)
        self.is_asleep |= program.code.startswith(ENDLESS_LOOP, self.pc - program.start)

    def take_interrupts(self) -> None:
        if self.has_nmi:
            self.has_nmi = False
            self.group.counts[f"NMIs in {self.program.name}"] += 1
            self.run_handler(NMI)
        while (
            (due := self.interrupts())
            and self.group.now >= self.stalled_until
            and not self.cpu.reg_read(UC_ARM_REG_PRIMASK)
        ):
            lowest = due & -due
            self.pending &= ~lowest
            self.run_handler(15 + lowest.bit_length())

    def run_handler(self, exception: int) -> None:
        cpu = self.cpu
        saved = cpu.context_save()
        cpu.reg_write(UC_ARM_REG_SP, cpu.reg_read(UC_ARM_REG_SP) - EXCEPTION_FRAME_BYTES & ~7)
        cpu.reg_write(UC_ARM_REG_LR, HANDLER_RETURN | 1)
        cpu.reg_write(UC_ARM_REG_XPSR, 1 << 24)
        (pc,) = struct.unpack_from("<I", self.flash, self.vectors - self.FLASH + 4 * exception)
        for _ in range(HANDLER_SLICES_MAX):
            cpu.emu_start(pc | 1, HANDLER_RETURN, count=SLICE)
            pc = cpu.reg_read(UC_ARM_REG_PC)
            if pc == HANDLER_RETURN:
                break
            # A handler may poll a timer, as embassy-nrf's does for an alarm within two ticks.
            self.handled_until = self.timer_now() + self.slice_micros()
        expect(pc == HANDLER_RETURN, "an interrupt handler returns")
        cpu.context_restore(saved)
        self.has_event = not self.is_asleep
        self.is_asleep = False

    def spin(self, micros: float) -> None:
        """The program polls a flag for this long. The time passes after its slice."""
        self.busy_until = max(self.busy_until, self.group.now) + micros

    # The flash

    def erase_chip(self) -> None:
        self.off()
        self.flash = bytearray(b"\xff" * self.FLASH_BYTES)
        self.unreadable: set[int] = set()  # double words whose ECC is wrong

    def download(self, address: int, data: bytes) -> None:
        """Like a probe: it halts the board, and erases the pages that it writes."""
        offset = address - self.FLASH
        expect(
            0 <= offset <= self.FLASH_BYTES - len(data) and offset % self.PAGE_BYTES == 0,
            "the address of a page, with room for the file",
        )
        self.off()
        self.replace_pages(offset, data + b"\xff" * (-len(data) % self.PAGE_BYTES))

    def replace_pages(self, offset: int, data: bytes) -> None:
        self.flash[offset : offset + len(data)] = data
        self.unreadable.difference_update(range(offset // 8, (offset + len(data)) // 8))

    def plan_cut(self, cut: Cut) -> None:
        self.cut = cut

    def read_flash(self, offset: int, count: int) -> int:
        return int.from_bytes(self.flash[offset : offset + count], "little")

    def operate(self, operation: str, offset: int, micros: float) -> bool:
        """Spends the time of an operation, and returns whether the power has lasted."""
        self.spin(micros)
        if self.stalls_cpu(offset):
            self.stalled_until = self.busy_until
        cut = self.cut
        if cut and cut.operation == operation and offset in cut.offsets:
            cut.count -= 1
            if cut.count == 0:
                self.off()
                self.say(f"the power fails in the {operation} at {offset:#x}")
        return self.is_on

    def erase_page(self, offset: int, micros: float) -> None:
        program_end = self.program.start + len(self.program.code)
        expect(self.FLASH + offset >= program_end, "no erase of the program or its bootloader")
        if self.operate("erase", offset, micros):
            self.replace_pages(offset, b"\xff" * self.PAGE_BYTES)
        else:
            self.replace_pages(offset, self.group.random.randbytes(self.PAGE_BYTES))

    def program_word(self, offset: int, count: int, value: int, micros: float) -> None:
        if not self.operate("write", offset, micros):
            value |= self.group.random.getrandbits(8 * count)
        value &= int.from_bytes(self.flash[offset : offset + count], "little")
        self.flash[offset : offset + count] = value.to_bytes(count, "little")
