//! Merkle trees for anti-entropy and for proofs, beside the range summaries of `replication-core`.

mod hash_tree;
mod methods;

use anyhow::{Result, ensure};
use clap::Args;
use proof_kit::random::{Random, Stream};
use replication_core::reconcile::digest;

use crate::chart::{Chart, Line, Scale};
use crate::report::{Table, conclude, say};
use methods::{Cost, FRAME_BYTES, LEAVES, METHODS, Replica, bucket_of, hash_bucket};

/// Options of `merkle`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Keys on each replica: 1,000 to 1,000,000.
    #[arg(long, default_value_t = 20_000, value_parser = crate::within(1_000..=1_000_000))]
    keys: u64,
    /// The keys that differ are neighbours, as the latest entries of a log are.
    #[arg(long)]
    adjacent: bool,
    /// Another seed changes other keys.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

const DIFFERENCES: [usize; 4] = [1, 10, 100, 1_000];

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    say!(
        "Two replicas of {} keys look for those whose values differ. A Merkle tree hashes the keys into {LEAVES} leaves; the replicas \
         descend where their nodes differ, and list the keys of those leaves. Its nodes are SHA-256 hashes in the textbook, and sums in \
         replication-core. That crate's range summaries need no tree: they are computed from the sorted store. A request and its reply \
         hold up to {FRAME_BYTES} bytes each. Sums and summaries are counted in both directions, lists and hashes without requests or framing.\n",
        arguments.keys
    );
    let mut random = Random::new(arguments.seed, Stream::Workload);
    let items =
        Vec::from_iter((0..arguments.keys).map(|key| (key.to_be_bytes(), random.next_u64())));
    let mut order = Vec::from_iter((0..items.len()).rev());
    if !arguments.adjacent {
        order.sort_by_cached_key(|_| random.next_u64());
    }
    let here = Replica::new(items.clone());
    let mut table = Table::new([
        "method",
        "keys that differ",
        "bytes",
        "round trips",
        "keys read",
    ]);
    let mut lines = METHODS.map(|name| Line::new(name, []));
    let mut verdicts = Vec::new();
    for count in DIFFERENCES {
        let mut changed = items.clone();
        for index in &order[..count] {
            changed[*index].1 = random.next_u64();
        }
        let costs = methods::compare(&here, &Replica::new(changed))?;
        for (line, cost) in lines.iter_mut().zip(&costs) {
            ensure!(
                cost.found == count,
                "the {} found {} of {count}",
                line.name,
                cost.found
            );
            table.add([
                &line.name,
                &count,
                &cost.bytes,
                &cost.round_trips,
                &cost.keys_read,
            ]);
            line.points.push((count as f64, cost.bytes as f64));
        }
        verdicts.push(verdict(&costs));
    }
    table.print();
    let title = format!("Finding the differences among {} keys", arguments.keys);
    Chart::new(title, ["keys that differ", "bytes exchanged"], lines)
        .with_scale(Scale::LogLog)
        .write()?;
    conclude(
        [
            ("What does it take to find one key?", verdicts[0].clone()),
            ("And a thousand?", verdicts[3].clone()),
            (
                "What can a client check that trusts only the root hash?",
                prove(&here, &items[0].0),
            ),
        ],
        [
            "--keys 1000: in the last rows every key differs. Does a tree still help?",
            "--adjacent: which method gains when the differences are neighbours?",
        ],
    );
    Ok(())
}

fn verdict(costs: &[Cost; 4]) -> String {
    let best = (0..costs.len())
        .min_by_key(|it| costs[*it].bytes)
        .unwrap_or(0);
    let [all, tree, _, ranges] = costs;
    format!(
        "The {} took the fewest bytes, {}. The tree of hashes took {:.1} % of the list's. A tree read {} keys, and the range summaries {}.",
        METHODS[best],
        costs[best].bytes,
        100.0 * tree.bytes as f64 / all.bytes as f64,
        tree.keys_read,
        ranges.keys_read
    )
}

/// Checks the inclusion proof of a key's leaf, as it is and with a changed value.
fn prove(replica: &Replica, key: &[u8]) -> String {
    let index = bucket_of(digest(key));
    let (proof, mut forged) = (replica.hashes.proof(index), replica.buckets[index].clone());
    forged[0].1 ^= 1;
    let [true_leaf, forged] = [&replica.buckets[index], &forged].map(|bucket| {
        let root = hash_tree::root_of(hash_bucket(bucket), index, &proof);
        if root == replica.hashes.root() {
            "accepted"
        } else {
            "rejected"
        }
    });
    format!(
        "With a proof of {} hashes it {true_leaf} a true leaf, and {forged} that leaf with one bit changed.",
        proof.len()
    )
}
