//! A Raft node's view of the other members, and the reply to `RAFT.STATUS`.
//!
//! A member's *standing* is its role in the configuration, such as voter or learner.

use core::fmt::Display;

use quorum::NodeId;
use raft_core::{CatchingUp, Standing};

use super::Engine;
use crate::base::version::Version;
use crate::io::slots::Health;
use crate::replicate::info::{PeerFacts, RaftFacts};
use crate::replicate::replica::Replica;
use resp::encode::Encoder;

impl Engine {
    /// The status of each other member.
    pub(super) fn peers(&self) -> impl Iterator<Item = PeerFacts> {
        let own = self.raft.identity().node;
        let others = self.raft.members();
        let others = others.filter(move |member| member.identity.node != own);
        others.map(|member| {
            let id = member.identity.node;
            let is_voter = member.standing != Standing::Learner;
            PeerFacts {
                is_voter,
                progress: self.progress(id),
                ..self.common.peer_facts(id)
            }
        })
    }

    /// A member's replication progress. The engine runs snapshot transfers itself, so it adds their
    /// progress to Raft's.
    fn progress(&self, member: NodeId) -> Option<raft_core::MemberProgress> {
        let mut progress = self.raft.progress(member)?;
        if let Some((snapshot, stored)) = self.catch_up.progress(member) {
            let index = snapshot.last.index;
            progress.catching_up = CatchingUp::Snapshot { index, stored };
        }
        Some(progress)
    }
}

/// Encodes the reply to `RAFT.STATUS` for either protocol. A node that wants to join sends this
/// command first.
pub(crate) fn encode_status(engine: &(impl Replica + ?Sized), encoder: &mut Encoder<'_>) {
    let common = engine.common();
    let facts = &engine.raft_facts();
    let leader = facts
        .leader
        .map_or(String::new(), |leader| leader.to_string());
    let is_ready = facts.health == Health::Online && common.storage_trouble().is_none();
    let fields: [(&str, &dyn Display); _] = [
        ("group", &format!("{:016x}", facts.group)),
        ("protocol", &facts.protocol.name()),
        ("release", &server_kit::RELEASE),
        ("id", &facts.id),
        ("role", &facts.role),
        ("term", &facts.term),
        ("leader", &leader),
        ("commit", &facts.commit),
        ("applied", &facts.applied),
        ("last", &facts.last),
        ("durable", &facts.durable),
        ("window", &facts.window_len),
        ("window-used", &facts.window_used),
        ("snapshot", &facts.snapshot),
        ("snapshot-bytes", &facts.snapshot_len),
        // The version of operations that the log has, and the latest that this node can decode.
        ("version", &facts.version),
        ("reads", &Version::LATEST),
        // The phase of the group's bootstrap.
        ("founding", &common.founding),
        ("ready", &u8::from(is_ready)),
        ("health", &common.health.monitor.group()),
    ];

    // Only a restored or recovered group has these.
    let succession = common.peers.succession();
    let mut fields = fields.to_vec();
    if let Some(succession) = &succession {
        fields.push(("succession", succession));
        if let Some(conflict) = &succession.conflict {
            fields.push(("conflict", conflict));
        }
    }

    // Each kind of alarm has one field, named as in the metric.
    let mut alarms = common.peers.alarms();
    alarms.dedup_by_key(|alarm| alarm.name());
    for alarm in &alarms {
        fields.push((alarm.name(), alarm));
    }

    let clock = common.time.facts();
    fields.push(("clock-offset-ms", &clock.offset));
    if let Some(skew) = &clock.skew {
        fields.push(("clock-skew-ms", skew));
        fields.push(("clock", if clock.is_wrong { &"wrong" } else { &"ok" }));
    }
    let options = common.shared_options.borrow();
    fields.extend(
        options
            .iter()
            .map(|(name, value)| (*name, value as &dyn Display)),
    );

    // The additional field is the list of members.
    encoder.map(fields.len() + 1);
    for (name, value) in fields {
        encoder.bulk(name.as_bytes());
        encoder.bulk(value.to_string().as_bytes());
    }

    encoder.bulk(b"members");
    encoder.array(facts.members);
    for (identity, standing) in engine.standings() {
        let id = identity.node.value();
        let incarnation = identity.incarnation;
        let address = common.store.address(id);
        let (peer, client) = address.map_or(("?", "?"), |known| (&known.peer, &known.client));
        let mut text =
            format!("{id} {standing} incarnation {incarnation} peer {peer} client {client}");
        if let Some(peer) = facts.peers.iter().find(|peer| peer.id == id) {
            describe(peer, facts, &mut text);
        }
        encoder.bulk(text.as_bytes());
    }
}

/// Appends a peer's status to `out` as pairs of a name and a value. Unknown values are omitted.
fn describe(peer: &PeerFacts, facts: &RaftFacts, out: &mut String) {
    let mut add = |name: &str, value: &dyn Display| *out += &format!(" {name} {value}");
    add("connected", &u8::from(peer.is_connected));
    if let Some(contact) = peer.contact {
        add("contact-ms", &contact.as_millis());
    }
    if let Some(version) = peer.reads {
        add("reads", &version);
    }
    if let Some((progress, lag)) = peer.progress.zip(peer.lag(facts)) {
        add("match", &progress.matched);
        add("next", &progress.next);
        add("room", &progress.room);
        add("mode", &mode(progress.catching_up));
        add("lag", &lag);
    }
    add("queued", &peer.queued);
}

/// Names the way in which the leader replicates to a member. `lending` means that it serves old
/// entries from the disk.
fn mode(catching_up: CatchingUp) -> String {
    match catching_up {
        CatchingUp::Probing => "probing".into(),
        CatchingUp::Replicating => "replicating".into(),
        CatchingUp::Lending => "lending".into(),
        CatchingUp::Snapshot { index, stored } => format!("snapshot-{index}-at-{stored}"),
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use clocks::Instant;

    use super::*;

    use crate::base::protocol::Protocol;
    use crate::io::settings::{Changes, Settings, Timing};
    use crate::replicate::common::Common;
    use crate::replicate::engine::machine::Machine;
    use crate::replicate::setup;
    use raft_core::message::{Append, Body, Round};
    use raft_core::{
        Config, Entries, EntryId, GroupId, Incarnation, LogIndex, Message, Raft, Term, wire,
    };

    const WINDOW_BYTES: usize = 64 * 1024;

    /// The engine of node 2, which is joining a group.
    fn newcomer(directory: &std::path::Path) -> Engine {
        let settings = Settings {
            id: 2,
            listen: "127.0.0.1:1".parse().unwrap(),
            peer_listen: "127.0.0.1:2".parse().unwrap(),
            announce: None,
            peer_announce: None,
            is_moved: false,
        };
        setup::init(directory, &settings, Protocol::Raft).unwrap();
        let located = setup::locate(directory, &Changes::default()).unwrap();
        let found = located.open(WINDOW_BYTES, Timing::DEFAULT).unwrap();
        let (common, _) = Common::start(found.stored, settings, WINDOW_BYTES).unwrap();
        let config = Config::builder(NodeId::new(2)).build().unwrap();
        let window = vec![0; WINDOW_BYTES];
        let group = GroupId::new(7);
        let raft: Machine = Raft::join(config, group, window, 1, Instant::ZERO).unwrap();
        Engine::new(raft, common)
    }

    #[test]
    fn a_node_whose_leader_is_silent_is_not_ready() {
        let root = tempfile::tempdir().unwrap();
        let mut engine = newcomer(&root.path().join("n2"));
        assert_eq!(engine.obstacle().unwrap(), "no leader is known");
        let message = Message {
            group: GroupId::new(7),
            incarnation: Incarnation::new(1),
            term: Term::new(3),
            body: Body::Append(Append {
                prev: EntryId::new(LogIndex::new(9), Term::new(3)),
                commit: LogIndex::ZERO,
                round: Round::new(1),
                entries: Entries::EMPTY,
            }),
        };
        let mut frame = vec![0; wire::encoded_len(&message)];
        wire::encode(&message, &mut frame).unwrap();
        engine.receive(NodeId::new(1), &frame).unwrap();
        let expected = "this node is not a member of its group";
        assert_eq!(engine.obstacle().unwrap(), expected);

        // The leader stays silent for ten seconds.
        engine.common.watch.age(Duration::from_secs(10));
        let expected = "no heartbeat from the leader, node 1";
        assert_eq!(engine.obstacle().unwrap(), expected);

        // A journal write that hangs is reported too.
        assert_eq!(engine.common.storage_trouble(), None);
        engine.common.disk.storing = Some(Instant::ZERO);
        assert!(
            engine
                .common
                .storage_trouble()
                .unwrap()
                .starts_with("the disk has been busy for 1")
        );
    }
}
