//! Egalitarian Paxos.

mod calls;
mod driver;
mod formats;
mod group;
mod histories;
mod idle_traffic;
mod machine;
mod oracle;
mod pace;
mod rounds;
mod simulation;

/// `EPAXOS_SCALE=100` makes the random tests a hundred times as long.
fn scaled(count: u64) -> u64 {
    count * setting("EPAXOS_SCALE").unwrap_or(1)
}

/// The shapes for random tests. `EPAXOS_MEMBERS=5` keeps those with five members.
fn shapes() -> Vec<(usize, u64)> {
    let mut shapes = vec![(3, 1), (3, 4), (5, 1), (5, 4), (7, 2)];
    let members = setting("EPAXOS_MEMBERS");
    shapes.retain(|shape| members.is_none_or(|members| shape.0 as u64 == members));
    shapes
}

fn setting(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().expect("a number"))
}
