//! The column of treasury. The harness is its clerk, and hands the members their rosters.
//!
//! A ledger has only sums. So write number N is the clerk's Nth payment of 1, and the clerk finishes
//! each payment before the next. Then a ledger with N orders holds exactly the writes 1 to N.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::net::UdpSocket;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::{ChildStdin, Command};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use pbft_core::{Client, Outcome};
use treasury::keys::{Keyring, place};
use treasury::ledger::{FORTUNE, order};
use treasury::line::{Card, Report};
use treasury::{COMMAND_BYTES, Clock, FRAME_BYTES, MEMBERS, group, random};

use super::{Bootstrap, Column, Contents, Port, Program, REQUEST_TIMEOUT, Write};
use crate::cluster::PRODUCTION;
use crate::node::{Entry, Node};

const SECRET: &str = "secret";
const RESEND_INTERVAL: pbft_core::Duration = pbft_core::Duration::from_millis(200);
/// After this a member that neither prints its card nor exits counts as hung.
const CARD_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) const COLUMN: Column = Column {
    name: "treasury",
    program: "treasury",
    nodes: MEMBERS as usize,
    bootstrap: Bootstrap::Together,
    is_ordered: true,
    has_snapshots: true,
    has_datagrams: true,
    has_monitoring: false,
    open: |program| {
        let secret = random()?;
        let (socket, card) = Card::open(&secret)?;
        let clerk = Mutex::new(Clerk {
            socket,
            keys: None,
            paid: 0,
        });
        let members = Mutex::default();
        Ok(Box::new(Treasury {
            program,
            secret,
            card,
            clerk,
            members,
        }))
    },
};

struct Treasury {
    program: PathBuf,
    /// The clerk's secret and card.
    secret: [u8; 32],
    card: Card,
    clerk: Mutex<Clerk>,
    members: Mutex<BTreeMap<u64, Member>>,
}

struct Clerk {
    socket: UdpSocket,
    keys: Option<Keyring>,
    /// The number of payments that the group has confirmed.
    paid: u32,
}

struct Member {
    /// The name of the node, to tell it from a second process with its number.
    name: String,
    /// The keys of its first start, and the port of its latest.
    card: Card,
    /// The operator's copy of its secret.
    secret: Vec<u8>,
    input: Option<ChildStdin>,
    /// Its port while it is down, so that no other process gets the frames for it.
    parked: Option<UdpSocket>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The two clusters pay different payees.
fn payee(cluster: &str) -> u8 {
    u8::from(cluster != PRODUCTION)
}

/// The complete lines that the process has printed: its card, then its reports.
fn lines(node: &Node) -> Result<Vec<String>> {
    let output = node.output()?;
    let lines = output.split_inclusive('\n').filter(|it| it.ends_with('\n'));
    Ok(lines.map(String::from).collect())
}

/// The card of a process that was just started, unless it exits first.
fn await_card(node: &Node) -> Result<Option<Card>> {
    let look = || match node.pid() {
        Some(_) => anyhow::Ok(lines(node)?.into_iter().next().map(Some)),
        None => Ok(Some(None)),
    };
    let line = loopback::Wait::new(CARD_TIMEOUT, Duration::from_millis(10)).poll(look)?;
    let line = line.with_context(|| format!("{} prints no card", node.name()))?;
    line.map(|line| Card::read(&line).map(|[card]| card))
        .transpose()
}

fn report(node: &Node) -> Result<Report> {
    match &lines(node)?[..] {
        [_, .., last] => Report::read(last),
        _ => bail!("it has not reported yet"),
    }
}

impl Treasury {
    /// The cards of all parties, once each member has started.
    fn roster(&self) -> Option<treasury::line::Roster> {
        let mut cards = Vec::new();
        for member in lock(&self.members).values_mut() {
            // This succeeds only if the member has ended.
            if let Ok(socket) = UdpSocket::bind(member.card.address()) {
                member.parked = Some(socket);
            }
            cards.push(member.card);
        }
        cards.push(self.card);
        cards.try_into().ok()
    }
}

impl Program for Treasury {
    /// A member that replaces a lost one has the same secret.
    fn prepare(&self, node: &Node) -> Result<Option<Command>> {
        let members = lock(&self.members);
        let member = members
            .get(&node.contact.id)
            .filter(|it| it.name == node.name());
        let (Some(member), Entry::Joins(_)) = (member, &node.entry) else {
            return Ok(None);
        };
        fs::write(node.directory.join(SECRET), &member.secret)?;
        let mut command = Command::new(&self.program);
        command.arg("rejoin").arg(&node.directory);
        Ok(Some(command))
    }

    fn start(&self, node: &Node) -> Result<()> {
        let (id, mut command) = (node.contact.id, Command::new(&self.program));
        command.args(["member", &(id - 1).to_string()]);
        node.spawn(command.arg(&node.directory))?;
        let Some(card) = await_card(node)? else {
            return Ok(());
        };
        let mut members = lock(&self.members);
        let member = members.entry(id).or_insert_with(|| Member {
            name: node.name().into(),
            card,
            secret: fs::read(node.directory.join(SECRET)).unwrap_or_default(),
            input: None,
            parked: None,
        });
        let is_member = member.name == node.name();
        if is_member {
            (member.card.port, member.input) = (card.port, Some(node.input()?));
        }
        drop(members);
        let Some(roster) = self.roster() else {
            return Ok(());
        };
        // A process that has ended needs no roster, so errors mean nothing here.
        let line = Card::write(&roster) + "\n";
        if !is_member {
            let _ = node.input()?.write_all(line.as_bytes());
        }
        for member in lock(&self.members).values_mut() {
            let _ = member
                .input
                .as_mut()
                .map(|it| it.write_all(line.as_bytes()));
        }
        Ok(())
    }

    /// The clerk sends each order to all members, so the node makes no difference.
    fn write(&self, _: &Node, write: Write) -> Result<()> {
        let (clerk, start) = (&mut *lock(&self.clerk), Instant::now());
        let roster = self.roster().context("not all members have started")?;
        let keys = match &mut clerk.keys {
            Some(keys) => keys,
            none => none.insert(
                Keyring::new(&self.secret, &roster.map(|it| it.keys))
                    .map_err(anyhow::Error::msg)?,
            ),
        };
        let (clock, mut frame) = (Clock::start(), [0; FRAME_BYTES]);
        while clerk.paid < write.number {
            let mut client =
                Client::<_, COMMAND_BYTES>::new(group(), 0, keys.clone(), RESEND_INTERVAL);
            let number = u64::from(clerk.paid) + 1;
            client.request(clock.now(), number, &order(payee(write.cluster), 1))?;
            loop {
                ensure!(
                    start.elapsed() < REQUEST_TIMEOUT,
                    "payment {number} is not confirmed"
                );
                client.handle_timeout(clock.now());
                while let Some((to, frame)) = client.poll_transmit(&mut frame) {
                    clerk.socket.send_to(frame, roster[place(to)].address())?;
                }
                let timeout = clock.until(client.poll_timeout());
                clerk.socket.set_read_timeout(Some(timeout))?;
                if let Ok(len) = clerk.socket.recv(&mut frame)
                    && let Ok(Some(Outcome::Done(_))) = client.handle_frame(&frame[..len])
                {
                    break;
                }
            }
            clerk.paid += 1;
        }
        Ok(())
    }

    fn rewind(&self, last: u32) {
        lock(&self.clerk).paid = last;
    }

    fn read(&self, node: &Node, cluster: &str, numbers: RangeInclusive<u32>) -> Result<Contents> {
        let ledger = report(node)?.ledger;
        // Once the vault is empty, orders are still counted.
        let own = ledger.paid[usize::from(payee(cluster))];
        let held = if own == FORTUNE { ledger.orders } else { own };
        Ok(Contents {
            writes: numbers
                .filter(|it| *it <= held)
                .map(|it| (it, None))
                .collect(),
            count: ledger.orders.try_into()?,
        })
    }

    /// The group never changes, and a member reports only once it takes part.
    fn members(&self, node: &Node) -> Result<Vec<String>> {
        report(node)?;
        Ok((0..MEMBERS).map(|it| it.to_string()).collect())
    }

    fn ports(&self, node: &Node) -> Result<Vec<Port>> {
        let card = await_card(node)?.context("it does not run")?;
        Ok(vec![Port::Udp(card.address())])
    }
}
