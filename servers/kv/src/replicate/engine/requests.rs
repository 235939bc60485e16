//! Client requests at the leader: writes are proposed, and reads wait for leadership to be
//! confirmed.

use std::rc::Rc;

use raft_core::error::ProposeError;

use super::Engine;
use crate::base::outbox::{Asker, Outbox};
use crate::replicate::replica::{Replica as _, Taken};
use crate::state::answer::{Inquiry, Reply};
use crate::state::command::Write;
use resp::Protocol;
use resp::encode::Encoder;

impl Engine {
    /// Whether requests have to wait: for the next leader, the map of this one, or a long write.
    pub(super) fn is_unsettled(&self) -> bool {
        self.leadership.is_vacant(&self.raft)
            || self.common.long.is_busy()
            || (self.common.is_loading && self.raft.is_leader())
    }

    /// Takes a write, whose client hears that reply once it is applied.
    pub fn write(
        &mut self,
        write: &Write<'_>,
        reply: Reply,
        outbox: &Rc<Outbox>,
        protocol: Protocol,
    ) -> Taken {
        let refuse = |text: &str| {
            outbox.reply(|out| Encoder::new(out, protocol).error(text));
        };
        if self.is_unsettled() {
            return Taken::NoRoom;
        }
        let is_staying = self.raft.is_leader() && self.raft.transferring_to().is_none();
        if let (Some(trouble), true) = (
            self.common.trouble.refuses(write, &self.common.storage),
            is_staying,
        ) {
            refuse(&format!("MISCONF this node cannot store writes: {trouble}"));
            return Taken::Yes;
        }
        let operation = write.operation(reply.time().unwrap_or_else(|| self.time()));
        if self.raft.is_leader()
            && let Some(objection) = self.objection(operation.change.version())
        {
            refuse(&objection);
            return Taken::Yes;
        }
        self.payload.clear();
        operation.encode(&mut self.payload);
        match self.raft.propose(&self.payload) {
            Ok(id) => {
                let asker = Asker::reserve(outbox, reply.size(), protocol);
                self.common.pending.push(id, asker, reply);
            }
            Err(ProposeError::NotLeader { .. }) => {
                outbox.reply(|out| self.redirect(write.first_key(), out, protocol));
            }
            Err(ProposeError::Full) => {
                self.common.cuts.run_short();
                return Taken::NoRoom;
            }
            // It goes to the successor, or is taken here if there is none.
            Err(ProposeError::Uncommitted { .. } | ProposeError::Transferring { .. }) => {
                return Taken::NoRoom;
            }
            Err(refused @ (ProposeError::TooLarge { .. } | ProposeError::Faulted(_))) => {
                refuse(&format!("ERR {refused}"));
            }
        }
        Taken::Yes
    }

    /// Takes a read that has to see everything acknowledged before.
    pub fn read(
        &mut self,
        question: Inquiry,
        key: Option<&[u8]>,
        outbox: &Rc<Outbox>,
        protocol: Protocol,
    ) -> Taken {
        if self.is_unsettled() {
            return Taken::NoRoom;
        }
        if !self.raft.is_leader() {
            outbox.reply(|out| self.redirect(key, out, protocol));
            return Taken::Yes;
        }
        let asker = Asker::reserve(outbox, question.size(), protocol);
        let (position, told) = (self.raft.last().index, self.common.store.clock());
        self.reads
            .park(position, self.raft.term(), told, question, asker);
        Taken::Yes
    }
}
