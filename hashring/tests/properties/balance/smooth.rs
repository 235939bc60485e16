//! `SmoothRoundRobin` against the textbook algorithm, which does not handle changing weights.

use std::time::Duration;

use hashring::Weighted;
use hashring::balance::{Caution, SmoothRoundRobin};
use proptest::prelude::*;

use super::{Balance, balance, count, millis, picks};

fn smooth(weights: &[u32]) -> Balance<SmoothRoundRobin> {
    balance(SmoothRoundRobin::default(), Caution::NONE, weights)
}

/// Adds each weight, takes the highest, subtracts the sum.
struct Textbook {
    weights: Vec<i64>,
    credit: Vec<i64>,
}

impl Textbook {
    fn new(weights: &[u32]) -> Self {
        Self {
            weights: weights.iter().map(|weight| i64::from(*weight)).collect(),
            credit: vec![0; weights.len()],
        }
    }

    fn pick(&mut self) -> u8 {
        for (credit, weight) in self.credit.iter_mut().zip(&self.weights) {
            *credit += weight;
        }
        let most = *self.credit.iter().max().expect("there are nodes");
        let first = self
            .credit
            .iter()
            .position(|credit| *credit == most)
            .expect("it is there");
        self.credit[first] -= self.weights.iter().sum::<i64>();
        first as u8
    }
}

fn run_max(picks: &[u8]) -> usize {
    picks
        .chunk_by(|a, b| a == b)
        .map(<[u8]>::len)
        .max()
        .unwrap_or(0)
}

fn credit(balance: &Balance<SmoothRoundRobin>) -> i64 {
    balance.nodes().iter().map(|node| node.note).sum()
}

#[test]
fn weights_of_five_one_and_one_are_spread() {
    assert_eq!(
        picks(&mut smooth(&[5, 1, 1]), Duration::ZERO, 7),
        [0, 0, 1, 0, 2, 0, 0]
    );
}

/// Without rescaling, credit earned with weights of 1,000 becomes a burst of 1,000 picks with
/// weights of 1.
#[test]
fn weights_change_in_mid_cycle_without_burst() {
    let mut balance = smooth(&[1000, 1000]);
    let mut textbook = Textbook::new(&[1000, 1000]);
    assert_eq!(picks(&mut balance, Duration::ZERO, 1), [textbook.pick()]);
    for node in [0, 1] {
        balance.set_weight(node, 1).expect("it is there");
    }
    textbook.weights = vec![1, 1];
    let burst: Vec<u8> = (0..2000).map(|_| textbook.pick()).collect();
    assert!(run_max(&burst) >= 999, "the textbook algorithm bursts");
    assert!(run_max(&picks(&mut balance, Duration::ZERO, 2000)) <= 2);
}

#[test]
fn slow_start_raises_the_share_step_by_step() {
    let caution = Caution {
        slow_start_time: millis(1000),
        ..Caution::NONE
    };
    let mut balance = balance(SmoothRoundRobin::default(), caution, &[1]);
    let mut now = millis(5000);
    balance.insert(1, now).expect("another");
    let mut shares = Vec::new();
    for _ in 0..12 {
        shares.push(count(&picks(&mut balance, now, 1000), 1));
        now += millis(100);
    }
    assert!(shares.is_sorted(), "{shares:?}");
    assert!((85..=100).contains(&shares[0]), "{shares:?}");
    assert!(
        (325..=340).contains(&shares[5]),
        "half the weight is a third: {shares:?}"
    );
    assert_eq!(shares[11], 500);
}

proptest! {
    #[test]
    fn picks_are_those_of_the_textbook(weights in prop::collection::vec(1u32..50, 1..12)) {
        let mut textbook = Textbook::new(&weights);
        let expected: Vec<u8> = (0..500).map(|_| textbook.pick()).collect();
        prop_assert_eq!(picks(&mut smooth(&weights), Duration::ZERO, 500), expected);
    }

    #[test]
    fn every_window_has_exactly_the_weights(weights in prop::collection::vec(1u32..20, 1..8)) {
        let sum = weights.iter().sum::<u32>() as usize;
        let picks = picks(&mut smooth(&weights), Duration::ZERO, 3 * sum);
        for window in picks.windows(sum) {
            for (node, weight) in (0..).zip(&weights) {
                prop_assert_eq!(count(window, node), *weight as usize);
            }
        }
    }

    /// After any changes, the credits sum to 0, and the next picks follow the weights to within two
    /// or three requests.
    #[test]
    fn shares_are_right_after_any_changes(
        weights in prop::collection::vec(1u32..1000, 2..8),
        changes in prop::collection::vec((0u8..8, 0u32..1000, 0usize..50), 0..30),
    ) {
        let mut balance = smooth(&weights);
        for (node, weight, count) in changes {
            picks(&mut balance, Duration::ZERO, 1 + count);
            prop_assert_eq!(credit(&balance), 0);
            // A weight below 300 stands for a removal.
            let is_last = balance.nodes().len() == 1;
            let _ = match weight {
                0..300 if !is_last => balance.remove(node),
                _ => balance
                    .insert(Weighted::new(node, weight.max(1)), Duration::ZERO)
                    .or_else(|_| balance.set_weight(node, weight.max(1))),
            };
        }
        let picks = picks(&mut balance, Duration::ZERO, 300);
        let sum: u32 = balance.nodes().iter().map(|node| node.weight()).sum();
        for node in balance.nodes() {
            let fair = 300.0 * f64::from(node.weight()) / f64::from(sum);
            let got = count(&picks, node.id()) as f64;
            prop_assert!((got - fair).abs() < 3.0, "{:?} got {} for {}", node, got, fair);
        }
    }
}
