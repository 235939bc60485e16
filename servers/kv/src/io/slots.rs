//! The Redis Cluster topology that clients use to find the right node.
//!
//! Redis Cluster divides the keys into 16,384 slots, and spreads them over groups of a master and
//! its replicas. Here a group's leader is the master, and an unsharded group looks like a cluster
//! of one shard. So a client handles an election like a Redis failover: it follows `MOVED` and
//! reloads the slot map.
//!
//! A [`Topology`] describes one group, and a `Map` all shards. `replicate::gate` builds the map
//! from the node's state, and this module formats it as the replies to `CLUSTER SLOTS`, `SHARDS`,
//! `NODES` and `INFO`.

use std::collections::BTreeMap;

use crate::state::store::ALL_SLOTS;
use hashring::handoff::Slots;
use hashring::interop::redis::SLOTS;
use resp::encode::Encoder;

/// Whether clients should read from a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// Clients may read from the node.
    #[default]
    Online,
    /// The node has not caught up since it started, or is loading a snapshot.
    Loading,
    /// The node does not answer, or cannot store the entries that it receives.
    Failed,
}

/// A node as clients see it.
#[derive(Clone, Debug)]
pub struct Node {
    /// Its id in the group.
    pub id: u64,
    /// The host it serves clients at.
    pub host: String,
    /// The port it serves clients at.
    pub port: u16,
    /// Whether clients should read from it.
    pub health: Health,
}

/// The members of one group and its leader, as this node knows them.
#[derive(Clone, Debug, Default)]
pub struct Topology {
    /// The group's id.
    pub group: u64,
    /// The id of the node that has this view.
    pub own_id: u64,
    /// The leader, if one is known.
    pub leader: Option<u64>,
    /// The most recent leader that the node knows of.
    pub last_leader: Option<u64>,
    /// The leader's term.
    pub term: u64,
    /// Members in the order of their ids, without those whose address is not known yet.
    pub nodes: Vec<Node>,
}

impl Topology {
    /// The leader, if it and its address are known.
    fn master(&self) -> Option<&Node> {
        self.find(self.leader?)
    }

    pub(crate) fn find(&self, id: u64) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// The node that is reported as the owner of the group's slots: the leader, or else the last
    /// leader, or else the first node.
    ///
    /// An owner is reported even while there is no leader, because many clients cannot connect
    /// without one, although they could read from the other nodes.
    pub(crate) fn owner(&self) -> Option<&Node> {
        let last = || self.find(self.last_leader?);
        self.master().or_else(last).or_else(|| self.nodes.first())
    }

    /// All nodes with their Redis roles: first the owner of the slots, then the replicas.
    fn master_first(&self) -> impl Iterator<Item = (&Node, &'static str)> {
        let owner = self.owner();
        let replicas = self.nodes.iter();
        let replicas = replicas.filter(move |node| Some(node.id) != owner.map(|owner| owner.id));
        let master = owner.map(|node| (node, "master"));
        master
            .into_iter()
            .chain(replicas.map(|node| (node, "replica")))
    }

    /// A node's id in Redis Cluster: 40 hexadecimal digits, 20 for the group and 20 for the node.
    pub(crate) fn name(&self, id: u64) -> String {
        format!("{:020x}{id:020x}", self.group)
    }

    /// The error that redirects a client: `MOVED` to the leader, or `CLUSTERDOWN` if there is none.
    pub fn redirection(&self, slot: u16) -> String {
        match self.master() {
            Some(node) => format!("MOVED {slot} {}:{}", node.host, node.port),
            None => "CLUSTERDOWN The cluster has no leader at the moment".into(),
        }
    }

    /// Encodes one element of the reply to `CLUSTER SLOTS`: a range, and the nodes that serve it.
    fn encode_range(&self, slots: Slots, encoder: &mut Encoder<'_>) {
        // As in Redis, a master is always listed, and a replica only while it is online.
        let listed = || {
            let nodes = self.master_first();
            nodes.filter(|(node, role)| *role == "master" || node.health == Health::Online)
        };
        encoder.array(2 + listed().count());
        encoder.integer(slots.first.into());
        encoder.integer(slots.last.into());
        for (node, _) in listed() {
            // The host, the port, the node's id, and metadata, of which there is none.
            encoder.array(4);
            encoder.bulk(node.host.as_bytes());
            encoder.integer(i64::from(node.port));
            encoder.bulk(self.name(node.id).as_bytes());
            encoder.array(0);
        }
    }

    /// Encodes this group's element of the reply to `CLUSTER SHARDS`.
    fn encode_shard(&self, ranges: &[Slots], encoder: &mut Encoder<'_>) {
        encoder.map(2);
        encoder.bulk(b"slots");
        encoder.array(2 * ranges.len());
        for slots in ranges {
            encoder.integer(slots.first.into());
            encoder.integer(slots.last.into());
        }

        encoder.bulk(b"nodes");
        encoder.array(self.nodes.len());
        for (node, role) in self.master_first() {
            // The fields: `id`, `port`, `ip`, `endpoint`, `role`, `replication-offset` and
            // `health`.
            encoder.map(7);
            encoder.bulk(b"id");
            encoder.bulk(self.name(node.id).as_bytes());
            encoder.bulk(b"port");
            encoder.integer(i64::from(node.port));
            for name in ["ip", "endpoint"] {
                encoder.bulk(name.as_bytes());
                encoder.bulk(node.host.as_bytes());
            }
            encoder.bulk(b"role");
            encoder.bulk(role.as_bytes());
            encoder.bulk(b"replication-offset");
            encoder.integer(0);
            encoder.bulk(b"health");
            encoder.bulk(match node.health {
                Health::Failed => b"fail",
                Health::Loading if role == "replica" => b"loading",
                Health::Loading | Health::Online => b"online",
            });
        }
    }

    /// This group's lines of `CLUSTER NODES`. The node with `own_id` is marked as `myself`.
    fn nodes_text(&self, ranges: &[Slots], own_id: Option<u64>) -> String {
        let line = |(node, role): (&Node, &str)| {
            let Node { id, host, port, .. } = node;
            let myself = if Some(*id) == own_id { "myself," } else { "" };
            // The bus port is fictitious: nodes talk to each other elsewhere.
            let bus_port = u32::from(*port) + 10_000;
            let (role, master_name, slots) = match (role, self.owner()) {
                ("master", _) | (_, None) => {
                    let ranges = ranges
                        .iter()
                        .map(|slots| " ".to_owned() + &format_range(*slots));
                    ("master", "-".to_owned(), ranges.collect())
                }
                (_, Some(owner)) => ("slave", self.name(owner.id), String::new()),
            };

            let name = self.name(*id);
            let term = self.term;
            let (fail, link) = match node.health {
                Health::Failed => (",fail", "disconnected"),
                Health::Online | Health::Loading => ("", "connected"),
            };

            // The two zeros are the times of the last ping and pong. The term serves as Redis's
            // configuration epoch.
            format!(
                "{name} {host}:{port}@{bus_port} {myself}{role}{fail} {master_name} 0 0 {term} {link}{slots}\n"
            )
        };
        self.master_first().map(line).collect()
    }
}

/// Formats a range of slots as in `CLUSTER NODES`: `7` or `0-16383`.
pub(crate) fn format_range(slots: Slots) -> String {
    match slots.count() {
        1 => slots.first.to_string(),
        _ => format!("{}-{}", slots.first, slots.last),
    }
}

/// The cluster's slot map: all shards and their slots, as one node knows them.
#[derive(Debug)]
pub(crate) struct Map {
    /// The id of the node's own shard.
    pub(crate) own: u16,
    /// The node's shard serves nothing, because after a disaster recovery it may have forgotten
    /// that slots have moved between shards.
    pub(crate) is_recovering: bool,
    /// The group of each shard, by the shard's id.
    pub(crate) shards: BTreeMap<u16, Topology>,
    /// All slots as ranges in ascending order, each with the id of the shard that owns it.
    pub(crate) runs: Vec<(Slots, u16)>,
}

impl From<Topology> for Map {
    /// Presents an unsharded group as shard 1, which owns all slots.
    fn from(group: Topology) -> Self {
        Self {
            own: 1,
            is_recovering: false,
            shards: [(1, group)].into(),
            runs: vec![(ALL_SLOTS, 1)],
        }
    }
}

impl Map {
    /// The ranges whose shard has at least one known node.
    fn served(&self) -> impl Iterator<Item = &(Slots, u16)> {
        self.runs
            .iter()
            .filter(|(_, id)| !self.shards[id].nodes.is_empty())
    }

    /// The slot ranges of a shard; none if it has no known node.
    fn ranges(&self, shard: u16) -> Vec<Slots> {
        self.served()
            .filter(|(_, id)| *id == shard)
            .map(|(slots, _)| *slots)
            .collect()
    }

    /// Encodes the reply to `CLUSTER SLOTS`.
    pub(crate) fn slots(&self, encoder: &mut Encoder<'_>) {
        encoder.array(self.served().count());
        for (slots, id) in self.served() {
            self.shards[id].encode_range(*slots, encoder);
        }
    }

    /// Encodes the reply to `CLUSTER SHARDS`.
    pub(crate) fn shards(&self, encoder: &mut Encoder<'_>) {
        encoder.array(self.shards.len());
        for (id, shard) in &self.shards {
            shard.encode_shard(&self.ranges(*id), encoder);
        }
    }

    /// The reply to `CLUSTER NODES`.
    pub(crate) fn nodes_text(&self) -> String {
        let text = |(id, shard): (&u16, &Topology)| {
            shard.nodes_text(&self.ranges(*id), (*id == self.own).then_some(shard.own_id))
        };
        self.shards.iter().map(text).collect()
    }

    /// The reply to `CLUSTER INFO`. The state is that of the node's own shard alone, because
    /// ioredis does not connect while it is `fail`.
    pub(crate) fn info_text(&self) -> String {
        let own = &self.shards[&self.own];
        let is_serving = own.master().is_some() && !self.is_recovering;
        let state = if is_serving { "ok" } else { "fail" };
        let nodes: usize = self.shards.values().map(|shard| shard.nodes.len()).sum();
        let has_slots = |id: &&u16| self.runs.iter().any(|(_, owner)| owner == *id);
        let size = self.shards.keys().filter(has_slots).count();
        let term = own.term;

        // A slot has failed if the node that is reported as its owner has.
        let has_failed = |id| {
            self.shards[id]
                .owner()
                .is_some_and(|node| node.health == Health::Failed)
        };
        let failed_runs = self.runs.iter().filter(|(_, id)| has_failed(id));
        let failed: usize = failed_runs.map(|(slots, _)| slots.count()).sum();

        let ok = usize::from(SLOTS) - failed;
        format!(
            "cluster_state:{state}\r\n\
             cluster_slots_assigned:{SLOTS}\r\n\
             cluster_slots_ok:{ok}\r\n\
             cluster_slots_pfail:0\r\n\
             cluster_slots_fail:{failed}\r\n\
             cluster_known_nodes:{nodes}\r\n\
             cluster_size:{size}\r\n\
             cluster_current_epoch:{term}\r\n\
             cluster_my_epoch:{term}\r\n"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::store::slot_of as key_slot;
    use resp::Protocol;

    /// A group of the nodes 1 and 2, as node 1 sees it.
    fn two_nodes(leader: Option<u64>) -> Topology {
        let node = |id: u64| Node {
            id,
            host: "127.0.0.1".into(),
            port: 7000 + u16::try_from(id).unwrap(),
            health: Health::Online,
        };
        Topology {
            group: 0xab,
            own_id: 1,
            leader,
            last_leader: None,
            term: 5,
            nodes: vec![node(1), node(2)],
        }
    }

    fn answer(
        leader: Option<u64>,
        encode: fn(&Map, &mut Encoder<'_>),
        protocol: Protocol,
    ) -> String {
        let mut out = Vec::new();
        encode(
            &two_nodes(leader).into(),
            &mut Encoder::new(&mut out, protocol),
        );
        String::from_utf8(out).unwrap().replace("\r\n", " ")
    }

    #[test]
    fn slots_are_those_of_redis() {
        // From the Redis Cluster specification and `redis-cli CLUSTER KEYSLOT`.
        assert_eq!(key_slot(b"123456789"), 0x31c3);
        assert_eq!(key_slot(b"foo"), 12182);
        assert_eq!(key_slot(b"somekey"), 11058);
        assert_eq!(key_slot(b"foo{hash_tag}"), 2515);
        assert_eq!(key_slot(b"{foo}bar"), key_slot(b"foo"));
        assert_eq!(key_slot(b"foo{{bar}}zap"), key_slot(b"{bar"));
        assert_eq!(key_slot(b"foo{bar}{zap}"), key_slot(b"bar"));
        assert_eq!(key_slot(b"a{}{b}"), 15033);
    }

    #[test]
    fn leader_comes_first_and_owns_every_slot() {
        let slots = answer(Some(2), Map::slots, Protocol::Resp2);
        let one = "00000000000000000000".to_owned() + "00000000000000000001";
        let group = "000000000000000000ab";
        let [one, two] = [
            one.replacen(&"0".repeat(20), group, 1),
            format!("{group}{:020x}", 2),
        ];
        assert_eq!(
            slots,
            format!(
                "*1 *4 :0 :16383 *4 $9 127.0.0.1 :7002 $40 {two} *0 *4 $9 127.0.0.1 :7001 $40 {one} *0 "
            )
        );
    }

    #[test]
    fn shards_are_maps_where_the_protocol_has_them() {
        let three = answer(Some(2), Map::shards, Protocol::Resp3);
        assert!(
            three.starts_with("*1 %2 $5 slots *2 :0 :16383 $5 nodes *2 %7 $2 id "),
            "{three}"
        );
        let two = answer(Some(2), Map::shards, Protocol::Resp2);
        assert!(
            two.starts_with("*1 *4 $5 slots *2 :0 :16383 $5 nodes *2 *14 $2 id "),
            "{two}"
        );
    }

    #[test]
    fn nodes_are_listed_in_the_format_of_redis() {
        let text = Map::from(two_nodes(Some(2))).nodes_text();
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[0].ends_with(" 127.0.0.1:7002@17002 master - 0 0 5 connected 0-16383"));
        let replica = format!(
            " 127.0.0.1:7001@17001 myself,slave {} 0 0 5 connected",
            two_nodes(None).name(2)
        );
        assert!(lines[1].ends_with(&replica), "{}", lines[1]);
    }

    #[test]
    fn a_replica_that_loads_has_no_slots_and_has_not_failed() {
        let mut map = Map::from(two_nodes(Some(2)));
        map.shards.get_mut(&1).unwrap().nodes[0].health = Health::Loading;
        let [slots, shards] = [Map::slots, Map::shards].map(|encode| {
            let mut out = Vec::new();
            encode(&map, &mut Encoder::new(&mut out, Protocol::Resp2));
            String::from_utf8(out).unwrap()
        });
        assert!(!slots.contains(":7001") && shards.ends_with("loading\r\n"));
        assert!(!map.nodes_text().contains("fail"));
    }

    #[test]
    fn slots_keep_their_owner_while_nobody_leads() {
        let mut leaderless = two_nodes(None);
        let owner = |topology: &Topology| topology.owner().map(|node| node.id);
        assert_eq!(owner(&leaderless), Some(1), "somebody");
        leaderless.last_leader = Some(2);
        assert_eq!(owner(&leaderless), Some(2));
        let leaderless = Map::from(leaderless);
        let text = leaderless.nodes_text();
        assert!(
            text.contains(":7002@17002 master - 0 0 5 connected 0-16383\n"),
            "{text}"
        );
        assert!(leaderless.info_text().starts_with("cluster_state:fail\r\n"));
    }

    #[test]
    fn clients_are_redirected_only_if_there_is_a_leader() {
        assert_eq!(
            two_nodes(Some(2)).redirection(12182),
            "MOVED 12182 127.0.0.1:7002"
        );
        assert!(
            two_nodes(None)
                .redirection(12182)
                .starts_with("CLUSTERDOWN ")
        );
    }
}
