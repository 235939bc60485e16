"""What `espflash flash --partition-table partitions.csv` writes: bootloader, table and program.

The formats are those of ESP-IDF's esp_app_format.h and esp_flash_partitions.h. The real bootloader
verifies the result at each start.
"""

import csv
import hashlib
import operator
import re
import struct
from functools import reduce
from pathlib import Path

from elftools.elf.constants import SH_FLAGS
from elftools.elf.elffile import ELFFile
from group import Failure, expect
from program import Program

from . import rom
from .bus import DRAM
from .flash import CACHE_PAGE_BYTES, DBUS, FLASH_BYTES, IBUS

TABLE_OFFSET = 0x8000
TYPES = {"app": 0, "data": 1}
SUBTYPES = {"factory": 0, "ota": 0, "phy": 1, "nvs": 2, "undefined": 6, "ota_0": 16, "ota_1": 17}
UNITS = {"K": 1 << 10, "M": 1 << 20}
# Magic, segments, flash mode, flash size and speed, entry, chip, highest revision, has a digest.
HEADER = struct.Struct("<4BI4xH3xH4xB")
SEGMENT = struct.Struct("<2I")
MAGIC, DIO, SIZE_4_MB, CHIP_ID, CHECKSUM_SEED = 0xE9, 2, 0x20, 5, 0xEF
CACHED_BYTES = 8 << 20
# The statics of `esp_alloc::heap_allocator!`, and not that crate's own `HEAP`, which lists them.
HEAP = re.compile(r"(?!.*esp_alloc4HEAP).*4HEAP")


class Image(Program):
    """A program for the ESP32-C3. `partitions.csv` is in its folder, or in one above."""

    def lay_out(self, path: Path, elf: ELFFile) -> None:
        expect(elf.get_section_by_name(".flash.appdesc"), f"`esp_app_desc!()` in {path}")
        table, factory = partition_table(path)
        self.entry = elf["e_entry"]
        self.start, self.code = factory.start, application(elf)
        expect(len(self.code) <= len(factory), f"room for {len(self.code)} bytes in `factory`")
        self.parts = {0: bootloader(), TABLE_OFFSET: table, self.start: self.code}

        # esp-hal keeps a guard word at the bottom of the stack.
        self.stack = range(self.symbols["__stack_chk_guard"] + 4, self.symbols["_stack_start"])
        self.heaps = [
            range(symbol["st_value"], symbol["st_value"] + symbol["st_size"])
            for symbol in elf.get_section_by_name(".symtab").iter_symbols()
            if HEAP.match(symbol.name)
        ]
        self.heap_bytes = 0  # The most that any board has used.

    def heap_size(self) -> int:
        return sum(map(len, self.heaps))

    def sizes(self) -> str:
        reclaimed = sum(len(heap) for heap in self.heaps if heap.start >= self.stack.stop)
        return (
            f"{len(self.code):,} bytes of flash, {self.stack.start - DRAM + reclaimed:,} of static "
            f"RAM with the heap, {self.stack_bytes:,} of {len(self.stack):,} of stack, "
            f"{self.heap_bytes:,} of {self.heap_size():,} of heap"
        )


def bootloader() -> bytes:
    image = bytearray(rom.bootloader()[:-32])
    image[3] = image[3] & 0x0F | SIZE_4_MB
    return bytes(image) + hashlib.sha256(image).digest()


def number(text: str) -> int:
    unit = UNITS.get(text[-1:].upper())
    return int(text[:-1], 0) * unit if unit else int(text, 0)


def partition_table(program: Path) -> tuple[bytes, range]:
    """The table, and the offsets of the first partition for a program."""
    candidates = (folder / "partitions.csv" for folder in program.absolute().parents)
    path = next(filter(Path.exists, candidates), None)
    expect(path, f"partitions.csv in the folder of {program}, or in one above")
    lines = (line.partition("#")[0].strip() for line in path.read_text("utf-8-sig").splitlines())

    table, programs, end = b"", [], TABLE_OFFSET + 0x1000
    for row in csv.reader(filter(None, lines)):
        try:
            name, kind, subtype, offset, size = (cell.strip() for cell in row[:5])
            offsets = range(number(offset), number(offset) + number(size))
            types = TYPES[kind], SUBTYPES[subtype] if subtype in SUBTYPES else number(subtype)
            table += struct.pack(
                "<H2B2I16s4x", 0x50AA, *types, offsets.start, len(offsets), name.encode()
            )
        except (KeyError, ValueError, struct.error) as error:
            raise Failure(f"{path}: the emulator cannot read the row {','.join(row)!r}") from error
        expect(
            end <= offsets.start and offsets.stop <= FLASH_BYTES,
            f"`{name}` in {path} begins after the partition before it, and ends within 4 MB",
        )
        end = offsets.stop
        if kind == "app":
            programs.append(offsets)
    expect(programs, f"a partition of the type `app` in {path}")
    return table + b"\xeb\xeb" + b"\xff" * 14 + hashlib.md5(table).digest(), programs[0]


def application(elf: ELFFile) -> bytes:
    sections = sorted(
        (section["sh_addr"], section.data())
        for section in elf.iter_sections()
        if section["sh_flags"] & SH_FLAGS.SHF_ALLOC
        and section["sh_type"] != "SHT_NOBITS"
        and section["sh_size"]
    )
    segments: list[bytes] = []

    def add(address: int, data: bytes) -> None:
        data += bytes(-len(data) % 4)
        segments.append(SEGMENT.pack(address, len(data)) + data)

    def add_cached(bus: int) -> None:
        """The bootloader maps one segment for each bus, whose offset in a page must be right."""
        parts = [part for part in sections if 0 <= part[0] - bus < CACHED_BYTES]
        start, joined = parts[0][0], b""
        for address, data in parts:
            joined = joined.ljust(address - start, b"\0") + data
        offset = HEADER.size + sum(map(len, segments)) + SEGMENT.size
        if gap := (start - offset) % CACHE_PAGE_BYTES:
            add(0, bytes((gap - SEGMENT.size) % CACHE_PAGE_BYTES))
        add(start, joined)

    # The program's description must come first, and is at the start of its constants.
    add_cached(DBUS)
    for address, data in sections:
        if not any(0 <= address - bus < CACHED_BYTES for bus in (DBUS, IBUS)):
            add(address, data)
    add_cached(IBUS)

    image = HEADER.pack(MAGIC, len(segments), DIO, SIZE_4_MB, elf["e_entry"], CHIP_ID, 0xFFFF, 1)
    image += b"".join(segments)
    contents = b"".join(segment[SEGMENT.size :] for segment in segments)
    image += bytes(15 - len(image) % 16) + bytes([reduce(operator.xor, contents, CHECKSUM_SEED)])
    return image + hashlib.sha256(image).digest()
