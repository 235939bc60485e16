"""The interrupt matrix, which routes the peripherals' sources to the CPU's lines by priority."""

from collections.abc import Callable

from .bus import Bus
from .cpu import Cpu

SYSTEM_CPU_INTR_FROM_CPU = 0x600C_0028  # four registers
INTERRUPT_CORE0_INTR_MAP = 0x600C_2000  # one for each source
INTERRUPT_CORE0_INTR_STATUS = 0x600C_20F8  # two registers
INTERRUPT_CORE0_CPU_INT_ENABLE = 0x600C_2104
INTERRUPT_CORE0_CPU_INT_PRI = 0x600C_2114  # one for each line
INTERRUPT_CORE0_CPU_INT_THRESH = 0x600C_2194
# The numbers of the sources.
WIFI_MAC, GPIO, TG0_T0_LEVEL, FROM_CPU_INTR0 = 0, 16, 32, 50


class Interrupts:
    """All sources are levels, as esp-hal configures them."""

    def __init__(self, bus: Bus, cpu: Cpu) -> None:
        self.bus = bus
        self.cpu = cpu
        self.raised: set[int] = set()  # the sources
        bus.readers[INTERRUPT_CORE0_INTR_STATUS] = lambda: self.status() & 0xFFFF_FFFF
        bus.readers[INTERRUPT_CORE0_INTR_STATUS + 4] = lambda: self.status() >> 32
        for address in range(INTERRUPT_CORE0_INTR_MAP, INTERRUPT_CORE0_CPU_INT_THRESH + 4, 4):
            bus.after_write(address, self.route_after_write)
        for number in range(4):
            address = SYSTEM_CPU_INTR_FROM_CPU + 4 * number
            self.connect(FROM_CPU_INTR0 + number, lambda at=address: bus.registers[at], [address])

    def connect(
        self, source: int, is_raised: Callable[[], int], registers: list[int]
    ) -> Callable[[], bool]:
        """Adds a source, with the registers through which the program can change its level.

        The peripheral calls the result when it has changed the level itself.
        """

        def sense() -> bool:
            return self.set_level(source, bool(is_raised()))

        def sense_after_write() -> None:
            if sense():
                self.cpu.end_slice()

        for address in registers:
            self.bus.after_write(address, sense_after_write)
        return sense

    def set_level(self, source: int, is_raised: bool) -> bool:
        """Returns whether another line, or none, is pending now."""
        if is_raised == (source in self.raised):
            return False
        self.raised ^= {source}
        return self.route()

    def status(self) -> int:
        return sum(1 << source for source in self.raised)

    def route(self) -> bool:
        registers = self.bus.registers
        lines = [registers[INTERRUPT_CORE0_INTR_MAP + 4 * source] & 31 for source in self.raised]
        before, self.cpu.line = self.cpu.line, None
        priority_min = registers[INTERRUPT_CORE0_CPU_INT_THRESH] or 1
        # Among equal priorities, the lowest line wins. Line 0 stands for none.
        for line in sorted(filter(None, lines)):
            priority = registers[INTERRUPT_CORE0_CPU_INT_PRI + 4 * line] & 15
            if registers[INTERRUPT_CORE0_CPU_INT_ENABLE] >> line & 1 and priority >= priority_min:
                self.cpu.line, priority_min = line, priority + 1
        return self.cpu.line != before

    def route_after_write(self) -> None:
        if self.route():
            self.cpu.end_slice()
