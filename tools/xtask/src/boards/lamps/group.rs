//! The three emulator processes: their power, keys and flash, and what they print.

use std::collections::VecDeque;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};
use std::{fmt, fs, thread};

use anyhow::{Context as _, Result, ensure};
use loopback::Process;

use super::ALL;
use super::checker::Checker;
use super::hub::Hub;
use crate::boards::emulator;
use crate::tools::Scratch;

/// The number of console lines that explain a failure.
const LINES_KEPT: usize = 60;
/// After this time on the boards' clocks without progress, the machine counts as too slow for them.
const STALL: Duration = Duration::from_secs(4);
/// After this time on their clocks, the boards try a higher speed again.
const SLOW_PERIOD: Duration = Duration::from_secs(15);
const SLOWDOWN_MAX: u8 = 7;

#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Firmware {
    #[default]
    First = 1,
    Second = 2,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Lamp {
    pub(super) brightness: u8,
    pub(super) colour: u32,
}

#[derive(Default)]
pub(super) struct Board {
    pub(super) firmware: Firmware,
    /// What it shows, once it has started.
    pub(super) lamp: Option<Lamp>,
    emulator: Option<Process>,
    is_ready: bool,
    /// The end of its process is no failure.
    is_cut: bool,
    /// Other lines, such as the message of a panic.
    remarks: String,
}

pub(super) struct Group {
    pub(super) boards: [Board; 3],
    pub(super) checker: Checker,
    pub(super) hub: Hub,
    pub(super) power_cuts: u32,
    /// The power cuts in a flash operation.
    pub(super) tears: u32,
    /// How often firmware 2 has converted a snapshot of firmware 1.
    pub(super) upgrades: u32,
    /// The boards' clocks run at the host's speed, halved this number of times.
    slowdown: u8,
    slowdown_since: Instant,
    /// Each board's console lines, and `None` when its process has ended.
    console: Receiver<(usize, Option<String>)>,
    sender: Sender<(usize, Option<String>)>,
    latest: VecDeque<String>,
    programs: PathBuf,
    scratch: Scratch,
}

impl Group {
    /// Boards that are off and blank, with the first firmware of the directory `programs`.
    pub(super) fn new(programs: PathBuf) -> Result<Self> {
        let scratch = Scratch::new("lamps")?;
        let (sender, console) = mpsc::channel();
        Ok(Self {
            boards: Default::default(),
            checker: Checker::default(),
            hub: Hub::start(scratch.path())?,
            power_cuts: 0,
            tears: 0,
            upgrades: 0,
            slowdown: 0,
            slowdown_since: Instant::now(),
            console,
            sender,
            latest: VecDeque::new(),
            programs,
            scratch,
        })
    }

    pub(super) fn is_on(&self, board: usize) -> bool {
        self.boards[board].emulator.is_some()
    }

    /// Whether the board is on, and has no press in flight.
    pub(super) fn is_ready(&self, board: usize) -> bool {
        self.boards[board].is_ready
    }

    /// Starts those of the boards that are off.
    pub(super) fn power_on(&mut self, boards: &[usize]) -> Result<()> {
        for &board in boards {
            if !self.is_on(board) {
                self.boards[board].emulator = Some(self.spawn(board)?);
                self.key(board, b'0' + self.slowdown)?;
                self.hub.traffic().forget_leader();
                self.note(board, "(power on)");
            }
        }
        Ok(())
    }

    fn spawn(&self, board: usize) -> Result<Process> {
        let (id, version) = (board as u8 + 1, self.boards[board].firmware as u8);
        let program = self.programs.join(format!("firmware-{version}"));
        let (reader, writer) = io::pipe()?;
        let mut command = emulator::board(self.scratch.path(), &program, id)?;
        command
            .args(["-serial", "stdio", "-serial", "chardev:line", "-chardev"])
            // A multiplexer buffers input, which saves two context switches for most bytes. No byte
            // is its escape character.
            .arg(format!("socket,id=line,path=line-{id},server=off,mux=on"))
            .args(["-echr", "256"])
            .stdin(Stdio::piped())
            .stdout(writer.try_clone()?)
            .stderr(writer);
        let emulator = Process::spawn(&mut command)?;
        let sender = self.sender.clone();
        thread::spawn(move || {
            let (mut reader, mut line) = (BufReader::new(reader), String::new());
            // A line that a power cut has shortened would give a wrong number.
            while reader.read_line(&mut line).is_ok() && line.pop() == Some('\n') {
                sender.send((board, Some(std::mem::take(&mut line))))?;
            }
            sender.send((board, None))
        });
        Ok(emulator)
    }

    /// Kills the emulators together, and checks what they have printed until then.
    pub(super) fn power_off(&mut self, boards: &[usize]) -> Result<()> {
        for &board in boards {
            let board = &mut self.boards[board];
            if let Some(emulator) = &mut board.emulator {
                emulator.kill()?;
                board.is_cut = true;
            }
        }
        while boards.iter().any(|board| self.is_on(*board)) {
            self.poll()?;
        }
        Ok(())
    }

    /// The file that is the board's flash.
    pub(super) fn flash(&self, board: usize) -> PathBuf {
        self.scratch.path().join(format!("flash-{}", board + 1))
    }

    /// Restarts the board with a blank flash.
    pub(super) fn erase(&mut self, board: usize) -> Result<()> {
        self.power_off(&[board])?;
        fs::remove_file(self.flash(board)).or_else(|error| match error.kind() {
            io::ErrorKind::NotFound => Ok(()),
            _ => Err(error),
        })?;
        self.power_on(&[board])
    }

    /// Restarts the board with this firmware.
    pub(super) fn install(&mut self, board: usize, firmware: Firmware) -> Result<()> {
        self.power_off(&[board])?;
        self.boards[board].firmware = firmware;
        self.power_on(&[board])
    }

    /// Presses the button of a board that is ready.
    pub(super) fn press(&mut self, board: usize) -> Result<()> {
        self.checker.press(board);
        self.boards[board].is_ready = false;
        self.key(board, b' ')
    }

    /// Types one of the keys that `lamp-board` lists.
    pub(super) fn key(&mut self, board: usize, key: u8) -> Result<()> {
        let emulator = self.boards[board].emulator.as_mut();
        let keys = emulator.and_then(|emulator| emulator.stdin.as_mut());
        // If the process has just ended, its console will say why.
        let _ = keys.context("the board is off")?.write_all(&[key]);
        Ok(())
    }

    /// Slows the boards' clocks down while they make no progress, until the machine is fast enough
    /// for the firmware's timeouts, and speeds them up again later.
    pub(super) fn adapt_clocks(&mut self, last_progress: Instant) -> Result<()> {
        let passed = |since: Instant| since.elapsed() / (1 << self.slowdown);
        self.slowdown = if passed(last_progress.max(self.slowdown_since)) > STALL {
            (self.slowdown + 1).min(SLOWDOWN_MAX)
        } else if self.slowdown > 0 && passed(self.slowdown_since) > SLOW_PERIOD {
            self.slowdown - 1
        } else {
            return Ok(());
        };
        self.slowdown_since = Instant::now();
        println!(
            "   the boards' clocks run at 1/{} speed",
            1 << self.slowdown
        );
        for board in ALL {
            if self.is_on(board) {
                self.key(board, b'0' + self.slowdown)?;
            }
        }
        Ok(())
    }

    /// Waits briefly for a console line, and checks it.
    pub(super) fn poll(&mut self) -> Result<()> {
        let Ok((board, line)) = self.console.recv_timeout(Duration::from_millis(10)) else {
            return Ok(());
        };
        let Some(line) = line else {
            self.note(board, "(power off)");
            let old = std::mem::take(&mut self.boards[board]);
            self.boards[board].firmware = old.firmware;
            self.power_cuts += 1;
            let (id, remarks) = (board + 1, old.remarks.escape_debug());
            ensure!(old.is_cut, "board {id} has stopped:{remarks}");
            return Ok(());
        };
        self.note(board, &line);
        self.take(board, &line)
            .with_context(|| format!("board {} printed {line:?}", board + 1))
    }

    fn take(&mut self, index: usize, line: &str) -> Result<()> {
        let board = &mut self.boards[index];
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["ready"] => board.is_ready = true,
            ["done", brightness] => self.checker.answer(index, brightness.parse()?)?,
            ["lamp", brightness, colour] => {
                let (brightness, colour) = (brightness.parse()?, u32::from_str_radix(colour, 16)?);
                board.lamp = Some(Lamp { brightness, colour });
                self.checker.lamp(brightness)?;
            }
            ["upgrade"] => self.upgrades += 1,
            ["torn"] => (board.is_cut, self.tears) = (true, self.tears + 1),
            _ => board.remarks.extend([" ", line]),
        }
        Ok(())
    }

    fn note(&mut self, board: usize, line: &str) {
        if self.latest.len() == LINES_KEPT {
            self.latest.pop_front();
        }
        let line = format!("board {}: {}", board + 1, line.escape_debug());
        self.latest.push_back(line);
    }

    pub(super) fn latest_lines(&mut self) -> String {
        self.latest.make_contiguous().join("\n")
    }
}

/// The three lamps in one line.
impl fmt::Display for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, board) in self.boards.iter().enumerate() {
            let lamp = match board.lamp {
                Some(lamp) => lamp.brightness.to_string(),
                None if self.is_on(index) => "...".into(),
                None => "off".into(),
            };
            let (id, version) = (index + 1, board.firmware as u8);
            let gap = if index == 0 { "" } else { "    " };
            write!(f, "{gap}board {id} (firmware {version}): {lamp:>3}")?;
        }
        Ok(())
    }
}
