//! Primary order, the guarantee of ZooKeeper's atomic broadcast (Zab), `[Junqueira11]`.
//!
//! One history runs on plain Multi-Paxos and on its prefix mode, [`Chain`]. That mode has Zab's
//! guarantee and not its messages: it skips the updates that Zab would truncate.

mod cluster;

use anyhow::{Result, ensure};
use clap::{Args, value_parser};
use paxos_core::multi::Chain;

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, say};
use cluster::{Cluster, Mode, Plain};

/// Options of `zab`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The updates that the first primary has in flight when it is cut off: 1 to 8.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u8).range(1..=8))]
    in_flight: u8,
    /// The updates that the second primary commits: 0 to 3.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(..=3))]
    committed: u8,
}

const NAMES: [&str; 3] = ["A", "B", "C"];
const OPENING_BALANCE: i32 = 100;

/// The result of a request, which holds only in the state that its primary had.
struct Update {
    name: String,
    /// The update that led to that state.
    base: Option<u8>,
    amount: i32,
    balance: i32,
}

#[derive(Default)]
struct History {
    updates: Vec<Update>,
    steps: Vec<String>,
    delivered: Vec<Option<u8>>,
}

impl History {
    fn run<M: Mode>(arguments: &Arguments) -> Result<Self> {
        let (mut cluster, mut history) = (Cluster::<M>::new()?, Self::default());
        // The primary, its voters, the nodes that its updates reach, their number and their amount.
        let script = [
            (0, &[0, 1, 2][..], &[0][..], arguments.in_flight, 10),
            (1, &[1, 2], &[1, 2], arguments.committed, -30),
            (2, &[0, 2], &[0, 2], 1, 5),
        ];
        let names = |nodes: &[usize]| Vec::from_iter(nodes.iter().map(|it| NAMES[*it])).join("+");
        for (primary, voters, reached, count, amount) in script {
            cluster.elect(primary, voters)?;
            let delivered = &cluster.0[primary].delivered;
            let mut base = delivered.iter().flatten().last().copied();
            let found =
                Vec::from_iter(delivered.iter().flatten().map(|it| history.name(Some(*it))))
                    .join(", ");
            let found = if found.is_empty() { "nothing" } else { &found };
            history.steps.push(format!(
                "{} is elected by {}, and has then delivered {found}.",
                NAMES[primary],
                names(voters)
            ));
            for number in 1..=count {
                let (id, name) = (
                    history.updates.len() as u8,
                    format!("{}{number}", NAMES[primary]),
                );
                let (slot, before) = (
                    cluster.propose(primary, id)?.number(),
                    history.balance(base),
                );
                let balance = before + amount;
                history.steps.push(format!("  {name}, for slot {slot}: {before}{amount:+}, so \"set to {balance}\". It is stored by {}.", names(reached)));
                history.updates.push(Update {
                    name,
                    base,
                    amount,
                    balance,
                });
                base = Some(id);
            }
            cluster.exchange(reached)?;
        }
        history.delivered = cluster.0[2].delivered.clone();
        ensure!(
            cluster
                .0
                .iter()
                .all(|it| history.delivered.starts_with(&it.delivered)),
            "the nodes disagree"
        );
        Ok(history)
    }

    fn update(&self, id: Option<u8>) -> Option<&Update> {
        self.updates.get(usize::from(id?))
    }

    fn name(&self, id: Option<u8>) -> &str {
        self.update(id).map_or("the start", |it| &it.name)
    }

    fn balance(&self, id: Option<u8>) -> i32 {
        self.update(id).map_or(OPENING_BALANCE, |it| it.balance)
    }

    /// Prints the history, and returns its line of the chart and whether it kept primary order.
    fn report(&self, title: &str) -> (Line, String) {
        say!("\n{title}\n  {}\n", self.steps.join("\n  "));
        let mut table = Table::new([
            "slot",
            "delivered",
            "computed after",
            "applied after",
            "balance",
            "by the requests",
        ]);
        let (mut last, mut right, mut violation) = (None, OPENING_BALANCE, None);
        let mut points = vec![(0.0, OPENING_BALANCE.into())];
        for (slot, &id) in self.delivered.iter().enumerate() {
            let mut cells = ["skipped", "-", "-"];
            if let Some(update) = self.update(id) {
                cells = [id, update.base, last].map(|it| self.name(it));
                violation = violation.or((update.base != last).then_some(cells));
                (last, right) = (id, right + update.amount);
            }
            let [name, base, previous] = cells;
            table.add([&slot, &name, &base, &previous, &self.balance(last), &right]);
            points.push((slot as f64 + 1.0, self.balance(last).into()));
        }
        table.print();
        let skipped = self.delivered.iter().filter(|it| it.is_none()).count();
        let order = match violation {
            Some([name, base, previous]) => {
                format!("No: {name} was computed after {base}, but applied after {previous}.")
            }
            None => format!(
                "Yes, with {skipped} of {} slots skipped.",
                self.delivered.len()
            ),
        };
        let verdict = format!(
            "{order} The balance is {}; the delivered requests add up to {right}.",
            self.balance(last)
        );
        (Line::new(title, points), verdict)
    }
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    say!(
        "ZooKeeper's primary executes a request and broadcasts the result, here an account's new balance. So it needs primary order: \
         each update is applied in the state in which it was computed. A new Zab leader adopts one whole history, and commits it before \
         it broadcasts. A new Multi-Paxos leader recovers each slot by itself. The prefix mode of paxos-core gives Zab's guarantee: a \
         leader finishes recovery first, and all nodes skip an update whose predecessor was lost.\n\n\
         Primary A is cut off, B takes over and crashes, and A returns to vote for C."
    );
    let (plain, plain_verdict) = History::run::<Plain>(arguments)?.report("Plain Multi-Paxos");
    let (prefix, prefix_verdict) =
        History::run::<Chain>(arguments)?.report("Prefix mode (Zab's guarantee)");
    let title = "One history, with and without the guarantee of primary order";
    Chart::new(
        title,
        ["slots decided", "balance of the account"],
        [plain, prefix],
    )
    .write()?;
    conclude(
        [
            ("Did plain Multi-Paxos keep primary order?", plain_verdict),
            ("Did the prefix mode?", prefix_verdict),
        ],
        [
            "--in-flight 1: no pipelining. Can plain Multi-Paxos still go wrong here?",
            "--committed 0: B proposes nothing. What becomes of A's updates?",
        ],
    );
    Ok(())
}
