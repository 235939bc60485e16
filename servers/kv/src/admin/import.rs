//! `kv import`: moves the keys of a running Redis or Valkey into a group or a cluster.
//!
//! The import is a client of both *ends*: the source and the target. It reads with `SCAN` and each
//! type's own commands, because hosted services often forbid `PSYNC` and the RDB format keeps
//! changing. It takes no point-in-time snapshot of the source. Instead every key is either
//! *verified* or in the *backlog* of keys to copy:
//!
//! 1. Change notifications are turned on before the first key is read.
//! 2. Copying a key replaces it whole, so it can be repeated after any failure.
//! 3. A key is verified once the target gives the same digest and expiry as the source did.
//! 4. A notification puts its key back into the backlog. If a notification may have been lost, all
//!    keys are compared again.
//!
//! The import ends with the *cut-over*: the source's writers are stopped or paused, and the backlog
//! is emptied. An import holds the names of all keys in memory, and a few megabytes of values for
//! each thread.
//!
//! While it runs, the import keeps a *marker*, the key `kv:import`, at the target. The marker shows
//! that the target's keys belong to this run, which may therefore overwrite them. The target may
//! hold the only copy of a key that the source lacks when a run begins, so the run deletes such
//! keys only if it is told to.

mod changes;
mod check;
mod client;
mod cut_over;
mod key;
mod marker;
mod read;
mod reply;
mod stream;
mod trust;
mod workers;

use core::time::Duration;
use std::collections::HashMap;
use std::sync::mpsc::Receiver;
use std::time::Instant;

use anyhow::{Result, ensure};

use super::recover::Consent;
use crate::base::glob;
use crate::state::store::slot_of;
use changes::{Names, Tracker};
use check::Findings;
pub use client::Server;
use client::{Client, End, Side};
pub use key::Rename;
use key::{Key, examples, now};
use marker::{MARKER, Marker};
use read::ReadOptions;
pub use trust::Pinned;
pub use workers::Report;
use workers::{Clients, Progress, Workers};

/// Where the import stops, and when it cuts over.
#[derive(Debug)]
pub enum Mode {
    /// Only report the data that the target cannot take, and write nothing.
    Check,
    /// Cut over as soon as all keys are copied.
    Copy,
    /// Follow the source's writes until a message arrives here, and then cut over.
    Follow(Receiver<()>),
}

/// What to import, and how.
pub struct Options {
    /// The Redis or Valkey server to read from.
    pub source: Server,
    /// The kv group or cluster to write to.
    pub target: Server,
    /// Whether to check, copy or follow.
    pub mode: Mode,
    /// Prefixes to replace. The first that matches applies.
    pub renames: Vec<Rename>,
    /// Patterns of the keys to leave behind, by their names at the source.
    pub skips: Vec<String>,
    /// For how long to pause the source's writes at the cut-over.
    pub pause: Option<Duration>,
    /// Whether a repeated import may delete the keys that only the target has.
    pub deletion: Consent,
}

/// The state of one run.
struct Import<'a> {
    workers: Workers<'a>,
    renames: &'a [Rename],
    skips: &'a [String],
    /// The length of the longest string that the target accepts.
    string_bytes_max: usize,
    /// Collects the names of the keys that change at the source.
    tracker: Tracker,
    marker: Marker,
    /// The keys that have to be copied.
    backlog: Names,
    /// The digest of each stream's consumer groups, as last read at the source. They change without
    /// a notification, so they are polled.
    streams: HashMap<Box<[u8]>, u64>,
    /// When a change was last seen, or the tracking began.
    changed_at: Instant,
}

/// Runs an import, and returns a line with its result. It blocks, and starts threads. `report`
/// receives the progress and the findings of the check.
///
/// # Errors
/// The check has found an obstacle, a server fails for a minute, or a key still differs.
pub fn run(options: Options, report: Report<'_>) -> Result<String> {
    let marker = Marker::new(&options);
    let source = Side::new(End::Source, options.source);
    let workers = Workers::new(source, Side::new(End::Target, options.target), report);
    let mut import = Import {
        string_bytes_max: workers.retry(|clients| check::string_bytes_max(&mut clients.target))?,
        // Tracking starts before any key is read, so that no later write is missed.
        tracker: workers.retry(|_| Tracker::start(&workers.source))?,
        workers,
        renames: &options.renames,
        skips: &options.skips,
        marker,
        backlog: Names::new(),
        streams: HashMap::new(),
        changed_at: Instant::now(),
    };

    let (keys, skipped) = import.read_all()?;
    import.check(&keys)?;
    let deletions_max = match options.deletion {
        Consent::Given => usize::MAX,
        Consent::Withheld => 0,
    };
    // This comes before the marker is replaced, which would end an import that still runs.
    ensure_few(&import.extra_keys(&keys)?.0, deletions_max)?;
    if let Mode::Check = options.mode {
        return Ok(format!(
            "nothing stands in the way{}",
            import.skip_note(skipped)
        ));
    }

    import
        .workers
        .retry(|clients| import.marker.set(&mut clients.target))?;
    import.reconcile(keys, deletions_max)?;
    if let Mode::Follow(cut) = &options.mode {
        import.follow(cut)?;
    }
    let result = import.cut_over(&options.mode, options.pause);

    // After a failed cut-over the applications still need the source, so end its pause. But if
    // another import has taken over the target, the pause may be that import's.
    let is_superseded = || {
        let target = import.workers.target.connect();
        matches!(
            target.and_then(|mut target| import.marker.is_set(&mut target)),
            Ok(false)
        )
    };
    if result.is_err() && options.pause.is_some() && !is_superseded() {
        let source = import.workers.source.connect();
        if let Err(error) = source.and_then(|mut source| source.ask_all("CLIENT UNPAUSE")) {
            import.report_line(&format!(
                "the source may still be paused, so send CLIENT UNPAUSE to each master: {error}"
            ));
        }
    }
    result
}

/// Fails if the target has more than `deletions_max` keys that the source lacks.
fn ensure_few(extra_keys: &[Box<[u8]>], deletions_max: usize) -> Result<()> {
    ensure!(
        extra_keys.len() <= deletions_max,
        "the source lacks {} keys of the target, which may hold their only copy: {}. To delete \
         them, run the import again with --delete",
        extra_keys.len(),
        examples(extra_keys.iter().map(|name| &**name))
    );
    Ok(())
}

impl Import<'_> {
    fn report_line(&self, line: &str) {
        (self.workers.report)(line);
    }

    fn is_skipped(&self, name: &[u8]) -> bool {
        let mut patterns = self.skips.iter();
        patterns.any(|pattern| glob::matches(pattern.as_bytes(), name))
    }

    /// The part of the result line that counts the skipped keys. Empty without `--skip`.
    fn skip_note(&self, count: usize) -> String {
        match self.skips {
            [] => String::new(),
            _ => format!("; skipped {count} keys"),
        }
    }

    /// Lists the names of all keys at one end.
    fn scan(&self, end: End) -> Result<Vec<Box<[u8]>>> {
        let progress = Progress::new(self.workers.report);
        let progress = |count| progress.show(format_args!("listing: {count} keys"));
        self.workers.retry(|clients| clients.at(end).scan(progress))
    }

    /// The options for reading one end, which skip `PTTL` if no key there has an expiry. A key that
    /// gets its first expiry after this call goes to the backlog anyway.
    fn read_options(&self, end: End) -> Result<ReadOptions> {
        // Redis (`subexpiry`) and Valkey (`keys_with_volatile_items`) have different names for the
        // number of hashes with expiring fields. Redis does not lower its number at once, so a
        // positive one only means that the hashes have to be checked.
        let names = ["expires", "subexpiry", "keys_with_volatile_items"];
        let [expiring, in_redis, in_valkey] = self
            .workers
            .retry(|clients| clients.at(end).figures(names))?;
        Ok(ReadOptions {
            end,
            has_expiry: expiring > 0,
            has_field_expiry: in_redis > 0 || in_valkey > 0,
            string_bytes_max: self.string_bytes_max,
        })
    }

    /// Reads keys at the source, and stores their summaries. `verb` names the activity in progress
    /// reports.
    ///
    /// `target` chooses whether the keys are also copied: pass `|target| Some(target)` to write
    /// them to the target, and `|_| None` to only read.
    fn read(
        &mut self,
        verb: &str,
        keys: &mut [Key],
        target: fn(&mut Client) -> Option<&mut Client>,
    ) -> Result<()> {
        let options = self.read_options(End::Source)?;
        self.workers.pass(verb, keys, |clients, keys| {
            let mut target = target(&mut clients.target);
            if let Some(target) = &mut target {
                self.marker.ensure(target)?;
            }
            let summaries = read::read(&mut clients.source, keys, options, target)?;
            for (key, summary) in keys.iter_mut().zip(summaries) {
                key.summary = summary;
            }
            Ok(())
        })?;

        // Remember the digests of the streams' consumer groups, which `changes` polls.
        for key in keys {
            let name = key.name(End::Source);
            match key.summary.groups {
                Some(digest) => self.streams.insert(name.into(), digest),
                None => self.streams.remove(name),
            };
        }
        Ok(())
    }

    /// Lists and reads all keys of the source. Returns the keys to import, and the number of keys
    /// that `--skip` leaves out.
    fn read_all(&mut self) -> Result<(Vec<Key>, usize)> {
        let mut names = self.scan(End::Source)?;
        let skipped = Names::from_iter(names.extract_if(.., |name| self.is_skipped(name))).len();
        let mut keys = Key::sorted(names, self.renames);
        self.read("checking", &mut keys, |_| None)?;
        Ok((keys, skipped))
    }

    /// Reads keys at the target, and returns those that differ from the last read at the source.
    /// They are moved to the front of `keys`.
    fn verify<'k>(&self, keys: &'k mut [Key]) -> Result<&'k mut [Key]> {
        let options = self.read_options(End::Target)?;
        self.workers.pass("verifying", keys, |clients, keys| {
            let summaries = read::read(&mut clients.target, keys, options, None)?;
            let now = now();
            for (key, summary) in keys.iter_mut().zip(summaries) {
                key.is_verified = key.summary.matches(&summary, now);
            }
            Ok(())
        })?;

        let count = keys.iter().filter(|key| !key.is_verified).count();
        keys.sort_by_key(|key| key.is_verified);
        Ok(&mut keys[..count])
    }

    /// Fails if a key cannot be imported. A write at the source can make a key unfit at any time,
    /// for example by making it too large.
    fn ensure_fit(&self, keys: &[Key]) -> Result<()> {
        let mut findings = Findings::default();
        findings.keys(keys, self.renames, self.string_bytes_max);
        ensure!(findings.obstacles.is_empty(), findings.obstacles.join("; "));
        Ok(())
    }

    /// Copies and verifies keys. The keys that still differ go to the backlog.
    fn copy(&mut self, keys: &mut [Key]) -> Result<()> {
        self.ensure_fit(keys)?;
        self.read("copying", keys, |target| Some(target))?;
        // The copy has read the keys again, and they may have changed since the check.
        self.ensure_fit(keys)?;
        self.add_to_backlog(self.verify(keys)?);
        Ok(())
    }

    /// Adds keys to the backlog.
    fn add_to_backlog(&mut self, keys: &[Key]) {
        let names = keys.iter().map(|key| key.name(End::Source).into());
        self.backlog.extend(names);
    }

    /// Reports the size of the source, all warnings and all obstacles. Fails if there is an
    /// obstacle.
    fn check(&self, keys: &[Key]) -> Result<()> {
        let mut findings = self.workers.retry(|clients| {
            let mut findings = Findings::default();
            findings
                .obstacles
                .extend(self.marker.obstacle(&mut clients.target)?);
            findings.keyspace(&mut clients.source, self.workers.source.server.db)?;
            findings.quotas(&mut clients.target, keys)?;
            findings.usage(clients, keys)?;
            Ok(findings)
        })?;
        findings.keys(keys, self.renames, self.string_bytes_max);

        let count = keys.len();
        let memory = keys.iter().map(|key| key.summary.memory);
        let mebibytes = memory.sum::<usize>() as f64 / f64::from(1 << 20);
        self.report_line(&format!(
            "the source has {count} keys, which take about {mebibytes:.1} MiB in kv"
        ));
        for (kind, lines) in [
            ("warning", &findings.warnings),
            ("obstacle", &findings.obstacles),
        ] {
            for line in lines {
                self.report_line(&format!("{kind}: {line}"));
            }
        }
        ensure!(
            findings.obstacles.is_empty(),
            "nothing was written; remove the obstacles above, or leave their keys behind with \
             --skip, and run the import again"
        );
        Ok(())
    }

    /// Fails unless the target still has this run's marker.
    fn ensure_claimed(&self) -> Result<()> {
        self.workers
            .retry(|clients| self.marker.ensure(&mut clients.target))
    }

    /// Returns the names of the target's keys that are not among `keys`, and whether the target has
    /// any key besides the marker.
    fn extra_keys(&self, keys: &[Key]) -> Result<(Vec<Box<[u8]>>, bool)> {
        let mut names = Names::from_iter(self.scan(End::Target)?);
        names.remove(MARKER);
        let has_keys = !names.is_empty();
        for key in keys {
            names.remove(key.name(End::Target));
        }
        Ok((Vec::from_iter(names), has_keys))
    }

    /// Makes the target hold exactly `keys`, which must be all keys of the source. Fails without a
    /// change if that would delete more than `deletions_max` keys.
    fn reconcile(&mut self, mut keys: Vec<Key>, deletions_max: usize) -> Result<()> {
        let (extra_keys, has_keys) = self.extra_keys(&keys)?;
        let total = keys.len();
        ensure_few(&extra_keys, deletions_max)?;

        for names in extra_keys.chunks(1024) {
            self.workers.retry(|Clients { target, .. }| {
                self.marker.ensure(target)?;
                for name in names {
                    target.push(slot_of(name), &[b"DEL", name]);
                }
                target.flush(|_, _| ())
            })?;
        }

        // An earlier attempt may have copied many of the keys, and those that are equal can stay.
        let mut missing = &mut keys[..];
        if has_keys {
            missing = self.verify(missing)?;
            let equal = total - missing.len();
            let deleted = extra_keys.len();
            self.report_line(&format!(
                "resuming: {equal} keys are up to date, {deleted} were deleted"
            ));
        }
        self.report_line(&format!("copying {} keys", missing.len()));
        self.copy(missing)?;

        // The cut-over finds other clients' keys by counting, which is exact only for keys without
        // an expiry. If some have one, compare the names instead.
        if self.read_options(End::Target)?.has_expiry {
            let names = examples(self.extra_keys(&keys)?.0.iter().map(|name| &**name));
            ensure!(
                names.is_empty(),
                "another client has written {names} to the target"
            );
        }
        Ok(())
    }

    /// Returns the keys that have changed at the source since the last call. If notifications may
    /// have been missed, it compares and copies all keys instead, and returns `None`.
    fn changes(&mut self) -> Result<Option<Names>> {
        self.ensure_claimed()?;
        let Some(mut names) = self
            .workers
            .retry(|clients| self.tracker.take(&mut clients.source))?
        else {
            self.report_line(
                "the source was flushed, disconnected or reconfigured: comparing all keys",
            );
            self.tracker = self
                .workers
                .retry(|_| Tracker::start(&self.workers.source))?;
            self.changed_at = Instant::now();
            self.backlog.clear();
            self.streams.clear();
            let (keys, _) = self.read_all()?;

            // A source that has lost more keys than it has left may have restarted without its
            // data. The target then holds the only copy, which must not be deleted.
            let deletions_max = keys.len();
            return self.reconcile(keys, deletions_max).map(|()| None);
        };

        names.retain(|name| !self.is_skipped(name));

        // Consumer groups change without a notification, so compare their digests.
        let mut streams = Key::sorted(self.streams.keys().cloned(), self.renames);
        let options = self.read_options(End::Source)?;
        self.workers
            .pass("reading groups", &mut streams, |clients, keys| {
                let summaries = read::read_groups(&mut clients.source, keys, options)?;
                for (key, summary) in keys.iter_mut().zip(summaries) {
                    key.summary = summary;
                }
                Ok(())
            })?;
        for stream in streams {
            let name = stream.name(End::Source);
            if stream.summary.groups.as_ref() != self.streams.get(name) {
                names.insert(name.into());
            }
        }

        if !names.is_empty() {
            self.changed_at = Instant::now();
        }
        Ok(Some(names))
    }

    /// Copies the backlog and the changed keys, and returns their number. Returns `None` if
    /// [`Import::changes`] had to compare all keys.
    fn catch_up(&mut self) -> Result<Option<usize>> {
        let Some(mut names) = self.changes()? else {
            return Ok(None);
        };
        names.extend(self.backlog.drain());
        let count = names.len();
        self.copy(&mut Key::sorted(names, self.renames))?;
        Ok(Some(count))
    }
}
