//! The interface to one device, emulated or native: orders and power control.

mod emulated;
mod native;

use std::path::PathBuf;
use std::str::FromStr;

use anyhow::{Context as _, Result, bail};
use device::agent::Order;

use emulated::Emulated;
use native::Native;

/// What carries out orders. The reports of an order come encoded, the last is [`Done`](device::agent::Report::Done).
pub(crate) trait Station {
    /// Gives it power.
    fn power_on(&mut self) -> Result<()>;

    /// Takes the power away, whatever it is doing. Its flash stays.
    fn cut_power(&mut self);

    /// Lets it do what it is told.
    fn obey(&mut self, order: Order<'_>) -> Result<Vec<Vec<u8>>>;
}

/// Which kind of station.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Kind {
    /// In this process.
    Native,
    /// A machine of QEMU, and the firmware for it.
    Emulated(Machine, PathBuf),
}

/// A machine that a firmware exists for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Machine {
    /// A Cortex-M0.
    Microbit,
    /// A Cortex-M4, whose flash is a file.
    Mps2An386,
    /// A RISC-V without atomics.
    Virt,
}

impl Kind {
    /// A new device of this kind.
    pub(crate) fn station(&self) -> Result<Box<dyn Station>> {
        Ok(match self {
            Kind::Native => Box::new(Native::new()),
            Kind::Emulated(machine, firmware) => Box::new(Emulated::new(*machine, firmware)?),
        })
    }

    /// What it is called in a picture.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Kind::Native => "this process",
            Kind::Emulated(Machine::Microbit, _) => "Cortex-M0",
            Kind::Emulated(Machine::Mps2An386, _) => "Cortex-M4",
            Kind::Emulated(Machine::Virt, _) => "RISC-V",
        }
    }
}

impl FromStr for Kind {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        if text == "native" {
            return Ok(Kind::Native);
        }
        let wanted = "native or MACHINE=FIRMWARE, for example microbit=path/to/station";
        let (machine, firmware) = text.split_once('=').context(wanted)?;
        let machine = match machine {
            "microbit" => Machine::Microbit,
            "mps2-an386" => Machine::Mps2An386,
            "virt" => Machine::Virt,
            _ => bail!("no machine is called {machine}: there are microbit, mps2-an386 and virt"),
        };
        let firmware = PathBuf::from(firmware);
        if !firmware.is_file() {
            bail!(
                "{} is no file: build the firmware first",
                firmware.display()
            );
        }
        Ok(Kind::Emulated(machine, firmware))
    }
}
