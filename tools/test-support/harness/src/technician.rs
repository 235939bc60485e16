//! A random service technician, for the simulations of the firmware runners.
//!
//! The technician resets, erases, replaces, updates and reverts boards, switches replaced ones on
//! again, replays recorded frames, breaks links one way and wears out flash. The only rules kept
//! are the manual's: one replacement at a time, beside a healthy majority, and with the firmware
//! that all others have confirmed. These are the invariants:
//!
//! - A board stops only if it was replaced, or if its flash is beyond repair.
//! - A replaced board stops.
//! - A board reports no more bad pages than it has.
//! - Whenever a healthy majority runs, each of its boards is a member and can write.
//!
//! The [`Site`] checks the data: that boards agree, and that no acknowledged write is lost.

use std::collections::BTreeMap;

use crate::flash_chips::{Chip, Defect, Kind};

/// Socket `i + SOCKETS` takes a second board with the id of socket `i`.
pub const SOCKETS: usize = 5;
/// The pages that a board must be able to lose, one after the other. Its flash has that many spare
/// ones. Two that fail at once can be all that the records leave free, which no journal survives.
const SPARE_PAGES: usize = 2;
const VISITS: usize = 30;

/// The version of the application.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Firmware {
    /// The one that the boards start with.
    Old,
    /// The update, while the bootloader can revert it.
    OnTrial,
    /// The update, once it is confirmed.
    New,
}

/// Why a board has stopped, with the text of its error.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stop {
    /// Its flash has failed.
    Flash(String),
    /// Another board has its id.
    Duplicate(String),
    /// Any other error.
    Other(String),
}

/// A board, in a socket or on the shelf.
#[derive(Clone)]
pub struct Board<const WRITE: usize, const PAGE: usize> {
    /// Its flash.
    pub chip: Chip<1, WRITE, PAGE>,
    /// What it runs at its next start.
    pub firmware: Firmware,
    /// Counts the boards that were new or erased before this one.
    pub serial: usize,
    is_on: bool,
    worn_pages: usize,
    /// Its flash has a defect that may stop it.
    is_failing: bool,
}

/// Simulated boards that run a protocol, and clients that write at each of them.
pub trait Site<const WRITE: usize, const PAGE: usize> {
    /// The fewest pages that a board needs.
    const PAGES: usize;
    /// Whether the group knows which of two boards with one id is its member. If not, it keeps the
    /// one that has run longer, so the technician lets that one run.
    const HAS_MEMBERSHIP: bool;

    /// A number below `bound`.
    fn random(&mut self, bound: usize) -> usize;
    /// Starts a board in an empty socket.
    fn switch_on(&mut self, socket: usize, board: &Board<WRITE, PAGE>);
    /// Cuts the power of a socket, which may be empty.
    fn switch_off(&mut self, socket: usize);
    /// Advances time by this many steps, each about a tenth of the protocol's timeout.
    fn run(&mut self, ticks: u64);
    /// Delivers some of the frames that were ever sent to or from this socket's id once more.
    fn replay(&mut self, socket: usize);
    /// Lets a socket's link work only one way for a while, if the boards promise to notice that.
    fn break_link_one_way(&mut self, _socket: usize) {}
    /// Why the board in a socket has stopped, if it has.
    fn stop(&self, socket: usize) -> Option<Stop>;
    /// The bad pages that a running board reports.
    fn bad_pages(&self, socket: usize) -> u32;
    /// Waits until these boards are members, have each written, and have all writes. Returns
    /// `false` if that takes far too long.
    fn settle(&mut self, sockets: &[usize]) -> bool;
}

/// How often each case was reached.
pub type Reached = BTreeMap<&'static str, u32>;

/// Checks that some runs together have reached the cases that matter most.
///
/// # Panics
///
/// If one is missing.
pub fn assert_thorough(reached: &Reached) {
    let cases = [
        "erased",
        "replaced beside a dead board, with the power off",
        "old board switched on",
        "frames replayed",
        "driver busy",
        "bad page reported",
        "stopped by its flash",
        "reverted",
    ];
    let missing = cases.iter().find(|case| !reached.contains_key(*case));
    assert_eq!(missing, None, "{reached:#?}");
}

/// Services a site of `boards` boards, three or five, and prints each step.
///
/// # Panics
///
/// If an invariant is broken.
pub fn service<const WRITE: usize, const PAGE: usize>(
    site: &mut impl Site<WRITE, PAGE>,
    boards: usize,
    reached: &mut Reached,
) {
    let mut technician = Technician {
        site,
        boards: Vec::new(),
        shelf: Vec::new(),
        serials: 0,
        reached,
    };
    for socket in 0..boards {
        let board = technician.blank(Firmware::Old);
        technician.boards.push(board);
        technician.restart(socket);
    }
    technician.settle();
    for _ in 0..VISITS {
        technician.visit();
    }
    technician.repair();
    (0..boards).for_each(|socket| technician.restart(socket));
    technician.settle();
}

struct Technician<'a, S, const WRITE: usize, const PAGE: usize> {
    site: &'a mut S,
    boards: Vec<Board<WRITE, PAGE>>,
    /// Replaced boards, with the sockets that they had.
    shelf: Vec<(usize, Board<WRITE, PAGE>)>,
    serials: usize,
    reached: &'a mut Reached,
}

impl<S: Site<WRITE, PAGE>, const WRITE: usize, const PAGE: usize> Technician<'_, S, WRITE, PAGE> {
    fn visit(&mut self) {
        let socket = self.site.random(self.boards.len());
        match self.site.random(16) {
            0..3 => self.replace(socket),
            3..5 => self.switch_old_board_on(),
            5..8 => self.wear(socket),
            8..11 => self.change_firmware(),
            11 => {
                self.note("left dead", socket);
                self.switch_off(socket);
            }
            12 => {
                self.settle();
                self.site.break_link_one_way(socket);
            }
            _ => self.disturb(socket),
        }
        self.wait(60);
    }

    /// Injects a fault that may occur at any time, even in the middle of other work.
    fn disturb(&mut self, socket: usize) {
        match self.site.random(4) {
            0 => {
                self.note("reset", socket);
                self.restart(socket);
            }
            1 => self.cut_site_power(),
            _ => {
                self.note("frames replayed", socket);
                self.site.replay(socket);
            }
        }
    }

    fn replace(&mut self, socket: usize) {
        let failing = self.sockets(|board| board.is_failing);
        let socket = failing.first().copied().unwrap_or(socket);
        let old = self.boards[socket].clone();
        self.switch_off(socket);
        // Erasing deletes the list of bad pages, so only a healthy board is reused.
        if old.worn_pages == 0 && !old.is_failing && self.site.random(3) == 0 {
            self.note("erased", socket);
        } else {
            self.note("replaced", socket);
            self.shelf
                .extend((!old.is_failing).then(|| (socket, old.clone())));
        }
        // The others may find that they are all updated, between the removal and the admission.
        let is_last = self.sockets(|board| board.firmware != Firmware::New) == [socket];
        self.boards[socket] = self.blank(if is_last { Firmware::New } else { old.firmware });
        let other = self.site.random(self.boards.len());
        self.switch_off(other);
        self.restore_majority(Some(socket));
        let has_dead = self.sockets(|board| !board.is_on).len() > 1;
        if self.site.random(2) == 0 {
            self.cut_site_power();
            if has_dead {
                self.note("replaced beside a dead board, with the power off", socket);
            }
        }
        self.restart(socket);
        while self.site.random(2) == 0 {
            self.wait(20);
            self.disturb(socket);
        }
        self.settle();
    }

    fn switch_old_board_on(&mut self) {
        if self.shelf.is_empty() {
            return;
        }
        let (socket, old) = self.shelf[self.site.random(self.shelf.len())].clone();
        if self.boards[socket].is_failing {
            return;
        }
        if !self.boards[socket].is_on || self.site.random(2) == 0 {
            self.restart(socket);
        }
        self.settle();
        self.note("old board switched on", socket);
        Self::start(self.site, socket + SOCKETS, &old);
        while S::HAS_MEMBERSHIP && self.site.random(2) == 0 {
            self.wait(20);
            self.disturb(socket);
        }
        let stop = (0..300).find_map(|_| {
            self.wait(20);
            self.site.stop(socket + SOCKETS)
        });
        let is_refused = matches!(stop, Some(Stop::Duplicate(_)));
        assert!(is_refused, "the old board ends with {stop:?}");
        self.site.switch_off(socket + SOCKETS);
        self.settle();
    }

    fn wear(&mut self, socket: usize) {
        let may_fail = self.sockets(|board| board.is_failing).len() < self.boards.len() / 2;
        let (choice, operations) = (self.site.random(8), 1 + self.site.random(16));
        let at = self.site.random((S::PAGES + SPARE_PAGES) * PAGE);
        let mask = 1 << self.site.random(8);
        let board = &mut self.boards[socket];
        let has_noticed = self.site.bad_pages(socket) as usize == board.worn_pages;
        let mut cells = board.chip.cells();
        let case = match choice {
            0..3 if board.worn_pages < SPARE_PAGES && has_noticed => {
                board.worn_pages += 1;
                match choice {
                    0 => cells.dead_pages.push(at / PAGE),
                    1 => cells.defects.push((at, mask, Defect::StaysOne)),
                    _ => cells.defects.push((at, mask, Defect::StaysZero)),
                }
                "page worn"
            }
            3 if may_fail => {
                board.is_failing = true;
                cells.defects.push((at, mask, Defect::Unstable));
                "unstable bit"
            }
            4 if may_fail => {
                board.is_failing = true;
                cells.ignored = 0..usize::MAX;
                "all writes ignored"
            }
            5 if !board.is_failing => {
                cells.ignored = 0..1 + operations % 2;
                "some writes ignored"
            }
            _ => {
                cells.refused = 0..operations;
                "driver busy"
            }
        };
        drop(cells);
        self.note(case, socket);
    }

    fn change_firmware(&mut self) {
        for _ in 0..self.boards.len() {
            let socket = self.site.random(self.boards.len());
            let (firmware, case) = match self.boards[socket].firmware {
                Firmware::Old => (Firmware::OnTrial, "updated"),
                Firmware::OnTrial if self.site.random(2) == 0 => (Firmware::Old, "reverted"),
                Firmware::OnTrial => (Firmware::New, "update confirmed"),
                Firmware::New => continue,
            };
            self.note(case, socket);
            self.boards[socket].firmware = firmware;
            self.restart(socket);
            if self
                .sockets(|board| board.firmware != Firmware::New)
                .is_empty()
            {
                self.note("all updated", socket);
            }
            self.wait(20);
        }
    }

    fn repair(&mut self) {
        while let [socket, ..] = self.sockets(|board| board.is_failing)[..] {
            self.replace(socket);
        }
    }

    /// Switches healthy boards on until a majority runs, not counting `except`.
    fn restore_majority(&mut self, except: Option<usize>) {
        let mut healthy = self.sockets(|board| !board.is_failing);
        healthy.retain(|socket| Some(*socket) != except);
        healthy.sort_by_key(|socket| !self.boards[*socket].is_on);
        for socket in &healthy[..=self.boards.len() / 2] {
            if !self.boards[*socket].is_on {
                self.restart(*socket);
            }
        }
    }

    fn settle(&mut self) {
        self.restore_majority(None);
        let sockets = self.sockets(|board| board.is_on && !board.is_failing);
        let has_settled = self.site.settle(&sockets);
        self.check();
        assert!(has_settled, "no progress at the boards {sockets:?}");
    }

    fn wait(&mut self, ticks_max: usize) {
        let ticks = self.site.random(ticks_max);
        self.site.run(ticks as u64);
        self.check();
    }

    fn check(&mut self) {
        for socket in self.sockets(|board| board.is_on) {
            let (board, bad_pages) = (&self.boards[socket], self.site.bad_pages(socket));
            match self.site.stop(socket) {
                Some(Stop::Flash(_)) if board.is_failing => {
                    self.note("stopped by its flash", socket);
                    self.switch_off(socket);
                }
                Some(stop) => panic!("board {socket} has stopped: {stop:?}"),
                None if board.is_failing || bad_pages == 0 => {}
                None => {
                    let is_true = bad_pages as usize <= board.worn_pages;
                    assert!(is_true, "board {socket} reports a sound page as bad");
                    let case = match bad_pages {
                        1 => "bad page reported",
                        _ => "two bad pages reported",
                    };
                    *self.reached.entry(case).or_default() += 1;
                }
            }
        }
    }

    fn cut_site_power(&mut self) {
        let running = self.sockets(|board| board.is_on);
        self.note("site without power", running.len());
        running.iter().for_each(|socket| self.switch_off(*socket));
        self.site.run(1);
        running.iter().for_each(|socket| self.restart(*socket));
    }

    fn switch_off(&mut self, socket: usize) {
        self.site.switch_off(socket);
        self.boards[socket].is_on = false;
    }

    fn restart(&mut self, socket: usize) {
        self.site.switch_off(socket);
        self.boards[socket].is_on = true;
        Self::start(self.site, socket, &self.boards[socket]);
    }

    fn start(site: &mut S, socket: usize, board: &Board<WRITE, PAGE>) {
        println!(
            "  starts in socket {socket}: {}, {:?}",
            board.serial, board.firmware
        );
        // A reset ends whatever has kept the driver busy.
        board.chip.cells().refused = 0..0;
        site.switch_on(socket, board);
    }

    fn blank(&mut self, firmware: Firmware) -> Board<WRITE, PAGE> {
        self.serials += 1;
        Board {
            chip: Chip::new(Kind::Ecc, S::PAGES + SPARE_PAGES),
            firmware,
            serial: self.serials - 1,
            is_on: false,
            worn_pages: 0,
            is_failing: false,
        }
    }

    fn sockets(&self, is_wanted: impl Fn(&Board<WRITE, PAGE>) -> bool) -> Vec<usize> {
        let all = 0..self.boards.len();
        all.filter(|it| is_wanted(&self.boards[*it])).collect()
    }

    fn note(&mut self, case: &'static str, number: usize) {
        println!("{case}: {number}");
        *self.reached.entry(case).or_default() += 1;
    }
}
