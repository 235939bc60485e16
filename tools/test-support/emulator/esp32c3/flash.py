"""The NOR flash behind SPI1, and the cache through which programs run from it."""

from collections.abc import Callable
from functools import partial
from random import Random

from group import Cut

from .bus import READ_ONLY, Bus
from .cpu import Cpu, Halt

SPI1_CMD = 0x6000_2000
SPI1_ADDR = 0x6000_2004
SPI1_USER = 0x6000_2018
SPI1_USER2 = 0x6000_2020
SPI1_MOSI_DLEN = 0x6000_2024
SPI1_MISO_DLEN = 0x6000_2028
SPI1_RD_STATUS = 0x6000_202C
SPI1_W = 0x6000_2058  # 16 registers
SPI0_CMD = 0x6000_3000
EXTMEM_ICACHE_LOCK_CTRL = 0x600C_401C
EXTMEM_ICACHE_SYNC_CTRL = 0x600C_4028
EXTMEM_ICACHE_PRELOAD_CTRL = 0x600C_4034
EXTMEM_ICACHE_AUTOLOAD_CTRL = 0x600C_4040
EXTMEM_CACHE_STATE = 0x600C_40B0
EXTMEM_ICACHE_FREEZE = 0x600C_40CC
MMU_TABLE_ENTRY = 0x600C_5000  # one for each page

# The commands of an SPI flash.
WRITE_STATUS, PROGRAM, READ, WRITE_DISABLE, READ_STATUS, WRITE_ENABLE = 1, 2, 3, 4, 5, 6
ERASE_SECTOR, READ_ID, ERASE_BLOCK = 0x20, 0x9F, 0xD8
READS = READ, 0x0B, 0x3B, 0x6B, 0xBB, 0xEB  # on one, two or four lines
# The bits of SPI1_CMD that send one of them. With USR, the program names the command.
COMMAND_BITS = {
    1 << 31: READ,
    1 << 30: WRITE_ENABLE,
    1 << 29: WRITE_DISABLE,
    1 << 28: READ_ID,
    1 << 27: READ_STATUS,
    1 << 26: WRITE_STATUS,
    1 << 25: PROGRAM,
    1 << 24: ERASE_SECTOR,
    1 << 23: ERASE_BLOCK,
}
USR, USR_MISO = 1 << 18, 1 << 28
WRITE_IN_PROGRESS, WRITE_ENABLED = 1, 2
JEDEC_ID = b"\xc8\x40\x16"  # a GD25Q32
FLASH_BYTES, BLOCK_BYTES, SECTOR_BYTES, PROGRAM_BYTES = 4 << 20, 1 << 16, 4096, 256
# The microseconds of each operation, from the datasheets of Espressif's modules.
TYPICAL = {"write": 800, "erase": 70_000}
SLOWEST = {"write": 5000, "erase": 500_000}

IBUS, DBUS = 0x4200_0000, 0x3C00_0000
CACHE_PAGES, CACHE_PAGE_BYTES, INVALID = 128, 1 << 16, 1 << 8


class Flash:
    """The part that outlasts a power cut."""

    def __init__(self, random: Random, cut_power: Callable[[str], None]) -> None:
        self.random = random
        self.cut_power = cut_power
        self.bytes = bytearray(b"\xff" * FLASH_BYTES)
        self.micros = TYPICAL
        self.cut: Cut | None = None
        self.erases = 0

    def power_lasts(self, operation: str, offset: int) -> bool:
        cut = self.cut
        if cut and cut.operation == operation and offset in cut.offsets:
            cut.count -= 1
            if cut.count == 0:
                self.cut = None
                self.cut_power(f"the power fails in the {operation} at {offset:#x}")
                return False
        return True

    def erase(self, offset: int, count: int) -> None:
        self.erases += 1
        offset -= offset % count
        lasts = self.power_lasts("erase", offset)
        content = b"\xff" * count if lasts else self.random.randbytes(count)
        self.bytes[offset : offset + count] = content

    def program(self, offset: int, data: bytes) -> None:
        if not self.power_lasts("write", offset):
            data = bytes(byte | self.random.getrandbits(8) for byte in data)
        page = offset - offset % PROGRAM_BYTES
        for at, byte in enumerate(data, offset):
            self.bytes[page + at % PROGRAM_BYTES] &= byte


class Spi:
    def __init__(self, bus: Bus, cpu: Cpu, flash: Flash) -> None:
        self.bus = bus
        self.cpu = cpu
        self.flash = flash
        self.status = 0
        bus.writers[SPI1_CMD] = self.start

    def start(self, bits: int) -> None:
        registers = self.bus.registers
        offset = registers[SPI1_ADDR] % FLASH_BYTES
        if bits & USR:
            length = SPI1_MISO_DLEN if registers[SPI1_USER] & USR_MISO else SPI1_MOSI_DLEN
            count = ((registers[length] & 0x3FF) + 1) // 8
            self.execute(registers[SPI1_USER2] & 0xFF, offset, count)
        for bit, command in COMMAND_BITS.items():
            if bits & bit:
                self.execute(command, offset, registers[SPI1_ADDR] >> 24)

    def execute(self, command: int, offset: int, count: int) -> None:
        if command in READS:
            self.bus.set_register_bytes(SPI1_W, self.flash.bytes[offset : offset + count])
        elif command == READ_ID:
            self.bus.set_register_bytes(SPI1_W, JEDEC_ID)
        elif command == READ_STATUS:
            self.bus.registers[SPI1_W] = self.bus.registers[SPI1_RD_STATUS] = self.status
            self.status &= ~WRITE_IN_PROGRESS
        elif command == WRITE_ENABLE:
            self.status |= WRITE_ENABLED
        elif command in (WRITE_DISABLE, WRITE_STATUS):
            self.status &= ~WRITE_ENABLED
        elif command == PROGRAM:
            if self.begin("write"):
                self.flash.program(offset, self.bus.register_bytes(SPI1_W, 16)[:count])
        elif command in (ERASE_SECTOR, ERASE_BLOCK):
            if self.begin("erase"):
                self.flash.erase(offset, SECTOR_BYTES if command == ERASE_SECTOR else BLOCK_BYTES)
        else:
            # Such as the other status registers, in which nothing is set.
            self.bus.registers[SPI1_W] = 0

    def begin(self, operation: str) -> bool:
        """Spends the time that the program would poll the status, if the flash allows a change."""
        if not self.status & WRITE_ENABLED:
            return False
        if not self.cpu.has_interrupts_masked():
            raise Halt("an interrupt handler could run from the flash while that is busy")
        self.status = WRITE_IN_PROGRESS
        self.cpu.now += self.flash.micros[operation]
        self.cpu.end_slice()
        return True


class Cache:
    """It never misses. A page is a copy of the flash, from the time at which it was mapped."""

    def __init__(self, bus: Bus, cpu: Cpu, flash: Flash) -> None:
        self.bus = bus
        self.cpu = cpu
        self.flash = flash
        self.mapped: set[int] = set()
        self.changed: set[int] = set()
        # Each operation is done, and the cache is idle.
        bus.readers[EXTMEM_ICACHE_LOCK_CTRL] = lambda: 1 << 2
        bus.readers[EXTMEM_ICACHE_SYNC_CTRL] = lambda: 1 << 1
        bus.readers[EXTMEM_ICACHE_PRELOAD_CTRL] = lambda: 1 << 1
        bus.readers[EXTMEM_CACHE_STATE] = lambda: 1
        bus.readers[SPI0_CMD] = lambda: 0
        bus.force(EXTMEM_ICACHE_AUTOLOAD_CTRL, 1 << 3)
        bus.writers[EXTMEM_ICACHE_FREEZE] = self.freeze
        for page in range(CACHE_PAGES):
            bus.registers[MMU_TABLE_ENTRY + 4 * page] = INVALID
            bus.after_write(MMU_TABLE_ENTRY + 4 * page, partial(self.change, page))

    def freeze(self, value: int) -> None:
        """The bit `done` follows the bit `ena`."""
        self.bus.registers[EXTMEM_ICACHE_FREEZE] = value & 3 | (value & 1) << 2

    def change(self, page: int) -> None:
        self.changed.add(page)
        self.cpu.end_slice()

    def map_changed_pages(self) -> None:
        """Unicorn's memory can only change between slices."""
        while self.changed:
            page = self.changed.pop()
            entry = self.bus.registers[MMU_TABLE_ENTRY + 4 * page]
            offset = entry * CACHE_PAGE_BYTES % FLASH_BYTES
            content = bytes(self.flash.bytes[offset : offset + CACHE_PAGE_BYTES])
            for address in IBUS + page * CACHE_PAGE_BYTES, DBUS + page * CACHE_PAGE_BYTES:
                if address in self.mapped:
                    self.mapped.remove(address)
                    self.cpu.engine.mem_unmap(address, CACHE_PAGE_BYTES)
                if not entry & INVALID:
                    self.mapped.add(address)
                    self.cpu.engine.mem_map(address, CACHE_PAGE_BYTES, READ_ONLY)
                    self.cpu.engine.mem_write(address, content)
