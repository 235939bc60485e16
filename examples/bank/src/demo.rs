//! The demo: transfers between two banks while processes are killed, first with two-phase commit
//! and then with sagas.

mod cast;
mod clients;
mod table;

use core::time::Duration;
use std::io::{Write as _, stdout};
use std::path::Path;

use anyhow::{Context, ensure};
use coordination_core::Instant;
use kv::protocol::Protocol;
use node_io::ClusterId;
use server_kit::kv::group::Group;
use tokio::time::sleep;

use crate::audit::{self, Journey};
use crate::book::{Book, is_saga};
use crate::packet::Way;
use crate::process::{KEYS, MEMBERS, now};
use crate::store::Store;
use cast::Cast;
use clients::{Clients, Told};

const NAMES: [&str; MEMBERS] = ["the coordinator", "bank 1", "bank 2"];

/// How long a killed process stays away, and one that is cut off.
const AWAY: Duration = Duration::from_secs(1);

/// The coordinator is killed again if nothing was half-way when it was killed, but not more often than this.
const KILLS_MAX: usize = 8;

/// How often the books are looked at while they have to settle.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// Books that are unchanged for this many polls (one minute) are considered stuck.
const LOOKS_MAX: usize = 300;

/// What became of the transfers of one protocol.
#[derive(Debug)]
struct Act {
    way: Way,
    told: Vec<Told>,
    journeys: Vec<Journey>,
    /// When the coordinator was killed, and when it was back.
    absence: [Instant; 2],
}

/// Runs the demo, and returns whether all guarantees held. `calm` is the time between two kills.
///
/// # Errors
/// The processes could not be run, or the output was closed.
pub async fn run(program: &Path, calm: Duration) -> anyhow::Result<bool> {
    let mut out = stdout();
    writeln!(out, "Two banks, each with its books on three servers.")?;
    let (mut acts, mut faults, mut total) = (Vec::new(), Vec::new(), 0);
    for way in [Way::Commit, Way::Saga] {
        // Each write sends a whole book, and books only grow. So each protocol gets new ones.
        let mut stage = Stage::start(program, calm).await?;
        let act = stage.play(way).await?;
        let books = stage.read().await?;
        let told = act.told.iter().map(|told| (told.order, told.is_done));
        faults.extend(audit::faults(&books, &told.collect()));
        total = audit::total(&books);
        acts.push(act);
    }
    write!(out, "\n{}", table::table(&acts))?;
    for act in &acts {
        writeln!(out, "\n{}", table::answer(act))?;
    }
    writeln!(out)?;
    for fault in &faults {
        writeln!(out, "{}", table::wrap(&format!("BROKEN: {fault}")))?;
    }
    if faults.is_empty() {
        let verdict = format!(
            "All accounts together hold {total}, the same as at the beginning. Every transfer was made or undone as a whole, and once. \
             No money is reserved any more."
        );
        writeln!(out, "{}", table::wrap(&verdict))?;
    }
    Ok(faults.is_empty())
}

/// All processes.
struct Stage {
    // Before the groups, so that these processes end first.
    cast: Cast,
    /// The servers of each bank.
    groups: [Group; 2],
    books: [Store; 2],
    calm: Duration,
}

impl Stage {
    /// Starts new servers, and the processes with empty books.
    async fn start(program: &Path, calm: Duration) -> anyhow::Result<Self> {
        // One after the other, so that the second group sees which ports are taken.
        let mut first = Group::prepare(program.to_owned())?;
        first.bootstrap(Protocol::Raft).await?;
        let mut second = Group::prepare(program.to_owned())?;
        second.bootstrap(Protocol::Raft).await?;
        let stores = [first.addresses(), first.addresses(), second.addresses()];
        let cluster = ClusterId::new(node_io::random()?);
        let mut stage = Self {
            cast: Cast::new(program.to_owned(), cluster, stores.clone()),
            groups: [first, second],
            books: [1, 2].map(|member| Store::new(stores[member].clone(), cluster, KEYS[member])),
            calm,
        };
        for member in 0..MEMBERS {
            stage.cast.start(member).await?;
        }
        // A bank stores its first books once it has heard from the others.
        for book in &mut stage.books {
            while book.value().is_empty() {
                stage.cast.check()?;
                sleep(LOOK_INTERVAL).await;
                book.read().await?;
            }
        }
        Ok(stage)
    }

    /// Clients order transfers while one process after the other is killed.
    async fn play(&mut self, way: Way) -> anyhow::Result<Act> {
        let mut out = stdout();
        writeln!(out, "\nTransfers by {}.", table::name(way))?;
        let clients = Clients::start(way, &self.cast)?;
        let mut absence = [Instant::ZERO; 2];
        for _ in 0..KILLS_MAX {
            let is_hit;
            (absence, is_hit) = self.kill(way, 0).await?;
            if is_hit {
                break;
            }
        }
        self.kill(way, 1).await?;
        self.kill(way, 2).await?;
        sleep(self.calm).await;
        self.cast.cut(Some(1))?;
        sleep(AWAY).await;
        self.cast.cut(None)?;
        writeln!(
            out,
            "  {} was cut off from the others, and is back",
            NAMES[1]
        )?;
        sleep(self.calm).await;
        let leader = self.groups[0].leader().await?;
        self.groups[0].kill(leader).await?;
        sleep(AWAY).await;
        self.groups[0].start(leader)?;
        writeln!(
            out,
            "  the leader of the servers of bank 1 was killed, and is back"
        )?;
        sleep(self.calm).await;
        let told = clients.finish(&mut self.cast).await?;
        let books = self.settle().await?;
        let mut entries = books.iter().flat_map(|book| book.entries.keys());
        let is_own = entries.all(|it| is_saga(*it) == (way == Way::Saga));
        ensure!(is_own, "the books hold transfers of the other protocol");
        Ok(Act {
            way,
            told,
            journeys: audit::journeys(&books, way),
            absence,
        })
    }

    /// Kills a process and starts it again. Says when it was away, and whether money was on its way all that time.
    async fn kill(&mut self, way: Way, member: usize) -> anyhow::Result<([Instant; 2], bool)> {
        sleep(self.calm).await;
        let killed = now();
        self.cast.kill(member).await?;
        sleep(AWAY).await;
        let journeys = audit::journeys(&self.read().await?, way);
        let is_under_way = journeys.iter().any(|journey| journey.to.is_none());
        self.cast.start(member).await?;
        let back = now();
        let time = table::time(back.saturating_since(killed));
        writeln!(
            stdout(),
            "  {} was killed, and is back after {time}",
            NAMES[member]
        )?;
        Ok(([killed, back], is_under_way))
    }

    /// Waits until no money is reserved, or nothing happens any more.
    async fn settle(&mut self) -> anyhow::Result<[Book; 2]> {
        let mut books = self.read().await?;
        let mut looks = 0;
        while books.iter().any(audit::is_reserved) && looks < LOOKS_MAX {
            self.cast.check()?;
            sleep(LOOK_INTERVAL).await;
            let before = books;
            books = self.read().await?;
            looks = if books == before { looks + 1 } else { 0 };
        }
        Ok(books)
    }

    async fn read(&mut self) -> anyhow::Result<[Book; 2]> {
        let mut books = [Book::default(), Book::default()];
        for (store, book) in self.books.iter_mut().zip(&mut books) {
            store.read().await?;
            *book = postcard::from_bytes(store.value()).context("a bank has no books")?;
        }
        Ok(books)
    }
}
