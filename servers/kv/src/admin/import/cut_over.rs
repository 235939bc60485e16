//! The end of an import: follows the source's writes, and then cuts over.
//!
//! The *cut-over* is the switch of the applications from the source to the target. It runs in
//! rounds. Each round copies the *backlog*, the keys that have changed or still differ. The
//! cut-over succeeds in a round in which all keys are verified, the source has not changed, and
//! both ends have the same number of keys. Removing the import's [marker key](super::marker) then
//! releases the target to the applications.

use core::time::Duration;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread::sleep;
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use resp::reply::Reply;

use super::check::Findings;
use super::client::{Client, End};
use super::key::{Key, examples};
use super::workers::{Clients, Progress};
use super::{Import, Mode};
use crate::base::lock;

/// The time between two rounds of following the source.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// How long a source that is not paused has to stay unchanged before the import may finish.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// How many rounds of the cut-over may end with a difference.
const ROUNDS_MAX: usize = 5;

impl Import<'_> {
    /// Copies the source's changes in rounds, until the operator asks for the cut-over.
    pub(super) fn follow(&mut self, cut: &Receiver<()>) -> Result<()> {
        self.report_line(
            "following the source. To cut over, stop its writers, type cut and press Enter",
        );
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

    /// Empties the backlog, and finishes the import if the source has not changed meanwhile.
    /// Otherwise it tries again, for at most [`ROUNDS_MAX`] failed rounds. Returns the result line.
    pub(super) fn cut_over(&mut self, mode: &Mode, pause: Option<Duration>) -> Result<String> {
        let mut failed_rounds = 0;
        let progress = Progress::new(self.workers.report);
        loop {
            let start = Instant::now();
            if let Some(pause) = pause {
                let line = format!("CLIENT PAUSE {} WRITE", pause.as_millis());
                self.workers
                    .retry(|clients| clients.source.ask_all(&line))?;
            }

            // Copy what is left, and then look for writes that arrived meanwhile. Without a pause,
            // only a quiet period suggests that the writers have stopped.
            let mut changes = None;
            let mut skipped = (0, 0);
            if self.catch_up()?.is_some() {
                // This scan is slow, so it must come before the last look for writes.
                skipped = self
                    .workers
                    .retry(|clients| self.count_skipped(&mut clients.source))?;
                if pause.is_none() {
                    sleep(QUIET_TIME.saturating_sub(self.changed_at.elapsed()));
                }
                changes = self.changes()?;
            }

            // `None` means that notifications were lost, and all keys had to be compared again.
            let Some(names) = changes else {
                failed_rounds += 1;
                ensure!(
                    failed_rounds < ROUNDS_MAX,
                    "the source keeps being flushed, disconnected or reconfigured: stop that, and \
                     run the import again"
                );
                continue;
            };

            // Expiry and writes to other databases cause notifications too, but no difference.
            let mut written = Key::sorted(names, self.renames);
            self.read("comparing", &mut written, |_| None)?;
            let written = self.verify(&mut written)?;
            self.add_to_backlog(written);

            // Finish, or else find the reason why this round has failed.
            let names = examples(self.backlog.iter().map(|name| &**name));
            let problem = if !written.is_empty() {
                let line = format!("the source is still being written to, at {names}");
                match (mode, pause) {
                    (_, Some(_)) => format!("{line}: give a longer --pause"),
                    (Mode::Follow(_), None) => {
                        // The operator is present, so wait for the writers without counting a
                        // round.
                        progress.show(format_args!("{line}: stop its writers"));
                        continue;
                    }
                    (_, None) => format!("{line}: stop its writers, or give --follow"),
                }
            } else if !self.backlog.is_empty() {
                // A refused command may explain the difference.
                let sides = [&self.workers.source, &self.workers.target];
                let refusals = sides.iter().filter_map(|side| lock(&side.refusal).clone());
                let parts = [format!("the target differs at {names}")].into_iter();
                Vec::from_iter(parts.chain(refusals)).join("; ")
            } else {
                let compare = |clients: &mut Clients| self.compare_counts(clients, skipped);
                match self.workers.retry(compare)? {
                    Ok(line) => return self.finish(line, pause.map(|pause| start + pause)),
                    Err(problem) => problem,
                }
            };
            failed_rounds += 1;
            ensure!(failed_rounds < ROUNDS_MAX, problem);
        }
    }

    /// Returns the number of the source's keys that `--skip` leaves out, and how many of those have
    /// no expiry.
    fn count_skipped(&self, source: &mut Client) -> Result<(usize, u64)> {
        if self.skips.is_empty() {
            return Ok((0, 0));
        }
        let names = source.scan(|_| ())?.into_iter();
        let keys = Key::sorted(names.filter(|name| self.is_skipped(name)), &[]);
        for key in &keys {
            source.push(key.slot(End::Source), &[b"PTTL", key.name(End::Source)]);
        }

        // `PTTL` gives -1 for a key without an expiry.
        let mut lasting = 0;
        source.flush(|_, reply| lasting += u64::from(matches!(reply, Reply::Integer(-1))))?;
        Ok((keys.len(), lasting))
    }

    /// Compares the numbers of keys at both ends. The inner result is the result line, or the
    /// reason why the import cannot finish. A *lasting* key is one without an expiry.
    ///
    /// All of the source's keys are verified, so equal numbers mean that the target has no others.
    fn compare_counts(
        &self,
        clients: &mut Clients,
        (skipped, skipped_lasting): (usize, u64),
    ) -> Result<Result<String, String>> {
        let mut findings = Findings::default();
        findings.keyspace(&mut clients.source, self.workers.source.server.db)?;

        // Keys with an expiry vanish at slightly different times, so only the others are compared.
        let source_lasting = clients.source.count()?.0.saturating_sub(skipped_lasting);
        let (target_lasting, target_expiring) = clients.target.count()?;
        clients.source.confirm()?;
        clients.target.confirm()?;

        // One of the target's keys is the marker.
        let lasting = target_lasting.saturating_sub(1);
        if lasting != source_lasting {
            findings.obstacles.push(format!(
                "the source has {source_lasting} keys without an expiry, and the target {lasting}: \
                 another client writes to one of them"
            ));
        }
        let count = lasting + target_expiring;
        let line = format!(
            "imported and verified {count} keys{}",
            self.skip_note(skipped)
        );
        Ok(findings.obstacles.pop().map_or(Ok(line), Err))
    }

    /// Removes the marker, and completes the result line. Fails if the pause has ended, because
    /// the source may then have acknowledged writes that the target lacks.
    fn finish(&self, mut line: String, paused_until: Option<Instant>) -> Result<String> {
        self.ensure_claimed()?;
        ensure!(
            paused_until.is_none_or(|until| Instant::now() < until),
            "the pause ran out first: run the import again with a longer --pause"
        );
        self.workers
            .retry(|clients| self.marker.remove(&mut clients.target))?;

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
