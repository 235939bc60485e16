//! Makes a batch atomic for each of its keys.
//!
//! A *task* is the part of a request that concerns one key. All tasks of a batch on one key form a
//! *sequence*, which the key's owner executes as a single task. It starts when the first of them is
//! due. The answers to the others are kept until their turn.

use std::collections::{HashMap, VecDeque};

use resp::decode::{Decoder, Limits};
use tokio::sync::oneshot;
use tokio::task::spawn_local;

use super::order::aborted;
use crate::answer::Answer;
use crate::command::{self, Command, SequenceRequest, Task, with_task};
use crate::operation::Outcome;
use crate::sequence;

/// The sequences of the running batch, by key. A key with only one task has none.
#[derive(Debug, Default)]
pub(super) struct Sequences(HashMap<Vec<u8>, Sequence>);

#[derive(Debug)]
struct Sequence {
    /// Its tasks, until it starts.
    request: Option<SequenceRequest>,
    /// Afterwards, the answers that have not been taken yet.
    answers: VecDeque<Answer>,
}

impl Sequences {
    /// Finds the sequences among a batch's encoded commands, up to the first that concerns all keys.
    pub(super) fn plan<'a>(commands: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut requests = HashMap::<_, SequenceRequest>::new();
        let mut decoder = Decoder::new(Limits::TRUSTED);
        for bytes in commands {
            let Ok(Some(request)) = decoder.decode(bytes) else {
                break;
            };
            let tasks = match command::parse(request.args) {
                Ok(Command::One(task)) => vec![task],
                Ok(Command::Many(_, tasks)) => tasks,
                Ok(Command::GetMany(keys)) => keys.into_iter().map(Task::get).collect(),
                Ok(other) if other.is_barrier() => break,
                _ => continue,
            };
            for task in tasks {
                requests.entry(task.key.to_vec()).or_default().push(&task);
            }
        }

        requests.retain(|_, request| request.tasks() > 1);
        let plan = |(key, request)| {
            let (request, answers) = (Some(request), VecDeque::new());
            (key, Sequence { request, answers })
        };
        Self(requests.into_iter().map(plan).collect())
    }

    /// Returns the answer to the next task on `key`, or `None` if that is not part of a sequence.
    /// `execute` starts the sequence, if this is its first task.
    pub(super) fn answer(
        &mut self,
        key: &[u8],
        execute: impl FnOnce(&Task<'_>) -> Answer,
    ) -> Option<Answer> {
        let sequence = self.0.get_mut(key)?;
        if let Some(request) = sequence.request.take() {
            let too_long = || Outcome::Error("ERR the commands on one key are too many".into());
            let answer = with_task(&request.encode(), execute);
            let answer = answer.unwrap_or_else(|| Answer::Now(too_long()));
            sequence.answers = split(answer, request.tasks());
        }
        sequence.answers.pop_front()
    }
}

/// Turns the answer to a sequence of `len` tasks into an answer for each.
fn split(answer: Answer, len: usize) -> VecDeque<Answer> {
    let outcome = match answer {
        Answer::Now(outcome) => return sequence::outcomes(outcome, len).map(Answer::Now).collect(),
        Answer::Later(outcome) => outcome,
    };
    let (senders, receivers): (Vec<_>, Vec<_>) = (0..len).map(|_| oneshot::channel()).unzip();
    spawn_local(async move {
        for (outcome, sender) in sequence::outcomes(outcome.await, len).zip(senders) {
            // The client may have gone.
            let _ = sender.send(outcome);
        }
    });
    let wait = |receiver: oneshot::Receiver<Outcome>| {
        Answer::Later(Box::pin(async {
            receiver.await.unwrap_or_else(|_| aborted())
        }))
    };
    receivers.into_iter().map(wait).collect()
}
