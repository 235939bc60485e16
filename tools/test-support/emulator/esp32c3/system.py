"""What the ROM, the bootloader and the HAL need to start: fuses, serial ports, SHA and analog."""

import hashlib
from collections.abc import Callable
from functools import partial
from random import Random

from .bus import Bus
from .cpu import Halt

UART0_FIFO = 0x6000_0000
UART0_STATUS = 0x6000_001C
UART0_FSM_STATUS = 0x6000_006C
UART0_ID = 0x6000_0080
RTC_CNTL_OPTIONS0 = 0x6000_8000
RTC_CNTL_RESET_STATE = 0x6000_8038
EFUSE_RD_MAC_SPI_SYS_0 = 0x6000_8844
EFUSE_RD_MAC_SPI_SYS_3 = 0x6000_8850
EFUSE_STATUS = 0x6000_89D0
EFUSE_CMD = 0x6000_89D4
I2C_ANA_MST_ANA_CONF0 = 0x6000_E040
UART1_ID = 0x6001_0080
APB_CTRL_RND_DATA = 0x6002_60B0
SHA_START = 0x6003_B010
SHA_CONTINUE = 0x6003_B014
SHA_H_MEM = 0x6003_B040
SHA_M_MEM = 0x6003_B080
USB_DEVICE_EP1 = 0x6004_3000
USB_DEVICE_EP1_CONF = 0x6004_3004
USB_DEVICE_INT_RAW = 0x6004_3008

# Undocumented, so the names are ours.
ANALOG_COMMANDS = 0x6000_E000, 0x6000_E004  # two masters of the bus to the analog blocks
PHY_RANDOM = 0x6003_507C
PHY_CALIBRATION_STATUS = 0x6000_6174
ANALOG_STATUS_0, ANALOG_STATUS_1 = 0x6000_E04C, 0x6000_E050
# The bits that the radio's calibration waits for.
CALIBRATION_DONE = {
    PHY_CALIBRATION_STATUS: 1 << 16,
    ANALOG_STATUS_0: 1 << 24,
    ANALOG_STATUS_1: 7 << 24,
}

POWER_ON_RESET = 1
REVISION_0_4 = 4 << 18  # Source: esp-hal, the eFuse field WAFER_VERSION_MINOR_LO.
EFUSE_IDLE = 1
SERIAL_IN_EP_DATA_FREE = SOF = 1 << 1
BBPLL_CAL_DONE = ANALOG_WRITE = 1 << 24
REG_UPDATE = SW_SYS_RST = 1 << 31


def add_fuses(bus: Bus, mac_address: bytes) -> None:
    bus.set_register_bytes(EFUSE_RD_MAC_SPI_SYS_0, mac_address[::-1])
    bus.registers[EFUSE_RD_MAC_SPI_SYS_3] = REVISION_0_4
    bus.force(EFUSE_STATUS, EFUSE_IDLE)
    bus.force(EFUSE_CMD, zeros=~0)


def add_reset(bus: Bus, reset: Callable[[], None]) -> None:
    bus.registers[RTC_CNTL_RESET_STATE] = POWER_ON_RESET
    bus.after_write(
        RTC_CNTL_OPTIONS0,
        lambda: reset() if bus.registers[RTC_CNTL_OPTIONS0] & SW_SYS_RST else None,
    )


def add_serial_ports(bus: Bus, output: Callable[[int], None]) -> None:
    """A host listens on USB, so esp-println writes there. The UARTs lead nowhere."""
    for address in UART0_FIFO, UART0_STATUS, UART0_FSM_STATUS:
        bus.force(address, zeros=~0)
    for address in UART0_ID, UART1_ID:
        bus.force(address, zeros=REG_UPDATE)
    bus.readers[USB_DEVICE_EP1_CONF] = lambda: SERIAL_IN_EP_DATA_FREE
    bus.force(USB_DEVICE_INT_RAW, SOF)
    bus.writers[USB_DEVICE_EP1] = lambda value: output(value & 0xFF)


def add_random_numbers(bus: Bus, random: Random) -> None:
    bus.readers[APB_CTRL_RND_DATA] = bus.readers[PHY_RANDOM] = partial(random.getrandbits, 32)


def add_analog_blocks(bus: Bus) -> None:
    """Their cells keep what is written to them, and each calibration is over at once."""
    cells: dict[int, int] = {}

    def execute(address: int, command: int) -> None:
        cell = command & 0xFFFF
        if command & ANALOG_WRITE:
            cells[cell] = command >> 16 & 0xFF
        bus.registers[address] = command & ANALOG_WRITE | cells.get(cell, 0) << 16 | cell

    for address in ANALOG_COMMANDS:
        bus.writers[address] = partial(execute, address)
    bus.force(I2C_ANA_MST_ANA_CONF0, BBPLL_CAL_DONE)
    for address, bits in CALIBRATION_DONE.items():
        bus.force(address, bits)


class Sha:
    """SHA-256, with which the ROM and the bootloader verify images. It has only final digests."""

    def __init__(self, bus: Bus) -> None:
        self.bus = bus
        self.blocks = bytearray()
        bus.writers[SHA_START] = self.start
        bus.writers[SHA_CONTINUE] = self.add_block
        for offset in range(0, 32, 4):
            bus.readers[SHA_H_MEM + offset] = partial(self.digest_word, offset)

    def start(self, value: int) -> None:
        self.blocks.clear()
        self.add_block(value)

    def add_block(self, _value: int) -> None:
        self.blocks += self.bus.register_bytes(SHA_M_MEM, 16)

    def digest_word(self, offset: int) -> int:
        # The program has padded the message, and the padding ends with its length in bits.
        length = int.from_bytes(self.blocks[-8:], "big") // 8
        if not 9 <= len(self.blocks) - length <= 72:
            raise Halt("the emulator has no digest of an unfinished message")
        digest = hashlib.sha256(self.blocks[:length]).digest()
        return int.from_bytes(digest[offset : offset + 4], "little")
