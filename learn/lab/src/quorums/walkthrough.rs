//! Two reads concurrent with one write, on three nodes with quorums of two.

use anyhow::{Result, ensure};
use simulator::linear::{Action, Operation, Verdict, search};

use super::world::{Call, Event, Job, Network, Quorums, World};
use crate::report::{raw, say};
use crate::summary::ms;

const PEOPLE: [&str; 3] = ["Will", "Ada", "Bob"];

/// The latency from each client to each node, in microseconds. Each client is near different nodes.
const WAYS: [[u64; 3]; 3] = [
    [1_000, 18_000, 20_000],
    [1_000, 2_000, 15_000],
    [15_000, 1_000, 2_000],
];

/// What they do, and when. Ada has her answer when Bob begins, in both tellings.
const STEPS: [(u64, Action); 3] = [
    (0, Action::Write(1)),
    (2_000, Action::Read(0)),
    (11_000, Action::Read(0)),
];

/// The only register in this scenario.
const KEY: u32 = 0;

/// Microseconds for each character of the diagram.
const SCALE: u64 = 500;

const PLAIN: Quorums = Quorums::new(2, 2);

/// Tells it twice.
pub(super) fn tell() -> Result<()> {
    say!(
        "Three nodes keep a register, which is 0. Will writes 1, Ada and Bob read. Each client \
         asks all nodes and waits for two of them: R + W > N, so a reader hears from a node that \
         has the last acknowledged write.\n\n1. Readers return the latest value that they hear \
         of\n"
    );
    ensure!(
        show(PLAIN) == Verdict::Contradiction { key: KEY },
        "the example does not show the anomaly"
    );
    say!(
        "\n  Bob began after Ada had read 1, and read the 0 from before. Will's write was not acknowledged yet, so no answer misses one \
         that was. But no order of the three explains both answers: this is not linearizable.\n\n\
         2. Readers write back what they have read, and wait until two nodes have it\n"
    );
    ensure!(
        show(PLAIN.with_write_back()) == Verdict::Linearizable,
        "writing back does not help"
    );
    say!(
        "\n  When Ada has her answer two nodes have it too, and Bob hears from one of them. Now there is an order: Will, Ada, Bob. It \
         costs every read a second round of messages."
    );
    Ok(())
}

/// Prints what happens, and says what the checker thinks of it.
fn show(quorums: Quorums) -> Verdict {
    let (lines, history) = play(quorums);
    raw("       ms   node 1  node 2  node 3");
    lines.iter().for_each(raw);
    raw("");
    history.iter().zip(PEOPLE).for_each(diagram);
    search::check(&history, search::STEPS_MAX)
}

/// What happens, in words and as what the clients know.
fn play(quorums: Quorums) -> (Vec<String>, Vec<Operation>) {
    let network = Network {
        latency: WAYS
            .map(|ways| ways.map(|way| (way, way)).to_vec())
            .to_vec(),
        loss: 0,
        cut: 0,
    };
    let mut world = World::new(3, quorums, network, 0);
    for (client, (call, action)) in STEPS.into_iter().enumerate() {
        world.plan(call, client, KEY, action);
    }
    let mut lines = Vec::new();
    loop {
        let jobs = [0, 1, 2].map(|request| world.job(request));
        let before = (world.values(KEY), jobs);
        let Some(event) = world.step() else { break };
        if let Some(words) = describe(event, &world, &before) {
            let values = world.values(KEY).into_iter();
            let values: String = values.map(|value| format!("{value:>8}")).collect();
            lines.push(format!(
                "  {:>7}{values}    {words}",
                ms(world.agenda.now())
            ));
        }
    }
    (lines, world.history())
}

/// Describes an event if it gave a client or a node new information.
fn describe(
    event: Event,
    world: &World,
    (values, jobs): &(Vec<u64>, [Option<Job>; 3]),
) -> Option<String> {
    match event {
        Event::Ask(request) => {
            let who = PEOPLE[request];
            let is_first = world.agenda.now() == STEPS[request].0;
            is_first.then(|| match STEPS[request].1 {
                Action::Write(value) => format!("{who} sends {value} to all nodes"),
                _ => format!("{who} asks all nodes"),
            })
        }
        Event::Reach(Call { request, node, job }) => {
            let (who, node, value) = (PEOPLE[request], node + 1, values[node]);
            match job {
                Job::Store(new) if new > value => Some(format!("node {node} gets it from {who}")),
                Job::Tell if jobs[request] == Some(job) => {
                    Some(format!("node {node} answers {who}: {value}"))
                }
                Job::Store(_) | Job::Tell => None,
            }
        }
        Event::Answer(Call { request, .. }, _) => {
            let who = PEOPLE[request];
            let now = world.job(request);
            (now != jobs[request]).then(|| match (now, world.history()[request].action) {
                (Some(Job::Store(value)), _) => {
                    format!("{who} has heard of {value}, and writes it back")
                }
                (_, Action::Write(value)) => format!("{who} has two answers: {value} is written"),
                (_, Action::Read(value)) => format!("{who} has read {value}"),
                _ => String::new(),
            })
        }
    }
}

/// One operation as a bar from its call to its end.
fn diagram((operation, who): (&Operation, &str)) {
    let words = match operation.action {
        Action::Write(value) => format!(" writes {value} "),
        Action::Read(value) => format!(" reads {value} "),
        _ => String::new(),
    };
    let begin = (operation.call / SCALE) as usize;
    let end = (operation.end.unwrap_or(operation.call) / SCALE) as usize;
    let width = (end - begin).saturating_sub(1);
    raw(format_args!("  {who:<4} {:begin$}|{words:-^width$}|", ""));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_reads_during_a_write_contradict_each_other_unless_readers_write_back() {
        let verdict = |quorums| search::check(&play(quorums).1, search::STEPS_MAX);
        assert_eq!(verdict(PLAIN), Verdict::Contradiction { key: KEY });
        assert_eq!(verdict(PLAIN.with_write_back()), Verdict::Linearizable);
    }
}
