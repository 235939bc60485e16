//! How a group recovers from a leader crash and from cut links.

use anyhow::{Result, bail, ensure};

use super::group::{Group, Setting};
use super::network::Links;

/// Longer than anything takes that ends at all, in microseconds.
const LIMIT: u64 = 60_000_000;

/// How many rounds a group is left alone before something happens to it.
const SETTLING: u64 = 12;

/// What the crash of a leader costs. Times are microseconds.
#[derive(Debug)]
pub(super) struct Recovery {
    /// From the crash to the next decision.
    pub(super) decision: u64,
    /// Sent until then, by all nodes together.
    pub(super) messages: u64,
    /// From the restart of the old leader until it knows every decision.
    pub(super) back: u64,
}

/// The leader of a group crashes, and comes back when the others have gone on.
///
/// # Errors
///
/// It takes for ever.
pub(super) fn recover(setting: Setting, seed: u64) -> Result<Recovery> {
    let mut group = Group::new(setting, seed);
    // Somewhere in a round.
    let settled = setting.patience * SETTLING + seed * 7919 % setting.patience;
    while group.network.now() < settled {
        group.step();
    }
    let old = decide(&mut group)?;
    let (crash, sent) = (group.network.now(), group.network.sent);
    group.crash(old);
    let new = decide(&mut group)?;
    let restart = group.network.now();
    let messages = group.network.sent - sent;
    group.start(old);
    while group.chosen(old) < group.chosen(new) {
        group.step();
        let took = group.network.now() - restart;
        ensure!(took < LIMIT, "seed {seed}: the old leader never catches up");
    }
    Ok(Recovery {
        decision: restart - crash,
        messages,
        back: group.network.now() - restart,
    })
}

/// Proposes at the current leader until a value is decided. Returns that leader.
fn decide(group: &mut Group) -> Result<usize> {
    let limit = group.network.now() + LIMIT;
    let mut proposed = None;
    while group.network.now() < limit {
        if let Some(leader) = group.leader() {
            match proposed {
                Some((proposer, slot)) if proposer == leader => {
                    if group.chosen(leader) > slot {
                        return Ok(leader);
                    }
                }
                _ => proposed = group.propose(leader).map(|slot| (leader, slot)),
            }
        }
        group.step();
    }
    bail!("nothing is decided any more")
}

/// A way to find a leader.
pub(crate) trait Election {
    /// A group that has just been started.
    fn new(setting: Setting, seed: u64) -> Self;
    /// Lets the next thing happen, and says what time it is then.
    fn step(&mut self) -> u64;
    fn cut(&mut self, links: Links);
    fn leads(&self, at: usize) -> bool;
}

/// Cuts links, leaving those that `links` returns for the leader. Returns the times of the
/// elections in the next `span` microseconds.
///
/// # Errors
///
/// No leader is elected before the cut.
pub(super) fn changes<E: Election>(
    setting: Setting,
    seed: u64,
    links: impl Fn(usize) -> Links,
    span: u64,
) -> Result<Vec<u64>> {
    let mut election = E::new(setting, seed);
    let cut = setting.patience * SETTLING;
    while election.step() < cut {}
    let leaders = |election: &E| -> Vec<bool> {
        let nodes = 0..setting.nodes;
        nodes.map(|at| election.leads(at)).collect()
    };
    let mut before = leaders(&election);
    let Some(leader) = before.iter().position(|leads| *leads) else {
        bail!("seed {seed}: no leader on a fully connected network");
    };
    election.cut(links(leader));
    let mut times = Vec::new();
    loop {
        let now = election.step();
        if now > cut + span {
            return Ok(times);
        }
        let after = leaders(&election);
        let is_new = before.iter().zip(&after).any(|(was, is)| !was && *is);
        if is_new {
            times.push(now - cut);
        }
        before = after;
    }
}
