//! Runs a bank or the coordinator as a process, with a clock, a link and a store.

use core::net::SocketAddr;
use std::io::{Write as _, stdin, stdout};

use anyhow::Context;
use coordination_core::{Duration, Instant, Member};
use node_io::ClusterId;
use rustix::time::{ClockId, clock_gettime};

use crate::bank::Bank;
use crate::coordinator::Coordinator;
use crate::link::{Addresses, Frame, Link};
use crate::packet::{COORDINATOR, Peer, RETRY_TIMEOUT, Role};
use crate::store::Store;

/// How many processes there are: the coordinator and two banks.
pub const MEMBERS: usize = 3;

/// The key under which each process stores its state.
pub const KEYS: [&str; MEMBERS] = ["coordinator", "bank:1", "bank:2"];

/// How often a process that starts asks the others.
const ASK_INTERVAL: Duration = Duration::from_millis(20);

/// The time on a monotonic clock that all processes of a machine share.
#[must_use]
pub fn now() -> Instant {
    let time = clock_gettime(ClockId::Monotonic);
    Instant::from_micros(time.tv_sec as u64 * 1_000_000 + time.tv_nsec as u64 / 1_000)
}

/// Restores the logic of a process from its stored state.
///
/// # Errors
/// The stored state is invalid.
pub fn restore(now: Instant, me: Member, stored: &[u8]) -> anyhow::Result<Box<dyn Role>> {
    if me == COORDINATOR {
        return Ok(Box::new(Coordinator::restore(now, stored)?));
    }
    let other = Member::new(MEMBERS - me.index()).context("there are two banks")?;
    Ok(Box::new(Bank::restore(now, other, stored)?))
}

/// Runs a process until its standard input closes. It prints where it listens, and reads where the others do: lines such as
/// `2 127.0.0.1:4711`, or `2 -` if it cannot reach that one.
///
/// # Errors
/// It cannot listen, its stored value is lost, older or another run's, or another process has its number.
pub async fn run(cluster: ClusterId, me: Member, nodes: Vec<SocketAddr>) -> anyhow::Result<()> {
    let addresses = Addresses::default();
    listen_to_parent(addresses.clone());
    let mut store = Store::new(nodes, cluster, KEYS[me.index()]);
    store.read().await?;
    let mut link = Link::open(cluster, me.index() as u64, addresses)?;
    writeln!(stdout(), "{}", link.address)?;
    let seen = ask_others(&mut link, me, &store).await?;
    store.take_over(seen).await?;
    let mut role = restore(now(), me, store.value())?;
    loop {
        store.save(&role.state()).await?;
        while let Some((to, packet)) = role.poll_send() {
            let to = match to {
                Peer::Client(node) => node,
                Peer::Member(member) => member.index() as u64,
            };
            link.send(to, &Frame::Packet(store.version(), packet));
        }
        let timer = role.poll_timeout();
        let wait = timer.map_or(RETRY_TIMEOUT, |timer| timer.saturating_since(now()));
        // All that has arrived by now is stored together.
        for (from, frame) in link.receive(wait.min(RETRY_TIMEOUT).into()).await? {
            match (frame, member(from)) {
                (Frame::Packet(_, packet), None) => {
                    role.handle_packet(now(), Peer::Client(from), packet);
                }
                (Frame::Packet(version, packet), Some(member)) => {
                    store.note_seen(member, version);
                    role.handle_packet(now(), Peer::Member(member), packet);
                }
                (Frame::Ask, Some(member)) => link.send(from, &Frame::Seen(store.seen(member))),
                (Frame::Ask | Frame::Seen(_), _) => {}
            }
        }
        role.handle_timeout(now());
    }
}

/// The latest version of this process that the other two have seen. It waits for both, as every
/// transfer does. Nothing is stored meanwhile, so repeated starts cannot make an older value pass.
async fn ask_others(link: &mut Link, me: Member, store: &Store) -> anyhow::Result<u64> {
    let mut answers = [None; MEMBERS];
    answers[me.index()] = Some(0);
    let mut next_question = Instant::ZERO;
    while answers.contains(&None) {
        if now() >= next_question {
            next_question = now().saturating_add(ASK_INTERVAL);
            let missing = (0..).zip(answers).filter(|(_, answer)| answer.is_none());
            missing.for_each(|(node, _)| link.send(node, &Frame::Ask));
        }
        for (from, frame) in link.receive(ASK_INTERVAL.into()).await? {
            match (frame, member(from)) {
                (Frame::Ask, Some(member)) => link.send(from, &Frame::Seen(store.seen(member))),
                (Frame::Seen(version), Some(member)) => answers[member.index()] = Some(version),
                (Frame::Ask | Frame::Seen(_) | Frame::Packet(..), _) => {}
            }
        }
    }
    Ok(answers.into_iter().flatten().max().unwrap_or(0))
}

fn member(node: u64) -> Option<Member> {
    Member::new(usize::try_from(node).ok().filter(|node| *node < MEMBERS)?)
}

/// A thread of its own, because the process has to end even while it waits for its store. It can be ended at any moment.
fn listen_to_parent(addresses: Addresses) {
    std::thread::spawn(move || {
        for line in stdin().lines().map_while(Result::ok) {
            if let Some((node, address)) = line.split_once(' ')
                && let Ok(node) = node.parse()
            {
                addresses.set(node, address.trim().parse().ok());
            }
        }
        std::process::exit(0);
    });
}
