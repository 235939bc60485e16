//! The rows in which single files are changed.

use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::Signal;

use super::directories::{image, recover};
use crate::cause::Cause;
use crate::cell::{Cell, Outcome};
use crate::cluster::{Cluster, History};
use crate::files::{BLOCK, Files};
use crate::observe::{CarryOn, Watch};

/// How the first line of a file of `node-io` begins. It ends with the version of the format.
const HEADER: &str = "node-io ";
const SNAPSHOT_HEADER: &str = "node-io snapshot";

#[derive(Clone, Copy, Debug)]
pub(super) enum Harm {
    ZeroedBlock,
    FlippedBit,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Part {
    Middle,
    End,
}

/// The ranges to harm, one at a time: in the file as a whole, and in its written part, because a
/// journal segment is zeroed ahead of time. Harming any of them changes the file.
fn targets(bytes: &[u8], harm: Harm, part: Part) -> Vec<Range<usize>> {
    let last_written = bytes.iter().rposition(|byte| *byte != 0);
    let written_from = |at| (at..bytes.len()).find(|at| bytes[*at] != 0);
    let last = bytes.len().checked_sub(1);
    let offsets = match part {
        Part::Middle => [
            last_written.and_then(|it| written_from(it / 2)),
            last.map(|it| it / 2),
        ],
        Part::End => [last_written, last],
    };
    let range = |at: usize| match harm {
        Harm::ZeroedBlock => at / BLOCK * BLOCK..bytes.len().min((at / BLOCK + 1) * BLOCK),
        Harm::FlippedBit => at..at + 1,
    };
    let mut ranges: Vec<_> = offsets.into_iter().flatten().map(range).collect();
    ranges.dedup();
    ranges.retain(|it| harmed(bytes, harm, it.clone()) != bytes);
    ranges
}

fn harmed(bytes: &[u8], harm: Harm, range: Range<usize>) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    match harm {
        Harm::ZeroedBlock => bytes[range].fill(0),
        Harm::FlippedBit => bytes[range.start] ^= 0x10,
    }
    bytes
}

/// A cluster that was shut down, so that every trial can begin from the same directories.
///
/// The second node lacks the latest writes, and the first stays down during a trial. So the last
/// node, which gets the damage, is needed for those writes, and no peer can hide their loss.
struct Stage<'a> {
    cluster: Cluster<'a>,
    directories: Vec<Files>,
    history: History,
    members: Vec<String>,
}

impl<'a> Stage<'a> {
    fn new(cell: &'a Cell) -> Result<Self> {
        let cluster = Cluster::start(cell)?;
        let node = cluster.last_node();
        if cell.column.has_snapshots {
            await_snapshot(&cluster)?;
        }
        cluster.verify_whole()?;
        let members = cluster.members(node)?;
        cluster.shut_down(&cluster.nodes[1])?;
        cluster.write_many(node, 30)?;
        cluster.verify_without(1)?;
        for node in cluster.nodes[2..].iter().rev().chain(&cluster.nodes[..1]) {
            cluster.shut_down(node)?;
        }
        let directories = cluster.nodes.iter().map(|it| Files::read(&it.directory));
        let directories = directories.collect::<Result<_>>()?;
        let history = cluster.history().clone();
        Ok(Self {
            cluster,
            directories,
            history,
            members,
        })
    }

    fn files(&self) -> &Files {
        &self.directories[self.directories.len() - 1]
    }

    /// All files but the last node's many like ones, and one of those that is no first state.
    fn chosen_files(&self) -> impl Iterator<Item = (&PathBuf, &Vec<u8>)> {
        let prefix = self.cluster.program.bulk_prefix();
        let (bulk, others): (Vec<_>, Vec<_>) = (self.files().0.iter())
            .partition(|(name, _)| prefix.is_some_and(|it| name.to_string_lossy().starts_with(it)));
        let chosen = bulk.into_iter().find(|(name, _)| !is_first_state(name));
        others.into_iter().chain(chosen)
    }

    /// Starts all nodes but the first, with other contents in one file of the last node.
    fn trial(&self, name: &Path, bytes: &[u8], causes: &[Cause]) -> Result<Outcome> {
        let (cluster, node) = (&self.cluster, self.cluster.last_node());
        cluster.nodes.iter().for_each(|node| node.kill());
        for (node, files) in cluster.nodes.iter().zip(&self.directories) {
            files.write(&node.directory)?;
        }
        *cluster.history() = self.history.clone();
        cluster.program.rewind(self.history.last);
        let path = node.directory.join(name);
        let original = std::fs::read(&path)?;
        ensure!(original != bytes, "the file would not change");
        std::fs::write(&path, bytes)?;
        cluster.start_all(&cluster.nodes[1..])?;
        let watch = Watch {
            node,
            healthy: &cluster.nodes[1],
            causes,
            carry_on: CarryOn::Freely,
            members: &self.members,
        };
        let outcome = watch.outcome(cluster)?;
        if outcome < Outcome::Waits {
            cluster.verify_without(0)?;
        } else {
            let (log, name) = (
                if outcome == Outcome::Waits {
                    node.log()
                } else {
                    node.log_tail()
                },
                name.file_name().unwrap_or_default().to_string_lossy(),
            );
            ensure!(
                log.contains(&*name),
                "the message does not name the file:\n{log}"
            );
            ensure!(
                std::fs::read(&path)? == bytes,
                "the node has changed the file that it refused"
            );
        }
        Ok(outcome)
    }
}

/// Whether this is a driver's first state. It has the header of a snapshot, but a node whose
/// program passes the same state does not need it.
fn is_first_state(name: &Path) -> bool {
    name.to_string_lossy().contains("first-state-")
}

/// Writes until the last node has a snapshot file, so that one is among the damaged files.
fn await_snapshot(cluster: &Cluster<'_>) -> Result<()> {
    let (cell, node) = (cluster.cell, cluster.last_node());
    // The files of released programs have no header by which to know a snapshot.
    if !image(cell, node)?.has(HEADER) {
        return Ok(());
    }
    cluster.write_ballast("the node has a snapshot file", 0, || {
        let mut files = image(cell, node)?;
        files.0.retain(|name, _| !is_first_state(name));
        Ok(files.has(SNAPSHOT_HEADER))
    })
}

pub(super) fn each_file(cell: &Cell, harm: Harm, part: Part) -> Result<Outcome> {
    let mut stage = Stage::new(cell)?;
    let mut worst = None;
    for (name, bytes) in stage.chosen_files() {
        for range in targets(bytes, harm, part) {
            let trial = format!("{harm:?} at {range:?} of {}", name.display());
            let bytes = harmed(bytes, harm, range);
            let outcome = stage.trial(name, &bytes, &[Cause::DAMAGE]);
            let outcome = outcome.with_context(|| trial.clone())?;
            cell.note(&format!("{trial}: {}", outcome.word()));
            worst = worst.max(Some((outcome, name.clone(), bytes)));
        }
    }
    let (outcome, name, bytes) = worst.context("no file could be damaged")?;
    stage.trial(&name, &bytes, &[Cause::DAMAGE])?;
    let (cluster, last) = (&mut stage.cluster, cell.column.nodes - 1);
    cluster.program.start(&cluster.nodes[0])?;
    if outcome >= Outcome::Waits {
        cluster.verify_without(last)?;
        cluster.replace(last).context("during the cure")?;
    }
    cluster.verify_whole().context("after the cure")?;
    Ok(outcome)
}

/// The paths of the journal's segments.
fn segments(files: &Files) -> impl Iterator<Item = &PathBuf> {
    let paths = files.0.keys();
    paths.filter(|path| path.to_string_lossy().contains("segment-"))
}

/// A node cannot tell this from a torn write, so here its peers run and may repair it.
pub(super) fn last_write(cell: &Cell) -> Result<Outcome> {
    let cluster = Cluster::start(cell)?;
    let node = cluster.last_node();
    let members = cluster.members(node)?;
    let before = loop {
        let before = image(cell, node)?;
        cluster.verify([node])?;
        // With slow peers mesh acknowledges a write with one copy, which nothing can repair.
        cluster.await_copies()?;
        node.signal(Signal::STOP)?;
        cell.until_true("the node is suspended", || node.is_suspended())?;
        // If the journal has changed segments, the comparison below cannot find its end.
        if segments(&before).eq(segments(&Files::read(&node.directory)?)) {
            break before;
        }
        node.signal(Signal::CONT)?;
        // This shifts the next attempt against the segments' boundaries.
        cluster.write(node)?;
    };
    node.kill();
    let mut files = Files::read(&node.directory)?;
    // The end of the journal is in the largest file that has new contents.
    let written = files.0.iter_mut().filter_map(|(name, bytes)| {
        let old = before.0.get(name).map_or(&[][..], Vec::as_slice);
        let is_new = |at: &usize| bytes[*at] != 0 && old.get(*at) != Some(&bytes[*at]);
        Some(((0..bytes.len()).rfind(is_new)?, name, bytes))
    });
    let largest = written.max_by_key(|(_, _, bytes)| bytes.len());
    let (at, name, bytes) = largest.context("nothing was written")?;
    cell.note(&format!("flipped at {at} of {}", name.display()));
    *bytes = harmed(bytes, Harm::FlippedBit, at..at + 1);
    files.write(&node.directory)?;
    cluster.program.start(node)?;
    let causes = [Cause::TORN_TAIL, Cause::LOST_STATE, Cause::DAMAGE];
    recover(
        cluster,
        cell.column.nodes - 1,
        &causes,
        &members,
        CarryOn::IfNoticed,
    )
}

/// The file with the next version in its first line, if it has such a line.
fn next_version(bytes: &[u8]) -> Option<Vec<u8>> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    let line = str::from_utf8(&bytes[..end]).ok()?;
    let (kind, version) = line.strip_prefix(HEADER)?.rsplit_once(' ')?;
    let line = format!("{HEADER}{kind} {}", version.parse::<u32>().ok()? + 1);
    Some([line.as_bytes(), &bytes[end..]].concat())
}

/// The first of the `unread` files that the node had to read. A node that was shut down between
/// saving a snapshot and deleting the previous one has both, and reads only one of them.
fn wrongly_unread<'a>(files: &Files, unread: &[&'a PathBuf]) -> Option<&'a PathBuf> {
    let snapshots = files.0.iter().filter_map(|(name, bytes)| {
        let is_snapshot = bytes.starts_with(SNAPSHOT_HEADER.as_bytes());
        is_snapshot.then_some(name)
    });
    let (spare, read): (Vec<_>, Vec<_>) = snapshots.partition(|name| unread.contains(name));
    let is_excused = |name: &PathBuf| {
        spare.contains(&name) && read.iter().any(|other| other.parent() == name.parent())
    };
    unread.iter().copied().find(|name| !is_excused(name))
}

/// The cure is the program that wrote the file, for which the unchanged file stands here.
pub(super) fn newer_format(cell: &Cell) -> Result<Outcome> {
    let stage = Stage::new(cell)?;
    let (cluster, node) = (&stage.cluster, stage.cluster.last_node());
    let trial = |name: &Path, newer: &[u8]| {
        let outcome = stage.trial(name, newer, &[Cause::NEWER_FORMAT]);
        outcome.with_context(|| format!("a newer {}", name.display()))
    };
    let (mut last, mut unread, mut worst) = (None, Vec::new(), Outcome::Waits);
    for (name, bytes) in stage.chosen_files() {
        if let Some(newer) = next_version(bytes) {
            let outcome = trial(name, &newer)?;
            match outcome {
                Outcome::Waits | Outcome::Stops => last = Some((name, bytes, newer)),
                Outcome::Works => unread.push(name),
                Outcome::Impossible | Outcome::Rejoins => {
                    bail!("a newer {} is not refused", name.display())
                }
            }
            worst = worst.max(outcome);
        }
    }
    if let Some(name) = wrongly_unread(stage.files(), &unread) {
        bail!("a newer {} is not refused", name.display());
    }

    let (name, bytes, newer) = last.context("no file has a version in its first line")?;
    // The cure follows a refusal, which the last trial may not have ended in.
    if !unread.is_empty() {
        trial(name, &newer)?;
    }
    node.kill();
    std::fs::write(node.directory.join(name), bytes)?;
    cluster.program.start(node)?;
    cluster.program.start(&cluster.nodes[0])?;
    cluster.verify_whole().context("after the cure")?;
    Ok(worst)
}

#[test]
fn a_file_that_is_zeroed_ahead_is_harmed_in_its_written_part() {
    let mut segment = vec![0; 100 * BLOCK];
    for block in 0..5 {
        segment[block * BLOCK..][..10].fill(7);
    }
    let starts = |harm, part| -> Vec<usize> {
        let ranges = targets(&segment, harm, part);
        ranges.iter().map(|range| range.start).collect()
    };
    assert_eq!(starts(Harm::ZeroedBlock, Part::Middle), [2 * BLOCK]);
    assert_eq!(starts(Harm::ZeroedBlock, Part::End), [4 * BLOCK]);
    assert_eq!(
        starts(Harm::FlippedBit, Part::Middle),
        [2 * BLOCK + 4, 50 * BLOCK - 1]
    );
    assert_eq!(
        starts(Harm::FlippedBit, Part::End),
        [4 * BLOCK + 9, 100 * BLOCK - 1]
    );
    assert!(targets(&[], Harm::FlippedBit, Part::End).is_empty());
}

#[test]
fn only_a_snapshot_beside_one_that_is_read_may_stay_unread() {
    let names = ["a/old", "a/new", "a/journal", "b/only"].map(PathBuf::from);
    let [old, new, journal, only] = &names;
    let content = |name| {
        if name == journal {
            HEADER
        } else {
            SNAPSHOT_HEADER
        }
    };
    let files = names
        .iter()
        .map(|name| (name.clone(), content(name).into()));
    let files = Files(files.collect());
    assert_eq!(wrongly_unread(&files, &[old]), None);
    assert_eq!(wrongly_unread(&files, &[old, new]), Some(old));
    assert_eq!(wrongly_unread(&files, &[old, journal]), Some(journal));
    assert_eq!(wrongly_unread(&files, &[only]), Some(only));
}
