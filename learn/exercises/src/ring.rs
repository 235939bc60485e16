//! The consistent hashing exercise: which node owns which key?

use crate::Verdict;

/// Assigns keys to nodes.
pub trait Ring {
    /// A ring of these nodes, whose ids are in any order.
    fn new(nodes: &[u64]) -> Self;

    /// The node that has this key.
    fn owner(&self, key: u64) -> u64;
}

const KEYS: u64 = 20_000;
/// More than its share of the keys, in hundredths, that a node may have.
const EXCESS_MAX: u64 = 25;

/// Places keys, lets a node join and another one leave, and counts.
///
/// # Errors
///
/// The first thing that is wrong.
pub fn check<R: Ring>() -> Verdict {
    let nodes: Vec<u64> = (1..=10).map(|node| node * 7).collect();
    let before = owners::<R>(&nodes);
    if let Some((key, node)) = (0..KEYS)
        .zip(&before)
        .find(|(_, node)| !nodes.contains(node))
    {
        return Err(format!(
            "Key {key} is at node {node}, which is none of {nodes:?}."
        ));
    }
    let reversed: Vec<u64> = nodes.iter().rev().copied().collect();
    if let Some((key, node, other)) = moved(&before, &owners::<R>(&reversed)).next() {
        return Err(format!(
            "Key {key} is at node {node} if the nodes are listed in one order, and at node {other} in another."
        ));
    }
    let joined = 1_000;
    let more: Vec<u64> = nodes.iter().copied().chain([joined]).collect();
    let after = owners::<R>(&more);
    needless(
        &before,
        &after,
        &format!("node {joined} joined"),
        |_, to| to == joined,
    )?;
    let left = nodes[3];
    let fewer: Vec<u64> = nodes.iter().copied().filter(|node| *node != left).collect();
    needless(
        &before,
        &owners::<R>(&fewer),
        &format!("node {left} left"),
        |from, _| from == left,
    )?;
    let share = KEYS / more.len() as u64;
    for node in &more {
        let count = after.iter().filter(|owner| *owner == node).count() as u64;
        if count.abs_diff(share) * 100 > share * EXCESS_MAX {
            return Err(format!(
                "Node {node} has {count} keys, and its share would be {share}: more than {EXCESS_MAX} % away from it."
            ));
        }
    }
    let moves = moved(&before, &after).count();
    Ok(format!(
        "Your ring is right: of {KEYS} keys only {moves} moved when a node joined {}, and all have about as many.",
        nodes.len()
    ))
}

/// The owner of each key.
fn owners<R: Ring>(nodes: &[u64]) -> Vec<u64> {
    let ring = R::new(nodes);
    (0..KEYS).map(|key| ring.owner(key)).collect()
}

/// Keys that have another owner, with both.
fn moved(before: &[u64], after: &[u64]) -> impl Iterator<Item = (usize, u64, u64)> {
    let all = (0..before.len()).map(|key| (key, before[key], after[key]));
    all.filter(|(_, from, to)| from != to)
}

fn needless(
    before: &[u64],
    after: &[u64],
    what: &str,
    is_needed: impl Fn(u64, u64) -> bool,
) -> Result<(), String> {
    let needless: Vec<_> = moved(before, after)
        .filter(|(_, from, to)| !is_needed(*from, *to))
        .collect();
    match needless.first() {
        None => Ok(()),
        Some((key, from, to)) => Err(format!(
            "Key {key} moved from node {from} to node {to}, although only {what}. So did {} of {KEYS} keys.",
            needless.len()
        )),
    }
}
