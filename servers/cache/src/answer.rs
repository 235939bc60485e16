//! Answers that may have to wait for other nodes.
//!
//! A request is split into one *task* for each of its keys. The [node](crate::node) returns an
//! [`Answer`] for each task, and the [connection](crate::connection) keeps them in [`Answers`],
//! which combines them into the single reply that the client expects.

use core::fmt;
use core::pin::Pin;
use core::task::{Context, Poll, ready};

use resp::Protocol;
use resp::encode::Encoder;

use crate::command::Gather;
use crate::operation::Outcome;

/// The answer to one task.
pub enum Answer {
    /// The outcome is known.
    Now(Outcome),
    /// The outcome depends on other nodes.
    Later(Pin<Box<dyn Future<Output = Outcome>>>),
}

impl Answer {
    /// Waits for the outcome.
    pub async fn wait(self) -> Outcome {
        match self {
            Self::Now(outcome) => outcome,
            Self::Later(future) => future.await,
        }
    }

    /// Polls a pending answer, and turns it into `Now` once it is ready.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Self::Later(future) = self {
            *self = Self::Now(ready!(future.as_mut().poll(context)));
        }
        Poll::Ready(())
    }
}

impl fmt::Debug for Answer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Now(outcome) => write!(formatter, "Now({outcome:?})"),
            Self::Later(_) => formatter.write_str("Later"),
        }
    }
}

/// The answers that make up the reply to one request.
#[derive(Debug)]
pub enum Answers {
    /// A single answer, which is the reply.
    One(Answer),
    /// The answers to the tasks of a multi-key command, and how to combine them.
    Many(Gather, Vec<Answer>),
    /// A reply that is already encoded.
    Encoded(Vec<u8>),
}

impl Answers {
    /// The answers that the reply depends on. An encoded reply has none.
    fn parts(&self) -> &[Answer] {
        match self {
            Self::One(answer) => core::slice::from_ref(answer),
            Self::Many(_, answers) => answers,
            Self::Encoded(_) => &[],
        }
    }

    /// Whether all answers have arrived.
    pub fn is_known(&self) -> bool {
        let mut parts = self.parts().iter();
        parts.all(|part| matches!(part, Answer::Now(_)))
    }

    /// Polls the answers, and returns `Ready` when all have arrived.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let parts = match self {
            Self::One(answer) => core::slice::from_mut(answer),
            Self::Many(_, answers) => answers.as_mut_slice(),
            Self::Encoded(_) => &mut [],
        };

        // Stopping at the first pending answer delays nothing: the connection has spawned each
        // pending task, so the later ones make progress without being polled here.
        for part in parts {
            ready!(part.poll(context));
        }
        Poll::Ready(())
    }

    /// Appends the reply to `out`. Call it only after all answers have arrived.
    pub fn write(&self, out: &mut Vec<u8>, protocol: Protocol) {
        if let Self::Encoded(bytes) = self {
            return out.extend_from_slice(bytes);
        }

        let outcomes = self.parts().iter().filter_map(|part| match part {
            Answer::Now(outcome) => Some(outcome),
            Answer::Later(_) => None,
        });
        let mut encoder = Encoder::new(out, protocol);
        match self {
            Self::Many(gather, _) => write_gathered(*gather, outcomes, &mut encoder),
            _ => outcomes.for_each(|outcome| write(outcome, &mut encoder)),
        }
    }
}

/// Writes several outcomes as one reply. If any of them is an error, the first error is the reply.
fn write_gathered<'a>(
    gather: Gather,
    outcomes: impl Iterator<Item = &'a Outcome> + Clone,
    encoder: &mut Encoder<'_>,
) {
    let is_error = |outcome: &&Outcome| matches!(outcome, Outcome::Error(_));
    if let Some(error) = outcomes.clone().find(is_error) {
        return write(error, encoder);
    }

    match gather {
        Gather::Ok => encoder.ok(),
        Gather::Sum => encoder.integer(
            outcomes
                .map(|outcome| match outcome {
                    Outcome::Integer(number) => *number,
                    _ => 0,
                })
                .sum(),
        ),
    }
}

/// Writes an outcome as a reply.
pub fn write(outcome: &Outcome, encoder: &mut Encoder<'_>) {
    match outcome {
        Outcome::Ok => encoder.ok(),
        Outcome::Null => encoder.null(),
        Outcome::Value(value) => encoder.bulk(value),
        Outcome::Integer(number) => encoder.integer(*number),
        Outcome::Error(text) => encoder.error(text),
        Outcome::Array(items) => {
            encoder.array(items.len());
            items.iter().for_each(|item| write(item, encoder));
        }
    }
}
