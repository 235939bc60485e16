//! A queue with one producer and two blocked consumers: a list, or a stream with a consumer group.
//!
//! No item may go to two clients. An acknowledged item may be missing only if a consumer has lost a
//! reply. The producer sends a refused item again, so a refusal that took effect shows as well.

use core::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use tokio::task::{JoinHandle, spawn_local};

use super::clients::{Answer, Client};
use super::world::{Invariant, World};

/// The commands that add an item and that take one.
const KINDS: [(&str, &str); 2] = [
    ("RPUSH jobs", "BLPOP jobs 2"),
    (
        "XADD events * item",
        "XREADGROUP GROUP workers worker COUNT 1 BLOCK 2000 STREAMS events >",
    ),
];

pub(super) struct Queues {
    world: Rc<World>,
    add: &'static str,
    take: &'static str,
    acknowledged: RefCell<BTreeSet<u64>>,
    delivered: RefCell<BTreeSet<u64>>,
    lost_replies: Cell<usize>,
}

impl Queues {
    pub(super) async fn create(world: &Rc<World>) -> Rc<Self> {
        Client::new(world)
            .insist("XGROUP CREATE events workers 0 MKSTREAM")
            .await;
        let (add, take) = world.pick(&KINDS);
        Rc::new(Self {
            world: Rc::clone(world),
            add,
            take,
            acknowledged: RefCell::default(),
            delivered: RefCell::default(),
            lost_replies: Cell::new(0),
        })
    }

    pub(super) fn start(self: &Rc<Self>) -> [JoinHandle<()>; 3] {
        [
            spawn_local(Rc::clone(self).produce()),
            spawn_local(Rc::clone(self).consume()),
            spawn_local(Rc::clone(self).consume()),
        ]
    }

    /// Empties the queue, and counts the missing items.
    pub(super) async fn check(&self) {
        let mut client = Client::new(&self.world);
        while self.take_one(&mut client).await {}
        let missing = &*self.acknowledged.borrow() - &*self.delivered.borrow();
        if missing.len() > self.lost_replies.get() {
            self.world.fail(
                Invariant::OneDelivery,
                format!("no client got the items {missing:?}"),
            );
        }
    }

    async fn produce(self: Rc<Self>) {
        let mut client = Client::new(&self.world);
        let mut item = 0;
        while self.world.next_request(600).await {
            match client.ask(&format!("{} {item}", self.add)).await {
                Answer::Reply(_) => drop(self.acknowledged.borrow_mut().insert(item)),
                Answer::Unknown => {}
                Answer::Refused => continue,
            }
            item += 1;
        }
    }

    async fn consume(self: Rc<Self>) {
        let mut client = Client::new(&self.world);
        while self.world.next_request(300).await {
            self.take_one(&mut client).await;
        }
    }

    /// Waits for an item, and returns whether there may be more.
    async fn take_one(&self, client: &mut Client<'_>) -> bool {
        match client.ask(self.take).await {
            Answer::Reply(reply) if reply == "null" => return false,
            Answer::Reply(reply) => {
                let item = reply.lines().last().and_then(|item| item.parse().ok());
                self.world.count("delivered items", 1);
                if !self.delivered.borrow_mut().insert(item.expect(&reply)) {
                    self.world
                        .fail(Invariant::OneDelivery, format!("two clients got {reply:?}"));
                }
            }
            Answer::Unknown => self.lost_replies.update(|count| count + 1),
            Answer::Refused => {}
        }
        true
    }
}
