// Three W5500-EVB-Picos on rp2040js and a switch, driven by rp2040.py. Times are in nanoseconds.
// The boot ROM's functions are modelled, and the second boot stage is skipped.
import { createRequire } from 'node:module';
import { createInterface } from 'node:readline';
import { W5500 } from './w5500.mjs';

// Unlike `import`, this looks in NODE_PATH.
const { RP2040, GPIOPinState } = createRequire(import.meta.url)('rp2040js');

const [ROM_LOOKUP, ROM_FUNCTIONS, ROM_END] = [0x100, 0x200, 0x4000];
const ROM_TAGS = ['MC', 'C4', 'RE', 'RP', 'IF', 'EX', 'FC', 'CX'];
const [VECTORS, RAM] = [0x10000100, 0x20000000];
const [XIP_CTRL, ROSC, RANDOMBIT, ENABLED_AND_STABLE] = [0x14000, 0x40060, 0x1c, 0x80001000];
const [BUTTON, SELECT, INTERRUPT, LED] = [15, 17, 21, 25];
const [CYCLE, SPI_BYTE, QUANTUM, PAGE_WRITE, SECTOR_ERASE] = [8, 400, 50e3, 400e3, 45e6];
const FLASH_BYTES = 2 << 20;
const BX_LR = 0x4770;
const PAINT = 0xa5;

let seed = Number(process.argv[2]);

function randomByte() {
  seed = Math.imul(seed, 1664525) + 1013904223;
  return seed >>> 24;
}

function readOnly(readUint32) {
  return { readUint32, writeUint32() {}, writeUint32Atomic() {} };
}

class Board {
  flash = new Uint8Array(FLASH_BYTES).fill(0xff);
  chip = null;
  stackBytes = 0;

  constructor(network) {
    this.network = network;
  }

  eraseChip() {
    this.off();
    this.flash.fill(0xff);
  }

  install(hex, logBlock, stackLimit) {
    this.off();
    this.flash.set(Buffer.from(hex, 'hex'));
    Object.assign(this, { programBytes: hex.length / 2, logBlock, stackLimit });
  }

  planCut(operation, count) {
    this.cut = { operation, count };
  }

  setButton(isDown) {
    this.chip?.gpio[BUTTON].setInputValue(!isDown);
  }

  off() {
    if (!this.chip) return;
    const stack = this.chip.sram.subarray(this.stackLimit - RAM);
    this.stackBytes = stack.length - stack.findIndex(byte => byte !== PAINT);
    this.flash = this.chip.flash.slice(0, FLASH_BYTES);
    this.chip = null;
  }

  on() {
    this.off();
    const chip = new RP2040();
    Object.assign(this, { chip, started: this.network.now, busyUntil: 0 });
    chip.logger = {
      debug() {},
      warn() {},
      // rp2040js only logs SEV, and embassy's executor wakes itself with it.
      info(_, text) {
        if (text === 'SEV') chip.core.eventRegistered = true;
      },
      error(_, text) {
        throw Error(text);
      },
    };
    chip.onBreak = () => {
      throw Error(`a board has halted at 0x${chip.core.PC.toString(16)}`);
    };

    chip.sram.fill(PAINT, this.stackLimit - RAM);
    chip.flash.set(this.flash);
    chip.flash16[0] = BX_LR;
    chip.bootrom[4] = 3 << 24; // the ROM's version
    chip.bootrom[6] = ROM_LOOKUP | 1;
    chip.peripherals[XIP_CTRL] = readOnly(() => 0);
    chip.peripherals[ROSC] = readOnly(at => (at === RANDOMBIT ? randomByte() >> 7 : ENABLED_AND_STABLE));
    this.connectW5500();
    this.setButton(false);
    chip.core.VTOR = VECTORS;
    chip.core.SP = chip.readUint32(VECTORS);
    chip.core.PC = chip.readUint32(VECTORS + 4) & ~1;
  }

  connectW5500() {
    const { clock, gpio, spi } = this.chip;
    this.w5500 = new W5500(this.network, gpio[INTERRUPT]);
    let answer;
    const shifted = clock.createAlarm(() => spi[0].completeTransmit(answer));
    spi[0].onTransmit = byte => {
      answer = this.w5500.exchange(byte);
      shifted.schedule(SPI_BYTE);
    };
    gpio[SELECT].addListener(() => this.w5500.select());
  }

  callRom() {
    const { chip } = this;
    const { core } = chip;
    const [r0, r1, r2] = core.registers;
    const tag = ROM_TAGS[(core.PC - ROM_FUNCTIONS) / 2];
    if (core.PC === ROM_LOOKUP) {
      const wanted = String.fromCharCode(r1 & 0xff, r1 >> 8);
      core.registers[0] = (ROM_FUNCTIONS + 2 * ROM_TAGS.indexOf(wanted)) | 1;
    } else if (tag === 'MC' || tag === 'C4') {
      for (let at = 0; at < r2; at++) chip.writeUint8(r0 + at, chip.readUint8(r1 + at));
    } else if (tag === 'RE') {
      this.changeFlash('erase', r0, r1, (_, noise) => 0xff ^ noise);
    } else if (tag === 'RP') {
      this.changeFlash('write', r0, r2, (at, noise) => chip.flash[r0 + at] & (chip.readUint8(r1 + at) | noise));
    } else if (!tag) {
      throw Error('a function of the ROM is not modelled');
    }
    core.PC = core.LR & ~1;
  }

  changeFlash(operation, start, bytes, newByte) {
    const { flash, core, clock } = this.chip;
    if (start < this.programBytes || !core.PM) throw Error(`${operation} in the program, or with interrupts on`);
    const isTorn = this.cut?.operation === operation && --this.cut.count === 0;
    for (let at = 0; at < bytes; at++) flash[start + at] = newByte(at, isTorn ? randomByte() : 0);
    this.busyUntil = clock.nanos + (operation === 'erase' ? SECTOR_ERASE : PAGE_WRITE);
    if (isTorn) this.off();
  }

  // For how long it will do nothing by itself.
  get idle() {
    const { core, clock } = this.chip;
    if (clock.nanos < this.busyUntil) return this.busyUntil - clock.nanos;
    return core.waiting ? clock.nanosToNextAlarm || 1e6 : 0;
  }

  runTo(time) {
    const { core, clock } = this.chip;
    const end = time - this.started;
    while (this.chip && clock.nanos < end) {
      if (core.waiting) clock.tick(0);
      const { idle } = this;
      if (idle) {
        clock.tick(Math.max(1, Math.min(idle, end - clock.nanos)));
      } else if (core.PC < ROM_END) {
        this.callRom();
      } else {
        let cycles = 0;
        while (cycles < 100 && !core.waiting && core.PC >= ROM_END) cycles += core.executeInstruction();
        clock.tick(CYCLE * cycles);
      }
    }
  }

  takeLog() {
    const { chip, logBlock } = this;
    const [start, size, written, read] = [28, 32, 36, 40].map(at => chip.readUint32(logBlock + at));
    const log = [];
    for (let at = read; at !== written; at = (at + 1) % size) log.push(chip.readUint8(start + at));
    chip.writeUint32(logBlock + 40, written);
    return log;
  }

  report() {
    return {
      isOn: this.chip !== null,
      led: this.chip?.gpio[LED].value === GPIOPinState.High,
      log: this.chip ? this.takeLog() : [],
      stackBytes: this.stackBytes,
      unreadFrames: this.w5500?.unreadFrames ?? 0,
    };
  }
}

class Network {
  now = 0;
  frames = [];
  interruptsAgain = false;
  boards = [1, 2, 3].map(() => new Board(this));

  // From now on, a W5500 raises its interrupt anew while frames wait, and not only for a new one.
  interruptAgain() {
    this.interruptsAgain = true;
  }

  runTo(end) {
    while (this.now < end) {
      const running = this.boards.filter(board => board.chip);
      for (const [frame, sender] of this.frames.splice(0)) {
        for (const { w5500 } of running) if (w5500 !== sender) w5500.receive(frame);
      }
      this.now = Math.min(end, ...running.map(board => this.now + QUANTUM + board.idle));
      for (const board of running) board.runTo(this.now);
    }
  }
}

const network = new Network();
for await (const line of createInterface({ input: process.stdin })) {
  const [index, method, parameters] = JSON.parse(line);
  (network.boards[index] ?? network)[method](...parameters);
  console.log(JSON.stringify(network.boards.map(board => board.report())));
}
