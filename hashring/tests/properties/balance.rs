//! Load balancing: request counts against naive models, and all policies in one simulation.

mod health;
mod latency;
mod load;
mod membership;
mod policy;
mod simulation;
mod smooth;
mod table;

use std::time::Duration;

use hashring::balance::{Balancer, Caution, Outcome, Policy, Request};
use hashring::{Identifier, Key, Placement, Weighted, basis, hash};

/// A balancer with room for the nodes of any test here.
type Balance<P> = Balancer<u8, P, 32>;

const KEY: Key = Key::at(0);

fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A balancer whose nodes are numbered from 0 and have these weights.
fn balance<P: Policy<u8>>(policy: P, caution: Caution, weights: &[u32]) -> Balance<P> {
    let mut balance = Balancer::new(policy, caution);
    for (node, weight) in (0..).zip(weights) {
        balance
            .insert(Weighted::new(node, *weight), Duration::ZERO)
            .expect("another node with a weight");
    }
    balance
}

fn pick<P: Policy<u8>>(balance: &mut Balance<P>, now: Duration) -> Request<u8> {
    balance.pick(now, KEY).expect("a node is open")
}

/// The nodes of requests that are answered as soon as they are sent.
fn picks<P: Policy<u8>>(balance: &mut Balance<P>, now: Duration, count: usize) -> Vec<u8> {
    let one = |_| {
        let request = pick(balance, now);
        let node = request.node();
        balance.end(request, now, Outcome::Answered);
        node
    };
    (0..count).map(one).collect()
}

fn count(picks: &[u8], node: u8) -> usize {
    picks.iter().filter(|pick| **pick == node).count()
}

/// A naive rendezvous placement.
#[derive(Clone)]
struct Highest<I>(Vec<I>);

impl<I: Identifier> Highest<I> {
    fn ranked(&self, key: Key) -> Vec<I> {
        let mut nodes = self.0.clone();
        nodes.sort_by_key(|node| hash::mix64(key.hash() ^ hash::mix64((*node).into())));
        nodes
    }
}

impl<I: Identifier> Placement for Highest<I> {
    type Node = I;
    type Basis = basis::Members;

    fn owner(&self, key: Key) -> I {
        self.ranked(key)[0]
    }

    fn nodes(&self) -> impl Iterator<Item = I> {
        self.0.iter().copied()
    }

    fn offers(&self, key: Key) -> impl Iterator<Item = I> {
        self.ranked(key).into_iter()
    }
}
