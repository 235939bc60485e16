//! Local reads that wait: for a position in the log, or as a watch for a change of the state.
//!
//! A watch begins when the node is ready, and has a deadline only until then. The applier holds its
//! closure, and its call is kept here, so that it also fails while `apply` hangs.

use std::collections::BTreeMap;

use raft_core::GroupId;

use crate::server::applier::{Batch, Deferred, Item, Look};
use crate::server::call::{Reply, answer};
use crate::server::prelude::*;
use crate::server::{Error, Machine, Waiting};

#[derive(Default)]
pub(super) struct LocalReads {
    /// Those that wait for the node to have a cluster, or to be ready.
    new: Vec<(Deferred, Reply)>,
    /// Whether `new` may hold one that need not wait.
    has_news: bool,
    /// By the index that they wait for.
    after: BTreeMap<u64, Vec<(Look, Reply)>>,
    watches: Vec<Reply>,
    is_ready: bool,
}

impl LocalReads {
    pub(super) fn push(&mut self, deferred: Deferred, reply: Reply) {
        self.new.push((deferred, reply));
        self.has_news = true;
    }

    /// The reads that wait for an index.
    pub(super) fn awaited(&self) -> impl Iterator<Item = (u64, &Reply)> {
        let after = self.after.iter();
        after.flat_map(|(index, same)| same.iter().map(|(_, reply)| (*index, reply)))
    }

    /// Puts those whose time has come behind all delivered commands.
    pub(super) fn release(&mut self, raft: &Machine, batch: &mut Batch) {
        if self.has_news {
            self.sort(raft.group(), batch);
        }
        while let Some(first) = self.after.first_entry()
            && *first.key() <= raft.delivered().value()
        {
            for (look, reply) in first.remove() {
                batch.push(Item::Look(look, reply));
            }
        }
    }

    fn sort(&mut self, cluster: GroupId, batch: &mut Batch) {
        self.has_news = false;
        let may_begin = |(it, _): &mut _| self.is_ready || matches!(it, Deferred::After(..));
        for (deferred, reply) in self.new.extract_if(.., may_begin) {
            match deferred {
                Deferred::After(position, _) if position.cluster != cluster => {
                    reply.fail(Error::Invalid(format!(
                        "the position {position} is of another cluster, or from before a restore \
                         or a recovery; drop it, and use `read`"
                    )));
                }
                Deferred::After(position, look) => {
                    let same = self.after.entry(position.index).or_default();
                    same.push((look, reply));
                }
                Deferred::Watch(look, watch) => {
                    self.watches.push(Reply::clone(&watch));
                    batch.push(Item::Look(look, watch));
                    answer(&reply, ());
                }
            }
        }
    }

    /// Takes the reason for waiting that was published, and frees the calls that have ended.
    pub(super) fn review(&mut self, waiting: Option<Waiting>) {
        self.is_ready = waiting.is_none();
        if let Some(waiting) = waiting {
            self.end_watches(&Error::Unavailable(waiting));
        }
        self.watches.retain(|watch| !watch.is_done());
        self.new.retain(|(_, reply)| !reply.is_done());
        self.has_news = !self.new.is_empty();
        self.after.retain(|_, same| {
            same.retain(|(_, reply)| !reply.is_done());
            !same.is_empty()
        });
    }

    pub(super) fn end_watches(&mut self, error: &Error) {
        (self.watches.drain(..)).for_each(|watch| watch.fail(error.clone()));
    }
}
