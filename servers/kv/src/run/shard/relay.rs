//! Passes `PUBLISH` on to the other shards, in order and once.
//!
//! The leader sends each shard batches of numbered messages, and repeats a batch until it is
//! confirmed. The target's log drops repetitions, and disconnects its subscribers where numbers are
//! missing. A new leader asks each shard where to resume. Publishers wait for a slow shard, but one
//! that takes nothing for [`GIVING_UP_TIME`] misses messages, and is told so when it is back.
//!
//! Numbers need [`Version::SEVENTH`] in both logs. A leader of release 9 cannot raise its log while
//! a member is away. The node that has answered the client then sends a message without a number,
//! and repeats it only if it cannot have arrived.
//!
//! Each node keeps the published messages that it has applied in its `Outgoing` buffer. `gossip`
//! runs `send` for each other shard (the *target*). On the target's leader, `host` calls `accept`
//! for numbered messages and `deliver` for unnumbered ones.

use core::cell::RefMut;
use core::time::Duration;
use std::rc::Rc;

use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use super::caller::{Caller, Failure};
use super::request::{Request, encode, unreadable};
use super::{Answer, TICK, outcome, propose, raise_version, submit, with_shard};
use crate::base::outbox::Outbox;
use crate::base::version::Version;
use crate::base::watch::Instant;
use crate::io::pubsub::{Cursor, Hub, Outgoing};
use crate::run::node::Node;
use crate::state::command::Write;
use crate::state::operation::{Layout, ShardChange};

/// How long publishers wait for a shard that takes no messages. It is longer than an election.
const GIVING_UP_TIME: Duration = Duration::from_secs(10);
/// How often an idle task checks the leadership, and one that has given up tries again.
const INTERVAL: Duration = Duration::from_millis(500);
/// A batch is one entry of the target's log. Only a single message may be longer.
const BATCH_BYTES_MAX: usize = 512 << 10;
/// The most messages in a batch.
const BATCH_LEN_MAX: usize = 1024;
/// The number of unnumbered messages that are proposed before yielding to other tasks.
const TURN_MAX: usize = 256;

/// Sends this shard's messages to one other shard.
///
/// A *position* counts the messages in this node's `Outgoing` buffer, and is local to the process.
/// A *number* is assigned by the log, and is the same on all members.
struct Sender<'a> {
    node: &'a Node,
    /// The node's publish/subscribe state, which holds the `Outgoing` buffer.
    hub: Rc<Hub>,
    /// The id of the target shard.
    id: u16,
    caller: Caller<'a>,
    /// The term in which this node has asked the shard where to resume.
    term: Option<u64>,
    /// The shard may have missed messages, and has not been told.
    has_gap: bool,
}

/// The next messages for a shard.
#[derive(Debug, Default)]
struct Batch {
    /// The position after the last message.
    end: u64,
    /// The number of the first message, if it has one.
    first: Option<u64>,
    /// The encoded messages that have numbers.
    numbered: Vec<u8>,
    /// The messages of this node's own clients, each after its log index. They are sent if
    /// numbered messages cannot be.
    own_messages: Vec<u8>,
    /// The number of messages in `own_messages`.
    own_count: u64,
}

/// Relays messages to the shard `id`, until it is removed.
pub(super) async fn send(node: &Node, id: u16) {
    let mut sender = Sender {
        node,
        hub: node.look(|engine| Rc::clone(engine.hub())),
        id,
        caller: Caller::of(node, id),
        term: None,
        has_gap: false,
    };

    let mut added = sender.outgoing().added.subscribe();
    let mut failing_since = None;
    while with_shard(node, |own| own.peer(id).is_some()) == Some(true) {
        let since = failing_since.take().unwrap_or_else(Instant::now);
        match sender.step().await {
            Ok(true) => {}
            // Nothing to send: wait for a new message.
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

    /// The position of the next message to send.
    fn next(&self) -> u64 {
        self.outgoing().cursor(self.id).next
    }

    /// Moves this target's cursor to the position `next`. Publishers do not wait for a target that
    /// `is_given_up`.
    fn advance(&self, next: u64, is_given_up: bool) {
        *self.outgoing().cursor(self.id) = Cursor { next, is_given_up };
        self.release();
    }

    /// Frees the messages that no shard waits for, and wakes the publishers that waited for room.
    fn release(&self) {
        let was_full = self.outgoing().is_full();
        self.outgoing().trim();
        if was_full {
            self.node.wake_stalled();
        }
    }

    /// Records and logs that the shard misses `count` messages.
    fn lose(&mut self, count: u64, why: &str) {
        if count > 0 {
            let sharding = &self.node.sharding;
            sharding.lost_messages.update(|lost| lost + count);
            let text = format!("shard {} misses published messages: {why}", self.id);
            sharding.complaints.report(Instant::now().into_std(), &text);
            self.has_gap = true;
        }
    }

    /// Skips all buffered messages, so that publishers no longer wait for this shard.
    fn give_up(&mut self, why: &str) {
        let next = self.next();
        let end = self.outgoing().end();
        // `own_end` is the position after the last message that a client of this node has
        // published.
        let own_end = self.outgoing().own_end;
        self.lose(own_end.saturating_sub(next), why);
        self.has_gap |= next < end;
        self.advance(end, true);
    }

    /// The number that this shard's next message will get, if its log numbers messages.
    fn published(&self) -> Option<u64> {
        self.node.look(|engine| {
            let store = engine.store();
            let shard = store.shard()?;
            (store.version() >= Version::SEVENTH).then(|| shard.published())
        })
    }

    /// Sends the next batch. Returns whether there was anything to send.
    async fn step(&mut self) -> Answer<bool> {
        let (leads, term) = self.node.look(|engine| {
            let leads = engine.leads() && !engine.is_taking_over() && !engine.is_loading();
            (leads, engine.term_number())
        });
        let next = self.next();
        // A node that does not lead sends only while messages of its own clients are left.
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

    /// Asks the shard which number it expects, and skips the messages that earlier leaders have
    /// sent.
    async fn resume(&mut self) -> Answer {
        // There is nothing to resume unless the log has numbered at least one message.
        let Some(published @ 1..) = self.published() else {
            return Ok(());
        };
        let group = self.node.group.value();
        let body = self.caller.call(Request::Expected { group }).await?;
        let expected: Option<u64> = Layout::take(&mut &body[..]).map_err(unreadable)?;

        let next = self.next();
        let outgoing = self.outgoing();
        let (first, messages) = outgoing.since(next);
        let sent = messages.take_while(|message| match expected {
            Some(_) => message.number.is_some() && message.number < expected,
            // Other nodes' messages may have arrived without their numbers.
            None => !message.is_own,
        });
        let resumed = first + sent.count() as u64;
        // The number of the next message to send. The outer option is `None` if no message is left,
        // and the inner one if the message has no number.
        let upcoming = outgoing
            .since(resumed)
            .1
            .next()
            .map(|message| message.number);
        drop(outgoing);

        // There is a gap if the next message to send comes after the expected one. A target that
        // expects no number may lack all earlier messages.
        self.has_gap |= Some(expected.unwrap_or(0)) < upcoming.unwrap_or(Some(published));
        self.advance(resumed, false);
        Ok(())
    }

    /// Collects the next messages. A batch has either consecutive numbers or none.
    fn batch(&mut self) -> Batch {
        let next = self.next();
        let first = self.outgoing().since(next).0;
        // The buffer has dropped messages that the shard never got.
        if first > next {
            self.lose(first - next, "it was away for too long");
            self.outgoing().cursor(self.id).next = first;
        }

        let outgoing = self.outgoing();
        let mut messages = outgoing.since(first).1.take(BATCH_LEN_MAX).peekable();
        let mut batch = Batch {
            end: first,
            first: messages
                .peek()
                .map_or(self.published(), |message| message.number),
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
                message.index.put(&mut batch.own_messages);
                batch.own_messages.extend(&message.bytes);
                batch.own_count += 1;
            }
        }
        batch
    }

    /// Sends a batch, with numbers if both shards support them. Fails if the batch is to be
    /// repeated.
    async fn transmit(&mut self, batch: &Batch) -> Answer {
        let group = self.node.group.value();
        if batch.first.is_some() || self.has_gap {
            let change = ShardChange::Relay {
                origin: batch.first.map(|first| (group, first)),
                has_gap: self.has_gap,
                messages: &batch.numbered,
            };
            let is_long = batch.numbered.len() > BATCH_BYTES_MAX;
            let is_sent = match self.caller.call(Request::Commit { change }).await {
                Ok(_) => batch.first.is_some(),
                // A target of release 9 answers so while its log is old and a member is away.
                Err(Failure::Unreadable(_)) => false,
                // A single message is too large for the target's log, so a retry is futile.
                Err(Failure::Refused(why)) if is_long => {
                    self.lose(1, &why);
                    return Ok(());
                }
                Err(failure) => return Err(failure.into()),
            };
            self.has_gap = false;
            if is_sent {
                return Ok(());
            }
        }

        // The target cannot drop repetitions of unnumbered messages, so they are repeated only if
        // they have certainly not arrived.
        if batch.own_count > 0 {
            let messages = &batch.own_messages;
            match self.caller.call(Request::Publish { group, messages }).await {
                Ok(_) => {}
                Err(Failure::Unreachable(why)) => return Err(why),
                Err(failure) => self.lose(batch.own_count, &String::from(failure)),
            }
        }
        Ok(())
    }
}

/// Commits a batch of another shard.
pub(super) async fn accept(node: &Node, change: ShardChange<'_>) -> Answer {
    raise_version(node).await?;
    propose(node, change).await
}

/// Publishes the unnumbered messages of another group. Each is encoded as its log index, its
/// channel and its text.
pub(super) async fn deliver(node: &Node, group: u64, mut messages: &[u8]) -> Answer {
    // The lock keeps the messages of concurrent requests from being interleaved.
    let mut relayed = node.sharding.relayed.lock().await;
    if node.with_engine(|engine| engine.links().version()) >= Version::SEVENTH {
        raise_version(node).await?;
    }

    let latest = relayed.entry(group).or_default();
    let mut last = None;
    for count in 1.. {
        if messages.is_empty() {
            break;
        }
        let (index, message): (u64, _) = Layout::take(&mut messages).map_err(unreadable)?;
        // A former leader's messages may arrive after its successor's. They are dropped, to keep
        // the order.
        if index >= *latest {
            *latest = index;
            last = Some(publish(node, message).await);
        }
        if count % TURN_MAX == 0 {
            yield_now().await;
        }
    }

    drop(relayed);
    // Entries are applied in order, so it is enough to wait for the last one.
    match last {
        Some(outbox) => outcome(&outbox).await,
        None => Ok(()),
    }
}

/// Submits one message of another shard, and returns the outbox for the reply.
///
/// A log that numbers messages would treat a plain `Publish` as this shard's own, and relay it
/// again, so it gets a `Relay`. The form is chosen when the entry is made, because the version may
/// rise during the wait for room.
async fn publish(node: &Node, (channel, message): (&[u8], &[u8])) -> Rc<Outbox> {
    let messages = &encode(&(channel, message));
    submit(node, |engine| {
        if engine.links().version() >= Version::SEVENTH {
            Write::Shard(ShardChange::Relay {
                origin: None,
                has_gap: false,
                messages,
            })
        } else {
            Write::Publish {
                channel,
                message,
                is_sharded: false,
            }
        }
    })
    .await
}
