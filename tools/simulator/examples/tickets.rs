//! Tests a custom state machine in whole clusters: with random faults, with a crash at every write,
//! and with Byzantine input.
//!
//! ```text
//! cargo run --release -p quorate-simulator --example tickets
//! ```

use std::process::ExitCode;

use proof_kit::Random;
use raft_driver::{Entry, Sink, Source, State};
use simulator::drivers::{Asked, Driven, Laws};

/// A client that asks twice in a row keeps its ticket.
#[derive(Clone, Default, Debug)]
struct Tickets {
    sold: u32,
    buyer: Vec<u8>,
}

impl State for Tickets {
    type Answer = u32;

    fn apply(&mut self, command: &Entry<'_>) -> u32 {
        self.sold += u32::from(self.buyer != command.payload);
        self.buyer = command.payload.to_vec();
        self.sold
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.value(&(self.sold, &self.buyer));
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        let (sold, buyer) = from.value()?;
        Some(Tickets { sold, buyer })
    }
}

impl Asked for Tickets {
    fn command(chance: &mut Random) -> Vec<u8> {
        vec![b'a' + chance.index(3) as u8]
    }
}

fn main() -> ExitCode {
    proof_kit::prove::<Driven<Tickets>, Laws>(Vec::new())
}
