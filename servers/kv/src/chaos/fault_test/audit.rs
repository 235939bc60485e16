//! The invariants of a sharded cluster whose faults have ended, checked against the reports of all
//! nodes.
//!
//! `kv storm --shards` runs [`audit`] after each round of faults. The module
//! [`shards`](super::shards) lists all invariants, including those that the clients check.

use core::net::SocketAddr;
use core::time::Duration;

use anyhow::{Context, bail, ensure};
use loopback::Wait;

use crate::admin::cluster::backup::check_partition;
use crate::admin::cluster::slots::SlotSet;
use crate::admin::cluster::status::Status;
use crate::io::client::Connection;

/// How long moves may take to end, and views to agree, once the faults have ended.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The state that one node reports.
#[derive(Debug)]
struct Node {
    address: SocketAddr,
    status: Status,
    /// The slots in which the node has keys.
    filled: SlotSet,
    /// For each sample key, where the node redirects a read, or `None` if it serves the read.
    redirects: Vec<Option<SocketAddr>>,
}

/// Waits until all moves have ended, each slot has one owner, all nodes agree on the owners, and
/// every node serves each of `keys` or redirects to a node that does. Then checks that no node
/// holds keys of another shard's slots.
///
/// # Errors
/// An invariant is violated, or a node cannot be queried. The message says which.
pub async fn audit(addresses: &[SocketAddr], keys: &[String]) -> anyhow::Result<()> {
    let converged = async || {
        let nodes = observe(addresses, keys).await?;
        check_converged(&nodes).map(|()| nodes)
    };
    // Convergence takes time, but stray keys in a converged cluster are a failure at once.
    check_keys(&Wait::new(TIMEOUT, POLL_INTERVAL).retry(converged).await?)
}

/// Queries every node once.
async fn observe(addresses: &[SocketAddr], keys: &[String]) -> anyhow::Result<Vec<Node>> {
    let mut nodes = Vec::new();
    for &address in addresses {
        let connection = &mut Connection::open(address).await?;

        // Read the keys before the status, because a leader that has answered a read is up to date.
        let mut redirects = Vec::new();
        for key in keys {
            let reply = connection.ask(&["EXISTS", key]).await?;
            redirects.push(match Vec::from_iter(reply.split(' '))[..] {
                ["-MOVED", _, address] => Some(address.parse()?),
                [":0" | ":1"] => None,
                _ => bail!("{address} answers {reply} for {key}"),
            });
        }

        // `SHARD SIZES` lists the slots that hold keys. They can be compared with the owned slots
        // only if those did not change meanwhile, so read the status before and after.
        let status: Status = connection.ask(&["SHARD", "STATUS"]).await?.parse()?;
        let sizes = connection.ask(&["SHARD", "SIZES"]).await?;
        let after: Status = connection.ask(&["SHARD", "STATUS"]).await?.parse()?;
        ensure!(status.slots == after.slots, "slots still move at {address}");

        // The reply has three numbers for each slot with keys. The first is the slot.
        let filled = sizes
            .lines()
            .step_by(3)
            .map(|slot| slot.trim_start_matches(':').parse::<u16>());
        let filled = filled
            .collect::<Result<_, _>>()
            .with_context(|| sizes.clone())?;
        nodes.push(Node {
            address,
            status,
            filled,
            redirects,
        });
    }
    Ok(nodes)
}

/// Checks the invariants that hold only once moves have ended and their results have spread.
fn check_converged(nodes: &[Node]) -> anyhow::Result<()> {
    for Node {
        address, status, ..
    } in nodes
    {
        ensure!(
            status.is_idle() && status.arriving == 0,
            "a move does not end at {address}: {}",
            status.activity()
        );
    }

    // Each slot has exactly one owner.
    let leaders = nodes.iter().filter(|node| node.status.leads);
    check_partition(leaders.map(|node| &node.status.slots))?;

    // Every node knows the slots of every shard as that shard's own nodes report them.
    for node in nodes {
        for other in nodes {
            let hint = other
                .status
                .identity
                .and_then(|(_, number)| node.status.shards.get(&number));
            let here = node.address;
            let there = other.address;
            let slots = &other.status.slots;
            ensure!(
                hint.is_some_and(|hint| hint.slots == *slots),
                "views disagree: {there} has {slots}, but {here} believes {hint:?}"
            );
        }
    }

    // One redirect is enough to reach a node that serves the key.
    for node in nodes {
        for (key_index, next) in node.redirects.iter().enumerate() {
            let serves =
                |other: &Node| Some(other.address) == *next && other.redirects[key_index].is_none();
            ensure!(
                next.is_none() || nodes.iter().any(serves),
                "{} redirects to {next:?}, which does not serve the key",
                node.address
            );
        }
    }
    Ok(())
}

/// Checks that no node holds keys of slots that its shard does not own.
fn check_keys(nodes: &[Node]) -> anyhow::Result<()> {
    for Node {
        address,
        status,
        filled,
        ..
    } in nodes
    {
        let stray: SlotSet = filled
            .iter()
            .filter(|slot| !status.slots.contains(*slot))
            .collect();
        ensure!(
            stray.is_empty(),
            "{address} holds keys of slots that its shard does not own: {stray}"
        );
    }
    Ok(())
}

#[test]
fn each_planted_violation_is_named() {
    fn node(shard: u16, slots: &str, redirect: Option<u16>) -> Node {
        let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let status = format!(
            "cluster:a\nleads:1\nshard:{shard}\nslots:{slots}\nshard_1:leader= members= slots=0-9\n\
             shard_2:leader= members= slots=10-16383"
        );
        Node {
            address: address(shard),
            status: status.parse().unwrap(),
            filled: slots.parse().unwrap(),
            redirects: vec![redirect.map(address)],
        }
    }
    let check = |plant: fn(&mut Node)| {
        let mut nodes = [node(1, "0-9", None), node(2, "10-16383", Some(1))];
        plant(&mut nodes[0]);
        format!(
            "{:?}",
            check_converged(&nodes).and_then(|()| check_keys(&nodes))
        )
    };
    assert_eq!(check(|_| ()), "Ok(())");
    assert!(check(|first| *first = node(1, "0-10", None)).contains("slot 10 has 2 owners"));
    assert!(check(|first| *first = node(1, "0-8", None)).contains("slot 9 has 0 owners"));
    assert!(check(|first| *first = node(1, "0-9", Some(2))).contains("does not serve"));
    assert!(check(|first| first.status.arriving = 1).contains("does not end"));
    assert!(check(|first| drop(first.status.shards.remove(&2))).contains("views disagree"));
    assert!(check(|first| first.filled = "10".parse().unwrap()).contains("does not own: 10"));
}
