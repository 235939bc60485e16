//! Leader election among three programs, on a lock table.
//!
//! Run it with `cargo run -p quorate-coordination-core --example leader --features lock`.
//!
//! This is ZooKeeper's recipe: each candidate adds an ephemeral entry to a queue. The first one
//! leads, and each watches only its predecessor, so a leader's failure wakes just one candidate.
//! Here the entries are claims on a lock. The lock table would be the state of a replicated log,
//! and this program plays that log alone.

use coordination_core::fence::{Fence, Mark, Refused, Token};
use coordination_core::lock::{Holder, Lease, Mode, Owner, Stamp, Standing, Table};
use coordination_core::{Duration, Instant};

const TIME: Duration = Duration::from_secs(10);
/// The maximum clock drift, in ppm.
const DRIFT: u32 = 200;

/// The resource that leaders write to, with its fence.
pub(crate) struct Journal {
    fence: Fence,
    pub(crate) lines: Vec<String>,
}

impl Journal {
    fn write(&mut self, token: Token, line: &str) -> Result<(), Refused> {
        if let Err(Refused::Unstored(mark)) = self.fence.admit(token) {
            // Store the mark here.
            self.fence.handle_persisted(mark);
        }
        self.fence.admit(token)?;
        self.lines.push(line.into());
        Ok(())
    }
}

pub(crate) fn run() -> Journal {
    let mut table = Table::<&str, 16>::new();
    let mut journal = Journal {
        fence: Fence::restore(Mark::BLANK),
        lines: Vec::new(),
    };
    let second = |second: u64| Instant::from_micros(second * 1_000_000);
    let names = ["anna", "ben", "carl"];

    let mut leases = [None; 3];
    for (owner, lease) in (0..).zip(&mut leases) {
        let at = second(owner);
        table.handle_time(Stamp { term: 1, at });
        let standing = table.acquire("leader", Owner(owner), Mode::Exclusive, TIME);
        if let Ok(Standing::Granted(grant)) = standing {
            *lease = Some(Lease::new(&grant, at, DRIFT));
        }
        let watches = table.predecessor("leader", Owner(owner));
        println!("{} watches {watches:?}", names[owner as usize]);
    }
    let anna = leases[0].as_mut().and_then(|lease| lease.token(second(5)));
    let anna = anna.expect("the first one leads");
    journal
        .write(anna, "anna: begin")
        .expect("she has no predecessor");

    // Anna is paused. The others repeat their requests, and her lease expires.
    let mut told = Some(anna);
    for at in (8..20).step_by(4).map(second) {
        table.handle_time(Stamp { term: 1, at });
        for owner in [1, 2].map(Owner) {
            let _ = table.acquire("leader", owner, Mode::Exclusive, TIME);
        }
        while let Some(Holder { owner, token, .. }) = table.next_holder(told) {
            told = Some(token);
            let name = names[owner.0 as usize];
            println!("{name} leads from second {} on", at.as_micros() / 1_000_000);
            journal
                .write(token, &format!("{name}: go on"))
                .expect("the latest leader");
        }
    }

    // She wakes up in the middle of a line.
    let late = journal.write(anna, "anna: go on");
    println!("anna: {}", late.expect_err("another one leads"));
    journal
}

fn main() {
    println!("{:?}", run().lines);
}
