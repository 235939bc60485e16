//! Serves scripts, and transactions that contain one. They run speculatively here, so their replies
//! are known before they enter the log.

use std::rc::Rc;
use std::time::Instant;

use hashring::handoff::Access;
use resp::Protocol;
use resp::encode::Encoder;

use super::{PROCEED, Served, Service, served};
use crate::base::budget::{EXCEEDED, STEPS_MAX};
use crate::base::outbox::Job;
use crate::io::script::{Ahead, Attempt, Excess, Scripts};
use crate::io::session::Consistency;
use crate::replicate::long::must_raise_bounds;
use crate::replicate::replica::Outlook;
use crate::state::answer::{Foreseen, Inquiry, Reply, accepted};
use crate::state::command::{self, Call, Command, Script, Write};
use crate::state::operation::Draft;
use crate::state::store::slot_of;
use crate::state::transaction::Watching;

/// What a try came to.
enum Tried {
    /// This reply is true whatever the log holds.
    Known(Vec<u8>),
    /// It is true if the keys hold what the draft says.
    Read(Draft, Foreseen),
    /// It is true if the draft takes place.
    Written(Draft, Foreseen),
}

impl Service<'_> {
    /// Runs a script, which came as this request.
    pub(super) fn run_script(&mut self, call: &Call<'_>, request: &[u8]) -> Served {
        let job = Job {
            requests: request.into(),
            is_transaction: false,
        };
        if call.is_read_only && self.session.consistency() == Consistency::Local {
            return self.run_here(&job, call.keys.at(0));
        }
        self.run(&job, call.keys.at(0), &Watching::default())
    }

    /// Runs a job at the leader. It takes place only if the watched keys hold what they hold now.
    pub(crate) fn run(&mut self, job: &Job, key: Option<&[u8]>, watching: &Watching) -> Served {
        let horizon = match self.engine.outlook() {
            Outlook::Clear(horizon) if self.node.effort.has_time() => horizon,
            Outlook::Clear(_) | Outlook::Soon => return Served::NoRoom,
            Outlook::Elsewhere => return self.redirect(key),
        };
        let ahead = &mut *self.node.ahead.borrow_mut();
        let (known, store) = (ahead.advance(horizon), self.engine.store());
        self.engine.show_log(known, &mut |index, operation| {
            ahead.take(index, operation, store);
        });
        if ahead.is_overloaded() {
            ahead.forget();
            return self.pause();
        }
        let tried = self.try_out(job, watching, ahead);
        let held_up = match ahead.is_overloaded() {
            true => Some(self.pause()),
            false if ahead.needs_raised_bounds && must_raise_bounds(self.engine) => {
                Some(Served::NoRoom)
            }
            false => self.route_tried(key, &tried),
        };
        if let Some(served) = held_up {
            ahead.forget();
            return served;
        }
        match tried {
            Tried::Known(reply) => self.tell(|encoder| encoder.encoded(&reply)),
            Tried::Read(draft, foreseen) => {
                let question = Inquiry::Foreseen(Rc::new((draft, foreseen)));
                served(self.admission().read(question, key))
            }
            Tried::Written(draft, foreseen) => {
                let write = Write::Transaction(draft.transaction());
                let reply = Reply::Foreseen(Rc::new(foreseen));
                let taken = self.admission().write(&write, reply);
                match self.engine.outlook() {
                    Outlook::Clear(horizon) if horizon.end == ahead.next() => ahead.confirm(),
                    _ => ahead.forget(),
                }
                served(taken)
            }
        }
    }

    /// Runs a script that only reads, on what this node has applied.
    fn run_here(&mut self, job: &Job, key: Option<&[u8]>) -> Served {
        if self.engine.lacks_data() {
            return self.tell(|encoder| encoder.error(crate::replicate::common::LOADING));
        }
        if !self.node.effort.has_time() {
            return Served::NoRoom;
        }
        let ahead = &mut *self.node.ahead.borrow_mut();
        ahead.forget();
        let tried = self.try_out(job, &Watching::default(), ahead);
        if let Some(served) = self.route_tried(key, &tried) {
            return served;
        }
        let reply = match tried {
            Tried::Known(reply) => reply,
            Tried::Read(_, foreseen) | Tried::Written(_, foreseen) => foreseen.reply,
        };
        self.tell(|encoder| encoder.encoded(&reply));
        PROCEED
    }

    /// A script may touch keys that it has not declared.
    fn route_tried(&mut self, key: Option<&[u8]>, tried: &Tried) -> Option<Served> {
        match tried {
            Tried::Known(_) => None,
            Tried::Read(draft, _) => self.route_draft(key.map(slot_of), draft, Access::Read),
            Tried::Written(draft, _) => self.route_draft(key.map(slot_of), draft, Access::Write),
        }
    }

    fn try_out(&mut self, job: &Job, watching: &Watching, ahead: &mut Ahead) -> Tried {
        let start = Instant::now();
        self.node.scripts.borrow().begin();
        let Some(answers) = self.answer_ahead(job) else {
            let mut reply = Vec::new();
            Encoder::new(&mut reply, self.session.protocol()).error(EXCEEDED);
            return Tried::Known(reply);
        };
        let (engine, protocol) = (&*self.engine, self.session.protocol());
        let mut attempt = Attempt::new(engine.store(), ahead, engine.hub(), engine.time());
        let mut reply = Vec::new();
        if !watching.keys().all(|key| attempt.watch(key)) {
            Encoder::new(&mut reply, protocol).null_array();
            return Tried::Known(reply);
        }
        if job.is_transaction {
            Encoder::new(&mut reply, protocol).array(answers.len());
        }
        let scripts = &mut *self.node.scripts.borrow_mut();
        let done = perform(job, &answers, scripts, &mut attempt, protocol, &mut reply);
        self.node.effort.spend(start.elapsed());
        if let Err(excess) = done {
            // The caller looks at an overloaded view, and runs the job again later.
            if !ahead.is_overloaded() {
                ahead.forget();
            }
            reply.clear();
            Encoder::new(&mut reply, protocol).error(&excess.to_string());
            return Tried::Known(reply);
        }
        if !attempt.has_written() && !attempt.has_looked() {
            return Tried::Known(reply);
        }
        let foreseen = Foreseen {
            now: attempt.now(),
            reply,
            job: (watching.count() == 0).then(|| job.clone()),
        };
        match attempt.has_written() {
            true => Tried::Written(attempt.into_draft(), foreseen),
            false => Tried::Read(attempt.into_draft(), foreseen),
        }
    }

    /// For each command of a transaction, its reply if that does not depend on the map. `None` if they exceed the budget.
    fn answer_ahead(&mut self, job: &Job) -> Option<Vec<Vec<u8>>> {
        let (mut answers, mut left) = (Vec::new(), Some(STEPS_MAX));
        if job.is_transaction {
            accepted(&job.requests, |args| {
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
        // Compiling cannot be counted, so a nanosecond stands for a step.
        self.outbox
            .spend(usize::try_from(start.elapsed().as_nanos()).unwrap_or(STEPS_MAX));
    }
}

/// Performs the requests of a job one after the other, and appends their replies.
fn perform(
    job: &Job,
    answers: &[Vec<u8>],
    scripts: &mut Scripts,
    attempt: &mut Attempt<'_>,
    protocol: Protocol,
    out: &mut Vec<u8>,
) -> Result<(), Excess> {
    let (mut answers, mut done) = (answers.iter(), Ok(()));
    accepted(&job.requests, |args| {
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
