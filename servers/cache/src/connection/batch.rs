//! Requests whose reply is an array of many parts: `MGET`, and the batch from `MULTI` to `EXEC`.
//!
//! Such a request is answered with the header of its array. Its *parts* then run like pipelined
//! requests, ahead of further input, and their replies complete the array. So the reply is never in
//! memory as a whole, and other clients' commands may run between two parts.

use resp::decode::{Args, Decoder, Limits};

use super::{Connection, error_reply};
use crate::answer::{Answer, Answers};
use crate::command::{Batch, Command, Parsed, Session, Task};
use crate::operation::Outcome;
use crate::wire;

/// The most parts that may be unanswered. Each may bring a value of 1 MiB from another node.
const PARTS_WAITING_MAX: usize = 32;
/// The most memory that the commands of a batch may take.
const QUEUED_BYTES_MAX: usize = 16 << 20;

/// A part that has not been started yet.
#[derive(Debug)]
pub(super) enum Part {
    /// A key of an `MGET`.
    Key(Vec<u8>),
    /// A command of a batch, encoded.
    Request(Vec<u8>),
}

/// The commands since `MULTI`.
#[derive(Debug, Default)]
pub(super) struct Queued {
    parts: Vec<Part>,
    bytes: usize,
    /// A command was refused, so none will run.
    is_aborted: bool,
}

impl Queued {
    /// Queues a command, and returns the reply. `None` if the command has to run at once.
    pub(super) fn offer(&mut self, command: &Parsed<'_>, args: Args<'_>) -> Option<Answers> {
        let refusal = match command {
            Ok(Command::Batch(_) | Command::Session(Session::Quit)) => return None,
            Ok(Command::Peer(_) | Command::Meet(..)) => {
                "ERR Command not allowed inside a transaction"
            }
            Ok(_) if self.bytes > QUEUED_BYTES_MAX => {
                "ERR the commands since MULTI take more than 16 MiB; send fewer at a time"
            }
            Ok(_) => {
                let mut request = wire::request(&Vec::from_iter(args.iter()));
                request.shrink_to_fit();
                self.bytes += request.len() + size_of::<Part>();
                self.parts.push(Part::Request(request));
                return Some(Answers::Encoded(b"+QUEUED\r\n".to_vec()));
            }
            Err(error) => &error.to_string(),
        };
        self.is_aborted = true;
        Some(error_reply(refusal))
    }
}

impl Connection {
    pub(super) fn batch_command(&mut self, command: Batch) -> Answers {
        match (command, self.queued.take()) {
            (Batch::Begin, None) => {
                self.queued = Some(Queued::default());
                self.encode(|encoder| encoder.ok())
            }
            (Batch::Begin, queued) => {
                self.queued = queued;
                error_reply("ERR MULTI calls can not be nested")
            }
            (Batch::Run, Some(queued)) if queued.is_aborted => {
                error_reply("EXECABORT Transaction discarded because of previous errors.")
            }
            (Batch::Run, Some(queued)) => self.begin_array(queued.parts),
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

    /// Starts parts while there is room. Returns whether all have been started.
    pub(super) fn start_parts(&mut self) -> bool {
        while self.has_room()
            && self.waiting.len() < PARTS_WAITING_MAX
            && let Some(part) = self.parts.pop()
        {
            match part {
                Part::Key(key) => {
                    let answer = self.order.execute(&self.node, &Task::get(&key));
                    self.push_answers(Answers::One(value_or_miss(answer)));
                }
                Part::Request(bytes) => match Decoder::new(Limits::TRUSTED).decode(&bytes) {
                    Ok(Some(request)) => self.start_request(request.args),
                    _ => self.push_answers(error_reply("ERR the queued command is too long")),
                },
            }
            if self.parts.is_empty() {
                self.parts.shrink_to(PARTS_WAITING_MAX);
            }
        }
        self.parts.is_empty()
    }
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
