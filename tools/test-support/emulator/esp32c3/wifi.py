"""The Wi-Fi MAC, which moves frames between the air and lists of descriptors in RAM.

All of it is undocumented. The names in the crate esp32c3 come from reverse engineering, and the
bits of events and results from what Espressif's library libpp.a does with them.
"""

import struct
from collections.abc import Callable
from functools import partial

from .bus import Bus
from .interrupts import WIFI_MAC, Interrupts
from .timers import Clocks

WIFI_RX_CTRL = 0x6003_3084
WIFI_RX_DESCR_BASE = 0x6003_3088
WIFI_RX_DESCR_NEXT = 0x6003_308C
WIFI_RX_DESCR_LAST = 0x6003_3090
WIFI_INT_STATUS = 0x6003_3C3C
WIFI_INT_CLEAR = 0x6003_3C40
WIFI_TX_COMPLETE_CLEAR = 0x6003_3CAC
WIFI_TX_COMPLETE_STATUS = 0x6003_3CB0
WIFI_PLCP0 = 0x6003_3D08  # of queue 0; that of each next queue is 8 bytes lower
WIFI_READY = 0x6003_3D14  # The name is ours. The start of the MAC waits for bit 0.
WIFI_PMD = 0x6003_4320  # of queue 0; that of each next queue is 76 bytes lower
WIFI_MAC_TIME = 0x6003_5000

QUEUES = 5
RX_DESCR_RELOAD, RX_ENABLE = 1, 1 << 31
SLOT_VALID_AND_ENABLED = 3 << 30
TX_COMPLETE, RX_COMPLETE = 1 << 7, 1 << 14
TX_SUCCESS, TX_ERROR = 0, 4 << 12  # in PMD, as `lmacProcessTxComplete` reads it
# A descriptor is three words: its size, length and flags, its buffer, and the next descriptor.
DESCRIPTOR = struct.Struct("<3I")
OWNER_AND_END_OF_FRAME = 3 << 30
# The registers have only the lower bits of a descriptor's address.
DMA_BASE, DMA_MASK = 0x3FC0_0000, 0xF_FFFF
# `wifi_pkt_rx_ctrl_t` of ESP-IDF precedes a received frame. Its first word has a signal of -60 dBm,
# and an undocumented bit for a frame to the station. Its last word has the frame's length.
RX_HEADER = struct.Struct("<I40xI")
RX_FOR_STATION = 1 << 28 | -60 & 0xFF


class Mac:
    def __init__(
        self, bus: Bus, interrupts: Interrupts, clocks: Clocks, send: Callable[[int, bytes], None]
    ) -> None:
        self.bus = bus
        self.send = send
        bus.force(WIFI_READY, 1)
        bus.readers[WIFI_MAC_TIME] = lambda: clocks.ticks(1) & 0xFFFF_FFFF
        bus.writers[WIFI_RX_CTRL] = self.control_receiver
        bus.after_write(WIFI_RX_DESCR_BASE, self.start_list)
        bus.add_clearer(WIFI_INT_CLEAR, WIFI_INT_STATUS)
        bus.add_clearer(WIFI_TX_COMPLETE_CLEAR, WIFI_TX_COMPLETE_STATUS)
        for queue in range(QUEUES):
            bus.after_write(WIFI_PLCP0 - 8 * queue, partial(self.transmit, queue))
        self.signal = interrupts.connect(
            WIFI_MAC, lambda: bus.registers[WIFI_INT_STATUS], [WIFI_INT_CLEAR]
        )

    def descriptor(self, address: int) -> tuple[int, int, int]:
        return DESCRIPTOR.unpack(self.bus.load(DMA_BASE | address & DMA_MASK, DESCRIPTOR.size))

    def transmit(self, queue: int) -> None:
        slot = self.bus.registers[WIFI_PLCP0 - 8 * queue]
        if slot & SLOT_VALID_AND_ENABLED == SLOT_VALID_AND_ENABLED:
            flags, buffer, _ = self.descriptor(slot)
            self.send(queue, self.bus.load(buffer, flags >> 12 & 0xFFF))

    def finish(self, queue: int, result: int) -> None:
        self.bus.registers[WIFI_PMD - 76 * queue] = result
        self.bus.clear_bits(WIFI_PLCP0 - 8 * queue, SLOT_VALID_AND_ENABLED)
        self.bus.set_bits(WIFI_TX_COMPLETE_STATUS, 1 << queue)
        self.bus.set_bits(WIFI_INT_STATUS, TX_COMPLETE)
        self.signal()

    def start_list(self) -> None:
        self.bus.registers[WIFI_RX_DESCR_NEXT] = self.bus.registers[WIFI_RX_DESCR_BASE] & DMA_MASK

    def control_receiver(self, value: int) -> None:
        """The driver asks for a reload when it has appended descriptors to the list."""
        registers = self.bus.registers
        registers[WIFI_RX_CTRL] = value & ~RX_DESCR_RELOAD
        last = registers[WIFI_RX_DESCR_LAST]
        if value & RX_DESCR_RELOAD and last and not registers[WIFI_RX_DESCR_NEXT]:
            registers[WIFI_RX_DESCR_NEXT] = self.descriptor(last)[2] & DMA_MASK

    def receive(self, frame: bytes) -> bool:
        """Returns whether the receiver is on, and has a buffer for the frame."""
        registers = self.bus.registers
        address = registers[WIFI_RX_DESCR_NEXT]
        if not (address and registers[WIFI_RX_CTRL] & RX_ENABLE):
            return False
        flags, buffer, following = self.descriptor(address)
        size, content = flags & 0xFFF, RX_HEADER.pack(RX_FOR_STATION, len(frame)) + frame
        if len(content) > size:
            return False

        self.bus.store(buffer, content)
        flags = OWNER_AND_END_OF_FRAME | len(content) << 12 | size
        self.bus.store(DMA_BASE | address, DESCRIPTOR.pack(flags, buffer, following))
        registers[WIFI_RX_DESCR_LAST] = address
        registers[WIFI_RX_DESCR_NEXT] = following & DMA_MASK
        self.bus.set_bits(WIFI_INT_STATUS, RX_COMPLETE)
        self.signal()
        return True
