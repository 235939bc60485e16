"""A linked program: its bytes in flash, and the symbols that the emulator needs."""

import json
from pathlib import Path

from elftools.elf.elffile import ELFFile

RAM = 0x2000_0000


class Program:
    def __init__(self, path: Path) -> None:
        self.name = path.stem
        self.stack_bytes = 0  # The most that any board has used.
        with path.open("rb") as file:
            elf = ELFFile(file)
            table = elf.get_section_by_name(".symtab").iter_symbols()
            self.symbols = {symbol.name: symbol["st_value"] for symbol in table}
            self.lay_out(path, elf)
        # defmt keeps each format string in the name of a symbol.
        self.formats = {
            index: json.loads(name)["data"]
            for name, index in self.symbols.items()
            if name.startswith('{"')
        }

    def lay_out(self, _path: Path, elf: ELFFile) -> None:
        """Sets `start`, `code` and `stack`, as for a Cortex-M."""
        segments = [s for s in elf.iter_segments("PT_LOAD") if s["p_filesz"]]
        loads = sorted((s["p_paddr"], s.data()) for s in segments)
        self.start = loads[0][0]
        self.code = b""
        for address, data in loads:
            self.code = self.code.ljust(address - self.start, b"\xff") + data
        self.stack = range(self.symbols["__sheap"], self.symbols["_stack_start"])

    def sizes(self) -> str:
        return f"{len(self.code):,} bytes of flash, {self.stack.start - RAM:,} of static RAM, {self.stack_bytes:,} of stack"
