//! `kv storm --shards`: moves the clients' slots during the faults, and checks the cluster's
//! invariants.
//!
//! | invariant | check |
//! |---|---|
//! | 1. Each slot's history is linearizable. | the [clients](super::clients), whose keys have one of [`TAGS`] hash tags |
//! | 2. Each slot has one owner. | the [`audit`] after each round |
//! | 3. No key expires early or comes back, and no stream id repeats. | the clients, and a marker stream in each of their slots |
//! | 4. No shard holds keys of another's slot. | the audit |
//! | 5. Moves end, views agree, and no redirection loops. | the audit |
//! | 6. A fault stops no other shard. | a write to each healthy shard before the faults are healed |
//!
//! Each tag has a *marker*: a stream in the tag's slot, whose last id and expiry must survive every
//! move. Each shard has a *home key*, whose slot never moves.
//!
//! `FLUSHALL` empties only the slots that its shard owns at that moment, which no client knows. The
//! markers tell afterwards: a slot was emptied if and only if its marker is gone.

use core::cell::Cell;
use core::convert::Infallible;
use core::net::SocketAddr;
use core::time::Duration;
use std::time::Instant;

use anyhow::{Context, ensure};
use hashring::interop::redis::slot;
use proof_kit::Random;
use tokio::time::{sleep, timeout};

use super::audit::audit;
use super::clients::Clients;
use crate::admin::cluster::shard::Shard;
use crate::admin::cluster::slots::SlotSet;
use crate::chaos::demo::group::{Group, NODES};
use crate::chaos::groups;
use crate::chaos::router::Router;

/// The number of hash tags. Clients work on numbered *objects* (groups of keys), which cycle
/// through both the tags and the kinds of data, such as strings or lists. The number of tags shares
/// no factor with the number of kinds, so each tag gets objects of every kind.
pub const TAGS: usize = 7;
/// The pause between two requests to move slots.
const MOVE_INTERVAL: Duration = Duration::from_millis(60);
/// The timeout for such a request. A slower shard is skipped, so that moves between the others go
/// on.
const MOVE_TIMEOUT: Duration = Duration::from_millis(500);
/// The time part of a marker's ids. It is far in the future, so that the next id depends only on
/// the last one.
const MARKER_TIME: &str = "9000000000000-";
/// A marker's TTL, over eleven days, so that no marker expires during a run.
const MARKER_TTL_MILLIS: u128 = 1_000_000_000;
/// By how much a marker's TTL may fall short of the expected one. Some tolerance is needed, because
/// a node's time drifts a little while its wall clock is wrong. The test sets the shards' clocks at
/// least two seconds apart, so this still detects a move that fails to adjust an expiry.
const DRIFT_MILLIS_MAX: u128 = 200;

/// The shards under test.
pub(super) struct Shards {
    shards: Vec<Shard>,
    /// The client addresses of all nodes, shard by shard.
    nodes: Vec<SocketAddr>,
    /// The sequence number of each marker's last id, and when its time to live was set.
    markers: [(u64, Instant); TAGS],
    /// The last known owner of each tag, as an index into `shards`.
    owners: [Cell<Option<usize>>; TAGS],
    /// How often a tag was seen at a new owner.
    pub(super) moves: Cell<usize>,
}

/// The key of a tag's marker: a stream whose last id and expiry must survive every move.
fn marker(tag: usize) -> String {
    format!("{{{tag}}}marker")
}

/// A key of the shard with this number, whose slot never moves.
pub(super) fn home_key(shard: usize) -> String {
    format!("home{shard}")
}

fn slot_of(tag: usize) -> u16 {
    slot(marker(tag).as_bytes())
}

impl Shards {
    /// Forms a cluster of the groups. Each shard gets the slot of its home key, and a share of the
    /// tags.
    pub(super) async fn form(groups: &[Group]) -> anyhow::Result<Self> {
        let mut cluster = groups::form_cluster(groups, &|_| ()).await?;
        let mut shards = Vec::new();
        for number in (1_u16..).take(groups.len()) {
            let key = home_key(number.into());
            // The tags are dealt out in turn. `shards.len()` is the index of this shard.
            let tags = (0..TAGS).filter(|tag| tag % groups.len() == shards.len());
            let slots = tags.map(slot_of).chain([slot(key.as_bytes())]).collect();
            cluster
                .move_slots(&slots, number, groups::FULL_SPEED)
                .await?;
            shards.push(cluster.shard(number)?.clone());
        }

        Ok(Self {
            shards,
            nodes: groups::addresses(groups),
            markers: [(0, Instant::now()); TAGS],
            owners: Default::default(),
            moves: Cell::new(0),
        })
    }

    /// Creates the markers, once the clocks have been skewed.
    pub(super) async fn create_markers(&mut self) -> anyhow::Result<()> {
        audit(&self.nodes, &[]).await?;
        self.renew_markers().await.map(drop)
    }

    /// Requests random moves until the future is dropped.
    pub(super) async fn keep_moving(&self, rng: &mut Random) -> Infallible {
        loop {
            // Under faults, any request may fail.
            let _ = timeout(MOVE_TIMEOUT, self.request_move(rng)).await;
            sleep(MOVE_INTERVAL).await;
        }
    }

    /// Asks a random shard to move some of its tags' slots to another shard.
    async fn request_move(&self, rng: &mut Random) -> anyhow::Result<()> {
        let count = self.shards.len();
        let source = rng.index(count);
        let target = (source + 1 + rng.index(count - 1)) % count;
        let (mut leader, status) = self.shards[source].find_leader().await?;
        let tags = Vec::from_iter((0..TAGS).filter(|tag| status.slots.contains(slot_of(*tag))));

        // Count moves by their result, because a requested move may never happen.
        for tag in &tags {
            let has_moved = self.owners[*tag]
                .replace(Some(source))
                .is_some_and(|old| old != source);
            self.moves.set(self.moves.get() + usize::from(has_moved));
        }

        // Move each slot with a probability of 60 %. Shards are numbered from 1, and the last
        // argument, a rate of 0, means no limit.
        let slots: SlotSet = tags
            .into_iter()
            .filter(|_| rng.chance(600))
            .map(slot_of)
            .collect();
        if !slots.is_empty() {
            let target = (target + 1).to_string();
            let slots = slots.to_string();
            leader.ask(&["SHARD", "MOVE", &target, &slots, "0"]).await?;
        }
        Ok(())
    }

    /// Checks that the shard with this index commits a write.
    pub(super) async fn check_serves(&self, index: usize) -> anyhow::Result<()> {
        let mut router = Router::new(self.nodes[index * NODES..][..NODES].to_vec());
        let reply = router.call_idempotent(&["DEL", &home_key(index + 1)]).await;
        let reply = reply.unwrap_or_else(|error| error.to_string());
        ensure!(
            reply == ":0",
            "shard {} has no fault, but takes no writes: {reply}",
            index + 1
        );
        Ok(())
    }

    /// Checks the cluster after the faults of a round have been healed.
    pub(super) async fn check_at_rest(&mut self, clients: &Clients) -> anyhow::Result<()> {
        audit(&self.nodes, &Vec::from_iter((0..TAGS).map(marker))).await?;
        let emptied = self.renew_markers().await?;
        let was_cleared = clients.histories().locate_clear(&emptied);
        ensure!(
            was_cleared || emptied.is_empty(),
            "keys with the hash tags {emptied:?} were lost without a FLUSHALL"
        );
        Ok(())
    }

    /// Checks the id and expiry of each marker, and renews its TTL. Returns the tags whose marker
    /// was missing and had to be created.
    async fn renew_markers(&mut self) -> anyhow::Result<Vec<usize>> {
        let mut router = Router::new(self.nodes.clone());
        let mut missing = Vec::new();
        for (tag, (last, renewed)) in self.markers.iter_mut().enumerate() {
            let key = marker(tag);
            // `MAXLEN 0` keeps the stream empty, so the new id depends on the stored last id alone.
            let id = router
                .call_idempotent(&["XADD", &key, "NOMKSTREAM", "MAXLEN", "0", "*", "f", "v"])
                .await?;
            // With `NOMKSTREAM`, null means that the marker is gone.
            if id == "null" {
                router
                    .call_idempotent(&["XADD", &key, &format!("{MARKER_TIME}0"), "f", "v"])
                    .await?;
                missing.push(tag);
                *last = 0;
            } else {
                *last = later_sequence(&id, *last).with_context(|| {
                    format!("the stream {key} gave the id {id} after {MARKER_TIME}{last}")
                })?;

                // The remaining TTL and the time since the renewal must add up to the full TTL.
                let left: u128 = router
                    .call_idempotent(&["PTTL", &key])
                    .await?
                    .trim_start_matches(':')
                    .parse()
                    .with_context(|| format!("{key} has lost its expiry"))?;
                let early = MARKER_TTL_MILLIS.saturating_sub(left + renewed.elapsed().as_millis());
                ensure!(
                    early <= DRIFT_MILLIS_MAX,
                    "{key} would expire {early} ms early"
                );
            }

            *renewed = Instant::now();
            router
                .call_idempotent(&["PEXPIRE", &key, &MARKER_TTL_MILLIS.to_string()])
                .await?;
        }

        // Make one slot too large for a single chunk, so that moves of several chunks are tested.
        router
            .call_idempotent(&["SETRANGE", "{0}ballast", "550000", "x"])
            .await?;
        Ok(missing)
    }
}

/// The sequence number of a marker's `id`, if the id has the marker's time and comes after `last`.
fn later_sequence(id: &str, last: u64) -> Option<u64> {
    id.strip_prefix(MARKER_TIME)?
        .parse()
        .ok()
        .filter(|sequence| *sequence > last)
}

#[test]
fn home_keys_and_tags_have_slots_of_their_own() {
    let homes = (1..=64).map(|shard| slot(home_key(shard).as_bytes()));
    assert_eq!(
        SlotSet::from_iter(homes.chain((0..TAGS).map(slot_of))).len(),
        64 + TAGS
    );
}

#[test]
fn a_stream_that_repeats_or_forgets_its_last_id_is_noticed() {
    assert_eq!(later_sequence("9000000000000-4", 3), Some(4));
    assert_eq!(later_sequence("9000000000000-3", 3), None);
    assert_eq!(later_sequence("1700000000000-4", 3), None);
}
