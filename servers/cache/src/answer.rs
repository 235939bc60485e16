//! Answers that may have to wait for other nodes.

use core::fmt;
use core::future::Future;
use core::pin::Pin;
use core::task::{Context, Poll};

use resp::Protocol;
use resp::encode::Encoder;

use crate::command::Gather;
use crate::operation::Outcome;

/// The answer to one task.
pub enum Answer {
    /// The outcome is known.
    Now(Outcome),
    /// Other nodes have been asked.
    Later(Pin<Box<dyn Future<Output = Outcome>>>),
}

impl Answer {
    /// Waits for it.
    pub async fn wait(self) -> Outcome {
        match self {
            Self::Now(outcome) => outcome,
            Self::Later(future) => future.await,
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Self::Later(future) = self {
            match future.as_mut().poll(context) {
                Poll::Ready(outcome) => *self = Self::Now(outcome),
                Poll::Pending => return Poll::Pending,
            }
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

/// The answer to a request that will be one reply.
#[derive(Debug)]
pub enum Answers {
    /// To one task, or whatever needs no others.
    One(Answer),
    /// To several tasks.
    Many(Gather, Vec<Answer>),
    /// A reply that is already encoded.
    Written(Vec<u8>),
}

impl Answers {
    fn parts(&self) -> &[Answer] {
        match self {
            Self::One(answer) => core::slice::from_ref(answer),
            Self::Many(_, answers) => answers,
            Self::Written(_) => &[],
        }
    }

    /// Whether all answers are there.
    pub fn is_known(&self) -> bool {
        let mut parts = self.parts().iter();
        parts.all(|part| matches!(part, Answer::Now(_)))
    }

    /// Polls all answers, and returns `Ready` when all have arrived.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let parts = match self {
            Self::One(answer) => core::slice::from_mut(answer),
            Self::Many(_, answers) => answers.as_mut_slice(),
            Self::Written(_) => &mut [],
        };
        let mut all = Poll::Ready(());
        for part in parts {
            if part.poll(context).is_pending() {
                all = Poll::Pending;
            }
        }
        all
    }

    /// Writes the reply, once all answers are there.
    pub fn write(&self, out: &mut Vec<u8>, protocol: Protocol) {
        if let Self::Written(bytes) = self {
            return out.extend_from_slice(bytes);
        }
        let outcomes = self.parts().iter().filter_map(|part| match part {
            Answer::Now(outcome) => Some(outcome),
            Answer::Later(_) => None,
        });
        let mut encoder = Encoder::new(out, protocol);
        match self {
            Self::Many(gather, _) => gathered(*gather, outcomes, &mut encoder),
            _ => outcomes.for_each(|outcome| write(outcome, &mut encoder)),
        }
    }
}

fn gathered<'a>(
    gather: Gather,
    outcomes: impl Iterator<Item = &'a Outcome> + Clone,
    encoder: &mut Encoder<'_>,
) {
    let is_refusal = |outcome: &&Outcome| matches!(outcome, Outcome::Error(_));
    if let Some(refusal) = outcomes.clone().find(is_refusal) {
        return write(refusal, encoder);
    }
    match gather {
        Gather::Ok => encoder.ok(),
        Gather::Array => {
            encoder.array(outcomes.clone().count());
            outcomes.for_each(|outcome| write(outcome, encoder));
        }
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
