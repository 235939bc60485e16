"""The clocks that a program reads, and timer 0 of group 0, whose alarm drives esp-rtos."""

import math

from .bus import Bus
from .cpu import Cpu
from .interrupts import TG0_T0_LEVEL, Interrupts

RTC_CNTL_TIME_UPDATE = 0x6000_800C
RTC_CNTL_TIME_LOW0 = 0x6000_8010
TIMG0_T_CONFIG = 0x6001_F000
TIMG0_T_LO = 0x6001_F004
TIMG0_T_UPDATE = 0x6001_F00C
TIMG0_T_ALARMLO = 0x6001_F010
TIMG0_T_LOADLO = 0x6001_F018
TIMG0_T_LOAD = 0x6001_F020
TIMG0_RTCCALICFG = 0x6001_F068
TIMG0_RTCCALICFG1 = 0x6001_F06C
TIMG0_INT_ENA = 0x6001_F070
TIMG0_INT_RAW = 0x6001_F074
TIMG0_INT_ST = 0x6001_F078
TIMG0_INT_CLR = 0x6001_F07C
SYSTIMER_UNIT0_OP = 0x6002_3004
SYSTIMER_UNIT1_OP = 0x6002_3008
SYSTIMER_UNIT0_VALUE_HI = 0x6002_3040
SYSTIMER_UNIT0_VALUE_LO = 0x6002_3044

USE_XTAL, ALARM_EN, DIVCNT_RST, EN = 1 << 9, 1 << 10, 1 << 12, 1 << 31
RTC_CALI_RDY, VALUE_VALID = 1 << 15, 1 << 29
XTAL_MHZ, APB_MHZ, SYSTIMER_MHZ, RC_SLOW_MHZ = 40, 80, 16, 0.136
# By `rtc_cali_clk_sel`: the slow oscillator, the fast one divided by 256, and a watch crystal.
CALIBRATED_MHZ = [RC_SLOW_MHZ, 17.5 / 256, 0.032768, RC_SLOW_MHZ]


class Clocks:
    """The counters that run from the start of the chip."""

    def __init__(self, bus: Bus, cpu: Cpu) -> None:
        self.bus = bus
        self.cpu = cpu
        self.started_at = cpu.now
        bus.force(SYSTIMER_UNIT0_OP, VALUE_VALID)
        bus.force(SYSTIMER_UNIT1_OP, VALUE_VALID)
        bus.force(TIMG0_RTCCALICFG, RTC_CALI_RDY)
        bus.readers[TIMG0_RTCCALICFG1] = self.calibrate
        bus.writers[SYSTIMER_UNIT0_OP] = self.latch_system_timer
        bus.writers[RTC_CNTL_TIME_UPDATE] = self.latch_rtc

    def ticks(self, mhz: float) -> int:
        return int((self.cpu.now - self.started_at) * mhz)

    def latch_system_timer(self, _value: int) -> None:
        ticks = self.ticks(SYSTIMER_MHZ)
        self.bus.registers[SYSTIMER_UNIT0_VALUE_HI] = ticks >> 32
        self.bus.registers[SYSTIMER_UNIT0_VALUE_LO] = ticks & 0xFFFF_FFFF

    def latch_rtc(self, _value: int) -> None:
        ticks = self.ticks(RC_SLOW_MHZ)
        self.bus.set_register_bytes(RTC_CNTL_TIME_LOW0, ticks.to_bytes(8, "little"))

    def calibrate(self) -> int:
        """The crystal's cycles in `rtc_cali_max` cycles of a slow clock."""
        config = self.bus.registers[TIMG0_RTCCALICFG]
        return int((config >> 16 & 0x7FFF) * XTAL_MHZ / CALIBRATED_MHZ[config >> 13 & 3]) << 7


class Timer:
    """It counts up, and does not reload at its alarm."""

    def __init__(self, bus: Bus, cpu: Cpu, interrupts: Interrupts) -> None:
        self.bus = bus
        self.cpu = cpu
        self.mhz = 0.0  # while it is stopped
        self.base, self.base_at = 0, cpu.now  # a count, and its time
        bus.readers[TIMG0_INT_ST] = self.status
        bus.writers[TIMG0_T_CONFIG] = self.configure
        bus.writers[TIMG0_T_UPDATE] = self.latch
        bus.writers[TIMG0_T_LOAD] = self.load
        bus.add_clearer(TIMG0_INT_CLR, TIMG0_INT_RAW)
        self.signal = interrupts.connect(TG0_T0_LEVEL, self.status, [TIMG0_INT_ENA, TIMG0_INT_CLR])

    def status(self) -> int:
        return self.bus.registers[TIMG0_INT_RAW] & self.bus.registers[TIMG0_INT_ENA]

    def count(self) -> int:
        return self.base + int((self.cpu.now - self.base_at) * self.mhz)

    def wide(self, low: int) -> int:
        return self.bus.registers[low + 4] << 32 | self.bus.registers[low]

    def configure(self, config: int) -> None:
        self.base, self.base_at = self.count(), self.cpu.now
        divider = config >> 13 & 0xFFFF or 0x1_0000
        self.mhz = (XTAL_MHZ if config & USE_XTAL else APB_MHZ) / divider if config & EN else 0
        self.bus.registers[TIMG0_T_CONFIG] = config & ~DIVCNT_RST

    def latch(self, _value: int) -> None:
        self.bus.set_register_bytes(TIMG0_T_LO, self.count().to_bytes(8, "little"))

    def load(self, _value: int) -> None:
        self.base, self.base_at = self.wide(TIMG0_T_LOADLO), self.cpu.now

    def alarm_at(self) -> float:
        if self.mhz and self.bus.registers[TIMG0_T_CONFIG] & ALARM_EN:
            return self.base_at + (self.wide(TIMG0_T_ALARMLO) - self.base) / self.mhz
        return math.inf

    def raise_alarm_if_due(self) -> None:
        if self.cpu.now >= self.alarm_at():
            self.bus.clear_bits(TIMG0_T_CONFIG, ALARM_EN)
            self.bus.set_bits(TIMG0_INT_RAW, 1)
            self.signal()
