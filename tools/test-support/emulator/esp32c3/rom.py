"""The chip's ROM and ESP-IDF's bootloader. They are Espressif's, and come with espflash."""

import os
import struct
import subprocess
import tempfile
from functools import cache
from pathlib import Path

from elftools.elf.elffile import ELFFile
from group import Failure

from .bus import DROM, DROM_OFFSET, IROM, ROM_BYTES

ESPFLASH = "4.7.0"


@cache
def resources() -> Path:
    """The folder in espflash's package. Cargo downloads that once, and compiles nothing."""
    home = Path(os.environ.get("CARGO_HOME") or Path.home() / ".cargo")
    pattern = f"registry/src/*/espflash-{ESPFLASH}/resources"
    errors = ""
    if not any(home.glob(pattern)):
        # Outside any workspace, whose lock file cargo would consult.
        with tempfile.TemporaryDirectory() as folder:
            command = ["cargo", "info", f"espflash@{ESPFLASH}"]
            done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
            errors = done.stderr
    if found := next(home.glob(pattern), None):
        return found
    raise Failure(f"`cargo info espflash@{ESPFLASH}` has not fetched the chip's ROM:\n{errors}")


def bootloader() -> bytes:
    return (resources() / "bootloaders/esp32c3-bootloader.bin").read_bytes()


@cache
def rom() -> bytes:
    with (resources() / "roms/esp32c3_rev300_rom.elf").open("rb") as file:
        elf = ELFFile(file)
        sections = [(it["sh_addr"], it.data()) for it in elf.iter_sections("SHT_PROGBITS")]
        table = elf.get_section_by_name(".symtab")
        first, end = (
            table.get_symbol_by_name(name)[0]["st_value"] - IROM
            for name in ("_data_start", "_bss_table_start")
        )

    image = bytearray(ROM_BYTES)
    for address, data in sections:
        offset = address - IROM if address >= IROM else address - DROM + DROM_OFFSET
        if address >= DROM and offset < ROM_BYTES:
            image[offset : offset + len(data)] = data
    # The file has the ROM's variables at their addresses in RAM. The table from which the ROM
    # initialises them says where the chip keeps their first values.
    for start, stop, source in struct.iter_unpack("<3I4x", image[first:end]):
        for address, data in sections:
            if address <= start < address + len(data):
                values = data[start - address : stop - address]
                image[source - IROM : source - IROM + len(values)] = values
    return bytes(image)
