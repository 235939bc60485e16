//! A child process with a host of many groups, or with one node for each group.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use raft_driver::server::host::{Host, Placement};
use raft_driver::server::{Builder, Call, Context, Handle, InMemory, Settings};

const IN_FLIGHT: usize = 256;
const SETTINGS: Settings = Settings::new().call_timeout(Duration::from_secs(600));

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Counter(u64);

impl InMemory for Counter {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, amount: u64, _: &Context) -> u64 {
        self.0 += amount;
        self.0
    }
}

/// Makes calls, with a bounded number in flight, until `next` has no more. Returns their number.
fn pipeline<T>(mut next: impl FnMut(u64) -> Option<Call<T>>) -> Result<u64> {
    let (mut calls, mut made) = (VecDeque::new(), 0);
    while let Some(call) = next(made) {
        calls.push_back(call);
        made += 1;
        if let Some(call) = (calls.len() == IN_FLIGHT)
            .then(|| calls.pop_front())
            .flatten()
        {
            call.wait()?;
        }
    }
    calls
        .into_iter()
        .try_for_each(|call| call.wait().map(drop))?;
    Ok(made)
}

/// Each three of the addresses are one cluster. `as_host` is `1` for a host, which has only one.
pub(crate) fn run(arguments: &[&str]) -> Result<()> {
    let [directory, id, as_host, addresses @ ..] = arguments else {
        bail!("a host lacks arguments");
    };
    let (id, directory): (u64, _) = (id.parse()?, Path::new(directory));
    let (mut host, mut groups) = (None, Vec::<Handle<Counter>>::new());
    for (number, addresses) in addresses.chunks(3).enumerate() {
        let members: Vec<_> = (1..).zip(addresses).collect();
        if *as_host == "1" {
            let builder = Host::builder("bench", id, directory).settings(SETTINGS);
            let builder = builder.kind("counter", |_| Ok(Counter::default()));
            host = Some(builder.bootstrap(&members)?);
        } else {
            let builder = Builder::new("bench", id, directory.join(number.to_string()));
            groups.push(
                builder
                    .settings(SETTINGS)
                    .bootstrap(&members, Counter::default())?,
            );
        }
    }
    for line in io::stdin().lines() {
        let (line, began) = (line?, Instant::now());
        let (order, count) = line.split_once(' ').context("an order needs a count")?;
        let (count, name) = (count.parse::<u64>()?, |number: u64| format!("g{number}"));
        if let Some(host) = host
            .as_ref()
            .filter(|_| !matches!(order, "create" | "awake" | "syncs"))
        {
            let missing = (groups.len() as u64..count).map(|it| host.group(&name(it)));
            groups.extend(missing.collect::<Result<Vec<_>, _>>()?);
        }
        let group = |number: u64| &groups[(number % count) as usize];
        let answer = match (order, &host) {
            ("create", Some(host)) => {
                let create = |it| host.create::<Counter>(&name(it), Placement::any(3));
                pipeline(|it| (it < count).then(|| create(it)))?
            }
            // How many of this many groups are not asleep.
            ("awake", Some(host)) => count - host.status().asleep as u64,
            ("syncs", Some(host)) => host.status().journal_writes,
            ("syncs", None) => (groups.iter().map(|it| it.status().counters.journal_writes)).sum(),
            ("each", _) => pipeline(|it| (it < count).then(|| group(it).execute(&1)))?,
            ("load", _) => {
                // The clock is read once for each 64 commands.
                let goes_on = |it| it % 64 > 0 || began.elapsed().as_secs() < 3;
                pipeline(|it| goes_on(it).then(|| group(it).execute(&1)))?
            }
            ("sum", _) => {
                let reads: Vec<_> = (0..count).map(|it| group(it).read(|it| it.0)).collect();
                reads.into_iter().map(Call::wait).sum::<Result<u64, _>>()?
            }
            _ => bail!("the order is unknown"),
        };
        println!("{answer} {}", began.elapsed().as_micros());
    }
    Ok(())
}
