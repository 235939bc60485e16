//! Applies the log entries of sharding, the variants of [`ShardChange`]. The [parent module](super)
//! describes a move, and defines claims, views and recoveries. A variable named `of` is the `Move`
//! that a step belongs to.
//!
//! An operation may be retried, and may arrive late. So its preconditions are checked when it is
//! applied, and all replicas accept or refuse it alike.

use hashring::handoff::{Applied, Move, StepError};

use super::plans::ranges;
use super::{PIECE_BYTES_MAX, Peer, Pieces, SHARDS_MAX, Shard, View};
use crate::base::timestamp::Timestamp;
use crate::base::version::Version;
use crate::state::operation::{DecodeError, ShardChange};
use crate::state::store::table::Table;
use crate::state::store::{ALL_SLOTS, Item, Outcome, Store, discard};

const FOREIGN: &str = "ERR this shard belongs to another cluster";
const UNKNOWN: &str = "TRYAGAIN this shard has not heard of that shard yet";
const TAKEN: &str = "ERR another group has that shard number";
const REMOVED: &str = "ERR the shard was removed from the cluster";
/// How far a recovery advances the move number and the revision. This exceeds the number of moves,
/// or of membership changes, that a shard can have forgotten.
const RECOVERY_GAP: u64 = 1 << 32;

/// Why an operation is refused, as the error text for the client.
struct Refusal(Box<str>);

impl From<&str> for Refusal {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl From<StepError> for Refusal {
    fn from(error: StepError) -> Self {
        Self(format!("ERR {error}").into())
    }
}

impl From<DecodeError> for Refusal {
    fn from(_: DecodeError) -> Self {
        "ERR the view of the other shard is malformed".into()
    }
}

/// Refuses the operation with the error text `otherwise`, unless `condition` holds.
fn require(condition: bool, otherwise: &str) -> Result<(), Refusal> {
    condition.ok_or_else(|| otherwise.into())
}

impl Store {
    /// Applies a sharding operation. The outcome is `Done`, or `Failed` with the reason.
    pub(in crate::state::store) fn change_shard(&mut self, change: &ShardChange<'_>) -> Outcome {
        // The shard is taken out of the store, so that both can be borrowed mutably.
        let result = match self.shard.take() {
            None => self.become_shard(change),
            Some(mut shard) => {
                let result = self.apply_to_shard(&mut shard, change);
                shard.finish_change();
                self.shard = Some(shard);
                result
            }
        };
        result.map_or_else(|Refusal(text)| Outcome::Failed(text), |()| Outcome::Done)
    }

    /// Applies an operation to a group that is not a shard yet. Only `Create` and `Join` succeed.
    fn become_shard(&mut self, change: &ShardChange<'_>) -> Result<(), Refusal> {
        let shard =
            match *change {
                ShardChange::Create { cluster, group } => {
                    let mut shard = Shard::new(cluster, 1, group);
                    shard.handoff.adopt(ALL_SLOTS)?;
                    self.move_keys_into(Table::by_slot());
                    shard
                }
                ShardChange::Join {
                    shard: id,
                    group,
                    view,
                } => {
                    let view = View::from_bytes(view)?;
                    // Only live keys count: replicas differ in which expired keys they still hold.
                    require(
                        self.entries().next().is_none(),
                        "ERR only an empty group can join a cluster",
                    )?;
                    let allows_id = |peer: &Peer| peer.id != id || peer.group == group;
                    require(id > 0 && view.shards().all(allows_id), TAKEN)?;

                    let mut shard = Shard::new(view.cluster, id, group);
                    shard.learn_hints(&view);
                    shard.learn_shards(&view);
                    self.move_keys_into(Table::by_slot());

                    // A new shard owns no slots. This also drops the expired keys.
                    self.release(&mut shard, &[ALL_SLOTS]);
                    shard
                }
                _ => return Err(
                    "ERR this group is not a shard: run `kv cluster create` or `kv cluster add`"
                        .into(),
                ),
            };
        self.shard = Some(Box::new(shard));
        Ok(())
    }

    /// Applies an operation to a group that is already a shard.
    fn apply_to_shard(
        &mut self,
        shard: &mut Shard,
        change: &ShardChange<'_>,
    ) -> Result<(), Refusal> {
        match *change {
            // On a shard, `Create` and `Join` succeed only as retries, and change nothing.
            ShardChange::Create { cluster, .. } => require(cluster == shard.cluster, FOREIGN)?,
            ShardChange::Join {
                shard: id, view, ..
            } => {
                require(View::from_bytes(view)?.cluster == shard.cluster, FOREIGN)?;
                require(!shard.is_removed(), REMOVED)?;
                require(id == shard.id(), "ERR this group is another shard already")?;
            }
            ShardChange::Admit {
                cluster,
                shard: id,
                group,
            } => {
                require(cluster == shard.cluster, FOREIGN)?;
                shard.admit(id, group)?;
            }
            ShardChange::Learn { view } => self.learn(shard, &View::from_bytes(view)?)?,
            ShardChange::Remove { shard: id } => {
                if id == shard.id() {
                    require(shard.is_vacant(), "ERR this shard still has slots or moves")?;
                } else {
                    require(shard.peers.contains_key(&id), "ERR there is no such shard")?;
                }

                // Salvage first, because `remove` ends all moves from that shard.
                self.salvage(shard, |source| source == id);
                shard.remove(id);
            }
            ShardChange::Plan { plan } => {
                shard.check_partner(plan.target)?;
                shard.plans.add(plan, &shard.handoff);
            }
            ShardChange::Stop { slots } => shard.plans.remove(slots),
            ShardChange::Skip { slot } => shard.plans.skip(slot),
            ShardChange::Pause { millis } => {
                shard.plans.paused_until = Timestamp(self.clock.0.saturating_add(millis));
            }
            ShardChange::Freeze {
                number,
                slots,
                target,
            } => {
                shard.check_serving()?;
                require(
                    self.clock >= shard.plans.paused_until,
                    "TRYAGAIN moves are paused",
                )?;
                // The leader chose these slots from a plan, which may have been stopped or replaced
                // since.
                let plan = shard
                    .plans
                    .of(slots.first)
                    .filter(|plan| plan.slots.contains(slots.last));
                require(
                    plan.is_some_and(|plan| plan.target == target) && !shard.is_parked(target),
                    "TRYAGAIN the plan has changed",
                )?;

                // A repeated `Freeze` must keep the time, which is the cargo's clock.
                if shard.outgoing().is_none() {
                    shard.moved_at = self.clock;
                }
                shard.handoff.freeze(number, slots, target)?;
            }
            ShardChange::Piece {
                cluster,
                of,
                offset,
                total,
                bytes,
            } => {
                shard.check_recipient(cluster, &of)?;
                shard.check_partner(of.source)?;
                shard.check_serving()?;
                require(bytes.len() <= PIECE_BYTES_MAX, "ERR the piece is too long")?;

                let end = offset.saturating_add(bytes.len() as u64);
                if shard.handoff.piece(&of, offset..end, total)? == Applied::Now {
                    // The first piece of a move replaces those of the source's earlier move.
                    let earlier = shard.pieces.remove(&of.source).filter(|_| offset > 0);
                    let mut pieces = earlier.unwrap_or_else(|| Pieces::new(self.clock));
                    pieces.push(bytes, total);
                    shard.pieces.insert(of.source, pieces);
                    shard.prepare();
                }
            }
            ShardChange::Give { number, leader } => self.give(shard, number, leader)?,
            ShardChange::Thaw { number } => shard.thaw(number)?,
            ShardChange::Take {
                cluster,
                of,
                given_at,
            } => {
                shard.check_recipient(cluster, &of)?;
                self.take(shard, &of, given_at)?;
            }
            ShardChange::Drop { cluster, of } => {
                shard.check_recipient(cluster, &of)?;
                shard.handoff.close(of.source, of.number)?;
            }
            ShardChange::Done { number } => {
                shard.handoff.done(number)?;
                shard.parked.retain(|parked| parked.of.number != number);
            }
            ShardChange::Park { number } => {
                require(
                    self.version >= Version::SEVENTH,
                    "ERR the log's version is too low",
                )?;
                shard.park(number)?;
            }
            ShardChange::Relay {
                origin,
                has_gap,
                messages,
            } => {
                let delivered =
                    shard
                        .relays
                        .take_batch((origin, has_gap), messages, &mut self.events);
                require(delivered.is_ok(), "ERR the messages are malformed")?;
            }
            ShardChange::Recover { group } => shard.recover(group, self.clock),
            ShardChange::Adopt { slots } => {
                require(!shard.is_removed(), REMOVED)?;
                shard.handoff.adopt(slots)?;
                self.events.add(Item::Arrived(slots));
            }
        }
        Ok(())
    }

    /// Merges another shard's view, and deletes the keys of the slots that this shard loses by it.
    fn learn(&mut self, shard: &mut Shard, view: &View) -> Result<(), Refusal> {
        require(view.cluster == shard.cluster, FOREIGN)?;
        require(shard.trusts(view), TAKEN)?;

        let held: Vec<u16> = ALL_SLOTS.iter().filter(|slot| shard.holds(*slot)).collect();
        shard.learn_hints(view);
        let lost = ranges(held.into_iter().filter(|slot| !shard.holds(*slot)));
        self.release(shard, &lost);

        // Salvage before `learn_shards`, which may close the moves of removed or recovered shards.
        self.salvage(shard, |id| {
            view.shards()
                .any(|reported| reported.id == id && reported.is_removed)
        });
        shard.learn_shards(view);
        Ok(())
    }

    /// Takes over the slots of fully received moves for which no `Take` will come, because the
    /// received data is their last copy. Either this shard has forgotten the `Take` in a recovery,
    /// or the source is lost, which `is_lost` tells by its id.
    fn salvage(&mut self, shard: &mut Shard, is_lost: impl Fn(u16) -> bool) {
        for of in Vec::from_iter(shard.undecided()) {
            let is_orphaned = is_lost(of.source) && !shard.is_recovering();

            // Each slot must have the move's claim or a later one, or belong to the lost source.
            let mut claims = of.slots.iter().map(|slot| shard.claim(slot));
            if claims.all(|claim| claim >= of.claim() || (is_orphaned && claim.owner == of.source))
            {
                // This fails if the pieces are damaged, and then there is nothing to salvage.
                let _ = self.take(shard, &of, Timestamp::default());
            }
        }
    }

    /// Commits the outgoing move, and deletes its keys. `leader` is the client address of the
    /// target's leader.
    fn give(&mut self, shard: &mut Shard, number: u64, leader: &[u8]) -> Result<(), Refusal> {
        if let (Applied::Now, Some((of, _))) = (shard.handoff.give(number)?, shard.outgoing()) {
            shard.moved_at = self.clock;

            // Remember the target's leader, so that `MOVED` sends clients straight to it.
            if let Some(peer) = shard.peers.get_mut(&of.target) {
                let member = peer
                    .members
                    .iter()
                    .find(|(_, address)| address.client.as_bytes() == leader);
                peer.leader = member.map(|(node, _)| *node).or(peer.leader);
            }

            self.release(shard, &[of.slots]);
        }
        Ok(())
    }

    /// Takes ownership of the slots of a move that the source has committed, and installs their
    /// keys.
    fn take(&mut self, shard: &mut Shard, of: &Move, given_at: Timestamp) -> Result<(), Refusal> {
        // Decode first, so that damaged pieces leave the ownership unchanged.
        let decoded = shard
            .complete_pieces(of)
            .map(|pieces| pieces.finish().ok_or("ERR the pieces are damaged"));
        let keys = decoded
            .transpose()?
            .map(|decoded| (decoded.keys(), decoded.shift));

        match (keys, shard.handoff.take(of)) {
            (Some(keys), Ok(Applied::Now)) => self.install(shard, of, keys, given_at),
            (_, Ok(_)) => {}
            // The pieces were lost with the log. The move ends, and the slots wait for `Adopt`.
            (_, Err(StepError::Incomplete)) if shard.has_recovered => {
                shard.handoff.close(of.source, of.number)?;
            }
            (_, Err(error)) => return Err(error.into()),
        }
        Ok(())
    }
}

impl Shard {
    /// Checks that a step of a move was meant for this cluster and this shard.
    fn check_recipient(&self, cluster: u64, of: &Move) -> Result<(), Refusal> {
        require(cluster == self.cluster, FOREIGN)?;
        require(
            of.target == self.id(),
            "ERR the move is meant for another shard",
        )
    }

    /// Checks that slots can move between this shard and shard `id`.
    fn check_partner(&self, id: u16) -> Result<(), Refusal> {
        require(id != self.id(), "ERR a shard cannot move slots to itself")?;
        let peer = self.peers.get(&id).ok_or(UNKNOWN)?;
        require(!peer.is_removed && !self.is_removed(), REMOVED)?;

        // A shard with revision 0 was admitted, but is not known to have joined.
        require(peer.revision > 0, UNKNOWN)
    }

    /// Checks that this shard is neither removed nor recovering.
    fn check_serving(&self) -> Result<(), Refusal> {
        require(!self.is_removed(), REMOVED)?;
        require(!self.is_recovering(), "TRYAGAIN the shard is recovering")
    }

    /// Whether this shard has no slots and takes part in no move, so that it can leave the cluster.
    fn is_vacant(&self) -> bool {
        self.outgoing().is_none()
            && self.parked.is_empty()
            && self.pieces.is_empty()
            && !self.handoff.runs().any(|run| run.is_held)
    }

    /// Reserves the shard id `id` for `group`. A retry for the same group succeeds.
    fn admit(&mut self, id: u16, group: u64) -> Result<(), Refusal> {
        self.check_serving()?;
        require(id > 0 && id != self.id(), TAKEN)?;
        if let Some(known) = self.peers.get(&id) {
            return require(known.group == group && !known.is_removed, TAKEN);
        }
        require(
            self.peers().count() + 1 < SHARDS_MAX,
            &format!("ERR a cluster has at most {SHARDS_MAX} shards"),
        )?;
        self.peers.insert(
            id,
            Peer {
                id,
                group,
                ..Peer::default()
            },
        );
        Ok(())
    }

    /// Aborts the outgoing move, so that writes to its slots resume.
    fn thaw(&mut self, number: u64) -> Result<(), Refusal> {
        if let (Applied::Now, Some((of, _))) = (self.handoff.thaw(number)?, self.outgoing()) {
            // Move this target's plans to the end, so that a full target does not block the others.
            self.plans.list.sort_by_key(|plan| plan.target == of.target);
        }
        Ok(())
    }

    /// Continues this shard as `group`, from a state that may lack the end of the old group's log.
    fn recover(&mut self, group: u64, now: Timestamp) {
        // The state already belongs to this group, so there is nothing to recover.
        if group == self.own.group {
            return;
        }

        // Skip all numbers that the old group may have used. The time, scaled to 65,536 numbers per
        // millisecond, distinguishes two recoveries from the same state.
        let skip_ahead = |count: u64| {
            count
                .saturating_add(RECOVERY_GAP)
                .max(now.0.saturating_mul(1 << 16))
        };
        self.handoff.recover(skip_ahead(self.handoff.next_number()));
        self.own.group = group;
        self.own.revision = skip_ahead(self.own.revision);

        self.answered_by = Some(Vec::new());
        self.has_recovered = true;
        self.is_replaced = false;

        // The lost part of the log may have stopped or replaced the plans.
        self.plans.list.clear();
    }

    /// Runs after every operation, even a refused one. Frees the pieces of closed moves, and ends a
    /// recovery once all other shards have answered.
    fn finish_change(&mut self) {
        self.changes = self.changes.wrapping_add(1);

        let is_closed = |source: &u16, _: &mut Pieces| {
            self.handoff
                .transfers()
                .all(|transfer| transfer.of.source != *source)
        };
        self.pieces.extract_if(.., is_closed).for_each(discard);

        let has_all =
            |answered_by: &Vec<u16>| self.peers().all(|peer| answered_by.contains(&peer.id));
        if self.answered_by.as_ref().is_some_and(has_all) {
            self.answered_by = None;
        }
    }
}
