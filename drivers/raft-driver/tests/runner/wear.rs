//! The wear formula of docs/hardware.md, against the erases that simulated boards count.

use harness::flash_chips::{Chip, Kind};
use raft_driver::runner::{self, BlockingFlash, Resources, StateMachine};
use serde::{Deserialize, Serialize};

use super::sim::Sim;

const PAGE: &str = include_str!("../../../../docs/hardware.md");
const FORMULA: &str = "\
N = W / max(64, 3 C + 24)            commands between two snapshots
b = C + 80 + (S + 400) / N           bytes written for each command
E = (commands * b / B + starts * ceil(N * b / B)) / P
";

/// W, C, S, B and P of the formula.
#[derive(Clone, Copy, Debug)]
struct Sizes {
    window: usize,
    command: usize,
    state: usize,
    page: usize,
    pages: usize,
}

impl Sizes {
    fn erases(self, commands: usize, starts: usize) -> f64 {
        let between = self.window as f64 / (3 * self.command + 24).max(64) as f64;
        let bytes = (self.command + 80) as f64 + (self.state + 400) as f64 / between;
        let pages = bytes / self.page as f64;
        (commands as f64 * pages + starts as f64 * (between * pages).ceil()) / self.pages as f64
    }
}

/// A state whose length is set by each command. Commands also carry padding.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Blob(pub(super) Vec<u8>);

impl StateMachine for Blob {
    type Command = (usize, Vec<u8>);
    type Answer = ();
    fn apply(&mut self, (len, _): Self::Command) {
        self.0.resize(len, 7);
    }
}

/// Commands come one at a time, which wears the most.
fn check<const WORD: usize, const BYTES: usize, const WINDOW: usize>(
    pages: usize,
    command: usize,
    state: usize,
) {
    const COMMANDS: usize = 500;
    const STARTS: usize = 16;
    let sizes = Sizes {
        window: WINDOW,
        command,
        state,
        page: BYTES,
        pages,
    };
    let mut sim = Sim::new(1);
    let chips = [(); 3].map(|()| Chip::<1, WORD, BYTES>::new(Kind::Plain, pages));
    let start = |sim: &mut Sim, board: usize| {
        sim.cut_power(board);
        let resources = Box::leak(Box::new(Resources::<Blob, WINDOW>::new()));
        let flash = BlockingFlash(chips[board].clone(), 0..(pages * BYTES) as u32);
        let (settings, link) = (sim.settings(board), sim.hardware(board));
        let (node, mut runner) = runner::new(settings, flash, link.clone(), link, resources);
        sim.spawn(board, async move { panic!("{}", runner.run().await) });
        node
    };
    let compare = |board: usize, expected: f64| {
        let erases = std::mem::replace(&mut chips[board].cells().erases, vec![0; pages]);
        let mean = f64::from(erases.iter().sum::<u32>()) / pages as f64;
        let ratio = mean / expected;
        assert!((0.5..=1.5).contains(&ratio), "{sizes:?}: {ratio}");
        let is_even = erases.iter().all(|it| f64::from(*it) <= mean + 1.0);
        assert!(is_even, "{sizes:?}: {erases:?}");
    };

    let nodes = [0, 1, 2].map(|board| start(&mut sim, board));
    sim.run(5000);
    chips.iter().for_each(|chip| chip.cells().erases.fill(0));
    for node in nodes.into_iter().cycle().take(COMMANDS) {
        // Postcard adds two to four bytes of lengths.
        let command = (state, vec![1; command - 4]);
        sim.finish(async move { node.execute(&command).await.unwrap() });
        sim.run(10);
    }
    (0..3).for_each(|board| compare(board, sizes.erases(COMMANDS, 0)));
    for _ in 0..STARTS {
        start(&mut sim, 1);
        sim.run(200);
    }
    compare(1, sizes.erases(0, STARTS));
}

#[slow]
#[test]
fn erases_are_within_half_of_the_formula() {
    assert!(PAGE.contains(FORMULA));
    check::<4, 4096, 2048>(8, 4, 1);
    check::<8, 2048, 2048>(16, 16, 500);
    check::<4, 4096, 2048>(2, 160, 100);
    check::<4, 4096, 1024>(8, 160, 500);
    check::<4, 4096, 8192>(8, 64, 100);
}

#[test]
fn example_of_the_page_follows_from_the_formula() {
    let sizes = Sizes {
        window: 2048,
        command: 16,
        state: 100,
        page: 4096,
        pages: 8,
    };
    let commands = 10_000.0 / (1.5 * sizes.erases(1, 0));
    let (millions, years) = (commands / 1e6, commands / (365.0 * 24.0 * 60.0));
    let days = commands / (24.0 * 3600.0);
    let text = format!(
        "{millions:.1} million commands: {years:.1} years at one a minute, but {days:.0} days at one a second"
    );
    assert!(PAGE.replace('\n', " ").contains(&text), "{text}");
}
