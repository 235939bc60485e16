//! `kv import`: moves the keys of a running Redis or Valkey into a group or a cluster.
//!
//! It is a client of both ends. It reads with `SCAN` and typed commands, because hosted services
//! often forbid `PSYNC` and the RDB format keeps changing. No instant of the source is copied.
//! Instead every key is either *verified* or in the *backlog*:
//!
//! 1. Change notifications are turned on before the first key is read.
//! 2. Copying a key replaces it whole, so it can be repeated after any failure.
//! 3. A key is verified once the target gives the same digest and expiry as the source did.
//! 4. A notification puts it back into the backlog. If one may be missing, all keys go there.
//!
//! The import ends when the backlog is empty. It holds the names of all keys in memory, and a few
//! megabytes of values for each thread.

mod changes;
mod check;
mod client;
mod key;
mod marker;
mod read;
mod stream;
mod workers;

use core::time::Duration;
use std::collections::HashMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread::sleep;
use std::time::Instant;

use anyhow::{Result, bail, ensure};

use crate::base::lock;
use crate::state::store::slot_of;
use changes::{Names, Tracker};
use check::Findings;
pub use client::Server;
use client::{Client, End, Side};
pub use key::Rename;
use key::{Key, examples, now};
use marker::{MARKER, Marker};
use read::Reading;
pub use workers::Report;
use workers::{Clients, Progress, Workers};

const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// How long the source has to stay unchanged, unless it is paused.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// How many rounds of the cut-over may end with a difference.
const ROUNDS_MAX: usize = 5;

/// How far to go.
pub enum Mode {
    /// Only report what will not fit.
    Check,
    /// Cut over as soon as all keys are copied.
    Copy,
    /// Follow the source's writes until a message arrives here, and then cut over.
    Follow(Receiver<()>),
}

/// What to import, and how.
pub struct Options {
    /// The Redis or Valkey.
    pub source: Server,
    /// The kv.
    pub target: Server,
    /// How far to go.
    pub mode: Mode,
    /// Prefixes to replace. The first that matches applies.
    pub renames: Vec<Rename>,
    /// For how long to pause the source's writes at the cut-over.
    pub pause: Option<Duration>,
}

struct Import<'a> {
    workers: Workers<'a>,
    renames: &'a [Rename],
    string_bytes_max: usize,
    tracker: Tracker,
    marker: Marker,
    /// The keys that have to be copied.
    backlog: Names,
    /// The digest of each stream's groups, as last read at the source.
    streams: HashMap<Box<[u8]>, u64>,
    /// When a change was last seen, or the tracking began.
    changed_at: Instant,
}

/// Runs an import, and returns a line with its result. It blocks, and starts threads.
///
/// # Errors
/// The check has found an obstacle, an end fails for a minute, or a key differs at the end.
pub fn run(options: Options, report: Report<'_>) -> Result<String> {
    let marker = Marker::new(&options);
    let source = Side::new(End::Source, options.source);
    let workers = Workers::new(source, Side::new(End::Target, options.target), report);
    let mut import = Import {
        string_bytes_max: workers.insist(|it| check::string_bytes_max(&mut it.target))?,
        tracker: workers.insist(|_| Tracker::start(&workers.source))?,
        workers,
        renames: &options.renames,
        marker,
        backlog: Names::new(),
        streams: HashMap::new(),
        changed_at: Instant::now(),
    };
    let keys = import.survey()?;
    import.check(&keys)?;
    if let Mode::Check = options.mode {
        return Ok("nothing stands in the way".into());
    }
    import
        .workers
        .insist(|it| import.marker.set(&mut it.target))?;
    import.reconcile(keys, usize::MAX)?;
    if let Mode::Follow(cut) = &options.mode {
        import.follow(cut)?;
    }
    let result = import.cut_over(&options.mode, options.pause);
    let is_superseded = || {
        let target = import.workers.target.connect();
        matches!(
            target.and_then(|mut it| import.marker.is_set(&mut it)),
            Ok(false)
        )
    };
    if result.is_err() && options.pause.is_some() && !is_superseded() {
        // The applications still need the source.
        let source = import.workers.source.connect();
        if let Err(error) = source.and_then(|mut source| source.ask_all("CLIENT UNPAUSE")) {
            import.say(&format!(
                "the source may still be paused, so send CLIENT UNPAUSE to each master: {error}"
            ));
        }
    }
    result
}

impl Import<'_> {
    fn say(&self, line: &str) {
        (self.workers.report)(line);
    }

    fn scan(&self, end: End) -> Result<Vec<Box<[u8]>>> {
        let progress = Progress::new(self.workers.report);
        let progress = |count| progress.show(format_args!("listing: {count} keys"));
        self.workers
            .insist(|clients| clients.at(end).scan(progress))
    }

    /// A key that gets its first expiry after this call is in the backlog anyway.
    fn reading(&self, end: End) -> Result<Reading> {
        let (_, expiring) = self.workers.insist(|clients| clients.at(end).count())?;
        Ok(Reading {
            end,
            has_expiry: expiring > 0,
            string_bytes_max: self.string_bytes_max,
        })
    }

    /// Reads keys at the source, for `verb`, and writes them to what `target` returns.
    fn read(
        &mut self,
        verb: &str,
        keys: &mut [Key],
        target: fn(&mut Client) -> Option<&mut Client>,
    ) -> Result<()> {
        let reading = self.reading(End::Source)?;
        self.workers.pass(verb, keys, |clients, keys| {
            let mut target = target(&mut clients.target);
            if let Some(target) = &mut target {
                self.marker.ensure(target)?;
            }
            let summaries = read::read(&mut clients.source, keys, reading, target)?;
            keys.iter_mut()
                .zip(summaries)
                .for_each(|(key, it)| key.summary = it);
            Ok(())
        })?;
        for key in keys {
            let name = key.name(End::Source);
            match key.summary.groups {
                Some(digest) => self.streams.insert(name.into(), digest),
                None => self.streams.remove(name),
            };
        }
        Ok(())
    }

    /// Lists and reads all keys of the source.
    fn survey(&mut self) -> Result<Vec<Key>> {
        let mut keys = Key::sorted(self.scan(End::Source)?, self.renames);
        self.read("checking", &mut keys, |_| None)?;
        Ok(keys)
    }

    /// Returns the keys for which the target does not hold what was last read at the source.
    fn verify<'k>(&self, keys: &'k mut [Key]) -> Result<&'k mut [Key]> {
        let reading = self.reading(End::Target)?;
        self.workers.pass("verifying", keys, |clients, keys| {
            let summaries = read::read(&mut clients.target, keys, reading, None)?;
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

    /// Fails if a key does not fit, which can begin at any time.
    fn ensure_fit(&self, keys: &[Key]) -> Result<()> {
        let mut findings = Findings::default();
        findings.keys(keys, self.renames, self.string_bytes_max);
        ensure!(findings.obstacles.is_empty(), findings.obstacles.join("; "));
        Ok(())
    }

    /// Copies and verifies keys. Those that differ go to the backlog.
    fn copy(&mut self, keys: &mut [Key]) -> Result<()> {
        self.ensure_fit(keys)?;
        self.read("copying", keys, |target| Some(target))?;
        self.ensure_fit(keys)?;
        self.postpone(self.verify(keys)?);
        Ok(())
    }

    fn postpone(&mut self, keys: &[Key]) {
        let names = keys.iter().map(|key| key.name(End::Source).into());
        self.backlog.extend(names);
    }

    fn check(&self, keys: &[Key]) -> Result<()> {
        let mut findings = self.workers.insist(|clients| {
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
        let (count, memory) = (keys.len(), keys.iter().map(|key| key.summary.memory));
        let mebibytes = memory.sum::<usize>() as f64 / f64::from(1 << 20);
        self.say(&format!(
            "the source has {count} keys, which take about {mebibytes:.1} MiB in kv"
        ));
        for (kind, lines) in [
            ("warning", &findings.warnings),
            ("obstacle", &findings.obstacles),
        ] {
            lines
                .iter()
                .for_each(|line| self.say(&format!("{kind}: {line}")));
        }
        ensure!(
            findings.obstacles.is_empty(),
            "nothing was written; remove the obstacles above, and run the import again"
        );
        Ok(())
    }

    fn ensure_claimed(&self) -> Result<()> {
        self.workers.insist(|it| self.marker.ensure(&mut it.target))
    }

    /// The target's keys that are not among these, and whether it has any besides the marker.
    fn strays(&self, keys: &[Key]) -> Result<(Vec<Box<[u8]>>, bool)> {
        let mut names = Names::from_iter(self.scan(End::Target)?);
        names.remove(MARKER);
        let is_used = !names.is_empty();
        for key in keys {
            names.remove(key.name(End::Target));
        }
        Ok((Vec::from_iter(names), is_used))
    }

    /// Makes the target hold these keys, which are all of the source, and no others.
    fn reconcile(&mut self, mut keys: Vec<Key>, deletions_max: usize) -> Result<()> {
        let ((strays, is_used), total) = (self.strays(&keys)?, keys.len());
        ensure!(
            strays.len() <= deletions_max,
            "the source has lost {} keys and has {total} left, so the target may hold the only \
             copy. Running the import again deletes them there too",
            strays.len()
        );
        for names in strays.chunks(1024) {
            self.workers.insist(|Clients { target, .. }| {
                self.marker.ensure(target)?;
                names
                    .iter()
                    .for_each(|it| target.push(slot_of(it), &[b"DEL", it]));
                target.flush(|_, _| ())
            })?;
        }
        let mut missing = &mut keys[..];
        if is_used {
            missing = self.verify(missing)?;
            let (equal, deleted) = (total - missing.len(), strays.len());
            self.say(&format!(
                "resuming: {equal} keys are up to date, {deleted} were deleted"
            ));
        }
        self.say(&format!("copying {} keys", missing.len()));
        self.copy(missing)?;
        // The last step counts the target's keys, which is exact only for those without an expiry.
        if self.reading(End::Target)?.has_expiry {
            let names = examples(self.strays(&keys)?.0.iter().map(|name| &**name));
            ensure!(
                names.is_empty(),
                "another client has written {names} to the target"
            );
        }
        Ok(())
    }

    /// The keys that have changed at the source since the last call. If they are not known, this
    /// compares all keys instead, and returns `None`.
    fn changes(&mut self) -> Result<Option<Names>> {
        self.ensure_claimed()?;
        let Some(mut names) = self
            .workers
            .insist(|it| self.tracker.take(&mut it.source))?
        else {
            self.say("the source was flushed, disconnected or reconfigured: comparing all keys");
            self.tracker = self
                .workers
                .insist(|_| Tracker::start(&self.workers.source))?;
            self.changed_at = Instant::now();
            self.backlog.clear();
            self.streams.clear();
            let keys = self.survey()?;
            let deletions_max = keys.len();
            return self.reconcile(keys, deletions_max).map(|()| None);
        };
        let mut streams = Key::sorted(self.streams.keys().cloned(), self.renames);
        let reading = self.reading(End::Source)?;
        self.workers
            .pass("reading groups", &mut streams, |clients, keys| {
                let summaries = read::read_groups(&mut clients.source, keys, reading)?;
                keys.iter_mut()
                    .zip(summaries)
                    .for_each(|(key, it)| key.summary = it);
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

    /// Copies the backlog and what has changed. Returns the number of those keys, as
    /// [`Import::changes`] does.
    fn catch_up(&mut self) -> Result<Option<usize>> {
        let Some(mut names) = self.changes()? else {
            return Ok(None);
        };
        names.extend(self.backlog.drain());
        let count = names.len();
        self.copy(&mut Key::sorted(names, self.renames))?;
        Ok(Some(count))
    }

    fn follow(&mut self, cut: &Receiver<()>) -> Result<()> {
        self.say("following the source. To cut over, stop its writers, type cut and press Enter");
        let progress = Progress::new(self.workers.report);
        loop {
            match cut.recv_timeout(ROUND_INTERVAL) {
                Ok(()) => return Ok(()),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => {
                    bail!("the standard input ended without the line cut; run the import again")
                }
            }
            let start = Instant::now();
            if let Some(count) = self.catch_up()? {
                let seconds = start.elapsed().as_secs_f64();
                let left = self.backlog.len();
                progress.show(format_args!(
                    "following: a backlog of {count} keys took {seconds:.1} s; {left} differ"
                ));
            }
        }
    }

    /// Empties the backlog, and ends when the source has not changed meanwhile.
    fn cut_over(&mut self, mode: &Mode, pause: Option<Duration>) -> Result<String> {
        let (mut rounds, progress) = (0, Progress::new(self.workers.report));
        loop {
            let start = Instant::now();
            if let Some(pause) = pause {
                let line = format!("CLIENT PAUSE {} WRITE", pause.as_millis());
                self.workers.insist(|it| it.source.ask_all(&line))?;
            }
            let mut changes = None;
            if self.catch_up()?.is_some() {
                if pause.is_none() {
                    sleep(QUIET_TIME.saturating_sub(self.changed_at.elapsed()));
                }
                changes = self.changes()?;
            }
            let Some(names) = changes else {
                rounds += 1;
                ensure!(
                    rounds < ROUNDS_MAX,
                    "the source keeps being flushed, disconnected or reconfigured: stop that, and \
                     run the import again"
                );
                continue;
            };
            // Expiry and writes to other databases cause notifications too, but no difference.
            let mut written = Key::sorted(names, self.renames);
            self.read("comparing", &mut written, |_| None)?;
            let written = self.verify(&mut written)?;
            self.postpone(written);
            let names = examples(self.backlog.iter().map(|name| &**name));
            let problem = if !written.is_empty() {
                let line = format!("the source is still being written to, at {names}");
                match (mode, pause) {
                    (_, Some(_)) => format!("{line}: give a longer --pause"),
                    (Mode::Follow(_), None) => {
                        progress.show(format_args!("{line}: stop its writers"));
                        continue;
                    }
                    (_, None) => format!("{line}: stop its writers, or give --follow"),
                }
            } else if !self.backlog.is_empty() {
                let sides = [&self.workers.source, &self.workers.target];
                let refusals = sides.iter().filter_map(|side| lock(&side.refusal).clone());
                let parts = [format!("the target differs at {names}")].into_iter();
                Vec::from_iter(parts.chain(refusals)).join("; ")
            } else {
                match self.workers.insist(|clients| self.tally(clients))? {
                    Ok(count) => return self.finish(count, pause.map(|pause| start + pause)),
                    Err(problem) => problem,
                }
            };
            rounds += 1;
            ensure!(rounds < ROUNDS_MAX, problem);
        }
    }

    /// The number of the target's keys, or what stands in the way of the end. All of the source's
    /// keys are verified, so equal numbers mean that the target has no others.
    fn tally(&self, clients: &mut Clients) -> Result<Result<u64, String>> {
        let mut findings = Findings::default();
        findings.keyspace(&mut clients.source, self.workers.source.server.db)?;
        let (source, target) = (clients.source.count()?, clients.target.count()?);
        clients.source.confirm()?;
        clients.target.confirm()?;
        let lasting = target.0.saturating_sub(1);
        if lasting != source.0 {
            findings.obstacles.push(format!(
                "the source has {} keys without an expiry, and the target {lasting}: another \
                 client writes to one of them",
                source.0
            ));
        }
        Ok(findings.obstacles.pop().map_or(Ok(lasting + target.1), Err))
    }

    fn finish(&self, count: u64, paused_until: Option<Instant>) -> Result<String> {
        self.ensure_claimed()?;
        ensure!(
            paused_until.is_none_or(|until| Instant::now() < until),
            "the pause ran out first: run the import again with a longer --pause"
        );
        self.workers
            .insist(|it| self.marker.remove(&mut it.target))?;
        let mut line = format!("imported and verified {count} keys");
        if let Some(until) = paused_until {
            // The removal may have waited for an election.
            let Some(left) = until.checked_duration_since(Instant::now()) else {
                bail!("the pause ran out first: empty the target, and give a longer --pause");
            };
            line += &format!(
                "; shut the source down within {} s, or it will take writes again",
                left.as_secs()
            );
        }
        Ok(line)
    }
}
