//! The `omnipaxos` crate, with its defaults.

use std::collections::VecDeque;

use omnipaxos::macros::Entry;
use omnipaxos::messages::Message;
use omnipaxos::messages::ballot_leader_election::HeartbeatMsg;
use omnipaxos::{ClusterConfig, OmniPaxos, ServerConfig};
use omnipaxos_storage::memory_storage::MemoryStorage;

use super::world::{Sent, Subject};

#[derive(Clone, Debug, Entry)]
pub(super) struct Command;

pub(super) struct Omni {
    ids: Vec<u64>,
    nodes: Vec<OmniPaxos<Command, MemoryStorage<Command>>>,
    out: Vec<Message<Command>>,
}

impl Omni {
    fn place(&self, id: u64) -> usize {
        let place = self.ids.iter().position(|known| *known == id);
        place.expect("a node of this group")
    }
}

impl Subject for Omni {
    type Message = Message<Command>;

    fn new(ids: &[u64], _: u64) -> Self {
        let node = |pid: &u64| {
            let cluster = ClusterConfig {
                configuration_id: 1,
                nodes: ids.to_vec(),
                ..ClusterConfig::default()
            };
            let server = ServerConfig {
                pid: *pid,
                // The default reserves 20 MB a node.
                buffer_size: 1024,
                ..ServerConfig::default()
            };
            let built = cluster.build_for_server(server, MemoryStorage::default());
            built.expect("a valid configuration")
        };
        Self {
            ids: ids.to_vec(),
            nodes: ids.iter().map(node).collect(),
            out: Vec::new(),
        }
    }

    fn tick(&mut self, at: usize) {
        self.nodes[at].tick();
    }

    fn hear(&mut self, sent: Sent<Self::Message>) {
        self.nodes[sent.to].handle_incoming(sent.message);
    }

    fn say(&mut self, at: usize, out: &mut VecDeque<Sent<Self::Message>>) {
        let mut messages = core::mem::take(&mut self.out);
        self.nodes[at].take_outgoing_messages(&mut messages);
        out.extend(messages.drain(..).map(|message| Sent {
            from: at,
            to: self.place(message.get_receiver()),
            is_heartbeat_answer: matches!(
                &message,
                Message::BLE(heartbeat) if matches!(heartbeat.msg, HeartbeatMsg::Reply(_))
            ),
            message,
        }));
        self.out = messages;
    }

    fn leads(&self, at: usize) -> bool {
        let node = &self.nodes[at];
        node.get_current_leader() == Some((node.get_pid(), true))
    }

    fn propose(&mut self, at: usize) {
        let appended = self.nodes[at].append(Command);
        appended.expect("no reconfiguration is pending");
    }

    fn decided(&self, at: usize) -> u64 {
        self.nodes[at].get_decided_idx() as u64
    }

    fn entries(&self, at: usize) -> u64 {
        self.nodes[at].get_accepted_idx() as u64
    }

    fn cut_back(&mut self, at: usize) {
        // As far as everybody has it.
        self.nodes[at].trim(None).expect("it says that it is done");
    }

    fn kept_from(&self, at: usize) -> u64 {
        self.nodes[at].get_compacted_idx() as u64
    }
}
