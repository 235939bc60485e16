//! The order of one connection's tasks on each key.
//!
//! A *task* is the part of a request that concerns one key. Tasks take different paths: one may
//! wait for a fetch, a lease or a failover, while the next needs none and would overtake it. So the
//! connection starts a task only when the previous one on its key has finished. Tasks on different
//! keys run concurrently.

use std::collections::HashMap;
use std::rc::Rc;

use hashring::Key;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::task::spawn_local;

use crate::answer::Answer;
use crate::command::Task;
use crate::node::{Node, resume};
use crate::operation::Outcome;

/// For the hash of each busy key, a channel that closes when its latest task has finished.
#[derive(Debug, Default)]
pub(super) struct Order(HashMap<Key, oneshot::Receiver<()>>);

impl Order {
    /// Executes a task after the earlier ones on its key.
    pub(super) fn execute(&mut self, node: &Rc<Node>, task: &Task<'_>) -> Answer {
        let key = Key::of(task.key);
        let answer = match self.0.remove(&key) {
            None => node.execute(task),
            Some(previous) => {
                // The task borrows the connection's buffer, so it waits in encoded form.
                let node = Rc::clone(node);
                let request = task.request();
                Answer::Later(Box::pin(async move {
                    let _ = previous.await;
                    resume(&request, |task| node.execute(task)).await
                }))
            }
        };
        let Answer::Later(outcome) = answer else {
            return answer;
        };

        // Nothing is ever sent. Dropping the guard closes the channel, which starts the next task.
        let (guard, finished) = oneshot::channel();
        self.0.insert(key, finished);

        // Spawn the task, because the connection polls only its oldest request, and this task must
        // not wait for requests on other keys.
        let running = spawn_local(async move {
            let _guard = guard;
            outcome.await
        });
        Answer::Later(Box::pin(async move {
            running.await.unwrap_or_else(|_| aborted())
        }))
    }

    /// Forgets the keys whose tasks have all finished.
    pub(super) fn forget_finished(&mut self) {
        self.0
            .retain(|_, finished| finished.try_recv() == Err(TryRecvError::Empty));
        self.0.shrink_to(super::WAITING_MAX);
    }
}

/// The outcome of a task that has ended without one.
pub(super) fn aborted() -> Outcome {
    Outcome::Error("UNCERTAIN the command was aborted".into())
}
