"""The STM32G4's FDCAN1 on a bus: its two FIFOs of three frames, one filter, and bus-off."""

from functools import partial

from cortex import Cortex
from group import expect

CREL = 0x4000_6400
ENDN = 0x4000_6404
DBTP = 0x4000_640C
CCCR = 0x4000_6418
NBTP = 0x4000_641C
PSR = 0x4000_6444
IR = 0x4000_6450
IE = 0x4000_6454
ILE = 0x4000_645C
RXF0S = 0x4000_6490
RXF0A = 0x4000_6494
TXFQS = 0x4000_64C4
TXBAR = 0x4000_64CC
TXBTIE = 0x4000_64DC
EXTENDED_FILTER = 0x4000_A470
RX_FIFO = 0x4000_A4B0
TX_FIFO = 0x4000_A678

INIT = 1
RF0N, TC, BO_CHANGED = 1, 1 << 7, 1 << 19
BIT0_ERROR, NO_CHANGE, PASSIVE_AND_WARNING, BO = 5, 7, 3 << 5, 1 << 7
BRS = 1 << 20
FIFO_FRAMES, FRAME_BYTES = 3, 72
CLOCK_MHZ = 24
LENGTHS = [*range(9), 12, 16, 20, 24, 32, 48, 64]


class Fdcan:
    def __init__(self, board: Cortex) -> None:
        self.board = board
        self.registers = board.registers
        self.is_plugged = True
        self.is_sending = False
        # An error in the last bit makes a sender repeat a frame that the others have taken.
        self.repeat_share = 0.0
        board.readers |= {
            PSR: self.read_status,
            RXF0S: lambda: self.rx_fill | self.rx_get << 8,
            TXFQS: self.read_tx_status,
        }
        board.writers |= {
            IR: partial(board.clear_bits, IR),
            CCCR: self.control,
            RXF0A: self.acknowledge,
            TXBAR: self.transmit,
        }

    def reset(self) -> None:
        self.registers |= {CREL: 0x3214_1218, ENDN: 0x8765_4321, CCCR: INIT}
        self.to_send: list[list[int]] = []
        self.tx_put = self.rx_get = self.rx_fill = 0

    def is_interrupting(self) -> bool:
        return bool(self.registers[IR] & self.registers[IE] and self.registers[ILE] & 1)

    def interrupt(self, flag: int) -> None:
        self.registers[IR] |= flag
        self.board.wake()

    def read_status(self) -> int:
        status = self.registers[PSR]
        self.registers[PSR] |= NO_CHANGE
        return status

    def read_tx_status(self) -> int:
        free = FIFO_FRAMES - len(self.to_send)
        return free | self.tx_put << 16 | (free == 0) << 21

    def control(self, value: int) -> None:
        self.registers[CCCR] = value
        if not value & INIT and self.registers[PSR] & BO:
            self.board.after(129 * 11 * self.bit_micros()[0], self.recover)
        self.arbitrate()

    def acknowledge(self, index: int) -> None:
        self.rx_get = (index + 1) % FIFO_FRAMES
        self.rx_fill -= 1

    def transmit(self, buffers: int) -> None:
        expect(buffers == 1 << self.tx_put, "a frame is queued at the FIFO's put index")
        start = TX_FIFO + FRAME_BYTES * self.tx_put
        self.to_send.append([self.registers[at] for at in range(start, start + FRAME_BYTES, 4)])
        self.tx_put = (self.tx_put + 1) % FIFO_FRAMES
        self.arbitrate()

    def go_bus_off(self) -> None:
        self.registers[PSR] = BO | PASSIVE_AND_WARNING | BIT0_ERROR
        self.registers[CCCR] |= INIT
        self.interrupt(BO_CHANGED)

    def recover(self) -> None:
        self.registers[PSR] = BIT0_ERROR
        self.interrupt(BO_CHANGED)
        self.arbitrate()

    def plug(self) -> None:
        self.is_plugged = True
        self.arbitrate()

    def is_on_bus(self) -> bool:
        is_stopped = self.registers[CCCR] & INIT or self.registers[PSR] & BO
        return self.board.is_on and self.is_plugged and not is_stopped

    def bit_micros(self) -> tuple[float, float]:
        nominal = self.registers[NBTP]
        data = self.registers[DBTP]
        slow = ((nominal >> 16 & 511) + 1) * ((nominal >> 8 & 255) + (nominal & 127) + 3)
        fast = ((data >> 16 & 31) + 1) * ((data >> 8 & 31) + (data >> 4 & 15) + 3)
        return slow / CLOCK_MHZ, fast / CLOCK_MHZ

    def arbitrate(self) -> None:
        """The lowest identifier wins. A frame waits until another board can acknowledge it."""
        controllers = [board.can for board in self.board.group.boards]
        present = [can for can in controllers if can.is_on_bus()]
        senders = [can for can in present if can.to_send]
        if senders and len(present) > 1 and not any(can.is_sending for can in controllers):
            winner = min(senders, key=lambda can: can.to_send[0][0])
            winner.send([can for can in present if can is not winner])

    def send(self, receivers: list["Fdcan"]) -> None:
        group = self.board.group
        frame = self.to_send[0]
        starts = self.board.starts

        def end() -> None:
            self.is_sending = False
            if starts == self.board.starts and self.is_on_bus():
                for receiver in filter(Fdcan.is_on_bus, receivers):
                    receiver.receive(frame)
                if group.random.random() >= self.repeat_share:
                    self.to_send.pop(0)
                    self.interrupt(TC if self.registers[TXBTIE] else 0)
            self.arbitrate()

        self.is_sending = True
        slow, fast = self.bit_micros()
        data_bits = 8 * LENGTHS[frame[1] >> 16 & 15] + 35
        group.after(52 * slow + data_bits * (fast if frame[1] & BRS else slow), end)

    def receive(self, frame: list[int]) -> None:
        wanted = self.registers[EXTENDED_FILTER]
        mask = self.registers[EXTENDED_FILTER + 4]
        is_mask_for_fifo_0 = (wanted >> 29, mask >> 30) == (1, 2)
        matches = is_mask_for_fifo_0 and not (frame[0] ^ wanted) & mask & 0x1FFF_FFFF
        if matches and self.rx_fill < FIFO_FRAMES:
            start = RX_FIFO + FRAME_BYTES * ((self.rx_get + self.rx_fill) % FIFO_FRAMES)
            for index, word in enumerate(frame):
                self.registers[start + 4 * index] = word
            self.rx_fill += 1
            self.interrupt(RF0N)
