//! Three emulated boards that run the lamp application of raft-driver's README, in real time.
//!
//! Each board is a QEMU process with a firmware of `examples/firmware/lamp-board`. [`run`] is the
//! test, and [`main`] lets a user press the buttons.

mod checker;
mod group;
mod hub;
mod scenario;

use std::io;
use std::sync::mpsc::{self, TryRecvError};
use std::thread;

use anyhow::{Result, bail};

use crate::sysroot::{CORTEX_M4, Sysroot};
use crate::tools::{self, Context};
use group::{Firmware, Group};

/// Indices of the boards. A board's node id is one more.
const ALL: [usize; 3] = [0, 1, 2];

const HELP: &str = "Type a command and a board, such as `press 2`. The commands are press, off, on, \
                    erase and update. `quit` ends.";

/// Builds both firmware versions, and returns boards for them that are switched off.
fn build(context: &Context, sysroot: &Sysroot) -> Result<Group> {
    Group::new(sysroot.build(context, "lamp-board", CORTEX_M4)?)
}

pub(super) fn run(context: &Context, sysroot: &Sysroot) -> Result<()> {
    let mut group = build(context, sysroot)?;
    scenario::run(&mut group).inspect_err(|_| println!("{}", group.latest_lines()))
}

/// `cargo xtask lamps [--check]`
pub(crate) fn main(context: &Context, arguments: &[String]) -> Result<()> {
    let task = match arguments {
        [] => play,
        [flag] if flag == "--check" => run,
        _ => bail!("usage: cargo xtask lamps [--check]"),
    };
    tools::program("qemu-system-arm", "qemu-system-arm")?;
    task(context, &Sysroot::prepare(context)?)
}

/// Shows the lamps, and obeys the commands on standard input until that ends.
fn play(context: &Context, sysroot: &Sysroot) -> Result<()> {
    println!("Building the firmware.");
    let mut group = build(context, sysroot)?;
    let (sender, commands) = mpsc::channel();
    thread::spawn(move || {
        let mut lines = io::stdin().lines().map_while(Result::ok);
        lines.try_for_each(|line| sender.send(line))
    });
    println!("{HELP}");
    group.power_on(&ALL)?;
    let mut shown = String::new();
    loop {
        group.poll()?;
        let lamps = group.to_string();
        if lamps != shown {
            println!("{lamps}");
            shown = lamps;
        }
        match commands.try_recv() {
            Ok(line) if line.trim() == "quit" => return Ok(()),
            Ok(line) => obey(&mut group, &line)?,
            Err(TryRecvError::Empty) => {}
            Err(TryRecvError::Disconnected) => return Ok(()),
        }
    }
}

fn obey(group: &mut Group, line: &str) -> Result<()> {
    let (command, board) = line.trim().split_once(' ').unwrap_or_default();
    let board = ["1", "2", "3"].iter().position(|id| *id == board.trim());
    match (command, board) {
        ("press", Some(board)) if group.is_ready(board) => group.press(board)?,
        ("press", Some(_)) => println!("That board is off, or its last press still waits."),
        ("off", Some(board)) => group.power_off(&[board])?,
        ("on", Some(board)) => group.power_on(&[board])?,
        ("erase", Some(board)) => group.erase(board)?,
        ("update", Some(board)) => group.install(board, Firmware::Second)?,
        _ => println!("{HELP}"),
    }
    Ok(())
}
