//! `mesh demo`: runs one script against three processes of mesh, and then against three of kv.
//!
//! The network between the nodes is partitioned in two. On each side, one client writes keys of its
//! own, writes keys that the other client writes too, and increments a shared counter. Then the
//! network heals, and every node is checked for every acknowledged write.
//!
//! mesh stays available on both sides. kv, the Raft-based store of this workspace, does not.
//! `subject` starts and partitions the store under test, `script` runs the clients, and `audit`
//! does the final check. The output calls the partition the *cut*.

mod audit;
pub mod cluster;
mod script;
mod subject;

use core::time::Duration;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, ensure};
use server_kit::process::unless_interrupted;

use crate::print_line;
use audit::Audit;
use script::Side;
use subject::Subject;

/// What the demo prints instead of the comparison if there is no `kv`.
const KV_NOT_FOUND: &str = "\
The comparison with kv was skipped: there is no kv beside mesh or on PATH.
Name it with --kv PROGRAM, or build both programs in a checkout:
  cargo build --release --bin mesh --bin kv";

/// How the demonstration is run.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// The minimum duration of the partition.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// The program kv, if it is neither beside this one nor on PATH.
    #[arg(long, value_name = "PROGRAM")]
    kv: Option<PathBuf>,
}

/// The results of the script for one store.
struct Report {
    name: &'static str,
    /// The results of the client on the side with two nodes, and of the client on the side with
    /// one.
    sides: [Side; 2],
    /// The result of checking all nodes after the partition.
    audit: Audit,
    /// The time from the end of the partition until all nodes gave the same answers.
    converged_after: Duration,
}

/// Runs the demo, and prints the comparison.
///
/// # Errors
/// A store did not start, has lost an acknowledged write, or has not converged. All processes have
/// ended then, and their data is deleted.
pub async fn run(options: Options) -> anyhow::Result<()> {
    let program = std::env::current_exe().context("cannot find this program")?;
    let package = env!("CARGO_MANIFEST_DIR").as_ref();
    let kv = server_kit::kv::locate::kv(options.kv, &program, package).await?;
    let partition_time = Duration::from_secs(options.seconds);

    let run_both = async {
        let mut reports = vec![run_script(Subject::mesh(&program).await?, partition_time).await?];
        if let Some(kv) = &kv {
            reports.push(run_script(Subject::kv(kv).await?, partition_time).await?);
        }
        Ok(reports)
    };
    let reports = unless_interrupted(run_both).await?;

    print_line(&table(&reports))?;
    // The first report is that of mesh. Show one key that both sides wrote.
    if let Some((key, values)) = &reports[0].audit.example {
        print_line(&format!(
            "mesh has kept both sides' last write, and the next SET replaces them:\n  MESH.SIBLINGS {key}  ->  {}",
            values.join(", ")
        ))?;
    }
    print_line(match reports.len() {
        1 => KV_NOT_FOUND,
        _ => "kv has nothing to resolve, because it refused the writes of one side.",
    })?;

    for Report { name, audit, .. } in &reports {
        ensure!(
            audit.lost == 0,
            "{name} has lost {} acknowledged writes",
            audit.lost
        );
        ensure!(audit.has_converged, "the nodes of {name} do not agree");
    }
    print_line("No acknowledged write was lost.")
}

/// Partitions one store for at least `time` while clients write, heals it, and audits the result.
async fn run_script(mut subject: Subject, time: Duration) -> anyhow::Result<Report> {
    let name = subject.name();
    let [larger, smaller] = subject.cut().await?;
    // mesh keeps concurrent writes as siblings, and has no leader. Of kv, the leader is cut off.
    let leader = if subject.keeps_siblings() {
        ""
    } else {
        ", the leader,"
    };
    print_line(&format!(
        "{name}: one of three nodes{leader} is cut off; clients write on both sides"
    ))?;
    let sides = script::run([&larger, &smaller], time, subject.keeps_siblings()).await?;

    subject.heal();
    let healed = Instant::now();
    print_line(&format!("{name}: the network has healed"))?;
    let audit = audit::wait(
        &[larger, smaller].concat(),
        &sides,
        subject.keeps_siblings(),
    )
    .await?;
    let converged_after = healed.elapsed();

    subject.end().await?;
    Ok(Report {
        name,
        sides,
        audit,
        converged_after,
    })
}

impl Report {
    /// The title of each row of the table, and this store's cell in it.
    fn column(&self) -> Vec<(&str, String)> {
        let millis = |time: Duration| format!("{} ms", time.as_millis());
        let titles = [
            "during the cut, on the side with two nodes",
            "during the cut, on the side with one node",
        ];
        let mut rows = vec![("", self.name.into())];
        for (side, title) in self.sides.iter().zip(titles) {
            rows.extend([
                (title, String::new()),
                ("  writes acknowledged", side.acknowledged.to_string()),
                ("  writes refused or not answered", side.failed.to_string()),
                ("  longest time without a write", millis(side.longest_wait)),
                (
                    "  reads that missed an acknowledged write",
                    side.stale_reads.to_string(),
                ),
            ]);
        }

        let increments: u64 = self.sides.iter().map(|side| side.increments).sum();
        rows.extend([
            ("after the cut", String::new()),
            (
                "  until all nodes answer the same",
                millis(self.converged_after),
            ),
            ("  increments acknowledged", increments.to_string()),
            ("  value of the counter", self.audit.counter.to_string()),
            ("  keys in conflict", self.audit.conflicts.to_string()),
            ("  acknowledged writes lost", self.audit.lost.to_string()),
        ]);
        rows
    }
}

/// Formats one or more reports as a table, with one column for each store.
fn table(reports: &[Report]) -> String {
    let columns: Vec<_> = reports.iter().map(Report::column).collect();
    let mut text = String::from("\n");
    for (row, (title, _)) in columns[0].iter().enumerate() {
        let mut line = format!("{title:<48}");
        for column in &columns {
            line += &format!("{:>12}", column[row].1);
        }
        text += line.trim_end();
        text.push('\n');
    }
    text
}
