//! The lines that the demo and its members exchange over their pipes: numbers with spaces between them.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};

use anyhow::{Context as _, Result, bail};

use crate::PARTIES;
use crate::keys::{Public, public};
use crate::ledger::Ledger;

/// Where a party listens on this machine, and its public keys.
#[derive(Clone, Copy, Debug)]
pub struct Card {
    /// Its UDP port on the loopback interface.
    pub port: u16,
    /// Its public keys.
    pub keys: Public,
}

/// What a member says of itself whenever it changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Report {
    /// Its state.
    pub ledger: Ledger,
    /// Its view.
    pub view: u32,
    /// The member against which it has evidence.
    pub exposed: Option<u32>,
    /// Frames with a wrong signature, since it was started.
    pub forgeries: u32,
}

fn numbers(line: &str) -> Result<Vec<u32>> {
    let numbers: Result<_, _> = line.split_whitespace().map(str::parse).collect();
    numbers.with_context(|| format!("`{line}` is no line of numbers"))
}

fn line(numbers: impl IntoIterator<Item = u32>) -> String {
    numbers
        .into_iter()
        .map(|number| format!("{number} "))
        .collect()
}

impl Card {
    /// A socket on a free port of the loopback interface, and the card for it.
    pub fn open(secret: &[u8; 32]) -> Result<(UdpSocket, Card)> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))
            .context("no socket on the loopback interface")?;
        let (port, keys) = (
            socket.local_addr()?.port(),
            public(secret).map_err(anyhow::Error::msg)?,
        );
        Ok((socket, Card { port, keys }))
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }

    /// The line for these cards.
    pub fn write(cards: &[Card]) -> String {
        let keys = |card: &Card| card.keys.into_iter().flatten().map(u32::from);
        line(
            cards
                .iter()
                .flat_map(|card| keys(card).chain([card.port.into()])),
        )
    }

    /// Parses a line of exactly `N` cards.
    pub fn read<const N: usize>(line: &str) -> Result<[Card; N]> {
        let card = |it: &[u32; 65]| Card {
            port: it[64] as u16,
            keys: [0, 32].map(|first| std::array::from_fn(|at| it[first + at] as u8)),
        };
        let cards: Vec<Card> = numbers(line)?.as_chunks().0.iter().map(card).collect();
        cards
            .try_into()
            .ok()
            .with_context(|| format!("expected {N} cards: only the demo starts a member"))
    }
}

/// The cards of all parties.
pub type Roster = [Card; PARTIES];

impl Report {
    /// Its line.
    pub fn write(&self) -> String {
        let head = [self.view, self.forgeries, self.ledger.orders];
        line(head.into_iter().chain(self.ledger.paid).chain(self.exposed))
    }

    /// Parses its line.
    pub fn read(line: &str) -> Result<Report> {
        let [view, forgeries, orders, a, b, c, d, ref exposed @ ..] = numbers(line)?[..] else {
            bail!("`{line}` is no report");
        };
        let (ledger, exposed) = (
            Ledger {
                orders,
                paid: [a, b, c, d],
            },
            exposed.first().copied(),
        );
        Ok(Report {
            ledger,
            view,
            exposed,
            forgeries,
        })
    }
}
