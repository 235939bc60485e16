"""The memory and the registers of a running chip. The addresses are those of esp-hal's memory.x."""

import ctypes
import struct
from collections import defaultdict
from collections.abc import Callable
from functools import partial

import unicorn
from unicorn import Uc

IROM, ROM_BYTES = 0x4000_0000, 0x6_0000
DROM, DROM_OFFSET = 0x3FF0_0000, 0x4_0000  # the end of the ROM, on the data bus
IRAM, RAM_BYTES = 0x4037_C000, 0x6_4000
DRAM, DRAM_OFFSET = 0x3FC8_0000, 0x4000  # the RAM without the cache's part, on the data bus
RTC_RAM, RTC_RAM_BYTES = 0x5000_0000, 0x2000
PERIPHERALS, PERIPHERAL_BYTES = 0x6000_0000, 0xD_1000
READ_ONLY = unicorn.UC_PROT_READ | unicorn.UC_PROT_EXEC


class Bus:
    """A peripheral fills `readers` and `writers`. Other registers keep what is written to them."""

    def __init__(self, engine: Uc, rom: bytes, ram: bytes) -> None:
        self.registers: defaultdict[int, int] = defaultdict(int)
        self.readers: dict[int, Callable[[], int]] = {}
        self.writers: dict[int, Callable[[int], None]] = {}
        self.ram = ctypes.create_string_buffer(ram, RAM_BYTES)

        for address, content in (IROM, rom), (DROM, rom[DROM_OFFSET:]):
            engine.mem_map(address, len(content), READ_ONLY)
            engine.mem_write(address, content)
        start = ctypes.addressof(self.ram)
        writable = unicorn.UC_PROT_READ | unicorn.UC_PROT_WRITE
        engine.mem_map_ptr(IRAM, RAM_BYTES, unicorn.UC_PROT_ALL, start)
        engine.mem_map_ptr(DRAM, RAM_BYTES - DRAM_OFFSET, writable, start + DRAM_OFFSET)
        engine.mem_map(RTC_RAM, RTC_RAM_BYTES)
        engine.mmio_map(PERIPHERALS, PERIPHERAL_BYTES, self.read, None, self.write, None)

    def read(self, _engine: Uc, offset: int, _size: int, _data: None) -> int:
        address = PERIPHERALS + offset & ~3
        reader = self.readers.get(address)
        return (reader() if reader else self.registers[address]) >> 8 * (offset & 3)

    def write(self, _engine: Uc, offset: int, _size: int, value: int, _data: None) -> None:
        address = PERIPHERALS + offset & ~3
        value <<= 8 * (offset & 3)
        if writer := self.writers.get(address):
            writer(value)
        else:
            self.registers[address] = value

    def force(self, address: int, ones: int = 0, zeros: int = 0) -> None:
        """These bits always read so: whatever the program waits for is over at once."""
        self.readers[address] = lambda: self.registers[address] & ~zeros | ones

    def add_setter(self, address: int, target: int) -> None:
        """Ones that are written to `address` set those bits of `target`."""
        self.writers[address] = partial(self.set_bits, target)

    def add_clearer(self, address: int, target: int) -> None:
        self.writers[address] = partial(self.clear_bits, target)

    def set_bits(self, address: int, bits: int) -> None:
        self.registers[address] |= bits

    def clear_bits(self, address: int, bits: int) -> None:
        self.registers[address] &= ~bits

    def after_write(self, address: int, action: Callable[[], None]) -> None:
        """Adds an action to what a write does."""
        writer = self.writers.get(address, partial(self.registers.__setitem__, address))

        def write(value: int) -> None:
            writer(value)
            action()

        self.writers[address] = write

    def register_bytes(self, address: int, words: int) -> bytes:
        return struct.pack(f"<{words}I", *(self.registers[address + 4 * n] for n in range(words)))

    def set_register_bytes(self, address: int, data: bytes) -> None:
        for offset in range(0, len(data), 4):
            self.registers[address + offset] = int.from_bytes(data[offset : offset + 4], "little")

    def load(self, address: int, count: int) -> bytes:
        start = address - DRAM + DRAM_OFFSET
        return self.ram[start : start + count]

    def store(self, address: int, data: bytes) -> None:
        start = address - DRAM + DRAM_OFFSET
        self.ram[start : start + len(data)] = data
