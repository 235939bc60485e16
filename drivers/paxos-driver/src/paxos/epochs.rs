//! Membership changes, and the transition from one epoch to the next.
//!
//! Each epoch has fixed members, and its own instance of Multi-Paxos. The leader ends it by
//! proposing a *stop*, whose value is the next configuration. A node enters the next epoch as soon
//! as that entry is in its committed log, and the old leader appoints a successor to campaign
//! there. The change stays *joint* until a majority of the new voters has stored it.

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
    /// Begins the epoch of the log's configuration, after a start or a change.
    ///
    /// After a restart, `votes` are the accepted values from the journal. Otherwise they are empty:
    /// this incarnation cannot have voted in an epoch before its log reached that epoch.
    pub(super) fn enter_epoch(&mut self, votes: Recovered<V, W>) {
        // An established leader, one that has committed an entry of its term, picks its successor
        // first, while `peers` still describes the old epoch.
        let successor = self.is_established().then(|| self.successor());
        self.remap_peers();
        self.acceptor = None;
        let _ = self.start_acceptor(votes);

        self.owner.was_member |= self.acceptor.is_some();
        self.is_removed &= self.acceptor.is_none();
        self.is_joint = self.configuration.epoch > 0;
        self.vote_bytes = 0;
        self.storage.enter_epoch();
        self.reads.discard_survey();
        self.leading.depose();

        // The new epoch has no leader. Appointing one saves an election timeout.
        let is_alone = self.configuration.voters().len() == 1 && self.is_voter();
        if let Some(successor) = is_alone.then(|| self.me()).or(successor.flatten()) {
            self.appoint(successor);
        }
        self.schedule_statuses();
    }

    /// Adopts the log's configuration, and moves the state of the members that stay to their new
    /// positions.
    #[inline(never)]
    fn remap_peers(&mut self) {
        let before = mem::replace(&mut self.configuration, self.log.configuration.clone());
        let old_peers = self.peers;
        let now = self.clock.now();
        self.peers = array::from_fn(|position| {
            let seat = self.configuration.members.get(position);
            let member = seat.and_then(|seat| before.member(seat.identity));
            let peer = member.and_then(|member| old_peers.get(member.index()));
            // A new member gets a full timeout before the leader counts it as absent.
            peer.copied().unwrap_or(Peer {
                contact: now,
                ..Peer::default()
            })
        });
    }

    /// Starts this epoch's instance of Multi-Paxos. Returns `None` if this node is not a member, or
    /// if the instance cannot be built from the configuration and `votes`.
    #[inline(never)]
    fn start_acceptor(&mut self, votes: Recovered<V, W>) -> Option<()> {
        let me = self.configuration.member(self.owner.identity)?;
        let voters = self.configuration.voters();
        let majority = voters.len() / 2 + 1;
        let sizes = Sizes {
            read: majority,
            write: majority,
        };
        let config = Config::new(
            me,
            Epoch::new(self.configuration.epoch.into())?,
            sizes.among(voters).ok()?,
            self.configuration
                .select(|_, seat| seat.standing == Standing::Learner),
            self.settings
                .election_timeout_min
                .saturating_div(ROUNDS.into()),
        );

        // The instance begins at the first slot that is not in the committed log.
        let next = slot_after(self.commit_index());
        let seed = self.jitter.next_u64();
        let config = config.ok()?;
        let now = self.clock.now();
        let survey = Survey::new(self.jitter.next_u64());
        let Ok(multi) = Multi::restore(config, votes, next, ROUNDS - 1, seed, now) else {
            return None;
        };
        let multi = multi.with_persist_timeout(self.settings.persist_timeout);
        self.acceptor = Some(Acceptor { multi, survey });
        Some(())
    }

    pub(super) fn is_voter(&self) -> bool {
        let me = self.configuration.member(self.owner.identity);
        me.is_some_and(|me| self.configuration.voters().contains(me))
    }

    /// Ends the joint phase once a majority of the new voters has stored the end of the previous
    /// epoch. Until then the old members are needed, because only they could decide that slot
    /// again.
    pub(super) fn end_joint(&mut self) {
        if !self.is_joint {
            return;
        }
        let stored = self.configuration.select(|position, seat| {
            let status = self.peers.get(position).and_then(|peer| peer.status);
            let epoch = if seat.identity == self.owner.identity {
                Some(self.storage.epoch)
            } else {
                status.map(|status| status.stored_epoch)
            };
            epoch >= Some(self.configuration.epoch)
        });

        if self.configuration.is_majority(stored) {
            self.is_joint = false;
            // A former member is no longer needed from here on.
            self.is_removed |= self.owner.was_member && self.acceptor.is_none();
        }
    }

    /// Proposes the stop that applies `changes`, if the next epoch's members can make progress.
    /// Returns the id that its log entry will have.
    pub(super) fn change_members(&mut self, changes: &[Change]) -> Result<EntryId, ChangeError> {
        if !self.is_established() {
            let leader = self.leader;
            return Err(ReconfigureError::NotLeader { leader }.into());
        } else if let Some(to) = self.leading.successor() {
            return Err(ReconfigureError::Transferring { to }.into());
        } else if self.is_joint {
            return Err(ReconfigureError::Pending.into());
        }

        let next = self.configuration.after(changes)?;
        let members_max = usize::from(self.common_capacity().members);
        if next.members.len() > members_max {
            return Err(ReconfigureError::TooManyMembers { members_max }.into());
        }

        // Refuse a change after which the responsive voters would be no majority.
        let is_responsive = |node| {
            node == self.me() || self.peer(node).is_some_and(|peer| self.is_responsive(peer))
        };
        let heard = next.select(|_, seat| is_responsive(seat.identity.node));
        if !next.is_majority(heard) {
            let heard = heard.intersection(next.voters()).len();
            let voters = next.voters().len();
            let needed = voters / 2 + 1;
            return Err(ChangeError::Unheard { heard, needed });
        }

        // A new voter has to join as a learner, and can be promoted only while it responds.
        for change in changes {
            match *change {
                Change::AddVoter(identity) => return Err(ChangeError::Stranger(identity.node)),
                Change::Promote(node) if !is_responsive(node) => {
                    return Err(ChangeError::Stranger(node));
                }
                _ => {}
            }
        }

        let bytes = next.encode();
        let value = V::collect([&bytes].into_iter(), bytes.as_ref().len());
        let stopped = self
            .acceptor
            .as_mut()
            .zip(value)
            .and_then(|(acceptor, next)| acceptor.multi.stop(next).ok());
        let slot = stopped.ok_or(ReconfigureError::Pending)?;
        Ok(EntryId::new(LogIndex::new(slot.number()).next(), self.term))
    }
}
