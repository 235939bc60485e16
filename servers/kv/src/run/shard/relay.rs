//! Passes `PUBLISH` on to the other shards, in order and once.
//!
//! The leader sends each shard batches of numbered messages, and repeats a batch until it is
//! confirmed. The target's log drops repetitions, and closes its subscribers where numbers are
//! missing. A new leader asks each shard where to go on. Publishers wait for a slow shard, but one
//! that takes nothing for [`GIVING_UP_TIME`] misses messages, and is told so when it is back.
//!
//! Numbers need [`Version::SEVENTH`] in both logs. Until then, the node that has answered the
//! client sends a message, and repeats it only if it cannot have arrived.

use core::cell::RefMut;
use core::future::poll_fn;
use core::task::Poll;
use core::time::Duration;
use std::rc::Rc;
use std::time::Instant;

use resp::Protocol;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use super::caller::{Caller, UNREACHABLE};
use super::request::{Request, UNREADABLE, encode, unreadable};
use super::{Answer, TICK, outcome, propose, raise_version};
use crate::base::outbox::Outbox;
use crate::base::version::Version;
use crate::io::pubsub::{Cursor, Hub, Outgoing};
use crate::replicate::replica::Taken;
use crate::run::node::Node;
use crate::state::answer::Reply;
use crate::state::command::Write;
use crate::state::operation::{Layout, ShardChange};

/// Longer than an election.
const GIVING_UP_TIME: Duration = Duration::from_secs(10);
/// How often an idle task looks at the leadership, and one that has given up tries again.
const INTERVAL: Duration = Duration::from_millis(500);
/// A batch is one entry of the target's log. Only a single message may be longer.
const BATCH_BYTES_MAX: usize = 512 << 10;
const BATCH_LEN_MAX: usize = 1024;
/// The number of messages without numbers that are proposed before yielding to other tasks.
const TURN_MAX: usize = 256;

/// The task for one other shard.
struct Sender<'a> {
    node: &'a Node,
    hub: Rc<Hub>,
    id: u16,
    caller: Caller<'a>,
    /// The term in which this node has asked the shard where to go on.
    term: Option<u64>,
    /// The shard may have missed messages, and has not been told.
    has_gap: bool,
}

/// The next messages for a shard.
#[derive(Default)]
struct Batch {
    /// The position behind them.
    end: u64,
    /// The number of the first one.
    first: Option<u64>,
    numbered: Vec<u8>,
    /// Those of this node's own clients, each behind its entry, and how many they are.
    own: (Vec<u8>, u64),
}

/// Runs until the shard is removed.
pub(super) async fn send(node: Rc<Node>, id: u16) {
    let mut sender = Sender {
        node: &node,
        hub: node.look(|engine| Rc::clone(engine.hub())),
        id,
        caller: Caller::of(&node, id),
        term: None,
        has_gap: false,
    };
    let (mut added, mut failing_since) = (sender.outgoing().added.subscribe(), None);
    while node.look(|engine| {
        engine
            .store()
            .shard()
            .is_some_and(|it| it.peer(id).is_some())
    }) {
        let since = failing_since.take().unwrap_or_else(Instant::now);
        match sender.step().await {
            Ok(true) => {}
            Ok(false) => drop(timeout(INTERVAL, added.changed()).await),
            Err(_) if failing_since.insert(since).elapsed() < GIVING_UP_TIME => sleep(TICK).await,
            Err(why) => {
                sender.give_up(&why);
                sleep(INTERVAL).await;
            }
        }
    }
    sender.outgoing().cursors.remove(&id);
    sender.release();
}

impl Sender<'_> {
    fn outgoing(&self) -> RefMut<'_, Outgoing> {
        self.hub.outgoing()
    }

    fn next(&self) -> u64 {
        self.outgoing().cursor(self.id).next
    }

    fn advance(&self, next: u64, is_given_up: bool) {
        *self.outgoing().cursor(self.id) = Cursor { next, is_given_up };
        self.release();
    }

    /// Frees what no shard waits for, and lets publishers go on.
    fn release(&self) {
        let was_full = self.outgoing().is_full();
        self.outgoing().trim();
        if was_full {
            self.node.wake_stalled();
        }
    }

    fn lose(&mut self, count: u64, why: &str) {
        if count > 0 {
            let (sharding, id) = (&self.node.sharding, self.id);
            sharding.lost_messages.update(|lost| lost + count);
            let text = format!("shard {id} misses published messages: {why}");
            sharding.complaints.report(Instant::now(), &text);
            self.has_gap = true;
        }
    }

    fn give_up(&mut self, why: &str) {
        let (next, end) = (self.next(), self.outgoing().end());
        let own_end = self.outgoing().own_end;
        self.lose(own_end.saturating_sub(next), why);
        self.has_gap |= next < end;
        self.advance(end, true);
    }

    /// The number of this shard's next message, if its log numbers them.
    fn published(&self) -> Option<u64> {
        self.node.look(|engine| {
            let (store, shard) = (engine.store(), engine.store().shard()?);
            (store.version() >= Version::SEVENTH).then(|| shard.published())
        })
    }

    /// Makes one request, and says whether there was one to make.
    async fn step(&mut self) -> Answer<bool> {
        let (leads, term) = self.node.look(|engine| {
            let leads = engine.leads() && !engine.is_taking_over() && !engine.is_loading();
            (leads, engine.term_number())
        });
        let next = self.next();
        if !leads && next >= self.outgoing().own_end {
            return Ok(false);
        }
        if self.term != Some(term) {
            self.resume().await?;
            self.term = Some(term);
        }
        let batch = self.batch();
        if batch.end == self.next() && !self.has_gap {
            return Ok(false);
        }
        self.transmit(&batch).await?;
        self.advance(batch.end, false);
        Ok(true)
    }

    /// Passes over what earlier leaders have sent.
    async fn resume(&mut self) -> Answer {
        let (Some(published @ 1..), group) = (self.published(), self.node.group().value()) else {
            return Ok(());
        };
        let expected: Option<u64> = match self.caller.call(Request::Expected { group }).await {
            Err(why) if why.starts_with(UNREADABLE) => None,
            body => Layout::take(&mut &body?[..]).map_err(unreadable)?,
        };
        let (next, outgoing) = (self.next(), self.outgoing());
        let (first, messages) = outgoing.since(next);
        let sent = messages.take_while(|message| match expected {
            Some(_) => message.number.is_some() && message.number < expected,
            // They may have arrived without their numbers.
            None => !message.is_own,
        });
        let resumed = first + sent.count() as u64;
        let upcoming = outgoing.since(resumed).1.next().map(|it| it.number);
        drop(outgoing);
        // A target that knows a number decides by that. Any other may lack all earlier messages.
        self.has_gap |= Some(expected.unwrap_or(0)) < upcoming.unwrap_or(Some(published));
        self.advance(resumed, false);
        Ok(())
    }

    fn batch(&mut self) -> Batch {
        let next = self.next();
        let first = self.outgoing().since(next).0;
        if first > next {
            self.lose(first - next, "it was away for too long");
            self.outgoing().cursor(self.id).next = first;
        }
        let outgoing = self.outgoing();
        let mut messages = outgoing.since(first).1.take(BATCH_LEN_MAX).peekable();
        let mut batch = Batch {
            end: first,
            first: messages.peek().map_or(self.published(), |it| it.number),
            ..Batch::default()
        };
        let mut bytes = 0;
        for (message, count) in messages.zip(0..) {
            bytes += message.bytes.len();
            let is_next = message.number == batch.first.map(|first| first + count);
            if !is_next || (count > 0 && bytes > BATCH_BYTES_MAX) {
                break;
            }
            batch.end += 1;
            if message.number.is_some() {
                batch.numbered.extend(&message.bytes);
            }
            if message.is_own {
                message.index.put(&mut batch.own.0);
                batch.own.0.extend(&message.bytes);
                batch.own.1 += 1;
            }
        }
        batch
    }

    /// Fails if the batch is to be repeated.
    async fn transmit(&mut self, batch: &Batch) -> Answer {
        let (group, (messages, count)) = (self.node.group().value(), &batch.own);
        if batch.first.is_some() || self.has_gap {
            let change = ShardChange::Relay {
                origin: batch.first.map(|first| (group, first)),
                has_gap: self.has_gap,
                messages: &batch.numbered,
            };
            let is_long = batch.numbered.len() > BATCH_BYTES_MAX;
            let is_sent = match self.caller.call(Request::Commit { change }).await {
                Ok(_) => batch.first.is_some(),
                Err(why) if why.starts_with(UNREADABLE) => false,
                Err(why) if why.starts_with("ERR") && is_long => {
                    self.lose(1, &why);
                    return Ok(());
                }
                Err(why) => return Err(why),
            };
            self.has_gap = false;
            if is_sent {
                return Ok(());
            }
        }
        if *count > 0 {
            match self.caller.call(Request::Publish { group, messages }).await {
                Ok(_) => {}
                Err(why) if why.starts_with(UNREACHABLE) => return Err(why),
                Err(why) => self.lose(*count, &why),
            }
        }
        Ok(())
    }
}

/// Commits a batch of another shard. While a member may run an earlier release, this answers as
/// that would.
pub(super) async fn accept(node: &Node, change: ShardChange<'_>) -> Answer {
    let objection = node.with_engine(|engine| {
        let is_early = engine.store().version() < Version::SEVENTH;
        is_early.then(|| engine.objection(Version::SEVENTH))?
    });
    if let Some(why) = objection {
        return Err(format!("{UNREADABLE}: {why}"));
    }
    raise_version(node).await?;
    propose(node, change).await
}

/// Publishes the messages of a group that cannot number them: each one's entry, channel and text.
pub(super) async fn deliver(node: &Node, group: u64, mut messages: &[u8]) -> Answer {
    let mut relayed = node.sharding.relayed.lock().await;
    if node.with_engine(|engine| engine.links().version()) >= Version::SEVENTH {
        raise_version(node).await?;
    }
    let (latest, mut last) = (relayed.entry(group).or_default(), None);
    for count in 1.. {
        if messages.is_empty() {
            break;
        }
        let (index, message): (u64, _) = Layout::take(&mut messages).map_err(unreadable)?;
        // A former leader's messages may arrive behind its successor's.
        if index >= *latest {
            *latest = index;
            last = Some(publish(node, message).await);
        }
        if count % TURN_MAX == 0 {
            yield_now().await;
        }
    }
    drop(relayed);
    match last {
        Some(outbox) => outcome(&outbox).await,
        None => Ok(()),
    }
}

/// A log that numbers messages must not take this one for its own. That is decided when the entry
/// is made, because the version may rise while it waits for room.
async fn publish(node: &Node, (channel, message): (&[u8], &[u8])) -> Rc<Outbox> {
    let (outbox, messages) = (Rc::default(), &encode(&(channel, message)));
    poll_fn(|context| {
        let taken = node.with_engine(|engine| {
            let write = match engine.links().version() >= Version::SEVENTH {
                true => Write::Shard(ShardChange::Relay {
                    origin: None,
                    has_gap: false,
                    messages,
                }),
                false => Write::Publish {
                    channel,
                    message,
                    is_sharded: false,
                },
            };
            engine.write(&write, Reply::Outcome, &outbox, Protocol::Resp2)
        });
        if taken == Taken::NoRoom {
            node.stall(context.waker());
            return Poll::Pending;
        }
        Poll::Ready(())
    })
    .await;
    outbox
}
