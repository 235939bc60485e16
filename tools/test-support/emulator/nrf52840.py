"""The nRF52840 DK: RTC1, pins, flash that stalls the CPU, and the radio with its collisions."""

import struct
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from cortex import Cortex
from group import Group, expect
from program import Program
from unicorn import Uc

FICR = 0x1000_0000
UICR_PSELRESET = 0x1000_1200
CLOCK_HFCLKSTARTED = 0x4000_0100
CLOCK_LFCLKSTARTED = 0x4000_0104
RADIO_RXEN = 0x4000_1004
RADIO_START = 0x4000_1008
RADIO_STOP = 0x4000_100C
RADIO_DISABLE = 0x4000_1010
RADIO_CCASTART = 0x4000_102C
RADIO_FRAMESTART = 0x4000_1138
RADIO_CCABUSY = 0x4000_1148
RADIO_PHYEND = 0x4000_116C
RADIO_SHORTS = 0x4000_1200
RADIO_INTENSET = 0x4000_1304
RADIO_CRCSTATUS = 0x4000_1400
RADIO_PACKETPTR = 0x4000_1504
RADIO_STATE = 0x4000_1550
GPIOTE_PORT = 0x4000_617C
RNG_VALRDY = 0x4000_D100
RNG_VALUE = 0x4000_D508
RTC_START = 0x4001_1000
RTC_OVRFLW = 0x4001_1104
RTC_COMPARE0 = 0x4001_1140
RTC_COMPARE3 = 0x4001_114C
RTC_INTENSET = 0x4001_1304
RTC_COUNTER = 0x4001_1504
RTC_CC0 = 0x4001_1540
RTC_CC3 = 0x4001_154C
NVMC_READY = 0x4001_E400
NVMC_CONFIG = 0x4001_E504
NVMC_ERASEPAGE = 0x4001_E508
P0_OUTSET = 0x5000_0508
P0_OUTCLR = 0x5000_050C
P0_IN = 0x5000_0510
P0_LATCH = 0x5000_0520
P0_PIN_CNF11 = 0x5000_072C
P1_LATCH = 0x5000_0820

DISABLED, RX_RAMP, RX_IDLE, RX, TX_RAMP, TX = 0, 1, 2, 3, 9, 11
RXREADY_CCASTART, RXREADY_START = 1 << 11, 1 << 19
RAMP_MICROS, CCA_MICROS, BYTE_MICROS = 130, 128, 32
HEADER_MICROS = 6 * BYTE_MICROS
TICK_MICROS = 1e6 / 32768
LED, BUTTON = 1 << 13, 1 << 11
RADIO, GPIOTE, RTC1 = 1, 6, 17


@dataclass
class Frame:
    data: bytes
    end: float
    is_intact: bool


class Nrf52840(Cortex):
    FLASH = 0
    FLASH_BYTES = 1 << 20
    PAGE_BYTES = 4096
    RAM_BYTES = 256 << 10
    mhz = 64

    def __init__(self, group: Group, number: int) -> None:
        super().__init__(group, number)
        self.sent = Frame(b"", 0, False)
        for ready in CLOCK_HFCLKSTARTED, CLOCK_LFCLKSTARTED, RNG_VALRDY, NVMC_READY:
            self.readers[ready] = lambda: 1
        self.readers |= {
            RTC_COUNTER: lambda: self.ticks() & 0xFF_FFFF,
            RNG_VALUE: self.read_random,
            RADIO_STATE: self.read_state,
        }
        for enable in RADIO_INTENSET, RTC_INTENSET:
            self.writers[enable] = partial(self.set_bits, enable)
            self.writers[enable + 4] = partial(self.clear_bits, enable)
        self.writers |= {
            RTC_START: self.start_timer,
            RTC_CC0: partial(self.compare, RTC_COMPARE0),
            NVMC_ERASEPAGE: self.start_erase,
            P0_OUTSET: partial(self.set_led, False),
            P0_OUTCLR: partial(self.set_led, True),
            P0_LATCH: partial(self.clear_bits, P0_LATCH),
            P1_LATCH: partial(self.clear_bits, P1_LATCH),
            P0_PIN_CNF11: self.sense,
            RADIO_RXEN: lambda _: self.enter(RX_RAMP, RAMP_MICROS, self.end_ramp),
            RADIO_START: lambda _: self.enter(RX),
            RADIO_STOP: lambda _: self.enter(RX_IDLE) if self.state == RX else None,
            RADIO_DISABLE: lambda _: self.enter(DISABLED),
            RADIO_CCASTART: lambda _: self.enter(RX, CCA_MICROS, self.end_assessment),
        }

    def new_cpu(self, program: Program) -> Uc:
        cpu = super().new_cpu(program)
        cpu.mem_map(FICR, 0x2000)
        # The reset pin, APPROTECT and the NFC pins, as the first start of the HAL leaves them.
        cpu.mem_write(UICR_PSELRESET, struct.pack("<4I", 18, 18, 0x5A, 0xFFFF_FFFF))
        return cpu

    def reset_peripherals(self) -> None:
        self.registers[P0_IN] = BUTTON
        self.timer_started = self.group.now
        self.compares: dict[int, float] = {}
        self.transitions = 0
        self.enter(DISABLED)

    def is_enabled(self, event: int) -> int:
        """An event's bit in its peripheral's INTENSET follows from its address."""
        return self.registers[event & ~0xFFF | 0x304] >> (event & 0xFF) // 4 & 1

    def lines(self) -> int:
        def is_raised(*events: int) -> bool:
            return any(self.registers[event] and self.is_enabled(event) for event in events)

        return (
            is_raised(RADIO_PHYEND, RADIO_CCABUSY) << RADIO
            | self.registers[GPIOTE_PORT] << GPIOTE
            | is_raised(RTC_OVRFLW, RTC_COMPARE0, RTC_COMPARE3) << RTC1
        )

    def read_random(self) -> int:
        self.spin(120)
        return self.group.random.getrandbits(8)

    # RTC1

    def ticks(self) -> int:
        return int((self.timer_now() - self.timer_started) / TICK_MICROS)

    def start_timer(self, _: int) -> None:
        self.timer_started = self.group.now
        self.compare(RTC_OVRFLW, 0)
        self.compare(RTC_COMPARE3, self.registers[RTC_CC3])

    def compare(self, event: int, count: int) -> None:
        def match() -> None:
            if self.compares[event] == due:
                self.set_bits(event, self.is_enabled(event))
                self.wake()
                self.compare(event, count)

        ticks = self.ticks()
        due = self.compares[event] = ticks + (count - ticks - 1) % (1 << 24) + 1.01
        self.after(self.timer_started + due * TICK_MICROS - self.group.now, match)

    # The flash

    def stalls_cpu(self, _offset: int) -> bool:
        return True

    def start_erase(self, offset: int) -> None:
        expect(self.registers[NVMC_CONFIG] == 2, "erasing is enabled")
        self.erase_page(offset, 85_000)

    def write_flash(self, offset: int, value: int) -> None:
        expect(self.registers[NVMC_CONFIG] == 1, "writing is enabled")
        self.program_word(offset, 4, value, 41)

    # Pins

    def set_led(self, is_lit: bool, pins: int) -> None:
        if pins & LED:
            self.led = is_lit

    def sense(self, configuration: int) -> None:
        self.registers[P0_PIN_CNF11] = configuration
        if configuration >> 16 & 3 == (2 if self.registers[P0_IN] else 3):
            self.registers |= {P0_LATCH: BUTTON, GPIOTE_PORT: 1}

    def set_button(self, is_down: bool) -> None:
        self.registers[P0_IN] = 0 if is_down else BUTTON
        self.sense(self.registers[P0_PIN_CNF11])
        self.wake()

    # The radio. After an assessment it takes the shortcuts that embassy-nrf always sets.

    def enter(self, state: int, micros: float = 0, then: Callable[[], None] | None = None) -> None:
        def leave() -> None:
            if transition == self.transitions:
                then()
                self.wake()

        self.state = state
        self.is_listening = state == RX and not then
        transition = self.transitions = self.transitions + 1
        if then:
            self.after(micros, leave)

    def read_state(self) -> int:
        # The driver polls here until the ramp-up ends.
        if self.state == RX_RAMP and not self.registers[RADIO_SHORTS]:
            self.spin(RAMP_MICROS)
            self.enter(RX_IDLE)
        return self.state

    def end_ramp(self) -> None:
        shorts = self.registers[RADIO_SHORTS]
        if shorts & RXREADY_CCASTART:
            self.enter(RX, CCA_MICROS, self.end_assessment)
        else:
            self.enter(RX if shorts & RXREADY_START else RX_IDLE)

    def frames_in_air(self) -> list[Frame]:
        return [board.sent for board in self.group.boards if board.sent.end > self.group.now]

    def finish(self, event: int, state: int) -> None:
        self.registers[event] = 1
        self.enter(state)

    def end_assessment(self) -> None:
        if self.frames_in_air():
            self.finish(RADIO_CCABUSY, DISABLED)
        else:
            self.enter(TX_RAMP, RAMP_MICROS, self.transmit)

    def transmit(self) -> None:
        packet = self.registers[RADIO_PACKETPTR]
        length = self.cpu.mem_read(packet, 1)[0]  # with the two bytes of the checksum
        micros = HEADER_MICROS + BYTE_MICROS * length
        others = self.frames_in_air()
        for other in others:
            other.is_intact = False
        self.sent = Frame(
            bytes(self.cpu.mem_read(packet, length - 1)), self.group.now + micros, not others
        )
        self.registers[RADIO_FRAMESTART] = 1
        self.enter(TX, micros, partial(self.finish, RADIO_PHYEND, DISABLED))
        for board in self.group.running():
            if board.is_listening:
                board.enter(RX, HEADER_MICROS, partial(board.receive, self.sent))

    def receive(self, frame: Frame) -> None:
        def end() -> None:
            self.cpu.mem_write(self.registers[RADIO_PACKETPTR], frame.data)
            self.registers[RADIO_CRCSTATUS] = int(frame.is_intact)
            self.finish(RADIO_PHYEND, RX_IDLE)

        self.registers[RADIO_FRAMESTART] = 1
        self.enter(RX, frame.end - self.group.now, end)
