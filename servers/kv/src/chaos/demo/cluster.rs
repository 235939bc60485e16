//! `kv cluster demo`: a cluster grows from three shards to four under load, while leaders are
//! killed.
//!
//! While slots move from shard 1 to the new shard, the leaders of both are killed. At the end,
//! every write is read back from the shard that owns its slot by then.
//!
//! The input, the record of the writes' outcomes (the *ledger*) and the table of results are those
//! of [`kv demo`](super). The writers differ: each is a [`Router`], which follows redirects between
//! shards.

use core::net::SocketAddr;
use core::time::Duration;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, ensure};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::group::Group;
use super::input::Input;
use super::screen::Screen;
use super::table::{Failover, ReadBack, Summary, grouped};
use super::verify::Findings;
use super::writer::Load;
use crate::admin::cluster::moves::Limits;
use crate::admin::cluster::shard::Shard;
use crate::base::protocol::ProtocolOption;
use crate::chaos::groups;
use crate::chaos::router::Router;

/// The number of concurrent writers, and later of readers.
const CLIENTS: usize = 32;
/// The limit on writes per second. It bounds memory, because the nodes keep all data in memory.
const RATE: u32 = 10_000;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The options of the demo.
#[derive(Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    consensus: ProtocolOption,
    /// Write this many keys before the fourth shard is added.
    #[arg(long, default_value_t = 30_000)]
    writes: usize,
}

/// Runs the demo, and removes its processes and data.
///
/// # Errors
/// The cluster did not start or recover, or the demo was interrupted.
pub async fn run(options: &Options) -> anyhow::Result<Summary> {
    groups::with(4, async |groups| demonstrate(options, groups).await).await
}

/// Runs the demo on four groups that have not started yet. The last one is the spare.
async fn demonstrate(options: &Options, groups: &mut [Group]) -> anyhow::Result<Summary> {
    let screen = Screen::new(0);
    let say = |text: &str| text.lines().for_each(|line| screen.say(line));
    say("starting three shards of three processes, and a spare group");
    groups::bootstrap(groups, options.consensus.protocol).await?;
    let mut cluster = groups::form_cluster(&groups[..3], &say).await?;
    say(&cluster.balance(groups::FULL_SPEED).await?);
    let nodes = groups::addresses(&groups[..3]);

    say(&format!(
        "{CLIENTS} clients write the lines of nearby Markdown files"
    ));
    let input = Input::from_texts(&std::env::current_dir()?);
    let load = Arc::new(Load::new(input, nodes.clone(), 1, Some(RATE)));
    let start = Instant::now();
    let writers = (0..CLIENTS).map(|_| write(Arc::clone(&load), Router::new(nodes.clone())));
    let mut writers = JoinSet::from_iter(writers);
    while load.ledger().len() < options.writes {
        // If a writer has failed, report that instead of waiting for ever.
        writers.try_join_next().transpose()?.transpose()?;
        sleep(POLL_INTERVAL).await;
    }
    say(&cluster.status().await.0);

    say(&cluster.add(&groups[3].addresses()[0].into()).await?);
    let source = cluster.shard(1)?.clone();
    // Each old shard gives away a quarter of its data. At an eighth of its bytes per second that
    // takes about two seconds, so that the kills happen during the move.
    let rate = usize::try_from(source.leader().await?.1.bytes / 8)?.max(20_000);
    let (balanced, failovers) = tokio::try_join!(
        cluster.balance(Limits { rate, large: false }),
        kill_leaders(groups, &source, &screen)
    )?;
    say(&balanced);

    load.stop();
    writers
        .join_all()
        .await
        .into_iter()
        .collect::<anyhow::Result<()>>()?;
    let summary = Summary::of(&load.ledger(), start.elapsed(), Some(RATE));
    say(&cluster.status().await.0);

    say(&format!(
        "reading {} writes back",
        grouped(summary.acknowledged)
    ));
    let findings = read_back(&load, &nodes).await?;
    say(&findings.examples.join("\n"));

    groups.iter_mut().try_for_each(Group::check)?;
    let source = "from four shards, linearizable".into();
    Ok(Summary {
        failovers,
        read_back: vec![ReadBack { source, findings }],
        ..summary
    })
}

/// Sends one write at a time, and records its outcome, until the load is over.
async fn write(load: Arc<Load>, mut router: Router) -> anyhow::Result<()> {
    let mut key = Vec::new();
    let mut value = Vec::new();
    while !load.is_over() {
        let now = Instant::now();
        if load.ledger().len() >= load.allowance(now) {
            sleep(POLL_INTERVAL).await;
            continue;
        }

        let pending = load.ledger().begin(now);
        load.input.key(pending.number, &mut key);
        load.input.value(pending.number, &mut value);
        match router.call(&[b"SET", &key, &value]).await?.as_deref() {
            Some("+OK") => load.ledger().acknowledge(pending, now, Instant::now()),
            Some(refusal) => load.ledger().refuse(pending, refusal.as_bytes()),
            None => load.ledger().mark_unknown(pending),
        }
    }
    Ok(())
}

/// Waits until shard 1, the `source`, has begun to move slots. Then kills and restarts its leader,
/// and then the leader of shard 4. Returns the two failovers.
async fn kill_leaders(
    groups: &mut [Group],
    source: &Shard,
    screen: &Screen,
) -> anyhow::Result<Vec<Failover>> {
    // The shard starts with a third of the slots, so it has fewer once the first has moved.
    let third = usize::from(hashring::interop::redis::SLOTS / 3);
    while source.leader().await?.1.slots.len() >= third {
        sleep(POLL_INTERVAL).await;
    }

    let mut failovers = Vec::new();
    for number in [1, 4] {
        let group = &mut groups[number - 1];
        let index = group.leader().await?;
        let left = source.leader().await?.1.planned.len();
        let node = group.nodes()[index].id;
        let start = Instant::now();
        let circumstance = format!("in shard {number}, with {left} slots to go from 1 to 4");
        screen.say(&format!("killing the leader n{node} {circumstance}"));

        // The outage lasts until the shard has elected another leader.
        group.kill(index).await?;
        group.leader().await?;
        failovers.push(Failover {
            node,
            circumstance,
            outage: start.elapsed(),
        });
        group.start(index)?;
    }
    Ok(failovers)
}

/// Reads all keys with `CLIENTS` concurrent readers, and compares them with the ledger.
async fn read_back(load: &Arc<Load>, nodes: &[SocketAddr]) -> anyhow::Result<Findings> {
    let outcomes = load.ledger().outcomes.clone();
    // Reader `first` reads every `CLIENTS`-th write, starting at that number.
    let readers = (0..CLIENTS).map(|first| {
        let load = Arc::clone(load);
        let mut router = Router::new(nodes.to_vec());
        let len = outcomes.len();
        async move {
            let mut key = Vec::new();
            let mut replies = Vec::new();
            for number in (first..len).step_by(CLIENTS) {
                load.input.key(number, &mut key);
                replies.push((number, router.call_idempotent(&[b"GET", &key[..]]).await?));
            }
            anyhow::Ok(replies)
        }
    });

    let mut findings = Findings::default();
    let mut key = Vec::new();
    let mut value = Vec::new();
    for replies in JoinSet::from_iter(readers).join_all().await {
        for (number, reply) in replies.context("cannot read back")? {
            // Every value begins with a digit, so it cannot be mistaken for an error or for null.
            ensure!(!reply.starts_with('-'), "cannot read back: {reply}");
            load.input.key(number, &mut key);
            load.input.value(number, &mut value);
            // The router returns replies as text, so compare the value as text too.
            let expected = String::from_utf8_lossy(&value);
            let found = (reply != "null").then_some(reply.as_bytes());
            findings.compare(outcomes[number], &key, expected.as_bytes(), found);
        }
    }
    Ok(findings)
}
