//! The test clients. Each sends one request at a time to the presumed leader and records the reply.

use core::net::SocketAddr;
use core::sync::atomic::{AtomicUsize, Ordering};
use core::time::Duration;
use std::panic::resume_unwind;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::available_parallelism;
use std::time::Instant;

use proof_kit::Random;
use proof_kit::linear::Timed;
use proof_kit::random::Stream;
use resp::reply::Reply;
use tokio::sync::Semaphore;
use tokio::task::{JoinError, JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::collections::look;
use super::history::{Done, Errand, Histories};
use super::model::{Request, Together};
use super::requests::Wish;
use super::shards::TAGS;
use super::verdict::{Judgement, judge};
use crate::base::lock;
use crate::chaos::demo::group::NODES;
use crate::io::client::{Connection, Lost};

/// After so long without an answer a client asks another node; nobody knows then what became of its request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(1200);
/// Between two tries.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// The longest pause between two requests, in milliseconds.
const REST_MILLIS: u64 = 4;

/// The statistics of a run so far.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// Requests and transactions that were answered.
    pub answered: usize,
    /// Those whose outcome is unknown.
    pub unknown: usize,
    /// Objects whose history is linearizable.
    pub explained: usize,
    /// Objects whose check took too many steps.
    pub undecided: usize,
    /// The longest time in which no client got a reply.
    pub longest_pause: Duration,
    /// A counterexample to linearizability, if one was found.
    pub contradiction: Option<String>,
    last_answer: Option<Instant>,
}

/// What all clients share.
#[derive(Debug)]
pub struct Clients {
    nodes: Vec<SocketAddr>,
    /// Where in `nodes` the leader for each hash tag was last seen. Without shards, only the first.
    leaders: [AtomicUsize; TAGS],
    start: Instant,
    reads_old: bool,
    histories: Mutex<Histories>,
    tally: Mutex<Tally>,
    /// Allows one check for each core, so that checks do not starve the nodes.
    checks: Semaphore,
    cores: usize,
}

/// What became of an errand.
enum Outcome {
    /// It took place, and these are the answers.
    Done(Vec<String>),
    /// It did not, because somebody touched a key that was watched.
    Touched,
    /// It did not; the leader is said to be there.
    Elsewhere(Option<SocketAddr>),
    /// Nobody knows.
    Unknown,
}

impl Clients {
    /// Clients of these nodes. With `reads_old`, some reads are served locally by any node, but are
    /// checked as linearizable ones.
    pub fn new(nodes: Vec<SocketAddr>, reads_old: bool) -> Self {
        let cores = available_parallelism().map_or(1, usize::from);
        Self {
            nodes,
            leaders: Default::default(),
            start: Instant::now(),
            reads_old,
            histories: Mutex::new(match reads_old {
                true => Histories::restless(),
                false => Histories::default(),
            }),
            tally: Mutex::default(),
            checks: Semaphore::new(cores),
            cores,
        }
    }

    /// Starts `count` clients. They exit after [`Histories::finish`] and the final reads, or at the
    /// first violation.
    pub fn start(self: &Arc<Self>, count: usize, seed: u64) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for client in 0..count {
            // Two seeds in a row share no clients.
            let seed = seed.wrapping_mul(1_000_003).wrapping_add(client as u64);
            let chance = Random::new(seed, Stream::Workload);
            tasks.spawn(Arc::clone(self).run(chance));
        }
        tasks
    }

    /// The histories, locked; not to be held across an await.
    pub fn histories(&self) -> MutexGuard<'_, Histories> {
        lock(&self.histories)
    }

    /// What happened so far.
    pub fn tally(&self) -> MutexGuard<'_, Tally> {
        lock(&self.tally)
    }

    /// Nanoseconds since the run began.
    pub fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    async fn run(self: Arc<Self>, mut chance: Random) {
        let mut connections = [const { None }; TAGS];
        while self.tally().contradiction.is_none() {
            let errand = self.histories().begin(self.now(), &mut chance);
            let Some(errand) = errand else { return };
            let tag = self.histories().tag(errand.object).unwrap_or(0);
            let done = self
                .carry_out(
                    &errand,
                    &self.leaders[tag],
                    &mut connections[tag],
                    &mut chance,
                )
                .await;
            let history = self.histories().end(&errand, done);
            if let Some(history) = history {
                self.check(history).await;
            }
            if !self.histories().is_over() {
                sleep(Duration::from_millis(chance.below(REST_MILLIS))).await;
            }
        }
    }

    /// Checks the history of one object, and records the result in the tally.
    ///
    /// That can take seconds, so it runs outside the runtime's workers. They also run the proxies
    /// between the nodes, and blocking them would partition the whole group.
    ///
    /// # Panics
    /// The checker has panicked.
    pub async fn check(&self, history: Vec<Done>) {
        let _permit = self.checks.acquire().await;
        if self.tally().contradiction.is_some() {
            return;
        }
        let judgement = spawn_blocking(move || judge(&history)).await;
        let judgement = match judgement.map_err(JoinError::try_into_panic) {
            Ok(judgement) => judgement,
            Err(Ok(panic)) => resume_unwind(panic),
            // The runtime is shutting down.
            Err(Err(_)) => return,
        };
        let mut tally = self.tally();
        match judgement {
            Judgement::Explained => tally.explained += 1,
            Judgement::Undecided => tally.undecided += 1,
            Judgement::Contradiction(deeds) => {
                tally.contradiction.get_or_insert(deeds);
            }
        }
    }

    /// Whether a history is being checked.
    pub fn is_checking(&self) -> bool {
        self.checks.available_permits() < self.cores
    }

    /// Returns what took place, or may have.
    async fn carry_out(
        &self,
        errand: &Errand,
        leader: &AtomicUsize,
        connection: &mut Option<Connection>,
        chance: &mut Random,
    ) -> Option<Done> {
        if self.reads_old && errand.is_read() && chance.chance(700) {
            return self.read_old(errand, leader, chance).await;
        }
        let place = leader.load(Ordering::Relaxed) % self.nodes.len();
        let mut open = match connection.take() {
            Some(open) => open,
            None => match Connection::open(self.nodes[place]).await {
                Ok(open) => open,
                Err(_) => {
                    self.turn_from(leader, place, None).await;
                    return None;
                }
            },
        };
        let premise = match &errand.watched {
            Some(key) => match self.watch(errand.object, key, &mut open).await {
                Some(premise) => Some(premise),
                None => {
                    self.turn_from(leader, place, None).await;
                    return None;
                }
            },
            None => None,
        };
        let call = self.now();
        let outcome = ask(&mut open, errand).await;
        let end = self.now();
        let answers = match outcome {
            Outcome::Done(answers) => answers.into_iter().map(Some).collect(),
            Outcome::Touched => {
                *connection = Some(open);
                return None;
            }
            Outcome::Elsewhere(address) => {
                self.turn_from(leader, place, address).await;
                return None;
            }
            Outcome::Unknown => {
                self.tally().unknown += 1;
                let requests = premise
                    .into_iter()
                    .chain(requests(errand, vec![None; errand.wishes.len()]));
                let deed = Together(requests.collect());
                self.turn_from(leader, place, None).await;
                return Some(Timed {
                    deed,
                    call,
                    end: None,
                });
            }
        };
        *connection = Some(open);
        self.note_answer();
        let deed = Together(
            premise
                .into_iter()
                .chain(requests(errand, answers))
                .collect(),
        );
        let end = Some(end);
        Some(Timed { deed, call, end })
    }

    /// Watches a key and reads it. The transaction takes place only if it still holds the same then.
    async fn watch(&self, object: u64, key: &str, connection: &mut Connection) -> Option<Request> {
        let call = self.now();
        connection.push([b"WATCH", key.as_bytes()].into_iter());
        connection.push(look(key).into_iter().map(str::as_bytes));
        let answers = async {
            connection.send().await?;
            let watched = connection.receive(Outcome::of_one).await?;
            Ok::<_, Lost>((watched, connection.receive(Outcome::of_one).await?))
        };
        let answers = timeout(REQUEST_TIMEOUT, answers).await.ok()?.ok()?;
        let (Outcome::Done(_), Outcome::Done(mut seen)) = answers else {
            return None;
        };
        let request = Request {
            words: look(key).into_iter().map(str::to_owned).collect(),
            answer: seen.pop(),
        };
        let deed = Together(vec![request.clone()]);
        let end = Some(self.now());
        self.histories().note(object, Timed { deed, call, end });
        Some(request)
    }

    /// Lets a follower answer alone, as if it knew everything.
    async fn read_old(
        &self,
        errand: &Errand,
        leader: &AtomicUsize,
        chance: &mut Random,
    ) -> Option<Done> {
        let call = self.now();
        let leader = leader.load(Ordering::Relaxed);
        let follower = leader / NODES * NODES + (leader + 1 + chance.index(NODES - 1)) % NODES;
        let mut connection = Connection::open(self.nodes[follower]).await.ok()?;
        connection.push([&b"READONLY"[..]].into_iter());
        let answers = async {
            connection.send().await?;
            connection.receive(|_| ()).await?;
            Ok::<_, Lost>(ask(&mut connection, errand).await)
        };
        match timeout(REQUEST_TIMEOUT, answers).await.ok()?.ok()? {
            Outcome::Done(answers) => {
                let answers = answers.into_iter().map(Some).collect();
                let deed = Together(requests(errand, answers).collect());
                let end = Some(self.now());
                Some(Timed { deed, call, end })
            }
            Outcome::Touched | Outcome::Elsewhere(_) | Outcome::Unknown => None,
        }
    }

    fn note_answer(&self) {
        let now = Instant::now();
        let mut tally = self.tally();
        let pause = tally
            .last_answer
            .map_or(Duration::ZERO, |last| now.saturating_duration_since(last));
        tally.longest_pause = tally.longest_pause.max(pause);
        tally.last_answer = Some(now);
        tally.answered += 1;
    }

    /// The leader is somewhere else, if nobody has found it meanwhile.
    async fn turn_from(&self, leader: &AtomicUsize, place: usize, to: Option<SocketAddr>) {
        let told = self.nodes.iter().position(|node| Some(*node) == to);
        let next = told.unwrap_or((place + 1) % self.nodes.len());
        let (relaxed, found) = (Ordering::Relaxed, told.is_some());
        let _ = leader.compare_exchange(place, next, relaxed, relaxed);
        if !found {
            sleep(RETRY_DELAY).await;
        }
    }
}

/// What was asked for, with what is known of the answers.
fn requests(errand: &Errand, answers: Vec<Option<String>>) -> impl Iterator<Item = Request> {
    let words = errand.wishes.iter().map(|wish| wish.words.clone());
    let words: Vec<_> = words.collect();
    let pairs = words.into_iter().zip(answers);
    pairs.map(|(words, answer)| Request { words, answer })
}

/// Sends an errand, as a transaction if it is one.
async fn ask(connection: &mut Connection, errand: &Errand) -> Outcome {
    let is_whole = errand.is_transaction();
    let mut push = |words: &[&str]| connection.push(words.iter().map(|word| word.as_bytes()));
    if is_whole {
        push(&["MULTI"]);
    }
    for Wish { words, .. } in &errand.wishes {
        push(&words.iter().map(String::as_str).collect::<Vec<_>>());
    }
    if is_whole {
        push(&["EXEC"]);
    }
    let answering = async {
        connection.send().await?;
        let mut elsewhere = None;
        if is_whole {
            for _ in 0..=errand.wishes.len() {
                let queued = connection.receive(Outcome::of_one).await?;
                if let Outcome::Elsewhere(Some(address)) = queued {
                    elsewhere = Some(address);
                }
            }
        }
        let outcome = match is_whole {
            true => connection.receive(Outcome::of_all).await?,
            false => connection.receive(Outcome::of_one).await?,
        };
        Ok::<_, Lost>(match outcome {
            Outcome::Elsewhere(None) => Outcome::Elsewhere(elsewhere),
            outcome => outcome,
        })
    };
    let answered = timeout(REQUEST_TIMEOUT, answering).await;
    answered
        .ok()
        .and_then(Result::ok)
        .unwrap_or(Outcome::Unknown)
}

impl Outcome {
    /// Of a request alone.
    fn of_one(reply: &Reply<'_>) -> Self {
        let Reply::Error(error) = reply else {
            return Self::Done(vec![reply.to_string()]);
        };
        let error = String::from_utf8_lossy(error);
        let words: Vec<&str> = error.split(' ').collect();
        match words[..] {
            ["MOVED", _, address] => Self::Elsewhere(address.parse().ok()),
            ["UNCERTAIN", ..] => Self::Unknown,
            // What a request is told that does not fit what the key holds.
            ["ERR" | "NOGROUP" | "BUSYGROUP" | "CROSSSLOT", ..] => {
                Self::Done(vec![reply.to_string()])
            }
            _ => Self::Elsewhere(None),
        }
    }

    /// Of a transaction.
    fn of_all(reply: &Reply<'_>) -> Self {
        match reply {
            Reply::Array(answers) => Self::Done(answers.iter().map(Reply::to_string).collect()),
            Reply::Null => Self::Touched,
            other => Self::of_one(other),
        }
    }
}
