//! Answers as Redis Sentinel does: the leader is the master, and every node is a Sentinel.
//!
//! redis-py asks for `MASTERS` and reads `flags` and `num-other-sentinels`. ioredis and go-redis
//! ask for the address and for `SENTINELS`, and subscribe to `+switch-master`. All three move on to
//! the next Sentinel if the master is null or `s_down`. node-redis asks again at any of several
//! events, which it subscribes to as patterns.
//!
//! `serve` calls `answer` for each `SENTINEL` command. The replies use Sentinel's terms: a follower
//! is a *slave*, and `s_down` (subjectively down) flags a node that this node considers
//! unavailable.

use resp::encode::Encoder;

use crate::io::slots::{Health, Node};
use crate::replicate::replica::Replica;
use crate::run::routing::live_leader;
use crate::state::command::Sentinel;

/// Answers a `SENTINEL` command. `name` is the master name by which clients know this group.
pub(super) fn answer(
    question: &Sentinel<'_>,
    name: &str,
    engine: &dyn Replica,
    encoder: &mut Encoder<'_>,
) {
    let topology = engine.topology();
    let facts = engine.raft_facts();
    let leader = live_leader(engine).and_then(|id| topology.find(id));
    // Without a live leader, some member is still named as the master, and flagged as down.
    let master = leader.or_else(|| topology.owner());

    // Writes the fields of one node. `more` are specific to its role, and begin with `name`.
    let describe = |encoder: &mut Encoder<'_>, node: &Node, role: &str, more: &[(&str, String)]| {
        let is_down = match role {
            "master" => leader.is_none(),
            "slave" if node.health != Health::Online => true,
            _ if node.health == Health::Failed => true,
            _ => facts
                .peers
                .iter()
                .any(|peer| peer.id == node.id && !peer.is_connected),
        };
        let health = if is_down { ",s_down,disconnected" } else { "" };
        let common = [
            ("ip", node.host.clone()),
            ("port", node.port.to_string()),
            ("runid", topology.name(node.id)),
            ("flags", format!("{role}{health}")),
        ];
        // The first five fields keep the order of Redis, for programs that index the list.
        let (name, more) = more.split_at(1);
        encoder.map(1 + common.len() + more.len());
        for (field, value) in name.iter().chain(&common).chain(more) {
            encoder.bulk(field.as_bytes());
            encoder.bulk(value.as_bytes());
        }
    };

    let others = |id| topology.nodes.iter().filter(move |node| node.id != id);
    match (*question, master) {
        (Sentinel::MyId, _) => encoder.bulk(topology.name(topology.own_id).as_bytes()),
        (Sentinel::Address(asked), _) => match leader.filter(|_| asked == name.as_bytes()) {
            Some(node) => {
                encoder.array(2);
                encoder.bulk(node.host.as_bytes());
                encoder.bulk(node.port.to_string().as_bytes());
            }
            None => encoder.null_array(),
        },
        (Sentinel::Master(asked) | Sentinel::Replicas(asked) | Sentinel::Sentinels(asked), _)
            if asked != name.as_bytes() =>
        {
            encoder.error("ERR No such master with that name");
        }
        (Sentinel::Master(_), None) => encoder.error("LOADING this node knows no members yet"),
        (Sentinel::Masters | Sentinel::Replicas(_), None) => encoder.array(0),
        (Sentinel::Masters | Sentinel::Master(_), Some(master)) => {
            if *question == Sentinel::Masters {
                encoder.array(1);
            }
            let voters = facts.peers.iter().filter(|peer| peer.is_voter).count();
            let quorum = (voters + usize::from(facts.is_voter)) / 2 + 1;
            let count = others(master.id).count().to_string();
            let fields = [
                ("name", name.to_owned()),
                ("role-reported", "master".to_owned()),
                ("config-epoch", topology.term.to_string()),
                ("num-slaves", count.clone()),
                ("num-other-sentinels", count),
                ("quorum", quorum.to_string()),
            ];
            describe(encoder, master, "master", &fields);
        }
        (Sentinel::Replicas(_), Some(master)) => {
            encoder.array(others(master.id).count());
            for node in others(master.id) {
                let fields = [
                    ("name", format!("{}:{}", node.host, node.port)),
                    ("role-reported", "slave".to_owned()),
                    ("master-link-status", leader.map_or("err", |_| "ok").into()),
                    ("master-host", master.host.clone()),
                    ("master-port", master.port.to_string()),
                ];
                describe(encoder, node, "slave", &fields);
            }
        }
        (Sentinel::Sentinels(_), _) => {
            encoder.array(others(topology.own_id).count());
            for node in others(topology.own_id) {
                describe(
                    encoder,
                    node,
                    "sentinel",
                    &[("name", topology.name(node.id))],
                );
            }
        }
    }
}
