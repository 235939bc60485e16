//! A model of the radio chip: registers, a frame buffer and a mode. `air.rs` models the channel.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::rc::Rc;

use embedded_hal::spi::{ErrorType, Operation, SpiDevice};

const STANDBY: u8 = 0x81;
const TRANSMIT: u8 = 0x83;
const RECEIVE: u8 = 0x85;
const DETECT_ACTIVITY: u8 = 0x87;

/// Shared by the driver and the air.
#[derive(Clone)]
pub(crate) struct Chip {
    registers: Rc<RefCell<[u8; 128]>>,
    buffer: Rc<RefCell<[u8; 256]>>,
    /// Whether it has been receiving since the current frame began.
    is_hearing: Rc<Cell<bool>>,
    /// How many symbols of the latest frame on the air have been transmitted.
    pub(crate) symbols: Rc<Cell<Option<u64>>>,
}

impl Chip {
    pub(crate) fn new() -> Self {
        let mut registers = [0; 128];
        registers[0x42] = 0x12;
        Chip {
            registers: Rc::new(RefCell::new(registers)),
            buffer: Rc::new(RefCell::new([0; 256])),
            is_hearing: Rc::default(),
            symbols: Rc::default(),
        }
    }

    /// Whether the chip detects the current frame. That takes two symbols, and a preamble has
    /// twelve.
    fn notices(&self, symbols_max: u64) -> bool {
        let symbols = self.symbols.get();
        symbols.is_some_and(|symbols| (2..=symbols_max).contains(&symbols))
    }

    fn mode(&self) -> u8 {
        self.registers.borrow()[0x01]
    }

    /// The frame that it is transmitting.
    pub(crate) fn sending(&self) -> Option<Vec<u8>> {
        let len = usize::from(self.registers.borrow()[0x22]);
        (self.mode() == TRANSMIT).then(|| self.buffer.borrow()[..len].to_vec())
    }

    /// Another radio starts to transmit.
    pub(crate) fn begin_to_hear(&self) {
        self.is_hearing.set(self.mode() == RECEIVE);
    }

    /// Handles the end of another radio's frame. Returns whether the chip raises an interrupt.
    pub(crate) fn hear(&self, frame: &[u8], is_spoiled: bool) -> bool {
        if !self.is_hearing.take() {
            return false;
        }
        self.buffer.borrow_mut()[..frame.len()].copy_from_slice(frame);
        let mut registers = self.registers.borrow_mut();
        registers[0x10] = 0;
        registers[0x12] = if is_spoiled { 0x70 } else { 0x50 };
        registers[0x13] = u8::try_from(frame.len()).expect("a frame of this radio");
        registers[0x1c] = 0x40;
        true
    }

    /// Ends its own transmission.
    pub(crate) fn end_sending(&self) {
        let mut registers = self.registers.borrow_mut();
        registers[0x01] = STANDBY;
        registers[0x12] = 0x08;
    }

    fn set(&self, register: u8, value: u8) {
        let mut registers = self.registers.borrow_mut();
        match register {
            0x12 => registers[0x12] &= !value,
            _ => registers[usize::from(register)] = value,
        }
        if register == 0x01 {
            // Leaving receive mode loses the frame being received.
            self.is_hearing.set(false);
            if value == DETECT_ACTIVITY {
                registers[0x12] |= 0x04 | u8::from(self.notices(12));
            }
        }
    }

    fn value(&self, register: u8) -> u8 {
        match register {
            0x18 => u8::from(self.is_hearing.get() && self.notices(u64::MAX)) << 1,
            _ => self.registers.borrow()[usize::from(register)],
        }
    }
}

impl ErrorType for Chip {
    type Error = Infallible;
}

impl SpiDevice for Chip {
    fn transaction(&mut self, operations: &mut [Operation<'_, u8>]) -> Result<(), Infallible> {
        match operations {
            [Operation::Write([address, value])] => self.set(address & 0x7f, *value),
            [Operation::Write([0x80]), Operation::Write(frame)] => {
                self.buffer.borrow_mut()[..frame.len()].copy_from_slice(frame);
            }
            [Operation::Write([0x00]), Operation::Read(frame)] => {
                let buffer = self.buffer.borrow();
                frame.copy_from_slice(&buffer[..frame.len()]);
            }
            [Operation::Write([address]), Operation::Read(values)] => {
                for (register, value) in (*address..).zip(values.iter_mut()) {
                    *value = self.value(register);
                }
            }
            operations => panic!("the chip does not know {operations:?}"),
        }
        Ok(())
    }
}
