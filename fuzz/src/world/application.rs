//! What an application, an operator or a transport may ask of a node at any time.

use quorum::NodeId;
use raft_core::error::{CampaignError, ProposeError};
use raft_core::{Change, Identity, Incarnation, LogIndex};

use super::{HOSTS, World};
use crate::Bytes;

impl World {
    /// A command, which only a leader takes.
    pub fn propose(&mut self, bytes: &mut Bytes<'_>) {
        let place = self.pick(bytes);
        let len = usize::from(bytes.u8()) * (1 + bytes.below(3));
        let payload = vec![bytes.u8(); len];
        let host = &mut self.hosts[place];
        let before = host.raft.clone();
        if host.raft.propose(&payload).is_err() {
            assert!(before == host.raft, "an error changed something");
        }
        host.check();
    }

    /// A change of the membership, which only a leader takes.
    pub fn reconfigure(&mut self, bytes: &mut Bytes<'_>) {
        let place = self.pick(bytes);
        let changes: Vec<_> = (0..=bytes.below(3)).map(|_| self.change(bytes)).collect();
        let host = &mut self.hosts[place];
        let before = host.raft.clone();
        if host.raft.force_change(&changes).is_err() {
            assert!(before == host.raft, "an error changed something");
        }
        host.check();
    }

    fn change(&self, bytes: &mut Bytes<'_>) -> Change {
        let place = bytes.below(HOSTS + 3);
        let node = NodeId::new(place as u64 + 1);
        let identity = match self.hosts.get(place) {
            Some(host) if !bytes.one_in(8) => host.identity,
            _ => Identity::new(node, Incarnation::new(u32::from(bytes.u8()))),
        };
        match bytes.below(5) {
            0 => Change::AddLearner(identity),
            1 => Change::AddVoter(identity),
            2 => Change::Promote(node),
            3 => Change::Demote(node),
            _ => Change::Remove(node),
        }
    }

    /// Compacts a node's log.
    pub fn compact(&mut self, bytes: &mut Bytes<'_>) {
        let place = self.pick(bytes);
        let host = &mut self.hosts[place];
        let back = u64::from(bytes.u8() % 8);
        let index = LogIndex::new(host.raft.delivered().value().saturating_sub(back));
        let (size, checksum) = (u64::from(bytes.u16() % 1500), u32::from(bytes.u8()));
        let before = host.raft.clone();
        if host.raft.compact(index, size, checksum).is_err() {
            assert!(before == host.raft, "an error changed something");
        }
        host.check();
    }

    /// Takes a snapshot if one is due, and compacts up to it once the node agrees.
    pub fn compact_as_advised(&mut self, bytes: &mut Bytes<'_>) {
        let place = self.pick(bytes);
        let (host, next) = (&mut self.hosts[place], &mut self.next_snapshots[place]);
        let command = vec![0; usize::from(bytes.u8())];
        let (base, delivered) = (host.raft.base().index, host.raft.delivered());
        // A restart or a leader's snapshot may have made it useless.
        next.take_if(|index| *index <= base || *index > delivered);
        *next = next.or(host.raft.snapshot_due(command.len()));
        let Some(index) = *next else {
            return;
        };
        if host.raft.can_compact(index, command.len()) {
            let compacted = host.raft.compact(index, 300, 0);
            assert_eq!(compacted, Ok(()), "the advice is refused");
            self.advised_compactions += 1;
        } else {
            let proposed = host.raft.clone().propose(&command);
            let is_full = proposed == Err(ProposeError::Full);
            assert!(host.raft.is_leader() && !is_full, "the wait stops writes");
        }
        host.check();
    }

    /// What a transport or an operator may say at any time.
    pub fn nudge(&mut self, bytes: &mut Bytes<'_>) {
        let (now, place) = (self.now, self.pick(bytes));
        let raft = &mut self.hosts[place].raft;
        match bytes.below(HOSTS + 2) {
            0 => assert!(
                !matches!(raft.campaign(now), Err(CampaignError::Faulted(_))),
                "never stopped"
            ),
            peer if peer > HOSTS => self.report_leader_down(place),
            peer => raft
                .handle_unreachable(now, NodeId::new(peer as u64))
                .expect("never stopped"),
        }
        self.hosts[place].check();
    }

    /// The node gets its leader's waiver of leases, and then false evidence that the leader is down.
    fn report_leader_down(&mut self, place: usize) {
        let (now, mut buffer) = (self.now, [0; super::FRAME]);
        let Some(leader) = self.hosts[place].raft.leader() else {
            return;
        };
        // A copy makes the handshakes, because the hosts themselves send none.
        let mut hosts = self.hosts.iter().map(|host| &host.raft);
        let mut copy = hosts.find(|it| it.identity().node == leader).cloned();
        let raft = &mut self.hosts[place].raft;
        if let Some(copy) = &mut copy {
            // The first poll enables handshakes.
            let _ = copy.poll_draft(now, raft_core::Ready::Only(&[]), &mut buffer);
            copy.waive_lease();
            let to = [raft.identity().node];
            let ready = raft_core::Ready::Only(&to);
            while let Ok(Some(draft)) = copy.poll_draft(now, ready, &mut buffer) {
                let frame = draft.fill(0, &[]).map(|frame| &*frame.bytes);
                if let Some(frame) = frame.filter(|it| raft_core::wire::version(it) == Some(2)) {
                    raft.handle_frame(now, leader, frame).expect("a handshake");
                }
            }
        }
        raft.handle_peer_down(now, leader);
    }
}
