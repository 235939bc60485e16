//! The protocols that run in [`proof_kit`]. The `prove` subcommand and the tables of invariants are
//! generated from this list.

use proof_kit::{Law, Word, laws};

use crate::contract::Applied;
use crate::drivers::{Driven, Laws};
use crate::paxos;

/// A protocol, with the type of its nodes erased.
#[derive(Clone, Copy, Debug)]
pub struct Protocol {
    /// Its name, as one word.
    pub name: &'static str,
    /// Its invariants.
    pub laws: fn() -> Vec<Law>,
    /// Runs a subcommand and returns its report. An error is a finding.
    pub work: fn(&Word) -> Result<String, String>,
}

/// Members with `raft-driver`.
pub static DRIVERS: Protocol = Protocol {
    name: "drivers",
    laws: laws::<Driven<Applied>, Laws>,
    work: |word| proof_kit::run::<Driven<Applied>, Laws>(word, &[]),
};

/// All of them.
pub fn protocols() -> Vec<Protocol> {
    let paxos = paxos::PROTOCOLS.iter().map(|protocol| Protocol {
        name: protocol.name,
        laws: protocol.laws,
        work: protocol.work,
    });
    paxos.chain([DRIVERS]).collect()
}
