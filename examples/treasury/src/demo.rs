//! Starts the four members, orders payments as their clerk, kills an honest member half-way, and compares the ledgers.

use std::io::Write as _;
use std::net::UdpSocket;
use std::path::Path;
use std::process::Command;
use std::{env, thread, time};

use anyhow::{Context as _, Result, bail, ensure};
use loopback::Process;
use pbft_core::{Client, Duration, Outcome};

use crate::lie::Lie;
use crate::{catch_signals, check_signals};
use treasury::keys::{Keyring, place};
use treasury::ledger::{FORTUNE, Ledger, PAYEES, REFUSED, RELEASED, order};
use treasury::line::{Card, Report, Roster};
use treasury::{COMMAND_BYTES, Clock, FRAME_BYTES, MEMBERS, group, random};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The Byzantine member, 0 to 3. Member 0 is the first primary.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..i64::from(MEMBERS)))]
    liar: u8,
    /// Its Byzantine behaviour.
    #[arg(long, value_enum, ignore_case = true, default_value = "two-faced")]
    lie: Lie,
    /// How many payments the clerk orders.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    payments: u32,
}

/// The process of a member. It is killed when this is dropped.
struct Member {
    child: Process,
    report: Report,
}

struct Clerk {
    client: Client<Keyring, COMMAND_BYTES>,
    socket: UdpSocket,
    clock: Clock,
    roster: Roster,
}

pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    catch_signals()?;
    // Ctrl-C also ends the members, which is then no error of its own.
    run(arguments).or_else(|error| check_signals().and(Err(error)))
}

fn run(arguments: &Arguments) -> Result<()> {
    let Arguments {
        liar,
        lie,
        payments,
    } = *arguments;
    let directory = tempfile::tempdir().context("no directory for the members' files")?;
    let start = |me: u8| Member::start(me, directory.path(), (me == liar).then_some(lie));
    let secret = random()?;
    let (socket, card) = Card::open(&secret)?;
    let (mut members, mut roster): (_, Roster) = (Vec::new(), [card; _]);
    for me in 0..MEMBERS {
        let (member, card) = start(me)?;
        members.push(member);
        roster[usize::from(me)] = card;
    }
    let keys = Keyring::new(&secret, &roster.map(|card| card.keys)).map_err(anyhow::Error::msg)?;
    let client = Client::new(group(), 0, keys, Duration::from_millis(200));
    let mut clerk = Clerk {
        client,
        socket,
        clock: Clock::start(),
        roster,
    };
    introduce(&mut members, &clerk.roster)?;
    say!(
        "Four members guard {FORTUNE}. Member {liar} lies: {}.\n",
        lie.name()
    );

    // The clerk keeps books of its own, from what it was told.
    let mut expected = Ledger::default();
    for number in 1..=payments {
        let (payee, amount) = (number as usize % 3, 10 + number * 70 % 290);
        let is_released = clerk.pay(number, &order(payee as u8, amount), &mut members)?;
        ensure!(
            is_released == (amount <= expected.vault()),
            "the clerk has believed a lie about payment {number}"
        );
        expected.orders += 1;
        expected.paid[payee] += if is_released { amount } else { 0 };
        let result = if is_released {
            "released"
        } else {
            "refused: the vault has too little"
        };
        say!(
            "{number:>4}. {amount:>3} to the {:<7} {result}",
            PAYEES[payee]
        );
        if number == payments / 2 {
            let victim = usize::from((liar + 2) % MEMBERS);
            members[victim].child.crash();
            (members[victim], clerk.roster[victim]) = start(victim as u8)?;
            introduce(&mut members, &clerk.roster)?;
            say!("      member {victim} is killed, and comes back with what its disk holds");
        }
    }
    compare(&mut members, usize::from(liar), &expected)
}

fn introduce(members: &mut [Member], roster: &Roster) -> Result<()> {
    for member in members {
        member.child.tell(&Card::write(roster))?;
    }
    Ok(())
}

/// Waits until each honest member has executed all orders, and prints what it has.
fn compare(members: &mut [Member], liar: usize, expected: &Ledger) -> Result<()> {
    let honest = || (0..usize::from(MEMBERS)).filter(|me| *me != liar);
    while honest().any(|me| members[me].report.ledger.orders < expected.orders) {
        check_signals()?;
        thread::sleep(time::Duration::from_millis(10));
        members.iter_mut().try_for_each(Member::listen)?;
    }
    let payees: String = PAYEES.map(|name| format!("{name:>8}")).concat();
    say!("\nmember   vault{payees}    view  forgeries  evidence");
    for me in honest() {
        let Report {
            ledger,
            view,
            exposed,
            forgeries,
        } = members[me].report;
        let (vault, paid) = (
            ledger.vault(),
            ledger.paid.map(|paid| format!("{paid:>8}")).concat(),
        );
        let evidence = exposed.map_or("none".into(), |liar| format!("against {liar}"));
        say!("{me:<6}{vault:>8}{paid}{view:>8}{forgeries:>11}  {evidence}");
        ensure!(
            ledger == *expected,
            "member {me} has another ledger than the clerk"
        );
        ensure!(
            exposed.is_none_or(|it| it as usize == liar),
            "member {me} accuses an honest member"
        );
    }
    say!("\nAll honest ledgers are the same, and hold what the clerk was told.");
    Ok(())
}

impl Clerk {
    /// Whether two members say that the money is released.
    fn pay(&mut self, number: u32, command: &[u8], members: &mut [Member]) -> Result<bool> {
        self.client
            .request(self.clock.now(), number.into(), command)?;
        let mut frame = [0; FRAME_BYTES];
        loop {
            check_signals()?;
            members.iter_mut().try_for_each(Member::listen)?;
            self.client.handle_timeout(self.clock.now());
            while let Some((to, frame)) = self.client.poll_transmit(&mut frame) {
                _ = self.socket.send_to(frame, self.roster[place(to)].address());
            }
            self.socket
                .set_read_timeout(Some(self.clock.until(self.client.poll_timeout())))?;
            let Ok(len) = self.socket.recv(&mut frame) else {
                continue;
            };
            match self.client.handle_frame(&frame[..len]) {
                Ok(Some(Outcome::Done(RELEASED))) => return Ok(true),
                Ok(Some(Outcome::Done(REFUSED))) => return Ok(false),
                Ok(Some(outcome)) => bail!("payment {number} has ended with {outcome:?}"),
                Ok(None) | Err(_) => {}
            }
        }
    }
}

impl Member {
    fn start(me: u8, directory: &Path, lie: Option<Lie>) -> Result<(Member, Card)> {
        let mut command = Command::new(env::current_exe()?);
        command
            .args(["member", &me.to_string()])
            .arg(directory.join(format!("member-{me}")));
        command.args(lie.map(Lie::name));
        let child = Process::spawn_piped(&mut command).context("a member cannot be started")?;
        let line = child.output.recv();
        let [card] = Card::read(&line.with_context(|| format!("member {me} has not started"))?)?;
        let report = Report::default();
        Ok((Member { child, report }, card))
    }

    /// Takes its latest report.
    fn listen(&mut self) -> Result<()> {
        if let Some(line) = self.child.output.try_iter().last() {
            self.report = Report::read(&line)?;
        }
        match self.child.try_wait()? {
            Some(status) => bail!("a member has ended by itself: {status}"),
            None => Ok(()),
        }
    }
}
