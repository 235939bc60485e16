"""The pins. An input is high unless a button pulls it low."""

from .bus import Bus
from .interrupts import GPIO, Interrupts

GPIO_OUT = 0x6000_4004
GPIO_OUT_W1TS = 0x6000_4008
GPIO_OUT_W1TC = 0x6000_400C
GPIO_ENABLE = 0x6000_4020
GPIO_ENABLE_W1TS = 0x6000_4024
GPIO_ENABLE_W1TC = 0x6000_4028
GPIO_STRAP = 0x6000_4038
GPIO_IN = 0x6000_403C
GPIO_STATUS = 0x6000_4044
GPIO_STATUS_W1TC = 0x6000_404C
GPIO_PCPU_INT = 0x6000_405C
GPIO_PIN = 0x6000_4074  # one for each pin

PINS = 22
BOOT_FROM_FLASH = 0b1100  # Source: ESP-IDF, soc/boot_mode.h.
RISING, FALLING, ANY_EDGE, LOW, HIGH = 1, 2, 3, 4, 5  # the values of `int_type`
INT_ENA = 1 << 13


class Pins:
    def __init__(self, bus: Bus, interrupts: Interrupts) -> None:
        self.bus = bus
        self.inputs = (1 << PINS) - 1
        self.enabled = 0  # the pins whose interrupt is enabled
        bus.registers[GPIO_STRAP] = BOOT_FROM_FLASH
        bus.readers[GPIO_IN] = lambda: self.inputs
        bus.readers[GPIO_PCPU_INT] = self.status
        bus.add_setter(GPIO_OUT_W1TS, GPIO_OUT)
        bus.add_clearer(GPIO_OUT_W1TC, GPIO_OUT)
        bus.add_setter(GPIO_ENABLE_W1TS, GPIO_ENABLE)
        bus.add_clearer(GPIO_ENABLE_W1TC, GPIO_ENABLE)
        bus.add_clearer(GPIO_STATUS_W1TC, GPIO_STATUS)
        controls = [GPIO_STATUS_W1TC, *range(GPIO_PIN, GPIO_PIN + 4 * PINS, 4)]
        for address in controls:
            bus.after_write(address, self.sense_levels)
        self.signal = interrupts.connect(GPIO, self.status, controls)

    def status(self) -> int:
        return self.bus.registers[GPIO_STATUS] & self.enabled

    def outputs(self) -> dict[int, bool]:
        """Each pin that the program drives, and whether it is high."""
        driven, levels = self.bus.registers[GPIO_ENABLE], self.bus.registers[GPIO_OUT]
        return {pin: bool(levels >> pin & 1) for pin in range(PINS) if driven >> pin & 1}

    def trigger(self, pin: int) -> int:
        return self.bus.registers[GPIO_PIN + 4 * pin] >> 7 & 7

    def set_input(self, pin: int, is_high: bool) -> None:
        if self.inputs >> pin & 1 != is_high:
            self.inputs ^= 1 << pin
            if self.trigger(pin) in (ANY_EDGE, RISING if is_high else FALLING):
                self.bus.set_bits(GPIO_STATUS, 1 << pin)
        self.sense_levels()
        self.signal()

    def sense_levels(self) -> None:
        self.enabled = 0
        for pin in range(PINS):
            if self.bus.registers[GPIO_PIN + 4 * pin] & INT_ENA:
                self.enabled |= 1 << pin
            if self.trigger(pin) == (HIGH if self.inputs >> pin & 1 else LOW):
                self.bus.set_bits(GPIO_STATUS, 1 << pin)
