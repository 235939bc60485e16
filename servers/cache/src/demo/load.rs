//! The demo's load generator.
//!
//! Its clients use the cache-aside pattern: they read a key, and on a miss fetch the value from the
//! database and cache it. A few requests change a value instead. [`Keys`] stands in for the
//! database, and checks every value that a read returns. The demo reads the results as a [`Tally`].

use core::cell::{Cell, RefCell};
use core::net::SocketAddr;
use core::time::Duration;
use std::rc::Rc;

use resp::reply::Reply;
use server_kit::client::{Connection, Lost};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::keys::{Keys, Rng, Verdict};

/// How many requests a client sends before it reads answers.
const BATCH: usize = 16;
/// The fraction of requests that change a value.
const WRITE_SHARE: f64 = 0.05;
/// How long a client whose node has failed waits before it tries another.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// The key that gets the extra reads in the hot-key phase.
const HOT_KEY: usize = 777;

/// The counts of the clients' requests, by result.
#[derive(Clone, Copy, Debug, Default)]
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
    /// Counts a reply as answered or as failed, and returns whether it was answered.
    fn count(&mut self, reply: &Reply<'_>) -> bool {
        let is_refused = matches!(reply, Reply::Error(_));
        self.failed += u64::from(is_refused);
        self.requests += u64::from(!is_refused);
        !is_refused
    }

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

/// The running clients, which stop when this is dropped.
#[derive(Debug)]
pub struct Load {
    shared: Rc<Shared>,
    _clients: JoinSet<()>,
}

/// The state that all clients and the demo share.
#[derive(Debug)]
struct Shared {
    keys: RefCell<Keys>,
    tally: RefCell<Tally>,
    nodes: RefCell<Vec<SocketAddr>>,
    /// The share of all reads that is directed at `HOT_KEY`.
    hot_share: Cell<f64>,
    /// The number of clients.
    clients: usize,
    /// The number of clients that have finished warming the cache.
    filled: Cell<usize>,
}

impl Load {
    /// Starts `clients` clients, spread over `nodes`, which request `keys` keys. They first warm
    /// the cache with the `warm_keys` most popular ones.
    pub fn start(clients: usize, keys: usize, warm_keys: usize, nodes: Vec<SocketAddr>) -> Self {
        let shared = Rc::new(Shared {
            keys: RefCell::new(Keys::new(keys)),
            tally: RefCell::default(),
            nodes: RefCell::new(nodes),
            hot_share: Cell::new(0.0),
            clients,
            filled: Cell::new(0),
        });
        let mut tasks = JoinSet::new();
        for number in 0..clients {
            tasks.spawn_local(client(Rc::clone(&shared), number, warm_keys));
        }
        Self {
            shared,
            _clients: tasks,
        }
    }

    /// Waits until the cache is filled.
    pub async fn fill(&self) {
        while self.shared.filled.get() < self.shared.clients {
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// The counts so far.
    pub fn tally(&self) -> Tally {
        *self.shared.tally.borrow()
    }

    /// Replaces the list of nodes. The clients spread evenly over the new list.
    pub fn set_nodes(&self, nodes: Vec<SocketAddr>) {
        self.shared.nodes.replace(nodes);
    }

    /// Directs this share of all reads at one hot key.
    pub fn set_hot_share(&self, share: f64) {
        self.shared.hot_share.set(share);
    }
}

/// Runs client `number` for ever. It first writes its share of the `warm_keys` most popular keys.
async fn client(shared: Rc<Shared>, number: usize, warm_keys: usize) {
    let mut rng = Rng::new(number as u64);
    // The index of the next node to connect to, modulo the number of nodes.
    let mut turn = number;
    // `fill` starts at the end, so the most popular keys are written last, and evicted last.
    let mut missing: Vec<usize> = (number..warm_keys).step_by(shared.clients).collect();
    let mut is_warming = true;
    loop {
        let nodes = shared.nodes.borrow().clone();
        let node = nodes[turn % nodes.len()];
        turn += 1;
        if let Ok(mut client) = Connection::open(node).await {
            if is_warming {
                if fill(&shared, &mut client, &mut missing).await.is_err() {
                    continue;
                }
                is_warming = false;
                shared.filled.update(|filled| filled + 1);
            }
            // Stay on this node until it fails, or the list of nodes changes.
            while *shared.nodes.borrow() == nodes {
                let mut unanswered = 0;
                let done = batch(&shared, number, &mut rng, &mut client, &mut unanswered).await;
                if done.is_err() {
                    shared.tally.borrow_mut().failed += unanswered;
                    break;
                }
            }
        }

        if *shared.nodes.borrow() == nodes {
            sleep(RETRY_INTERVAL).await;
        }
        // Spread the clients again, or a node that has joined would get none.
        if *shared.nodes.borrow() != nodes {
            turn = number;
        }
    }
}

/// Writes the keys in `missing` to the cache, in batches from the end. A batch leaves the list only
/// when it has been answered.
async fn fill(
    shared: &Shared,
    client: &mut Connection,
    missing: &mut Vec<usize>,
) -> Result<(), Lost> {
    while !missing.is_empty() {
        let (rest, keys) = missing.split_at(missing.len().saturating_sub(BATCH));
        for key in keys {
            push_set(client, &shared.keys.borrow(), *key, &[]);
        }
        client.send().await?;
        for _ in keys {
            client.receive(|_| ()).await?;
        }
        missing.truncate(rest.len());
    }
    Ok(())
}

/// One request of a batch.
enum Request {
    /// A `GET`, which must return version `oldest` of the key or a later one.
    Read { key: usize, oldest: u32 },
    /// A `SET` of a new version.
    Write { key: usize },
}

/// Sends one batch of random requests, checks the replies, and caches the values that were missed.
/// If the connection fails, `unanswered` is the number of requests that were lost.
async fn batch(
    shared: &Shared,
    number: usize,
    rng: &mut Rng,
    client: &mut Connection,
    unanswered: &mut u64,
) -> Result<(), Lost> {
    let mut requests = Vec::with_capacity(BATCH);
    for _ in 0..BATCH {
        requests.push(queue_request(shared, number, rng, client));
    }

    let mut missed = Vec::new();
    *unanswered = requests.len() as u64;
    client.send().await?;
    for request in requests {
        let is_missed = client
            .receive(|reply| check_reply(shared, &request, reply))
            .await?;
        *unanswered -= 1;
        if let Request::Read { key, .. } = request
            && is_missed
        {
            missed.push(key);
        }
    }

    // Use `NX`, so that a newer value that a writer has cached in the meantime is not overwritten.
    for key in &missed {
        push_set(client, &shared.keys.borrow(), *key, &[b"NX"]);
    }
    *unanswered = missed.len() as u64;
    client.send().await?;
    for _ in missed {
        client
            .receive(|reply| shared.tally.borrow_mut().count(reply))
            .await?;
        *unanswered -= 1;
    }
    Ok(())
}

/// Queues a `SET` of the value that the database has for `key`.
fn push_set(client: &mut Connection, keys: &Keys, key: usize, options: &[&[u8]]) {
    let name = Keys::name(key);
    let value = keys.value(key);
    let args = [&[b"SET", name.as_bytes(), value.as_bytes()], options].concat();
    client.push(args.into_iter());
}

/// Queues a random read or write for client `number`, and returns which it is.
fn queue_request(
    shared: &Shared,
    number: usize,
    rng: &mut Rng,
    client: &mut Connection,
) -> Request {
    let mut keys = shared.keys.borrow_mut();
    let drawn = keys.draw(rng);
    if rng.next_f64() < WRITE_SHARE {
        // Each key is changed by only one client, so that its changes come in order. Take the key
        // next to the drawn one that is congruent to this client's number.
        let key = drawn / shared.clients * shared.clients + number;
        if key < keys.count() {
            keys.change(key);
            push_set(client, &keys, key, &[]);
            return Request::Write { key };
        }
    }

    let is_hot = rng.next_f64() < shared.hot_share.get();
    let key = if is_hot { HOT_KEY } else { drawn };
    client.push([b"GET", Keys::name(key).as_bytes()].into_iter());
    let oldest = keys.oldest(key);
    Request::Read { key, oldest }
}

/// Checks and counts a reply. Returns whether it was a miss.
fn check_reply(shared: &Shared, request: &Request, reply: &Reply<'_>) -> bool {
    let mut keys = shared.keys.borrow_mut();
    let mut tally = shared.tally.borrow_mut();
    if !tally.count(reply) {
        return false;
    }
    match *request {
        Request::Write { key } => keys.acknowledge(key),
        Request::Read { key, oldest } => {
            tally.reads += 1;
            let Reply::Bulk(value) = reply else {
                return true;
            };
            let verdict = keys.check(key, oldest, value);
            tally.hits += 1;
            tally.old += u64::from(verdict == Verdict::Old);
            tally.wrong += u64::from(verdict == Verdict::Wrong);
        }
    }
    false
}
