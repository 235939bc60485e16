//! The second shard of the column `kv-shard`. All data of the group under test moves to it and back,
//! before and after each mishap.

use anyhow::{Context as _, Result, ensure};

use super::{Program, redis};
use crate::cell::Cell;
use crate::node::{Contact, Entry, Node};

/// The only node of shard 2.
pub(super) fn plan_second(member: &Node) -> Result<Node> {
    let name = format!("shard-of-{}", member.name());
    let directory = member.directory.with_file_name(name);
    Ok(Node::new(Contact::new(1)?, Entry::Alone, &directory))
}

/// Makes the group of `member` shard 1, and starts shard 2, which has one node.
pub(super) fn add_second(cell: &Cell, kv: &dyn Program, member: &Node) -> Result<Node> {
    let mut second = plan_second(member)?;
    // The first node has the same id and host, so its certificate serves both.
    second.identity.clone_from(&member.identity);
    mishaps::tls::expect_like(second.contact.client, member.contact.client);
    let output = kv.prepare(&second)?.context("kv has `init`")?.output()?;
    ensure!(output.status.success(), "{output:?}");
    kv.start(&second)?;
    call(cell, member, &["SHARD", "CREATE"])?;
    cell.until_true("the group is a shard", || {
        Ok(!status(cell, member, "cluster")?.is_empty())
    })?;
    let (cluster, node) = (
        status(cell, member, "cluster")?,
        status(cell, member, "node")?,
    );
    call(cell, &second, &["SHARD", "JOIN", &cluster, &node])?;
    Ok(second)
}

pub(super) fn move_there_and_back(cell: &Cell, member: &Node, second: &Node) -> Result<()> {
    let slot = call(cell, second, &["CLUSTER", "KEYSLOT", redis::TAG])?;
    let slot = slot.trim_start_matches(':');
    for (source, target, held_by_second) in [(member, "2", slot), (second, "1", "")] {
        cell.until(&format!("the data has moved to shard {target}"), || {
            if status(cell, second, "slots")? == held_by_second {
                let is_over = status(cell, second, "move")?.is_empty().then_some(());
                return Ok(is_over.context("the move has not ended").into());
            }
            // Its answer may be lost, and a repetition is refused once the slot has gone.
            let answer = redis::call(source.contact.client, &["SHARD", "MOVE", target, slot, "0"]);
            let trouble = status(cell, source, "trouble")?;
            Ok(Err(anyhow::anyhow!("{answer:?} {trouble}")).into())
        })?;
    }
    Ok(())
}

fn call(cell: &Cell, node: &Node, request: &[&str]) -> Result<String> {
    let what = format!("{} answers {request:?}", node.name());
    cell.until(&what, || {
        Ok(redis::call(node.contact.client, request).into())
    })
}

/// A field of `SHARD STATUS`.
fn status(cell: &Cell, node: &Node, name: &str) -> Result<String> {
    let status = call(cell, node, &["SHARD", "STATUS"])?;
    let mut fields = status.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = fields
        .find(|it| it.0 == name)
        .with_context(|| format!("no {name} in {status}"))?;
    Ok(value.to_owned())
}
