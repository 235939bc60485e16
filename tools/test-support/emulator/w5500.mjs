// Socket 0 of a W5500, in MACRAW mode with its MAC filter and all 16 KB of each buffer.

const [COMMON, SOCKET, TX_BUFFER, RX_BUFFER] = [0, 1, 2, 3];
const [SHAR, SIMR, PHYCFGR, VERSIONR] = [0x09, 0x18, 0x2e, 0x39];
const [CR, IR, TX_FSR, TX_WR, RX_RSR, RX_RD, IMR] = [0x01, 0x02, 0x20, 0x24, 0x26, 0x28, 0x2c];
const [OPEN, SEND, RECV] = [0x01, 0x20, 0x40];
const IR_RECV = 0x04;
const WRITE = 0x04;
const BUFFER_BYTES = 0x4000;

export class W5500 {
  blocks = [0, 1, 2, 3].map(() => Buffer.alloc(BUFFER_BYTES));
  isOpen = false;
  rxWritten = 0;
  rxRead = 0;
  txRead = 0;
  unreadFrames = 0;
  position = 0;

  constructor(network, interruptPin) {
    this.network = network;
    this.interruptPin = interruptPin;
    this.socket = this.blocks[SOCKET];
    this.blocks[COMMON][VERSIONR] = 4;
    this.blocks[COMMON][PHYCFGR] = 0xbf;
    this.socket.writeUInt16BE(BUFFER_BYTES, TX_FSR);
    this.update();
  }

  update() {
    this.socket.writeUInt16BE((this.rxWritten - this.rxRead) & 0xffff, RX_RSR);
    const isActive = this.socket[IR] & this.socket[IMR] && this.blocks[COMMON][SIMR] & 1;
    this.interruptPin.setInputValue(!isActive);
  }

  select() {
    this.position = 0;
  }

  // A transaction is two bytes of an address, a control byte, and data.
  exchange(byte) {
    const position = this.position++;
    if (position < 2) this.address = ((this.address << 8) | byte) & 0xffff;
    if (position === 2) this.control = byte;
    if (position <= 2) return 0;

    const block = this.control >> 3;
    const address = this.address++ % BUFFER_BYTES;
    if (!(this.control & WRITE)) return this.blocks[block][address];
    if (block === SOCKET && address === CR) this.command(byte);
    else if (block === SOCKET && address === IR) this.socket[IR] &= ~byte;
    else this.blocks[block][address] = byte;
    if (block !== TX_BUFFER) this.update();
    return 0;
  }

  command(code) {
    if (code === OPEN) {
      this.isOpen = true;
    } else if (code === SEND) {
      const frame = Buffer.alloc((this.socket.readUInt16BE(TX_WR) - this.txRead) & 0xffff);
      for (const at of frame.keys()) frame[at] = this.blocks[TX_BUFFER][this.txRead++ % BUFFER_BYTES];
      this.network.frames.push([frame, this]);
    } else if (code === RECV) {
      this.rxRead = this.socket.readUInt16BE(RX_RD);
      this.unreadFrames--;
      if (this.network.interruptsAgain && this.unreadFrames) this.socket[IR] |= IR_RECV;
    }
  }

  receive(frame) {
    const own = this.blocks[COMMON].subarray(SHAR, SHAR + 6);
    const isWanted = this.isOpen && (frame[0] & 1 || own.equals(frame.subarray(0, 6)));
    const stored = Buffer.alloc(2 + Math.max(60, frame.length));
    if (!isWanted || this.socket.readUInt16BE(RX_RSR) + stored.length > BUFFER_BYTES) return;

    stored.writeUInt16BE(stored.length);
    frame.copy(stored, 2);
    for (const byte of stored) this.blocks[RX_BUFFER][this.rxWritten++ % BUFFER_BYTES] = byte;
    this.unreadFrames++;
    this.socket[IR] |= IR_RECV;
    this.update();
  }
}
