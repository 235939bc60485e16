//! Writes that wait for their log entry to be applied.
//!
//! A write is resolved when an entry is applied at its index. If the term matches, the write took
//! effect; otherwise another leader's entry replaced it, and it never will. An entry that was only
//! overwritten on this node resolves nothing, since a third node may still hold it and become
//! leader. The client is then told that the outcome is unknown.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::{Duration, Instant as Clock};

use prometheus::Histogram;
use prometheus::local::LocalHistogram;
use raft_core::{EntryId, LogIndex, Term};

use crate::base::outbox::{Asker, Cause};
use crate::io::pubsub::Hub;
use crate::io::slow_log::SlowLog;
use crate::state::answer::{Reply, Told};
use crate::state::operation::{Change, Operation};
use crate::state::store::Store;

/// How long writes wait to hear from a new leader after this node lost the leadership.
const UNCERTAIN_DELAY: Duration = Duration::from_secs(5);

/// How many bytes are kept for the replies of the next transaction.
const REPLIES_KEPT_MAX: usize = 64 * 1024;

const UNCERTAIN: &str =
    "UNCERTAIN the leadership was lost before the write was decided; it may or may not take place";

/// The writes in the order of their entries.
#[derive(Debug)]
pub(crate) struct Pending {
    writes: VecDeque<Waiting>,
    overwritten: Vec<Asker>,
    /// Since when there have been some whose leadership is over.
    lost_at: Option<Clock>,
    commit_time: LocalHistogram,
    /// The replies of the last transaction: its memory is used again.
    replies: Vec<u8>,
    /// The subscribers, which hear of every entry.
    pub(crate) hub: Rc<Hub>,
    pub(crate) slow_log: SlowLog,
}

#[derive(Debug)]
struct Waiting {
    id: EntryId,
    asker: Asker,
    reply: Reply,
    since: Clock,
}

impl Pending {
    pub(crate) fn new(commit_time: Histogram, window_len: usize) -> Self {
        Self {
            writes: VecDeque::new(),
            overwritten: Vec::new(),
            lost_at: None,
            commit_time: commit_time.local(),
            replies: Vec::new(),
            hub: Hub::new(window_len),
            slow_log: SlowLog::default(),
        }
    }

    pub(crate) fn push(&mut self, id: EntryId, asker: Asker, reply: Reply) {
        // What stood at this index or beyond was overwritten on this node before.
        self.lose(id.index);
        let since = Clock::now();
        self.writes.push_back(Waiting {
            id,
            asker,
            reply,
            since,
        });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Gives the reply of the latest write to another client.
    pub(crate) fn readdress_last(&mut self, asker: Asker) {
        if let Some(write) = self.writes.back_mut() {
            write.asker = asker;
        }
    }

    /// Applies the entry `id`, and answers the client of that write if it is one of this node's. `now` may be a few entries old.
    pub(crate) fn apply(
        &mut self,
        id: EntryId,
        operation: &Operation<'_>,
        store: &mut Store,
        now: Clock,
    ) {
        store.expect_news();
        // Reading the clock would take a good share of the time of a `SET`.
        let start = (!matches!(operation.change, Change::Set { .. })).then(Clock::now);
        let write = self.decide(id);
        match &write {
            Some(write) => self.answer(write, operation, store, now),
            None => store.replay(operation),
        }
        if store.shard().is_some() {
            // A message that came from another shard has a plain outcome.
            let is_own =
                write.is_some_and(|it| matches!(it.reply, Reply::Count(_) | Reply::Foreseen(_)));
            self.hub.outgoing().add(id.index, store, is_own);
        }
        if let Some(took) = start.map(|start| start.elapsed())
            && self.slow_log.is_slow(took)
        {
            let mut words = vec![&b"(apply)"[..], operation.change.event().as_bytes()];
            words.retain(|word| !word.is_empty());
            operation.change.keys(&mut |key| words.push(key));
            self.slow_log.add(took, &words, None);
        }
        self.hub.hear(id.index, store);
    }

    fn answer(
        &mut self,
        write: &Waiting,
        operation: &Operation<'_>,
        store: &mut Store,
        now: Clock,
    ) {
        let protocol = write.asker.protocol;
        let told = write
            .reply
            .apply(operation, store, protocol, &mut self.replies);
        self.commit_time
            .observe(now.saturating_duration_since(write.since).as_secs_f64());
        match told {
            Told::Again(foreseen) => write.asker.try_again(foreseen.job.as_ref()),
            told => write
                .asker
                .answer(Cause::Write, |encoder| told.encode(encoder)),
        }
        self.replies.clear();
        self.replies.shrink_to(REPLIES_KEPT_MAX);
    }

    /// The entry `id` is applied and is no write.
    pub(crate) fn pass(&mut self, id: EntryId) {
        self.decide(id);
    }

    /// The entry `id` is committed. Whose it is, if anybody's here.
    fn decide(&mut self, id: EntryId) -> Option<Waiting> {
        while let Some(front) = self.writes.front() {
            if front.id.index > id.index {
                return None;
            }
            let write = self.writes.pop_front()?;
            if write.id == id {
                return Some(write);
            }
            // No write was applied at its index, or another one is.
            self.overwritten.push(write.asker);
        }
        None
    }

    /// Gives up those at `from` and beyond: they may take place or not.
    pub(crate) fn lose(&mut self, from: LogIndex) {
        while let Some(write) = self.writes.pop_back_if(|write| write.id.index >= from) {
            write.asker.refuse(UNCERTAIN);
        }
    }

    /// Takes back those at `from` and beyond, which nobody was told of: they will never take place.
    pub(crate) fn withdraw(&mut self, from: LogIndex) {
        while let Some(write) = self.writes.pop_back_if(|write| write.id.index >= from) {
            self.overwritten.push(write.asker);
        }
    }

    /// When those whose leadership is over are given up.
    pub(crate) fn deadline(&self) -> Option<Clock> {
        self.lost_at.map(|at| at + UNCERTAIN_DELAY)
    }

    /// Gives up the writes of a leadership that ended too long ago. `led` is the term in which this
    /// node leads, if any. Leading again resolves nothing: those entries may have been overwritten,
    /// and the log may not grow back to their indices.
    pub(crate) fn settle(&mut self, led: Option<Term>, now: Clock) {
        self.commit_time.flush();
        let is_lost = |write: &Waiting| Some(write.id.term) != led;
        if !self.writes.front().is_some_and(is_lost) {
            self.lost_at = None;
            return;
        }
        let lost_at = *self.lost_at.get_or_insert(now);
        if now.saturating_duration_since(lost_at) < UNCERTAIN_DELAY {
            return;
        }
        self.lost_at = None;
        while self.writes.front().is_some_and(is_lost) {
            if let Some(write) = self.writes.pop_front() {
                write.asker.refuse(UNCERTAIN);
            }
        }
    }

    /// A snapshot has everything up to `last`; what became of single entries is not known any more.
    pub(crate) fn skip_to(&mut self, last: LogIndex) {
        self.hub.skip_to(last);
        let is_over = |write: &Waiting| write.id.index <= last;
        while self.writes.front().is_some_and(is_over) {
            if let Some(write) = self.writes.pop_front() {
                write.asker.refuse(UNCERTAIN);
            }
        }
    }

    /// Those that have not taken place.
    pub(crate) fn take_overwritten(&mut self) -> Option<Vec<Asker>> {
        (!self.overwritten.is_empty()).then(|| core::mem::take(&mut self.overwritten))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::outbox::{Job, Outbox};
    use crate::base::timestamp::Now;
    use crate::replicate::metrics::Metrics;
    use crate::state::answer::{Foreseen, Inquiry};
    use crate::state::command::Write;
    use crate::state::operation::{Change, Draft};
    use resp::Protocol;

    const PAST: Duration = UNCERTAIN_DELAY;

    fn push(pending: &mut Pending, term: u32, index: u64) -> Rc<Outbox> {
        let outbox = Rc::<Outbox>::default();
        let asker = Asker::reserve(&outbox, 0, Protocol::Resp2);
        let id = EntryId {
            term: Term::new(term),
            index: LogIndex::new(index),
        };
        pending.push(id, asker, Reply::Outcome);
        outbox
    }

    #[test]
    fn a_script_whose_key_has_changed_runs_again_unless_its_client_has_sent_more() {
        let mut draft = Draft::default();
        draft.require(b"key", Some(7));
        draft.add(&Change::Add { key: b"key", by: 1 });
        let operation = Write::Transaction(draft.transaction()).operation(Now::default());
        let foreseen = || Foreseen {
            now: Now::default(),
            reply: b":8\r\n".into(),
            job: Some(Job {
                requests: b"EVAL"[..].into(),
                is_transaction: false,
            }),
        };
        let mut store = Store::default();
        for has_sent_more in [false, true] {
            let mut pending = Pending::new(Metrics::new().unwrap().commit_time, 0);
            let outbox = push(&mut pending, 1, 7);
            pending.writes[0].reply = Reply::Foreseen(Rc::new(foreseen()));
            if has_sent_more {
                outbox.reserve(0);
            }
            let id = pending.writes[0].id;
            pending.apply(id, &operation, &mut store, Clock::now());
            assert!(store.is_empty());
            assert_eq!(outbox.job().is_none(), has_sent_more);
            let error = "-TRYAGAIN a key changed while the script was in flight\r\n";
            let told = if has_sent_more { error.len() } else { 0 };
            assert_eq!(outbox.load().unread, told);
        }
        let read = Inquiry::Foreseen(Rc::new((draft, foreseen())));
        assert!(read.outdated(&store).is_some());
    }

    #[test]
    fn a_node_that_leads_again_gives_up_the_writes_of_its_earlier_term_alone() {
        let mut pending = Pending::new(Metrics::new().unwrap().commit_time, 0);
        let earlier = push(&mut pending, 1, 7);
        let start = Clock::now();
        pending.settle(Some(Term::new(1)), start);
        assert_eq!(pending.deadline(), None, "the leader of their term decides");
        pending.settle(None, start);
        // It leads again before the others were to be given up, and the group is idle.
        let later = push(&mut pending, 3, 9);
        pending.settle(Some(Term::new(3)), start + PAST / 2);
        assert_eq!(pending.deadline(), Some(start + PAST));
        assert_eq!(earlier.waiting(), 1);
        pending.settle(Some(Term::new(3)), start + PAST);
        assert_eq!((earlier.waiting(), later.waiting()), (0, 1));
        assert_eq!(pending.deadline(), None);
        // It loses leadership again.
        pending.settle(None, start + PAST);
        pending.settle(None, start + PAST * 2);
        assert_eq!(later.waiting(), 0);
    }
}
