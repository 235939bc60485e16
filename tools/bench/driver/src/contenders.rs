//! Clusters of three nodes in one process, which take commands of 16 bytes.
//!
//! [`clients`](crate::clients) times them, and [`overload`](crate::overload) gives them a slow
//! `apply`.

pub(crate) mod peer;
pub(crate) mod server;

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::load::Cluster;
use peer::Replication;

/// Takes a directory for the nodes' files.
type Start = fn(&Path) -> Result<Cluster>;

/// These have the same duties: they talk over TCP, and sync each write before they answer.
pub(crate) const CONTENDERS: [(&str, Start); 3] = [
    ("`server`", server::start),
    ("openraft", |it| peer::start(it, Replication::Sequential)),
    ("openraft, pipelined", |it| {
        peer::start(it, Replication::Pipelined)
    }),
];

/// 16 bytes, which no encoding of integers shortens.
type Payload = (u64, u64);

const fn command(number: usize) -> Payload {
    (!(number as u64), u64::MAX)
}

/// A state that depends on every byte of each command, and on their order.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Tally {
    sum: u64,
    commands: usize,
    order: u64,
}

impl Tally {
    const fn add(&mut self, (inverted, ones): Payload) {
        self.sum += inverted ^ ones;
        self.commands += 1;
        self.order = self.order.wrapping_mul(31).wrapping_add(inverted);
    }

    /// Checks that all nodes have applied the commands up to this number, in the same order.
    fn verify(tallies: &[Tally], commands: usize) -> Result<()> {
        let wanted = Tally {
            sum: (0..commands as u64).sum(),
            commands,
            order: tallies[0].order,
        };
        ensure!(
            tallies == [wanted; 3],
            "the nodes have {tallies:?}, and not {wanted:?}"
        );
        Ok(())
    }
}

pub(crate) fn start(name: &str, directory: &Path) -> Result<Cluster> {
    let contender = CONTENDERS.iter().find(|it| it.0 == name);
    contender.context("the contender is unknown")?.1(directory)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::Pace;

    #[test]
    fn every_contender_applies_all_commands_on_all_nodes() {
        let directory = tempfile::tempdir().unwrap();
        for (name, start) in CONTENDERS {
            let mut cluster = start(directory.path()).unwrap();
            let loads = [
                (Pace::Clients(8), 400),
                (Pace::Clients(1), 10),
                (Pace::PerSecond(2000), 50),
            ];
            for (pace, commands) in loads {
                let written = cluster.write(pace, commands);
                written.unwrap_or_else(|error| panic!("{name}: {error:#}"));
            }
        }
    }

    #[test]
    fn openraft_syncs_each_lone_write_on_a_majority_and_a_round_of_many_together() {
        let directory = tempfile::tempdir().unwrap();
        for replication in [Replication::Sequential, Replication::Pipelined] {
            let mut cluster = peer::start(directory.path(), replication).unwrap();
            let [formed, alone, together] = [(1, 0), (1, 100), (100, 100)]
                .map(|(clients, commands)| cluster.write(Pace::Clients(clients), commands))
                .map(|outcome| outcome.unwrap().syncs);
            assert!(alone - formed >= 2 * 100, "{} syncs", alone - formed);
            assert!(together - alone < 100, "{} syncs", together - alone);
        }
    }

    #[test]
    fn a_lost_reordered_or_changed_command_is_noticed() {
        let tally = |numbers: &[usize]| {
            let mut tally = Tally::default();
            numbers.iter().for_each(|it| tally.add(command(*it)));
            tally
        };
        let whole = tally(&[0, 1, 2]);
        assert!(Tally::verify(&[whole; 3], 3).is_ok());
        assert!(Tally::verify(&[tally(&[0, 1]); 3], 3).is_err());
        assert!(Tally::verify(&[whole, whole, tally(&[0, 2, 1])], 3).is_err());
        let mut changed = tally(&[0, 1]);
        changed.add((command(2).0, u64::MAX - 1));
        assert!(Tally::verify(&[changed; 3], 3).is_err());
    }
}
