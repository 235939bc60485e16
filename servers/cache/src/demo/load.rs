//! Cache-aside clients: they read, and on a miss fetch the value from the database and cache it.

use core::cell::{Cell, RefCell};
use core::net::SocketAddr;
use core::time::Duration;
use std::io;
use std::rc::Rc;

use resp::reply::Reply;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

use super::client::Client;
use super::keys::{Dice, Keys, Verdict};

/// How many requests a client sends before it reads answers.
const BATCH: usize = 16;
/// The fraction of requests that change a value.
const WRITES: f64 = 0.05;
/// Before a client whose node is gone tries another.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// The key that everybody wants when there is one.
const HOT_KEY: usize = 777;

/// What the clients have seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Requests that were answered.
    pub requests: u64,
    /// Reads that were answered.
    pub reads: u64,
    /// Reads that found a value.
    pub hits: u64,
    /// Requests that were refused, or whose node was gone before it answered.
    pub failed: u64,
    /// Values that had been replaced before the read began.
    pub old: u64,
    /// Values that were never written to their key.
    pub wrong: u64,
}

impl Tally {
    /// The difference from `before`.
    pub fn since(&self, before: &Self) -> Self {
        Self {
            requests: self.requests - before.requests,
            reads: self.reads - before.reads,
            hits: self.hits - before.hits,
            failed: self.failed - before.failed,
            old: self.old - before.old,
            wrong: self.wrong - before.wrong,
        }
    }

    /// The share of reads that found a value, from 0 to 1.
    pub fn hit_rate(&self) -> f64 {
        self.hits as f64 / self.reads.max(1) as f64
    }
}

/// All clients, and what they share.
#[derive(Debug)]
pub struct Load {
    shared: Rc<Shared>,
    clients: Vec<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    keys: RefCell<Keys>,
    tally: Cell<Tally>,
    nodes: RefCell<Vec<SocketAddr>>,
    /// Which share of the reads is for one key.
    heat: Cell<f64>,
    clients: usize,
    /// How many clients have left in the cache what they should.
    filled: Cell<usize>,
}

impl Load {
    /// Starts `clients` clients, spread over `nodes`, which request `keys` keys. They first warm
    /// the cache with the `filling` most popular ones.
    pub fn start(clients: usize, keys: usize, filling: usize, nodes: Vec<SocketAddr>) -> Self {
        let shared = Rc::new(Shared {
            keys: RefCell::new(Keys::new(keys)),
            tally: Cell::default(),
            nodes: RefCell::new(nodes),
            heat: Cell::new(0.0),
            clients,
            filled: Cell::new(0),
        });
        let start = |number| spawn_local(client(Rc::clone(&shared), number, filling));
        let clients = (0..clients).map(start).collect();
        Self { shared, clients }
    }

    /// Waits until the cache is filled.
    pub async fn fill(&self) {
        while self.shared.filled.get() < self.shared.clients {
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// What was seen so far.
    pub fn tally(&self) -> Tally {
        self.shared.tally.get()
    }

    /// Tells the clients which nodes there are; they spread over them evenly, new ones included.
    pub fn direct(&self, nodes: Vec<SocketAddr>) {
        self.shared.nodes.replace(nodes);
    }

    /// Directs this share of all reads at one hot key.
    pub fn heat(&self, share: f64) {
        self.shared.heat.set(share);
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.clients.iter().for_each(JoinHandle::abort);
    }
}

impl Shared {
    fn count(&self, change: impl FnOnce(&mut Tally)) {
        let mut tally = self.tally.get();
        change(&mut tally);
        self.tally.set(tally);
    }
}

async fn client(shared: Rc<Shared>, number: usize, filling: usize) {
    let mut dice = Dice::new(number as u64);
    let mut turn = number;
    // The most wanted ones last, since those that came first have to make room.
    let mut missing: Vec<usize> = (number..filling).step_by(shared.clients).collect();
    loop {
        let nodes = shared.nodes.borrow().clone();
        let node = nodes[turn % nodes.len()];
        turn += 1;
        if let Ok(mut client) = Client::open(node).await {
            if !missing.is_empty() {
                if fill(&shared, &mut client, &mut missing).await.is_err() {
                    continue;
                }
                shared.filled.set(shared.filled.get() + 1);
            }
            // Until the node is gone, or the list of nodes changes.
            while *shared.nodes.borrow() == nodes {
                let mut unanswered = 0;
                let done = batch(&shared, number, &mut dice, &mut client, &mut unanswered).await;
                if done.is_err() {
                    shared.count(|tally| tally.failed += unanswered);
                    break;
                }
            }
        }
        if *shared.nodes.borrow() == nodes {
            sleep(RETRY_INTERVAL).await;
        }
        // A node that has joined gets clients only if they spread again.
        if *shared.nodes.borrow() != nodes {
            turn = number;
        }
    }
}

async fn fill(shared: &Shared, client: &mut Client, missing: &mut Vec<usize>) -> io::Result<()> {
    while !missing.is_empty() {
        let keys = missing.split_off(missing.len().saturating_sub(BATCH));
        for key in &keys {
            let value = shared.keys.borrow().value(*key);
            client.push(&[b"SET", Keys::name(*key).as_bytes(), value.as_bytes()]);
        }
        client.send().await?;
        for _ in keys {
            client.receive(|_| ()).await?;
        }
    }
    Ok(())
}

/// One request of a batch.
enum Asked {
    Read { key: usize, oldest: u32 },
    Write { key: usize },
}

async fn batch(
    shared: &Shared,
    number: usize,
    dice: &mut Dice,
    client: &mut Client,
    unanswered: &mut u64,
) -> io::Result<()> {
    let mut asked = Vec::with_capacity(BATCH);
    for _ in 0..BATCH {
        asked.push(ask(shared, number, dice, client));
    }
    let mut missed = Vec::new();
    *unanswered = asked.len() as u64;
    client.send().await?;
    for asked in asked {
        let is_missed = client.receive(|reply| judge(shared, &asked, reply)).await?;
        *unanswered -= 1;
        if let Asked::Read { key, .. } = asked
            && is_missed
        {
            missed.push(key);
        }
    }
    // Only if no other client was faster: a writer puts its new value into the cache.
    for key in &missed {
        let value = shared.keys.borrow().value(*key);
        client.push(&[b"SET", Keys::name(*key).as_bytes(), value.as_bytes(), b"NX"]);
    }
    *unanswered = missed.len() as u64;
    client.send().await?;
    for _ in missed {
        let is_refused = |reply: &Reply<'_>| matches!(reply, Reply::Error(_));
        let is_refused = client.receive(is_refused).await?;
        *unanswered -= 1;
        shared.count(if is_refused { refused } else { answered });
    }
    Ok(())
}

fn answered(tally: &mut Tally) {
    tally.requests += 1;
}

fn refused(tally: &mut Tally) {
    tally.failed += 1;
}

fn ask(shared: &Shared, number: usize, dice: &mut Dice, client: &mut Client) -> Asked {
    let mut keys = shared.keys.borrow_mut();
    let drawn = keys.draw(dice);
    if dice.roll() < WRITES {
        // Each key is changed by one client, so that the changes come in order.
        let key = drawn / shared.clients * shared.clients + number;
        if key < keys.len() {
            keys.change(key);
            client.push(&[
                b"SET",
                Keys::name(key).as_bytes(),
                keys.value(key).as_bytes(),
            ]);
            return Asked::Write { key };
        }
    }
    let is_hot = dice.roll() < shared.heat.get();
    let key = if is_hot { HOT_KEY } else { drawn };
    client.push(&[b"GET", Keys::name(key).as_bytes()]);
    let oldest = keys.oldest(key);
    Asked::Read { key, oldest }
}

/// Counts an answer. Says whether it was a miss.
fn judge(shared: &Shared, asked: &Asked, reply: &Reply<'_>) -> bool {
    let mut keys = shared.keys.borrow_mut();
    match (asked, reply) {
        (_, Reply::Error(_)) => {
            shared.count(refused);
            false
        }
        (Asked::Write { key }, _) => {
            keys.acknowledge(*key);
            shared.count(answered);
            false
        }
        (Asked::Read { key, oldest }, Reply::Bulk(value)) => {
            let verdict = keys.judge(*key, *oldest, value);
            shared.count(|tally| {
                answered(tally);
                tally.reads += 1;
                tally.hits += 1;
                tally.old += u64::from(verdict == Verdict::Old);
                tally.wrong += u64::from(verdict == Verdict::Wrong);
            });
            false
        }
        (Asked::Read { .. }, _) => {
            shared.count(|tally| {
                answered(tally);
                tally.reads += 1;
            });
            true
        }
    }
}
