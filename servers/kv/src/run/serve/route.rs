//! Routes requests by hash slot, and answers `CLUSTER`.
//!
//! In a sharded cluster each group (a *shard*) owns some of Redis Cluster's hash slots, and a
//! *move* transfers slots between shards. A shard refuses a request with keys of several slots. For
//! the others, the [`gate`] decides whether they are served, wait for a move, or are redirected.
//!
//! `Service::serve` calls `route` for each request. Transactions and scripts are routed again when
//! they run, by their *draft*: the writes that they make, and the keys that they depend on.

use hashring::handoff::Access;
use resp::decode::Args;
use resp::encode::Encoder;

use super::{Served, Service};
use crate::base::budget::VISIT;
use crate::base::watch::Instant;
use crate::io::pubsub::Name;
use crate::replicate::common::LOADING;
use crate::replicate::gate::{self, MOVING, Verdict, WAITING_TIME_MAX};
use crate::state::command::table::{Keys, Specification};
use crate::state::command::{
    Cluster, Command, PubSub, Script, SubscriptionKind, Transaction, Write,
};
use crate::state::operation::{Change, Draft};
use crate::state::store::{CROSSSLOT, slot_of};

/// The slot of a request's first key, and whether any other key is in a different slot.
#[derive(Clone, Copy, Debug, Default)]
struct Span {
    slot: Option<u16>,
    is_crossing: bool,
}

impl Span {
    fn add(&mut self, key: &[u8]) {
        if !self.is_crossing {
            let slot = slot_of(key);
            self.is_crossing = *self.slot.get_or_insert(slot) != slot;
        }
    }
}

impl Service<'_> {
    /// Routes a request on arrival. Returns `None` if this group is to serve it. Otherwise the
    /// request has been refused or redirected, or has to wait.
    pub(super) fn route(
        &mut self,
        specification: &Specification,
        args: Args<'_>,
        command: &Command<'_>,
    ) -> Option<Served> {
        let is_queued = self.session.transaction.queue.is_some();
        // The fast path: one key, in a slot that is served here and is not moving.
        if specification.keys == Keys::First
            && !is_queued
            && gate::is_open(self.engine, || args.at(1))
        {
            return None;
        }

        let mut span = Span::default();
        let mut access = Access::Read;
        let is_watch = matches!(command, Command::Transaction(Transaction::Watch(_)));
        // A transaction and its watched keys must all be in one slot.
        if is_queued || is_watch {
            span.slot = self.session.transaction.slot;
        }

        match command {
            // Inside a transaction these are handled, or refused, without regard to slots.
            Command::Transaction(_) | Command::PubSub(_) if is_queued => return None,
            // Never refuse to unsubscribe. The client may already have been told that a move has
            // unsubscribed it, and would take the error for the reply to its next request.
            Command::PubSub(PubSub::Unsubscribe(..)) => return None,
            Command::PubSub(PubSub::Subscribe(SubscriptionKind::Channel, names)) => {
                return self.route_watchers(*names);
            }
            // A queued write is routed as a read for now. `EXEC` checks that it may write.
            _ if is_queued => {}
            // `FLUSHALL` names no key, but touches every slot.
            Command::Write(Write::Clear) => {
                return self.apply_verdict(gate::judge_clear(self.engine));
            }
            Command::Write(_) => access = Access::Write,
            Command::Script(Script::Run(call)) if !call.is_read_only => access = Access::Write,
            _ => {}
        }

        match specification.keys {
            Keys::None => return None,
            Keys::First => span.add(args.at(1)?),
            _ => specification
                .keys_of(args)
                .into_iter()
                .for_each(|key| span.add(key)),
        }
        let served = self.route_span(span, access);
        if served.is_none() && (is_queued || is_watch) {
            self.session.transaction.slot = span.slot;
        }
        served
    }

    /// Routes a transaction or a script by all keys that it has touched, and by the `slot` of the
    /// keys that it declared. Returns `None` if this group is to serve it.
    pub(super) fn route_draft(
        &mut self,
        slot: Option<u16>,
        draft: &Draft,
        access: Access,
    ) -> Option<Served> {
        let mut span = Span {
            slot,
            ..Span::default()
        };
        let transaction = draft.transaction();
        let mut clears = false;
        transaction.watched().for_each(|(key, _)| span.add(key));
        for change in transaction.changes() {
            match change {
                Change::Clear => clears = true,
                Change::Publish {
                    channel,
                    is_sharded: true,
                    ..
                } => span.add(channel),
                _ => change.keys(&mut |key| span.add(key)),
            }
        }

        match self.route_span(span, access) {
            None if clears => self.apply_verdict(gate::judge_clear(self.engine)),
            served => served,
        }
    }

    /// Routes a `SUBSCRIBE` to channels that report the changes of keys, by those keys. They may be
    /// in different slots. Returns `None` if this group is to serve it.
    fn route_watchers(&mut self, names: Args<'_>) -> Option<Served> {
        self.engine.store().shard()?;
        // An earlier attempt at this request may have subscribed to the first names already.
        let names = names.iter().skip(self.client.subscribing.get().done);
        let keys = names.filter_map(|text| Name::new(SubscriptionKind::Channel, text)?.key());
        let mut verdicts = keys.map(|key| gate::judge(self.engine, slot_of(key), Access::Read));
        let verdict = verdicts.find(|verdict| *verdict != Verdict::Pass)?;
        self.apply_verdict(verdict)
    }

    /// Routes a request by the slot of its keys. `None` if this group is to serve it.
    fn route_span(&mut self, span: Span, access: Access) -> Option<Served> {
        if span.is_crossing {
            // An unsharded group serves the request, but remembers it: `kv cluster create` has to
            // warn that a shard would not.
            self.engine.common().gate.note_cross_slot();
            self.engine.store().shard()?;
            return Some(self.refuse(CROSSSLOT));
        }
        self.apply_verdict(gate::judge(self.engine, span.slot?, access))
    }

    /// Makes the request wait, or refuses it, as the gate has decided. `None` if it may pass.
    fn apply_verdict(&mut self, verdict: Verdict) -> Option<Served> {
        let text = match &verdict {
            Verdict::Pass => return None,
            Verdict::Refuse(text) => text,
            Verdict::Wait => {
                // The timeout counts from the start of the wait, or from the move's latest progress
                // if that is later.
                let since = self.client.waiting_since.get().unwrap_or_else(Instant::now);
                self.client.waiting_since.set(Some(since));
                let progress = self.engine.common().gate.progress.get();
                if progress.map_or(since, |at| at.max(since)).elapsed() < WAITING_TIME_MAX {
                    return Some(Served::NoRoom);
                }
                MOVING
            }
        };

        // The refusal ends the request, so drop any progress of a `SUBSCRIBE`.
        self.client.subscribing.take();
        self.node.sharding.refusals.update(|count| count + 1);
        Some(self.refuse(text))
    }

    /// Answers `CLUSTER`.
    pub(super) fn answer_cluster(&self, question: &Cluster<'_>, encoder: &mut Encoder<'_>) {
        let store = self.engine.store();
        let map = || gate::map(self.engine);
        match *question {
            Cluster::KeySlot(key) => encoder.integer(slot_of(key).into()),
            Cluster::MyId => {
                let own = self.engine.topology();
                encoder.bulk(own.name(own.own_id).as_bytes());
            }
            Cluster::Slots => map().slots(encoder),
            Cluster::Shards => map().shards(encoder),
            Cluster::Nodes => encoder.text(&map().nodes_text()),
            Cluster::Info => encoder.text(&map().info_text()),
            Cluster::CountKeys(_) | Cluster::Keys(..) if store.shard().is_none() => {
                encoder.error("ERR only a shard sorts its keys by slot; see `kv cluster create`");
            }
            Cluster::CountKeys(_) | Cluster::Keys(..) if self.engine.lacks_data() => {
                encoder.error(LOADING)
            }
            Cluster::CountKeys(slot) => encoder.count(store.slot_len(slot)),
            Cluster::Keys(slot, count) => {
                let keys = store.slot_keys(slot, self.engine.time().time);
                let keys = keys.take(count.try_into().unwrap_or(usize::MAX));
                let keys: Vec<_> = keys.take_while(|_| encoder.spend(VISIT)).collect();
                encoder.array(keys.len());
                keys.iter().for_each(|key| encoder.bulk(key));
            }
        }
    }
}
