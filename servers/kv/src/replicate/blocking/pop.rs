//! The order in which blocked pops of lists and sorted sets are served.
//!
//! Each key has a FIFO queue of clients. The first proposes its pop when the key has more items
//! than the pops in flight will take, and then wakes the next. Many pops can thus be in flight, in
//! queue order, and a push wakes one client however many wait. A client whose item went to a
//! non-blocking pop returns to its old position.
//!
//! These are `BLPOP`, `BZPOPMIN` and the like. `Blocked`, in the parent module, drives each `Pop`.
//! A key's *supply* is its number of items in the applied map, and a pop in flight *claims* the
//! items that it will take.

use core::cell::{Cell, RefCell};
use core::task::Waker;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use resp::decode::{Args, OwnedArgs};

use super::Demands;
use crate::replicate::admit::Admission;
use crate::replicate::replica::{Replica, Taken};
use crate::state::answer::{PendingRead, Reply, TransactionReplies};
use crate::state::command::{self, Command, Write};
use crate::state::types::TypedChange;

/// Identifies a queue by the kind of its pops and their key. A client that waits for a list thus
/// never delays one that waits for a sorted set.
type Name = (u8, Rc<[u8]>);

/// All queues of one node.
#[derive(Debug, Default)]
pub(super) struct Queues {
    by_name: RefCell<HashMap<Name, Rc<Queue>>>,
    /// The arrival number of the next client.
    arrivals: Cell<u64>,
}

/// The clients that are blocked on one key.
#[derive(Debug, Default)]
struct Queue {
    name: Name,
    /// The clients without a pop in flight, by arrival number.
    waiting: RefCell<BTreeMap<u64, Waker>>,
    /// How many items the pops in flight will take.
    claimed: Cell<u64>,
}

impl Queue {
    fn is_first(&self, arrival: u64) -> bool {
        self.waiting.borrow().keys().next() == Some(&arrival)
    }

    fn wake_first(&self) {
        if let Some(waker) = self.waiting.borrow().values().next() {
            waker.wake_by_ref();
        }
    }
}

/// One client's blocking pop.
#[derive(Debug)]
pub(crate) struct Pop {
    /// The whole request, which is parsed again for each attempt.
    args: OwnedArgs,
    /// All queues of the node, from which the pop removes its unused ones when it is dropped.
    registry: Rc<Queues>,
    /// The queues of the pop's keys, in the order in which the client named them.
    queues: Vec<Rc<Queue>>,
    /// The client's position in all of these queues.
    arrival: u64,
    /// The most items that the pop takes.
    count: u32,
    /// The queue in which the pop in flight has claimed items.
    claim: Option<Rc<Queue>>,
    /// The client has begun to wait. From then on a key of another type is not an error, as in
    /// Redis.
    pub(super) has_waited: bool,
}

impl Pop {
    /// Takes an arrival number, and finds or creates the queue of each key. The client is not in
    /// the queues until `enqueue`. `args` is the whole request, and `key` its first key.
    pub(crate) fn new(
        args: Args<'_>,
        key: &[u8],
        change: &TypedChange<'_>,
        demands: &Demands,
    ) -> Self {
        // By default a pop has no further keys, and takes one item.
        let (other_keys, count) = change.demand().unwrap_or(((&[][..]).into(), 1));
        let registry = &demands.queues;
        let mut by_name = registry.by_name.borrow_mut();
        let queues = [key].into_iter().chain(other_keys.iter()).map(|key| {
            let new_queue = |name: &Name| {
                Rc::new(Queue {
                    name: name.clone(),
                    ..Queue::default()
                })
            };
            Rc::clone(
                by_name
                    .entry((change.kind(), key.into()))
                    .or_insert_with_key(new_queue),
            )
        });

        Self {
            args: args.to_owned(),
            registry: Rc::clone(registry),
            queues: queues.collect(),
            arrival: registry.arrivals.replace(registry.arrivals.get() + 1),
            count: count.try_into().unwrap_or(u32::MAX),
            claim: None,
            has_waited: false,
        }
    }

    /// The keys that the client pops from.
    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.queues.iter().map(|queue| &*queue.name.1)
    }

    /// Enters the queues at the position of the client's arrival: at first, and again after a pop
    /// that found nothing.
    pub(super) fn enqueue(&mut self, waker: &Waker) {
        for queue in &self.queues {
            queue
                .waiting
                .borrow_mut()
                .insert(self.arrival, waker.clone());
        }
        self.release_claim();
    }

    /// Whether the client is first in one of its queues, and so must watch its keys. The other
    /// clients are woken when they become first.
    pub(super) fn is_first_anywhere(&self) -> bool {
        self.queues.iter().any(|queue| queue.is_first(self.arrival))
    }

    /// Whether one of the keys has items, for this client or for those ahead of it.
    pub(super) fn has_supply(&self, engine: &dyn Replica) -> bool {
        self.supplies(engine).any(|(_, supply)| supply > 0)
    }

    /// Whether the client can now get an item or a type error, so that its pop should be proposed.
    pub(super) fn is_due(&self, engine: &dyn Replica) -> bool {
        self.source(engine).is_some()
    }

    /// Proposes the pop if it is due. Otherwise makes an empty linearizable read, which proves that
    /// the applied map is up to date. So a timeout is a linearizable reply, and an idle client adds
    /// nothing to the log.
    pub(super) fn attempt(&mut self, admission: Admission<'_>) -> Taken {
        let source = self.source(admission.engine).cloned();
        // On a node that does not lead, the write gets the client redirected.
        let is_due = source.is_some() || !admission.engine.leads();
        let Some((mut key, mut change)) = self.change().filter(|_| is_due) else {
            return admission.read(
                PendingRead::Each(TransactionReplies::default()),
                self.keys().next(),
            );
        };

        // A key that got another type during the wait must not fail the pop, so pop only from the
        // key that has items.
        if let Some(queue) = &source
            && self.has_waited
            && self
                .supplies(admission.engine)
                .any(|(_, supply)| supply == 0)
        {
            key = &queue.name.1;
            change.drop_other_sources();
        }

        let taken = admission.write(&Write::Typed(key, change), Reply::default());
        if let (Taken::Yes, Some(queue)) = (taken, source) {
            // Claim the items, so that the next client proposes only if there are more.
            queue
                .claimed
                .update(|claimed| claimed + u64::from(self.count));
            self.claim = Some(queue);
            self.dequeue();
        }
        taken
    }

    /// Parses the stored arguments again, into the first key and the pop. They were valid when the
    /// request arrived.
    fn change(&self) -> Option<(&[u8], TypedChange<'_>)> {
        match command::parse(self.args.args()) {
            Ok(Command::Write(Write::Blocking(key, change, _))) => Some((key, change)),
            _ => None,
        }
    }

    /// The queues whose keys exist, each with its number of items. A key of another type has 0.
    fn supplies(&self, engine: &dyn Replica) -> impl Iterator<Item = (&Rc<Queue>, u64)> {
        let store = engine.store();
        let now = engine.time().time;
        let change = self.change();
        self.queues.iter().filter_map(move |queue| {
            let supply = change?.1.supply(store.held(&queue.name.1, now)?);
            Some((queue, supply as u64))
        })
    }

    /// The queue of the key that decides the reply: the first key that has unclaimed items or,
    /// before the client has waited, the wrong type. `None` if there is no such key, or if another
    /// client is ahead in its queue.
    fn source(&self, engine: &dyn Replica) -> Option<&Rc<Queue>> {
        let (queue, supply) = self.supplies(engine).find(|(queue, supply)| match supply {
            0 => !self.has_waited,
            _ => *supply > queue.claimed.get(),
        })?;

        // A type error takes no item, so it need not wait for its turn.
        (supply == 0 || queue.is_first(self.arrival)).then_some(queue)
    }

    /// Leaves all queues, and wakes the clients that become first.
    fn dequeue(&self) {
        for queue in &self.queues {
            let was_first = queue.is_first(self.arrival);
            queue.waiting.borrow_mut().remove(&self.arrival);
            if was_first {
                queue.wake_first();
            }
        }
    }

    /// Gives up the claim of the pop in flight, and wakes the first client of that queue.
    fn release_claim(&mut self) {
        if let Some(queue) = self.claim.take() {
            queue
                .claimed
                .update(|claimed| claimed - u64::from(self.count));
            queue.wake_first();
        }
    }
}

impl Drop for Pop {
    fn drop(&mut self) {
        self.dequeue();
        self.release_claim();
        for queue in self.queues.drain(..) {
            // Remove a queue that no other client uses. The second reference is that of `by_name`.
            if Rc::strong_count(&queue) == 2 {
                self.registry.by_name.borrow_mut().remove(&queue.name);
            }
        }
    }
}
