//! Connects the serial lines of devices, takes part in their group, and prints their meter
//! readings.

use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;
use gateway::{ADDRESS, FlashFile, Gateway, Lines};

/// A server in a group of microcontrollers.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    /// The directory for its durable state.
    #[arg(long, default_value = "gateway.flash")]
    flash: PathBuf,
    /// A serial port, or where to make a socket for an emulated board; once for each device.
    #[arg(long = "line", required = true)]
    lines: Vec<PathBuf>,
    /// Exits when every device has read at least this.
    #[arg(long)]
    until: Option<u32>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let (file, lines) = (
        FlashFile::open(&arguments.flash)?,
        Lines::open(&arguments.lines)?,
    );
    // Differs at every start.
    let seed = RandomState::new().hash_one(std::process::id());
    let mut gateway = Gateway::new(file, lines, seed)?;
    println!("group {}", gateway.group());
    let mut latest = vec![0; arguments.lines.len()];
    loop {
        let (address, value) = gateway.next_reading().await?;
        println!("meter {address}: {value}");
        if let Some(latest) = latest.get_mut(usize::from(address - ADDRESS).wrapping_sub(1)) {
            *latest = value;
        }
        if arguments
            .until
            .is_some_and(|until| latest.iter().all(|value| *value >= until))
        {
            return Ok(());
        }
    }
}
