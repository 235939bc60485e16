//! Passes `PUBLISH` on to the other shards, in order and at most once.
//!
//! The node that answers the client passes its message on, so no two nodes do. Each shard has its
//! own queue, and one that is down or slow loses messages without holding up the rest.

use core::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use tokio::sync::Notify;
use tokio::task::{spawn_local, yield_now};
use tokio::time::sleep;

use super::caller::Caller;
use super::request::{Request, encode, unreadable};
use super::{Answer, TICK, gossip, outcome, submit};
use crate::run::node::Node;
use crate::state::command::Write;
use crate::state::operation::Layout;

/// Messages for a shard are dropped while this much waits for it.
const QUEUED_BYTES_MAX: usize = 4 << 20;
/// The number of messages proposed before yielding to other tasks.
const TURN_MAX: usize = 256;

/// The entry, the channel and the text.
type Message<'a> = (u64, (&'a [u8], &'a [u8]));

#[derive(Default)]
struct Queue {
    /// Their bytes and their number.
    messages: RefCell<(Vec<u8>, u64)>,
    filled: Notify,
}

pub(super) async fn run(node: Rc<Node>) {
    let mut publications = node.look(|engine| engine.hub().publications());
    let (mut queues, mut batch) = (BTreeMap::<u16, Rc<Queue>>::new(), Vec::new());
    while publications.recv_many(&mut batch, usize::MAX).await > 0 {
        let encoded = batch
            .drain(..)
            .map(|it| encode(&(it.index, (&*it.channel, &*it.message))));
        let encoded: Vec<_> = encoded.collect();
        for id in gossip::others(&node).unwrap_or_default() {
            let queue = queues.entry(id).or_insert_with(|| {
                let queue = Rc::default();
                spawn_local(send(Rc::clone(&node), id, Rc::clone(&queue)));
                queue
            });
            let (bytes, count) = &mut *queue.messages.borrow_mut();
            for message in &encoded {
                if bytes.len() < QUEUED_BYTES_MAX {
                    bytes.extend(message);
                    *count += 1;
                } else {
                    node.sharding.lost_messages.update(|lost| lost + 1);
                }
            }
            queue.filled.notify_one();
        }
    }
}

async fn send(node: Rc<Node>, id: u16, queue: Rc<Queue>) {
    let (mut caller, group) = (Caller::of(&node, id), node.group().value());
    loop {
        queue.filled.notified().await;
        let (messages, count) = &queue.messages.take();
        if *count > 0
            && caller
                .call(Request::Publish { group, messages })
                .await
                .is_err()
        {
            node.sharding.lost_messages.update(|lost| lost + count);
            sleep(TICK).await;
        }
    }
}

/// Publishes the messages of another group in this one.
pub(super) async fn deliver(node: &Node, group: u64, mut messages: &[u8]) -> Answer {
    let mut relayed = node.sharding.relayed.lock().await;
    let (latest, mut last) = (relayed.entry(group).or_default(), None);
    for count in 1.. {
        if messages.is_empty() {
            break;
        }
        let (index, (channel, message)) = Message::take(&mut messages).map_err(unreadable)?;
        // A former leader's messages may arrive behind its successor's.
        if index >= *latest {
            *latest = index;
            last = Some(
                submit(
                    node,
                    &Write::Publish {
                        channel,
                        message,
                        is_sharded: false,
                    },
                )
                .await,
            );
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
