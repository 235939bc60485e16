//! Requests whose reply is an array of many parts: `MGET`, and the batch from `MULTI` to `EXEC`.
//!
//! Such a request is answered with the header of its array. Its *parts* then run like pipelined
//! requests, ahead of further input, and their replies complete the array. So the reply is never in
//! memory as a whole. Other clients' commands may run between two parts, but not between those on
//! one key; see `sequences`.

use resp::decode::{Args, Decoder, Limits};

use super::{Connection, Sequences, error_reply};
use crate::answer::{Answer, Answers};
use crate::batch_budget::{BATCH_BYTES_MAX, Share, TOTAL_BYTES_MAX};
use crate::command::{Batch, Command, Parsed, Session, Task};
use crate::operation::Outcome;
use crate::wire;

/// The most parts that may be unanswered. Each may bring a value of 1 MiB from another node.
const PARTS_WAITING_MAX: usize = 32;
/// The reply to a command that a batch has taken.
const QUEUED: &[u8] = b"+QUEUED\r\n";

/// A part that has not been started yet.
#[derive(Debug)]
pub(super) enum Part {
    /// A key of an `MGET`.
    Key(Vec<u8>),
    /// A command of a batch, encoded.
    Request(Vec<u8>),
}

/// The commands since `MULTI`.
#[derive(Debug)]
pub(super) enum Queued {
    /// The commands, and the memory that they take.
    Open(Vec<Part>, Share),
    /// A command was refused, so none will run and none is kept.
    Aborted,
}

/// Whether the budget has had room for the next command of a connection's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Room {
    /// No command waits for room.
    Enough,
    /// The command stays in the input buffer, and is offered again when the budget has changed.
    Awaited,
    /// The batches that hold the budget are idle, so the command is refused if it finds no room.
    Overdue,
}

impl Connection {
    /// Offers a command to the open batch. Returns `false` if the command has to run at once.
    /// Otherwise it has been queued or refused, unless `self.room` says that it has to wait.
    pub(super) fn offer_to_batch(&mut self, command: &Parsed<'_>, args: Args<'_>) -> bool {
        let room = core::mem::replace(&mut self.room, Room::Enough);
        match (command, &mut self.queued) {
            (_, None) | (Ok(Command::Batch(_) | Command::Session(Session::Quit)), _) => {
                return false;
            }
            (Ok(Command::Peer(_) | Command::Meet(..)), _) => {
                self.abort_batch("ERR Command not allowed inside a transaction");
            }
            (Err(error), _) => self.abort_batch(&error.to_string()),
            (Ok(_), Some(Queued::Aborted)) => self.push_answers(Answers::Encoded(QUEUED.into())),
            (Ok(_), Some(Queued::Open(_, share))) if share.bytes() > BATCH_BYTES_MAX => {
                self.abort_batch(&format!(
                    "ERR the commands since MULTI take more than {} MiB; send fewer at a time",
                    BATCH_BYTES_MAX >> 20
                ));
            }
            (Ok(_), Some(Queued::Open(parts, share))) => {
                let mut request = wire::request(&Vec::from_iter(args.iter()));
                if share.grow(memory_of(&request)) {
                    request.shrink_to_fit();
                    parts.push(Part::Request(request));
                    self.push_answers(Answers::Encoded(QUEUED.into()));
                } else if room == Room::Overdue {
                    self.abort_batch(&format!(
                        "ERR all clients share {} MiB for their commands since MULTI, and others \
                         hold that and are idle; try again later",
                        TOTAL_BYTES_MAX >> 20
                    ));
                } else {
                    self.room = Room::Awaited;
                }
            }
        }
        true
    }

    /// Refuses a command of the open batch, and frees the earlier ones.
    fn abort_batch(&mut self, refusal: &str) {
        self.queued = Some(Queued::Aborted);
        self.push_answers(error_reply(refusal));
    }

    pub(super) fn batch_command(&mut self, command: Batch) -> Answers {
        match (command, self.queued.take()) {
            (Batch::Begin, None) if self.refusals.lacks_watch => {
                self.queued = Some(Queued::Aborted);
                self.encode(|encoder| encoder.ok())
            }
            (Batch::Begin, None) => {
                let share = Share::new(&self.node.batch_budget);
                self.queued = Some(Queued::Open(Vec::new(), share));
                self.encode(|encoder| encoder.ok())
            }
            (Batch::Begin, queued) => {
                self.queued = queued;
                error_reply("ERR MULTI calls can not be nested")
            }
            (Batch::Run, Some(Queued::Aborted)) => {
                error_reply("EXECABORT Transaction discarded because of previous errors.")
            }
            (Batch::Run, Some(Queued::Open(parts, share))) => {
                self.parts_share = Some(share);
                let header = self.begin_array(parts);
                self.plan_sequences();
                header
            }
            (Batch::Run, None) => error_reply("ERR EXEC without MULTI"),
            (Batch::Discard, Some(_)) => self.encode(|encoder| encoder.ok()),
            (Batch::Discard, None) => error_reply("ERR DISCARD without MULTI"),
        }
    }

    /// Makes `parts` the next to start, and returns the header of the array of their replies.
    pub(super) fn begin_array(&mut self, parts: Vec<Part>) -> Answers {
        let header = self.encode(|encoder| encoder.array(parts.len()));
        self.parts.extend(parts.into_iter().rev());
        header
    }

    /// Finds the sequences among the commands that are still to start.
    fn plan_sequences(&mut self) {
        let commands = self.parts.iter().rev().filter_map(|part| match part {
            Part::Request(bytes) => Some(bytes.as_slice()),
            Part::Key(_) => None,
        });
        self.sequences = Sequences::plan(commands);
    }

    /// Starts parts while there is room. Returns whether all have been started.
    pub(super) fn start_parts(&mut self) -> bool {
        while self.has_room()
            && self.waiting.len() < PARTS_WAITING_MAX
            && let Some(part) = self.parts.pop()
        {
            match part {
                Part::Key(key) => {
                    let answer = self.execute(&Task::get(&key));
                    self.push_answers(Answers::One(value_or_miss(answer)));
                }
                Part::Request(bytes) => {
                    // The batches that wait for memory see from this that a long one is not idle.
                    if let Some(share) = &mut self.parts_share {
                        share.shrink(memory_of(&bytes));
                    }
                    match Decoder::new(Limits::TRUSTED).decode(&bytes) {
                        Ok(Some(request)) => self.start_request(request.args),
                        _ => self.push_answers(error_reply("ERR the queued command is too long")),
                    }
                    if self.is_behind_barrier() {
                        self.plan_sequences();
                    }
                }
            }
            if self.parts.is_empty() {
                self.parts.shrink_to(PARTS_WAITING_MAX);
                self.parts_share = None;
                self.sequences = Sequences::default();
            }
        }
        self.parts.is_empty()
    }
}

/// The memory that a queued command takes.
fn memory_of(request: &[u8]) -> usize {
    request.len() + size_of::<Part>()
}

/// Turns an error into a miss, because clients expect no error among the values of an `MGET`.
fn value_or_miss(answer: Answer) -> Answer {
    let convert = |outcome| match outcome {
        Outcome::Error(_) => Outcome::Null,
        outcome => outcome,
    };
    match answer {
        Answer::Now(outcome) => Answer::Now(convert(outcome)),
        Answer::Later(outcome) => Answer::Later(Box::pin(async move { convert(outcome.await) })),
    }
}
