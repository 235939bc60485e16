//! Membership changes, and the transition from one epoch to the next.

use core::{array, mem};

use paxos_core::multi::{Multi, Recovered, Survey};
use paxos_core::{Config, Epoch};
use quorum::systems::Sizes;
use raft_core::error::{ChangeError, ReconfigureError};
use raft_core::{Change, EntryId, LogIndex, Standing};

use super::{Acceptor, Paxos, Peer};
use crate::Value;
use crate::log::slot_after;

/// The number of election rounds in the shortest election timeout. A member waits for `ROUNDS - 1`
/// rounds without a leader, so one late answer causes no election.
const ROUNDS: u8 = 3;

impl<B, V, const N: usize, const W: usize> Paxos<B, V, N, W>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    V: Value,
{
    /// Begins the epoch of the log's configuration, after a start or a change. The votes are those of
    /// the journal, or none: this incarnation cannot have voted in an epoch before its log reached it.
    pub(super) fn enter_epoch(&mut self, votes: Recovered<V, W>) {
        let successor = self.is_established().then(|| self.successor());
        self.enter_peers();
        self.acceptor = None;
        let _ = self.start_acceptor(votes);
        self.owner.was_member |= self.acceptor.is_some();
        self.is_removed &= self.acceptor.is_none();
        (self.is_joint, self.vote_bytes) = (self.entered.epoch > 0, 0);
        self.storage.enter_epoch();
        self.reads.ask_again();
        self.leading.depose();
        let is_alone = self.entered.voters().len() == 1 && self.is_voter();
        if let Some(successor) = is_alone.then(|| self.me()).or(successor.flatten()) {
            self.appoint(successor);
        }
        self.tell_all();
    }

    /// Keeps what is known of the members that stay.
    #[inline(never)]
    fn enter_peers(&mut self) {
        let before = mem::replace(&mut self.entered, self.log.configuration.clone());
        let (known, now) = (self.peers, self.clock.now());
        self.peers = array::from_fn(|position| {
            let seat = self.entered.seats.get(position);
            let member = seat.and_then(|seat| before.member(seat.identity));
            let peer = member.and_then(|member| known.get(member.index()));
            peer.copied().unwrap_or(Peer {
                contact: now,
                ..Peer::default()
            })
        });
    }

    /// Starts the acceptor, if this node is a member.
    #[inline(never)]
    fn start_acceptor(&mut self, votes: Recovered<V, W>) -> Option<()> {
        let (me, voters) = (
            self.entered.member(self.owner.identity)?,
            self.entered.voters(),
        );
        let (read, write) = (voters.len() / 2 + 1, voters.len() / 2 + 1);
        let config = Config::new(
            me,
            Epoch::new(self.entered.epoch.into())?,
            Sizes { read, write }.among(voters).ok()?,
            self.entered
                .select(|_, seat| seat.standing == Standing::Learner),
            (self.settings.election_timeout_min).saturating_div(ROUNDS.into()),
        );
        let (next, seed) = (slot_after(self.commit_index()), self.jitter.next_u64());
        let (config, now) = (config.ok()?, self.clock.now());
        let survey = Survey::new(self.jitter.next_u64());
        let Ok(multi) = Multi::restore(config, votes, next, ROUNDS - 1, seed, now) else {
            return None;
        };
        let acceptor = self.acceptor.insert(Acceptor { multi, survey });
        (acceptor.multi).set_persist_timeout(self.settings.persist_timeout);
        Some(())
    }

    pub(super) fn is_voter(&self) -> bool {
        let me = self.entered.member(self.owner.identity);
        me.is_some_and(|me| self.entered.voters().contains(me))
    }

    /// Ends the joint phase once a majority of the new voters has stored the end of the previous
    /// epoch. Until then the old members are needed, because only they could decide that slot
    /// again.
    pub(super) fn end_joint(&mut self) {
        if !self.is_joint {
            return;
        }
        let stored = self.entered.select(|position, seat| {
            let status = self.peers.get(position).and_then(|peer| peer.status);
            let epoch = match seat.identity == self.owner.identity {
                true => Some(self.storage.epoch),
                false => status.map(|status| status.stored_epoch),
            };
            epoch >= Some(self.entered.epoch)
        });
        if self.entered.is_majority(stored) {
            self.is_joint = false;
            self.is_removed |= self.owner.was_member && self.acceptor.is_none();
        }
    }

    /// Proposes the end of the epoch, if the next epoch's members can make progress.
    pub(super) fn change_members(&mut self, changes: &[Change]) -> Result<EntryId, ChangeError> {
        if !self.is_established() {
            let leader = self.leader;
            return Err(ReconfigureError::NotLeader { leader }.into());
        } else if let Some(to) = self.leading.successor() {
            return Err(ReconfigureError::Transferring { to }.into());
        } else if self.is_joint {
            return Err(ReconfigureError::Pending.into());
        }
        let next = self.entered.after(changes)?;
        let members_max = usize::from(self.common_capacity().members);
        if next.seats.len() > members_max {
            return Err(ReconfigureError::TooManyMembers { members_max }.into());
        }
        let answers =
            |node| node == self.me() || self.peer(node).is_some_and(|it| self.answers(it));
        let heard = next.select(|_, seat| answers(seat.identity.node));
        if !next.is_majority(heard) {
            let (heard, voters) = (heard.intersection(next.voters()).len(), next.voters().len());
            let needed = voters / 2 + 1;
            return Err(ChangeError::Unheard { heard, needed });
        }
        for change in changes {
            match *change {
                Change::AddVoter(identity) => return Err(ChangeError::Stranger(identity.node)),
                Change::Promote(node) if !answers(node) => return Err(ChangeError::Stranger(node)),
                _ => {}
            }
        }
        let bytes = next.encode();
        let value = V::collect([&bytes].into_iter(), bytes.as_ref().len());
        let stopped =
            (self.acceptor.as_mut().zip(value)).and_then(|(it, next)| it.multi.stop(next).ok());
        let slot = stopped.ok_or(ReconfigureError::Pending)?;
        Ok(EntryId::new(LogIndex::new(slot.number()).next(), self.term))
    }
}
