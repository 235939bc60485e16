//! Commands that travel together from their callers into the log, in one buffer.
//!
//! A command joins the bundle that still waits in the node's mailbox, so none waits for another. Each
//! is already encoded as an entry of its own. A leader stamps a bundle in place and appends it with
//! one copy, and the log is the same as after single proposals.

use std::cell::Cell;
use std::mem;

use raft_core::adapter::{command_header, split_command};
use raft_core::{ENTRY_HEADER_BYTES, Term};

use super::call::Reply;
use super::prelude::*;

/// A bundle takes no more commands at this length.
const BYTES_MAX: usize = 64 << 10;
/// A longer command begins a bundle, so that it is not copied.
const COPIED_BYTES_MAX: usize = 4 << 10;
const SPARES_MAX: usize = 4;

std::thread_local! {
    /// The empty buffer of this thread's last command, if that was copied into a bundle.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// One command while its caller encodes it.
pub(crate) struct Draft(Vec<u8>);

impl Draft {
    #[inline]
    pub(crate) fn new() -> Self {
        let mut bytes = SPARE.try_with(Cell::take).unwrap_or_default();
        bytes.reserve(128);
        bytes.extend_from_slice(&[0; ENTRY_HEADER_BYTES]);
        Draft(bytes)
    }

    /// The payload is to be appended to this.
    #[inline]
    pub(crate) const fn bytes(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }

    #[inline]
    pub(crate) const fn payload_len(&self) -> usize {
        self.0.len() - ENTRY_HEADER_BYTES
    }

    pub(super) fn into_payload(mut self) -> Vec<u8> {
        self.0.drain(..ENTRY_HEADER_BYTES);
        self.0
    }

    #[inline]
    fn into_entry(mut self) -> Vec<u8> {
        let header = command_header(Term::ZERO, self.payload_len());
        (self.0.first_chunk_mut().into_iter()).for_each(|place| *place = header);
        self.0
    }
}

pub(crate) struct Bundle {
    /// The encoded entries.
    pub(super) bytes: Vec<u8>,
    /// The calls of the last entries. Those before them are decided.
    pub(super) calls: Vec<Reply>,
}

impl Bundle {
    /// A bundle of one command, in the buffers of a `spare` if that takes it.
    pub(super) fn new(draft: Draft, reply: Reply, spares: &mut Vec<Bundle>) -> Self {
        if let Some(mut spare) = spares.pop_if(|spare| spare.takes(&draft)) {
            spare.push(draft, reply);
            return spare;
        }
        let (bytes, calls) = (draft.into_entry(), vec![reply]);
        Bundle { bytes, calls }
    }

    /// Keeps the buffers of a bundle without calls, since growing new ones is slow.
    pub(super) fn recycle(mut self, spares: &mut Vec<Bundle>) {
        if spares.len() < SPARES_MAX && self.bytes.capacity() <= 2 * BYTES_MAX {
            self.bytes.clear();
            spares.push(self);
        }
    }

    #[inline]
    pub(super) const fn takes(&self, draft: &Draft) -> bool {
        self.bytes.len() < BYTES_MAX && draft.0.len() <= COPIED_BYTES_MAX
    }

    #[inline]
    pub(super) fn push(&mut self, draft: Draft, reply: Reply) {
        let mut entry = draft.into_entry();
        self.bytes.extend_from_slice(&entry);
        self.calls.push(reply);
        entry.clear();
        // A thread that is ending keeps none.
        let _ = SPARE.try_with(|spare| spare.set(entry));
    }

    pub(super) fn is_over(&self) -> bool {
        self.calls.iter().all(|reply| reply.is_done())
    }

    /// Gives each entry this term, and lets `stamp` change its payload.
    #[inline]
    pub(super) fn stamp(&mut self, term: Term, stamp: impl Fn(&mut [u8])) {
        let mut rest = self.bytes.as_mut_slice();
        while let Some(len) = split_command(rest).map(|(_, payload, _)| payload.len())
            && let Some((header, after)) = mem::take(&mut rest).split_first_chunk_mut()
            && let Some((payload, after)) = after.split_at_mut_checked(len)
        {
            (*header, rest) = (command_header(term, len), after);
            stamp(payload);
        }
    }

    /// The payload and the call of each undecided command, from the last to the first.
    pub(super) fn split(mut self) -> impl Iterator<Item = (Vec<u8>, Reply)> {
        let (mut payloads, mut rest) = (Vec::new(), self.bytes.as_slice());
        if let Some((_, _, [])) = split_command(rest) {
            self.bytes.drain(..ENTRY_HEADER_BYTES);
            payloads.push(self.bytes);
        } else {
            while let Some((_, payload, after)) = split_command(rest) {
                payloads.push(payload.to_vec());
                rest = after;
            }
        }
        payloads.into_iter().rev().zip(self.calls.into_iter().rev())
    }
}
