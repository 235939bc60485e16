"""The NUCLEO-G474RE: clocks, TIM2, the watchdog, pins, and flash with ECC in dual-bank mode."""

from functools import partial

from cortex import Cortex
from fdcan import Fdcan
from group import Group, expect

TIM_CR1 = 0x4000_0000
TIM_DIER = 0x4000_000C
TIM_SR = 0x4000_0010
TIM_CNT = 0x4000_0024
TIM_PSC = 0x4000_0028
TIM_CCR1 = 0x4000_0034
TIM_CCR2 = 0x4000_0038
IWDG_KR = 0x4000_3000
IWDG_PR = 0x4000_3004
IWDG_RLR = 0x4000_3008
EXTI_IMR = 0x4001_0400
EXTI_RTSR = 0x4001_0408
EXTI_FTSR = 0x4001_040C
EXTI_PR = 0x4001_0414
RCC_CR = 0x4002_1000
RCC_CFGR = 0x4002_1008
RCC_PLLCFGR = 0x4002_100C
RCC_BDCR = 0x4002_1090
RCC_CSR = 0x4002_1094
RCC_CRRCR = 0x4002_1098
FLASH_KEYR = 0x4002_2008
FLASH_SR = 0x4002_2010
FLASH_CR = 0x4002_2014
FLASH_ECCR = 0x4002_2018
FLASH_OPTR = 0x4002_2020
GPIOA_BSRR = 0x4800_0018
GPIOC_IDR = 0x4800_0810
RNG_SR = 0x5006_0804
RNG_DR = 0x5006_0808

HSION, HSEON, PLLON = 1 << 8, 1 << 16, 1 << 24
RMVF, IWDGRSTF = 1 << 23, 1 << 29
PG, PER, BKER, STRT, LOCK = 1, 1 << 1, 1 << 11, 1 << 16, 1 << 31
PROGERR, ECCD = 1 << 3, 1 << 31
UIF, CC1IF, CC2IF = 1, 2, 4
LED, BUTTON = 1 << 5, 1 << 13
FDCAN1_IT0, TIM2, EXTI15_10 = 21, 28, 40
BANK_BYTES = 256 << 10


class Stm32g474(Cortex):
    FLASH = 0x0800_0000
    FLASH_BYTES = 2 * BANK_BYTES
    PAGE_BYTES = 2048
    RAM_BYTES = 96 << 10

    def __init__(self, group: Group, number: int) -> None:
        super().__init__(group, number)
        self.can = Fdcan(self)
        self.readers |= {
            TIM_CNT: lambda: self.ticks() & 0xFFFF,
            RCC_CR: self.read_clocks,
            RNG_DR: lambda: group.random.getrandbits(32),
        }
        self.writers |= {
            TIM_CR1: self.start_timer,
            TIM_SR: lambda value: self.clear_bits(TIM_SR, ~value),
            TIM_CCR2: partial(self.compare, CC2IF),
            IWDG_KR: self.write_watchdog_key,
            IWDG_PR: partial(self.configure_watchdog, IWDG_PR),
            IWDG_RLR: partial(self.configure_watchdog, IWDG_RLR),
            RCC_CFGR: self.switch_clock,
            FLASH_KEYR: self.unlock_flash,
            FLASH_CR: self.control_flash,
            GPIOA_BSRR: self.set_pins,
        }
        for flags in EXTI_PR, FLASH_SR, FLASH_ECCR:
            self.writers[flags] = partial(self.clear_bits, flags)
        for oscillator in RCC_BDCR, RCC_CSR, RCC_CRRCR:
            self.writers[oscillator] = partial(self.switch_oscillator, oscillator)

    def reset_peripherals(self) -> None:
        self.registers |= {
            RCC_CR: HSION,
            RCC_CFGR: 5,
            FLASH_CR: LOCK,
            FLASH_OPTR: 0xFFEF_F8AA,
            IWDG_RLR: 0xFFF,
            RNG_SR: 1,
        }
        self.mhz = 16
        self.timer_started: float | None = None
        self.compares: dict[int, float] = {}
        self.watchdog_due: float | None = None
        self.buffered_word: int | None = None
        self.can.reset()

    def lines(self) -> int:
        registers = self.registers
        return (
            self.can.is_interrupting() << FDCAN1_IT0
            | bool(registers[TIM_SR] & registers[TIM_DIER]) << TIM2
            | bool(registers[EXTI_PR] & registers[EXTI_IMR]) << EXTI15_10
        )

    # Clocks, which are ready as soon as they are on

    def read_clocks(self) -> int:
        on = self.registers[RCC_CR] & (HSION | HSEON | PLLON)
        return on | (on & HSION) << 2 | (on & ~HSION) << 1

    def switch_oscillator(self, address: int, value: int) -> None:
        if address == RCC_CSR and value & RMVF:
            value &= RMVF - 1
        self.registers[address] = value & ~2 | (value & 1) << 1

    def switch_clock(self, value: int) -> None:
        source = value & 3
        self.registers[RCC_CFGR] = value & ~12 | source << 2
        pll = self.registers[RCC_PLLCFGR]
        pll_input = (24 if pll & 3 == 3 else 16) / ((pll >> 4 & 15) + 1)
        pll_output = pll_input * (pll >> 8 & 127) / (2 * (pll >> 25 & 3) + 2)
        self.mhz = [16, 16, 24, pll_output][source]

    # TIM2, as a counter of 16 bits

    def tick_micros(self) -> float:
        return (self.registers[TIM_PSC] + 1) / self.mhz

    def ticks(self) -> int:
        if self.timer_started is None:
            return 0
        return int((self.group.now - self.timer_started) / self.tick_micros())

    def start_timer(self, value: int) -> None:
        self.registers[TIM_CR1] = value
        if value & 1 and self.timer_started is None:
            self.timer_started = self.group.now
            self.compare(UIF, 0)
            self.compare(CC1IF, self.registers[TIM_CCR1])

    def compare(self, flag: int, count: int) -> None:
        def match() -> None:
            if self.compares[flag] == due:
                self.set_bits(TIM_SR, flag)
                self.wake()
                self.compare(flag, count)

        ticks = self.ticks()
        due = self.compares[flag] = ticks + (count - ticks - 1) % 0x10000 + 1.01
        self.after(self.timer_started + due * self.tick_micros() - self.group.now, match)

    # The watchdog

    def write_watchdog_key(self, key: int) -> None:
        self.registers[IWDG_KR] = key
        tick = (4 << min(self.registers[IWDG_PR], 6)) / 0.032
        now = max(self.group.now, self.busy_until)
        if key == 0xCCCC and self.watchdog_due is None:
            self.watchdog_due = now + 0x1000 * tick
            self.check_watchdog()
        elif key == 0xAAAA and self.watchdog_due is not None:
            self.watchdog_due = now + (self.registers[IWDG_RLR] + 1) * tick

    def configure_watchdog(self, address: int, value: int) -> None:
        if self.registers[IWDG_KR] == 0x5555:
            self.registers[address] = value

    def check_watchdog(self) -> None:
        if self.group.now < self.watchdog_due:
            self.after(self.watchdog_due - self.group.now + 1, self.check_watchdog)
        else:
            self.reset()
            self.set_bits(RCC_CSR, IWDGRSTF)
            self.say("the watchdog expires")

    # The flash

    def stalls_cpu(self, offset: int) -> bool:
        return offset < BANK_BYTES

    def unlock_flash(self, key: int) -> None:
        if (self.registers[FLASH_KEYR], key) == (0x4567_0123, 0xCDEF_89AB):
            self.clear_bits(FLASH_CR, LOCK)
        self.registers[FLASH_KEYR] = key

    def control_flash(self, value: int) -> None:
        if self.registers[FLASH_CR] & LOCK:
            return
        self.registers[FLASH_CR] = value & ~STRT
        if value & STRT and value & PER:
            offset = bool(value & BKER) * BANK_BYTES + (value >> 3 & 127) * self.PAGE_BYTES
            self.erase_page(offset, 22_000)
            if not self.is_on:
                words = range(offset // 8, (offset + self.PAGE_BYTES) // 8)
                self.unreadable.update(self.group.random.sample(words, len(words) // 2))

    def read_flash(self, offset: int, count: int) -> int:
        for word in offset // 8, (offset + count - 1) // 8:
            # The controller's buffer answers a repeated read without a new check.
            if word in self.unreadable and word != self.buffered_word:
                self.set_bits(FLASH_ECCR, ECCD)
                self.has_nmi = True
            self.buffered_word = word
        return super().read_flash(offset, count)

    def write_flash(self, offset: int, value: int) -> None:
        expect(self.registers[FLASH_CR] & PG, "PG is set for a write to the flash")
        if offset % 8 == 0:
            self.low_half = value
            return
        word = offset // 8
        value = value << 32 | self.low_half
        is_erased = self.flash.startswith(b"\xff" * 8, 8 * word) and word not in self.unreadable
        if value != 0 and not is_erased:
            self.set_bits(FLASH_SR, PROGERR)
            return
        # A torn word stays unreadable even under zeros, which is the worse case.
        self.program_word(8 * word, 8, value, 82)
        if not self.is_on:
            self.unreadable.add(word)

    # Pins

    def set_pins(self, value: int) -> None:
        if value & (LED | LED << 16):
            self.led = bool(value & LED)

    def set_button(self, is_down: bool) -> None:
        self.registers[GPIOC_IDR] = BUTTON * is_down
        edges = self.registers[EXTI_RTSR if is_down else EXTI_FTSR]
        self.set_bits(EXTI_PR, edges & self.registers[EXTI_IMR] & BUTTON)
        self.wake()
