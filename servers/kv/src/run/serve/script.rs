//! Serves scripts, and transactions that contain one.
//!
//! A script never enters the log. The leader runs it speculatively, on the map as it will be once
//! the entries in flight are applied. That yields the script's reply and a *draft*: its writes, and
//! conditions on the keys that it read. The draft enters the log as a transaction, and the client
//! gets the reply only if the conditions hold when that is applied.
//!
//! The *map* is the replicated key-value state, and the *view* (`Ahead`) overlays it with the
//! writes in flight. A *job* is the encoded requests of one script or transaction, which are kept
//! so that it can run again if a condition fails. `Service::serve` and `EXEC` start jobs, and
//! `io::script` executes the Lua.

use std::rc::Rc;

use hashring::handoff::Access;
use resp::Protocol;
use resp::encode::Encoder;

use super::{Served, Service, served};
use crate::base::budget::{EXCEEDED, STEPS_MAX};
use crate::base::outbox::Job;
use crate::base::watch::Instant;
use crate::io::script::{Ahead, Attempt, Excess, Scripts};
use crate::replicate::long::{must_make_sums_exact, must_raise_bounds};
use crate::replicate::replica::Outlook;
use crate::state::answer::{PendingRead, PrecomputedReply, Reply, for_each_request};
use crate::state::command::{self, Call, Command, Script};
use crate::state::operation::Draft;
use crate::state::store::slot_of;
use crate::state::transaction::Watching;

/// The result of a speculative run.
enum Speculation {
    /// The reply is valid whatever the log holds.
    Known(Vec<u8>),
    /// The job only read. Its reply is valid if the keys hold the values that the draft requires.
    Read(Draft, PrecomputedReply),
    /// The job wrote. Its reply is valid if the draft takes effect.
    Written(Draft, PrecomputedReply),
}

impl Service<'_> {
    /// Runs a script. `request` is the encoded command, which is kept for a retry.
    pub(super) fn run_script(&mut self, call: &Call<'_>, request: &[u8]) -> Served {
        let job = Job {
            requests: request.into(),
            is_transaction: false,
        };
        if call.is_read_only && self.is_local() {
            return self.run_locally(&job, call.keys.at(0));
        }
        self.run(&job, call.keys.at(0), &Watching::default())
    }

    /// Runs a job at the leader. It takes effect only if the watched keys keep their current
    /// values. `key` is the job's first declared key, for routing and redirections.
    pub(crate) fn run(&mut self, job: &Job, key: Option<&[u8]>, watching: &Watching) -> Served {
        let horizon = match self.engine.outlook() {
            Outlook::Clear(horizon) if self.node.effort.has_time() => horizon,
            Outlook::Clear(_) | Outlook::Soon => return Served::NoRoom,
            Outlook::NotLeader => return self.redirect(key),
        };

        // Bring the speculative view up to the end of the log. If that costs too much, wait until
        // more entries are applied.
        let ahead = &mut *self.node.ahead.borrow_mut();
        let known = ahead.advance(horizon);
        let store = self.engine.store();
        self.engine.show_log(known, &mut |index, operation| {
            ahead.add_entry(index, operation, store);
        });
        if ahead.is_overloaded() {
            ahead.forget();
            return self.pause();
        }

        // The run leaves its writes in the view, so the view is dropped unless they enter the log.
        let speculation = self.speculate(job, watching, ahead);
        let not_served = if ahead.is_overloaded() {
            Some(self.pause())
        } else if (ahead.needs_raised_bounds && must_raise_bounds(self.engine))
            || (ahead.adds_decimals && must_make_sums_exact(self.engine))
        {
            // The job needs a later version of the log. Run it again once the entry that raises the
            // version is applied.
            Some(Served::NoRoom)
        } else {
            self.route_speculation(key, &speculation)
        };
        if let Some(served) = not_served {
            ahead.forget();
            return served;
        }

        match speculation {
            Speculation::Known(reply) => self.reply(|encoder| encoder.encoded(&reply)),
            Speculation::Read(draft, precomputed) => {
                let question = PendingRead::Precomputed(Rc::new((draft, precomputed)));
                served(self.admission().read(question, key))
            }
            Speculation::Written(draft, precomputed) => {
                let reply = Reply::Precomputed(Rc::new(precomputed));
                let served = self.write_draft(&draft, reply);
                // Keep the view only if the log has grown by exactly this entry.
                match self.engine.outlook() {
                    Outlook::Clear(horizon) if horizon.end == ahead.next() => ahead.confirm(),
                    _ => ahead.forget(),
                }
                served
            }
        }
    }

    /// Runs a read-only script on this node's applied map, which may be stale.
    fn run_locally(&mut self, job: &Job, key: Option<&[u8]>) -> Served {
        if self.engine.lacks_data() {
            return self.error(crate::replicate::common::LOADING);
        }
        if !self.node.effort.has_time() {
            return Served::NoRoom;
        }

        // With an empty view, the script sees no writes in flight.
        let ahead = &mut *self.node.ahead.borrow_mut();
        ahead.forget();
        let speculation = self.speculate(job, &Watching::default(), ahead);
        if let Some(served) = self.route_speculation(key, &speculation) {
            return served;
        }
        let reply = match speculation {
            Speculation::Known(reply) => reply,
            Speculation::Read(_, precomputed) | Speculation::Written(_, precomputed) => {
                precomputed.reply
            }
        };
        self.reply(|encoder| encoder.encoded(&reply))
    }

    /// Routes a job by the hash slots of the keys that it has touched, which may be more than it
    /// declared. Returns `None` if this group is to serve it.
    fn route_speculation(
        &mut self,
        key: Option<&[u8]>,
        speculation: &Speculation,
    ) -> Option<Served> {
        let (draft, access) = match speculation {
            Speculation::Known(_) => return None,
            Speculation::Read(draft, _) => (draft, Access::Read),
            Speculation::Written(draft, _) => (draft, Access::Write),
        };
        self.route_draft(key.map(slot_of), draft, access)
    }

    /// Runs a job against the view `ahead`, without changing the map or the log.
    fn speculate(&mut self, job: &Job, watching: &Watching, ahead: &mut Ahead) -> Speculation {
        let start = Instant::now();
        self.node.scripts.borrow().begin();
        let protocol = self.session.protocol();
        let mut reply = Vec::new();
        let Some(answers) = self.answer_local_commands(job) else {
            self.report_excess(EXCEEDED);
            Encoder::new(&mut reply, protocol).error(EXCEEDED);
            return Speculation::Known(reply);
        };

        let engine = &*self.engine;
        let mut attempt = Attempt::new(engine.store(), ahead, engine.hub(), engine.time());
        // `EXEC` fails with a null reply if a write in flight changes a watched key. It also fails if
        // one has expired by the attempt's time, which is later than that of its first check.
        let (time, term) = (attempt.now().time, engine.term_number());
        if !watching.is_unmodified(engine.store(), time, term)
            || !watching.keys().all(|key| attempt.watch(key))
        {
            Encoder::new(&mut reply, protocol).null_array();
            return Speculation::Known(reply);
        }
        if job.is_transaction {
            Encoder::new(&mut reply, protocol).array(answers.len());
        }

        let mut scripts = self.node.scripts.borrow_mut();
        let done = perform(
            job,
            &answers,
            &mut scripts,
            &mut attempt,
            protocol,
            &mut reply,
        );
        drop(scripts);
        self.node.effort.spend(start.elapsed());
        if let Err(excess) = done {
            // A forwarded script arrives as a transaction of one command.
            let error = excess.describe(if answers.len() > 1 {
                "transaction"
            } else {
                "script"
            });
            // An overloaded view is left for the caller, which notices it and runs the job again
            // later.
            if !ahead.is_overloaded() {
                ahead.forget();
                self.report_excess(&error);
            }
            reply.clear();
            Encoder::new(&mut reply, protocol).error(&error);
            return Speculation::Known(reply);
        }

        if !attempt.has_written() && !attempt.has_read() {
            return Speculation::Known(reply);
        }
        let precomputed = PrecomputedReply {
            now: attempt.now(),
            reply,
            // A transaction that watches keys must fail on a conflict, so it is not run again.
            job: (watching.count() == 0).then(|| job.clone()),
            has_read_keyspace: attempt.has_read_keyspace(),
        };
        if attempt.has_written() {
            Speculation::Written(attempt.into_draft(), precomputed)
        } else {
            Speculation::Read(attempt.into_draft(), precomputed)
        }
    }

    /// Returns one reply for each command of a transaction: the real one if it does not depend on
    /// the map, and otherwise an empty placeholder. Returns `None` if the replies exceed the
    /// budget.
    fn answer_local_commands(&mut self, job: &Job) -> Option<Vec<Vec<u8>>> {
        let mut answers = Vec::new();
        let mut left = Some(STEPS_MAX);
        if job.is_transaction {
            for_each_request(&job.requests, |args| {
                let mut answer = Vec::new();
                if let Ok(command) = command::parse(args) {
                    self.answer_within(&mut left, &command, &mut answer);
                }
                answers.push(answer);
            });
        }
        left.map(|_| answers)
    }

    /// Answers `SCRIPT`.
    pub(super) fn answer_script(&self, command: &Script<'_>, encoder: &mut Encoder<'_>) {
        let scripts = &mut *self.node.scripts.borrow_mut();
        let start = Instant::now();
        match *command {
            Script::Load(text) => match scripts.load(text) {
                Ok(digest) => encoder.bulk(digest.as_bytes()),
                Err(text) => encoder.error(&text),
            },
            Script::Exist(digests) => {
                encoder.array(digests.len());
                let known = digests.iter().map(|digest| scripts.has(digest));
                known.for_each(|is_known| encoder.integer(i64::from(is_known)));
            }
            Script::Flush => {
                scripts.flush();
                encoder.ok();
            }
            // No request is served while a script runs.
            Script::Kill => encoder.error("NOTBUSY No scripts in execution right now."),
            Script::Run(_) => {}
        }

        // The work of compiling cannot be counted, so each nanosecond is charged as one step of the
        // client's budget.
        self.outbox
            .spend(usize::try_from(start.elapsed().as_nanos()).unwrap_or(STEPS_MAX));
    }
}

/// Runs the requests of a job in order, and appends their replies to `out`. `answers` holds the
/// replies that do not depend on the map. The error names the limit that the job has exceeded.
fn perform(
    job: &Job,
    answers: &[Vec<u8>],
    scripts: &mut Scripts,
    attempt: &mut Attempt<'_>,
    protocol: Protocol,
    out: &mut Vec<u8>,
) -> Result<(), Excess> {
    let mut answers = answers.iter();
    let mut done = Ok(());
    for_each_request(&job.requests, |args| {
        let answer = answers.next();
        match command::parse(args) {
            _ if done.is_err() => {}
            Ok(Command::Script(Script::Run(call))) => {
                done = scripts.run(&call, attempt, protocol, out);
            }
            Ok(Command::Write(write)) => attempt.write(&write, &mut Encoder::new(out, protocol)),
            Ok(Command::Read(read)) => attempt.read(&read, &mut Encoder::new(out, protocol)),
            _ => out.extend_from_slice(answer.map_or(&[], Vec::as_slice)),
        }
        if attempt.is_exceeded() || out.len() > STEPS_MAX {
            done = done.and(Err(Excess::Work));
        }
    });
    done
}
