//! `kv cluster backup` and `restore`: a directory with one backup for each shard, and a manifest.
//!
//! The shards are saved one after the other. Moves of slots are paused meanwhile, and the files are
//! checked afterwards, so that each slot is in exactly one file.
//!
//! The manifest's first line is `kv-cluster-backup 1 CLUSTER`. Each further line has the number of
//! a shard and the [`Origin`] of its file (the group, log position and checksum), so that files of
//! different backups cannot be mixed.

use core::time::Duration;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use hashring::Key;
use hashring::interop::redis::SLOTS;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

use super::slots::SlotSet;
use super::status::Number;
use super::{Cluster, Survey, list};
use crate::admin::backup::{self, Extent};
use crate::admin::restore::{self, Target};
use crate::replicate::setup::succession;
use crate::state::archive::{self, Origin};

const MANIFEST: &str = "manifest";
const MAGIC: &str = "kv-cluster-backup 1 ";
/// The command that pauses a shard's slot moves. The pause ends after 30,000 ms, so that the moves
/// resume by themselves if a backup is killed.
const PAUSE: [&str; 3] = ["SHARD", "PAUSE", "30000"];
/// How often a running backup renews the pause.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

fn shard_file(directory: &Path, number: Number) -> PathBuf {
    directory.join(format!("shard-{number}.kv"))
}

impl Cluster<'_> {
    /// Saves all shards into a new directory, which appears only when it is complete.
    ///
    /// # Errors
    /// A shard is unavailable, a file cannot be written, or a slot is not in exactly one file.
    pub async fn backup(&mut self, directory: &Path) -> anyhow::Result<String> {
        let shown = directory.display();
        ensure!(!directory.exists(), "{shown} already exists");

        // The files go to a sibling directory first. Collecting the components removes a trailing
        // slash, with which the suffix would name a child.
        let mut part = std::path::absolute(directory)?
            .components()
            .collect::<PathBuf>()
            .into_os_string();
        part.push(".part");
        let part = Path::new(&part);

        self.wait(Survey::check_serving).await?;
        discard(part);
        node_io::private::create_dir(part)
            .with_context(|| format!("cannot create {}", part.display()))?;

        let saved = self.save_paused(part).await;
        for shard in self.shards.values() {
            // End the pause. A shard that made the backup fail is not waited for again, since its
            // pause expires anyway.
            if saved.is_ok() || shard.find_leader().await.is_ok() {
                let _ = shard.submit(&["SHARD", "PAUSE", "0"]).await;
            }
        }

        let keys = saved.inspect_err(|_| discard(part));
        let keys = keys.with_context(|| format!("cannot save a backup to {shown}"))?;

        fs::rename(part, directory).with_context(|| format!("cannot create {shown}"))?;
        // Sync the parent directory, so that a power cut cannot undo the rename.
        File::open(directory.join(".."))?.sync_all()?;
        Ok(format!(
            "{shown} holds {keys} keys of cluster {:016x}, in shards {}",
            self.id,
            list(self.shards.keys())
        ))
    }

    /// Pauses all moves, and writes the shards' files and the manifest. Returns the number of keys.
    async fn save_paused(&mut self, directory: &Path) -> anyhow::Result<usize> {
        self.submit_to_all(&PAUSE).await?;
        // These tasks are aborted when the set is dropped at the end of this function.
        let mut renewals = JoinSet::<()>::new();
        for shard in self.shards.clone().into_values() {
            renewals.spawn(async move {
                loop {
                    sleep(RENEWAL_INTERVAL).await;
                    // If a slot moves because this fails, `check_files` notices.
                    let _ = shard.submit(&PAUSE).await;
                }
            });
        }

        // Wait for the moves in flight, after which every slot must have an owner.
        self.settle().await?.check_owned(0..SLOTS)?;

        let mut manifest = format!("{MAGIC}{:016x}\n", self.id);
        let mut files = Vec::new();
        for (number, shard) in &self.shards {
            (self.report)(&format!("saving shard {number}"));
            let path = shard_file(directory, *number);
            let (leader, _) = shard.leader().await?;
            backup::save_from(leader, &self.access, &path, Extent::OneShard).await?;
            let (origin, contents) = spawn_blocking(move || inspect(&path)).await??;
            manifest += &format!("{number} {origin}\n");
            files.push(contents);
        }
        check_files(&files, &self.shards.keys().copied().collect())
            .context("the cluster changed during the backup, so repeat it")?;

        let mut out = node_io::private::create_file(directory.join(MANIFEST))?;
        out.write_all(manifest.as_bytes())?;
        out.sync_all()?;
        File::open(directory)?.sync_all()?;
        Ok(files.iter().map(|file| file.keys).sum())
    }
}

/// Removes the directory of an unfinished backup. Files with other names than a backup's are kept,
/// and so is the directory then.
fn discard(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name == MANIFEST || (name.starts_with("shard-") && name.contains(".kv")) {
            let _ = fs::remove_file(entry.path());
        }
    }
    let _ = fs::remove_dir(directory);
}

/// The state of the cluster, as recorded in one shard's backup file.
#[derive(Debug)]
struct Contents {
    /// The number of keys in the file.
    keys: usize,
    /// The slots whose keys the file holds.
    slots: SlotSet,
    /// For each slot, the latest generation that the shard knew of. A move raises the generation.
    generations: Vec<u32>,
    /// The shards that this shard knew to be in the cluster, including itself.
    shards: BTreeSet<Number>,
}

/// Loads a shard's file, which needs as much memory as the shard itself.
fn inspect(path: &Path) -> anyhow::Result<(Origin, Contents)> {
    let (origin, store) = archive::read(path)?;
    let shard = store.shard().context("a group is not a shard")?;
    let own = (!shard.is_removed()).then(|| shard.id());
    let contents = Contents {
        keys: store.len(),
        slots: (0..SLOTS).filter(|slot| shard.holds(*slot)).collect(),
        generations: (0..SLOTS)
            .map(|slot| shard.claim(slot).generation)
            .collect(),
        shards: shard.peers().map(|peer| peer.id).chain(own).collect(),
    };
    Ok((origin, contents))
}

/// Checks that the files agree on the set of shards and on the owner of each slot.
///
/// Otherwise a restored shard would wait for a shard that has no file, or would give up a slot
/// because another file records a later move of that slot.
fn check_files(files: &[Contents], shards: &BTreeSet<Number>) -> anyhow::Result<()> {
    for file in files {
        ensure!(file.shards == *shards, "a shard was added or removed");
        for slot in file.slots.iter().map(usize::from) {
            let is_latest = files
                .iter()
                .all(|other| other.generations[slot] <= file.generations[slot]);
            ensure!(is_latest, "slot {slot} moved after its shard was saved");
        }
    }
    check_partition(files.iter().map(|file| &file.slots))
}

/// Checks that each slot is in exactly one of the sets.
///
/// # Errors
/// Names the first slot that is in no set, or in several.
pub fn check_partition<'a>(owned: impl Iterator<Item = &'a SlotSet> + Clone) -> anyhow::Result<()> {
    for slot in 0..SLOTS {
        let owners = owned.clone().filter(|slots| slots.contains(slot)).count();
        ensure!(owners == 1, "slot {slot} has {owners} owners");
    }
    Ok(())
}

/// Which shard to restore, and into which cluster.
#[derive(Debug, clap::Args)]
pub struct Source {
    /// The backup. Only its manifest and this shard's file are read.
    #[arg(long, value_name = "DIRECTORY")]
    pub from: PathBuf,
    /// The number of the shard.
    #[arg(long, value_name = "NUMBER")]
    pub shard: Number,
    /// Any word, from which the new cluster's id is derived. Use the same for all shards, and a new
    /// one each time that you restore this backup.
    #[arg(long)]
    pub name: String,
}

/// Creates the data directory of a node of one shard of a new cluster, and returns a summary line.
///
/// # Errors
/// The backup is incomplete or corrupt, the node has an address of a shard that still runs, or the
/// directory cannot be created. Nothing was changed.
pub fn restore(target: &Target<'_>, source: &Source) -> anyhow::Result<String> {
    let path = source.from.join(MANIFEST);
    let number = source.shard;
    let manifest = fs::read_to_string(&path)
        .map_err(Into::into)
        .and_then(|text| parse(&text));
    let manifest = manifest.with_context(|| {
        format!(
            "--from needs a directory from `kv cluster backup`: {}",
            path.display()
        )
    })?;

    let numbers = list(manifest.iter().map(|(number, _)| number));
    let Some((_, expected)) = manifest.iter().find(|(listed, _)| *listed == number) else {
        bail!("the backup has no shard {number}; it has {numbers}");
    };

    let path = shard_file(&source.from, number);
    let (origin, mut store) = archive::read(&path)?;
    ensure!(
        origin == *expected,
        "{} is not the file that the manifest lists",
        path.display()
    );

    let cluster = cluster_id(&manifest, &target.plan.qualify(&source.name));
    let choice = target.plan.choice.for_group(origin.group, &store);
    let old_shards = succession::OldShards::of(&store);
    store.reshard(cluster);
    let outcome = restore::bootstrap(
        target,
        choice,
        old_shards,
        &origin,
        &source.name,
        &mut store,
    )?;
    let verb = target.plan.verb(target.settings.id);
    Ok(format!(
        "node {} {verb} shard {number} of cluster {cluster:016x} with {} keys: run it with `kv serve --dir {}`. \
         It serves once `kv cluster add` has connected all of the shards {numbers}\n{outcome}",
        target.settings.id,
        store.len(),
        target.directory.display()
    ))
}

/// Parses a manifest into the shards' numbers and origins. Ignores a byte order mark, blank lines
/// and line endings, which an editor may have changed.
fn parse(manifest: &str) -> anyhow::Result<Vec<(Number, Origin)>> {
    let lines = manifest.trim_start_matches('\u{feff}').lines();
    let mut lines = lines.map(str::trim).filter(|line| !line.is_empty());
    ensure!(
        lines.next().is_some_and(|line| line.starts_with(MAGIC)),
        "it does not begin with {MAGIC:?}"
    );

    let entry = |line: &str| {
        let (number, origin) = line.split_once(' ')?;
        Some((number.parse().ok()?, origin.parse().ok()?))
    };
    lines
        .map(|line| entry(line).with_context(|| format!("the line {line:?} is corrupt")))
        .collect()
}

/// The id of the restored cluster. Machines that restore the same backup under the same name derive
/// the same id without communicating.
fn cluster_id(manifest: &[(Number, Origin)], name: &str) -> u64 {
    let origins = list(manifest.iter().map(|(_, origin)| origin));
    Key::of(format!("{origins} {name}").as_bytes()).hash()
}

#[test]
fn files_that_have_seen_a_later_move_or_shard_are_refused() {
    let passes = |change: fn(&mut Contents)| {
        let mut files = ["0-9", "10-16383"].map(|slots| Contents {
            keys: 0,
            slots: slots.parse().unwrap(),
            generations: vec![1; SLOTS.into()],
            shards: [1, 2].into(),
        });
        change(&mut files[1]);
        check_files(&files, &[1, 2].into()).is_ok()
    };
    assert!(passes(|file| file.generations[10] = 2));
    assert!(!passes(|file| file.generations[9] = 2));
    assert!(!passes(|file| file.shards.extend([3])));
    assert!(!passes(|file| file.slots = SlotSet::default()));
}

#[test]
fn the_cluster_id_depends_on_backup_and_name_but_not_on_line_ends() {
    let text = include_str!("../../../tests/specimens/cluster.manifest");
    let id = |text: &str, name| cluster_id(&parse(text).unwrap(), name);
    assert_eq!(parse(text).unwrap().len(), 2);
    assert_eq!(
        id(text, "a"),
        id(&format!("\u{feff}{}", text.replace('\n', " \r\n")), "a")
    );
    assert_ne!(id(text, "a"), id(text, "b"));
    assert_ne!(
        id(text, "a"),
        id(text.trim_end().rsplit_once('\n').unwrap().0, "a")
    );
    assert!(parse(&text[1..]).is_err() && parse(&text[..text.len() - 10]).is_err());
}

#[test]
fn the_stored_backup_of_a_cluster_with_a_password_opens() {
    let manifest = parse(include_str!("../../../tests/specimens/password.manifest")).unwrap();
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/specimens/password.backup");
    let (origin, store) = archive::read(&file).unwrap();
    assert!(origin.has_password);
    assert_eq!((manifest.len(), manifest[0].1), (1, origin));
    assert_eq!(store.entries().count(), 1);
}
