"""Unicorn's RISC-V, with the interrupts and the cycle counter that are the ESP32-C3's own.

The CPU runs in slices. Unlike on the Cortex-M boards, an interrupt is taken as soon as it is
unmasked, because esp-rtos switches tasks in a software interrupt and does not wait for it.
"""

from collections import defaultdict

import unicorn
from unicorn import Uc, UcError
from unicorn.riscv_const import (
    UC_CPU_RISCV32_SIFIVE_E31,
    UC_RISCV_REG_MCAUSE,
    UC_RISCV_REG_MIE,
    UC_RISCV_REG_MIP,
    UC_RISCV_REG_MSTATUS,
    UC_RISCV_REG_MTVEC,
    UC_RISCV_REG_PC,
    UC_RISCV_REG_X0,
)

MHZ = 160
SLICE = 2000  # instructions
SLICE_MICROS = 2 * SLICE / MHZ
POLL_MICROS = 1  # for each reading of the cycle counter, which delays poll
NOWHERE = 1  # No instruction has an odd address.
MSTATUS_MIE = 1 << 3
ILLEGAL_INSTRUCTION = 2
# Unicorn has only the standard interrupts. This one stands in for all 31 lines of the chip.
STAND_IN = 1
WFI, ENDLESS_LOOP = b"\x73\x00\x50\x10", b"\x01\xa0"
SYSTEM_OPCODE = 0x73
CSRRW, CSRRS, CSRRC = 1, 2, 3
# The cycle counter, as machine mode and user mode see it. Source: esp-hal, src/rng/ll.rs.
MPCCR, UPCCR = 0x7E2, 0x802


class Halt(Exception):
    """The program cannot go on."""


class Cpu:
    def __init__(self, pc: int, now: float) -> None:
        self.engine = Uc(unicorn.UC_ARCH_RISCV, unicorn.UC_MODE_RISCV32)
        self.engine.ctl_set_cpu_model(UC_CPU_RISCV32_SIFIVE_E31)
        self.engine.ctl_set_tcg_buffer_size(64 << 20)
        self.engine.hook_add(unicorn.UC_HOOK_INTR, self.trap)
        self.pc = pc
        self.now = now  # It is ahead of the group's time by at most a slice, or a wait.
        self.line: int | None = None  # the interrupt that is pending
        self.is_offered = self.is_asleep = False
        self.csrs: defaultdict[int, int] = defaultdict(int)  # those that Unicorn lacks
        self.csrs[MPCCR] = -int(now * MHZ)
        self.vector_tables: set[int] = set()
        self.last_store: int | None = None

    def has_interrupts_masked(self) -> bool:
        return not self.engine.reg_read(UC_RISCV_REG_MSTATUS) & MSTATUS_MIE

    def end_slice(self) -> None:
        """Ends the slice after the store to a register that is being executed."""
        self.last_store = self.engine.reg_read(UC_RISCV_REG_PC)
        self.engine.emu_stop()

    def run_slice(self, until: int = NOWHERE) -> None:
        self.last_store = None
        self.offer_interrupt()
        try:
            self.engine.emu_start(self.pc, until, count=SLICE)
            self.pc = self.engine.reg_read(UC_RISCV_REG_PC)
            code = bytes(self.engine.mem_read(self.pc, 2))
        except UcError as error:
            raise Halt(str(error)) from error

        if self.pc == self.last_store:
            # Unicorn would repeat the store. Only instructions of four bytes end in two ones.
            self.pc += 4 if code[0] & 3 == 3 else 2
        elif code == ENDLESS_LOOP and self.has_interrupts_masked():
            raise Halt("an endless loop, as after a panic")
        self.is_asleep = not self.last_store and self.follows_wfi()
        # The length of a slice that has ended early is not known.
        self.now += SLICE_MICROS / 4 if self.last_store or self.is_asleep else SLICE_MICROS

    def follows_wfi(self) -> bool:
        try:
            return self.engine.mem_read(self.pc - len(WFI), len(WFI)) == WFI
        except UcError:
            return False  # The memory begins here.

    def offer_interrupt(self) -> None:
        """Lets Unicorn take the pending interrupt once the program allows it."""
        if self.is_offered == bool(self.line):
            return
        self.is_offered = not self.is_offered
        self.engine.reg_write(UC_RISCV_REG_MIP, self.is_offered << STAND_IN)
        if not self.is_offered:
            return
        self.engine.reg_write(UC_RISCV_REG_MIE, 1 << STAND_IN)
        table = self.engine.reg_read(UC_RISCV_REG_MTVEC) & ~0xFF
        if table not in self.vector_tables:
            self.vector_tables.add(table)
            vector = table + 4 * STAND_IN
            self.engine.hook_add(unicorn.UC_HOOK_CODE, self.enter_vector, table, vector, vector)

    def enter_vector(self, engine: Uc, _at: int, _size: int, table: int) -> None:
        if self.line and self.line != STAND_IN:
            engine.reg_write(UC_RISCV_REG_MCAUSE, 1 << 31 | self.line)
            engine.reg_write(UC_RISCV_REG_PC, table + 4 * self.line)

    def trap(self, engine: Uc, cause: int, _data: None) -> None:
        """Executes an instruction for a CSR that Unicorn lacks. Its PC is past that already."""
        if cause != ILLEGAL_INSTRUCTION:
            raise Halt(f"exception {cause}")
        word = int.from_bytes(engine.mem_read(engine.reg_read(UC_RISCV_REG_PC) - 4, 4), "little")
        target, operation, source, csr = word >> 7 & 31, word >> 12 & 3, word >> 15 & 31, word >> 20
        if word & 0x7F != SYSTEM_OPCODE or not operation:
            raise Halt("an illegal instruction")

        is_immediate = word & 1 << 14
        operand = source if is_immediate else engine.reg_read(UC_RISCV_REG_X0 + source)
        cycles = 0
        if csr in (MPCCR, UPCCR):
            self.now += POLL_MICROS
            csr, cycles = MPCCR, int(self.now * MHZ)
        old = self.csrs[csr] + cycles & 0xFFFF_FFFF
        new = {CSRRW: operand, CSRRS: old | operand, CSRRC: old & ~operand}[operation]
        self.csrs[csr] = new - cycles
        if target:
            engine.reg_write(UC_RISCV_REG_X0 + target, old)
