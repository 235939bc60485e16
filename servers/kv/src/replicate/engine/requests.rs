//! Client requests at the leader: writes are proposed, and reads wait for leadership to be
//! confirmed.
//!
//! Admission control calls these methods through the `Replica` trait. A reply goes to the client's
//! `Outbox`, at once or into a slot that is reserved for it. `Taken::Yes` means that the request is
//! or will be answered, perhaps with an error or a redirection; `Taken::NoRoom` means that the
//! caller must submit it again later.

use std::rc::Rc;

use raft_core::error::ProposeError;

use super::Engine;
use crate::base::outbox::{Outbox, ReplyHandle};
use crate::replicate::replica::{Replica as _, Taken};
use crate::state::answer::{PendingRead, Reply};
use crate::state::command::Write;
use resp::Protocol;
use resp::encode::Encoder;

impl Engine {
    /// Whether requests must wait: for the successor after a leadership transfer, for a write that
    /// enters the log in parts, or for this leader to load a snapshot.
    pub(super) fn is_unsettled(&self) -> bool {
        self.leadership.is_vacant(&self.raft)
            || self.common.long.is_busy()
            || (self.common.is_loading && self.raft.is_leader())
    }

    /// Proposes a write. Its client gets the reply that `reply` describes once the entry is
    /// applied.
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

        // A leader that cannot store writes refuses them, unless it is transferring its leadership:
        // the write then waits for the successor.
        let is_staying = self.raft.is_leader() && self.raft.transferring_to().is_none();
        if let Some(trouble) = self.common.trouble.refuses(write, &self.common.storage)
            && is_staying
        {
            refuse(&format!("MISCONF this node cannot store writes: {trouble}"));
            return Taken::Yes;
        }

        // A script's write keeps the time at which the script ran, so that the same keys count as
        // expired.
        let operation = write.operation(reply.time().unwrap_or_else(|| self.time()));

        // Refuse an operation that some member could not decode, and any write while a restored
        // group waits for its members.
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
                let reply_to = ReplyHandle::reserve(outbox, reply.size(), protocol);
                self.common.pending.push(id, reply_to, reply);
            }
            Err(ProposeError::NotLeader { .. }) => {
                outbox.reply(|out| self.redirect(write.first_key(), out, protocol));
            }
            // The in-memory log is full. Ask for a compaction, after which the write is retried.
            Err(ProposeError::Full) => {
                self.common.cuts.note_window_full();
                return Taken::NoRoom;
            }
            // The write is retried after more entries have committed, or after the transfer: at the
            // successor, or here if the transfer fails.
            Err(ProposeError::Uncommitted { .. } | ProposeError::Transferring { .. }) => {
                return Taken::NoRoom;
            }
            Err(refused @ (ProposeError::TooLarge { .. } | ProposeError::Faulted(_))) => {
                refuse(&format!("ERR {refused}"));
            }
        }
        Taken::Yes
    }

    /// Queues a linearizable read. `key` is its first key, for a redirection.
    pub fn read(
        &mut self,
        pending_read: PendingRead,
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

        let reply_to = ReplyHandle::reserve(outbox, pending_read.size(), protocol);
        // The read will see exactly the entries that are in the log now.
        let position = self.raft.last().index;
        let log_time = self.common.store.clock();
        self.reads
            .park(position, self.raft.term(), log_time, pending_read, reply_to);
        Taken::Yes
    }
}
