//! The frames that other threads have queued for the transport's thread.
//!
//! `Sender::send` pushes frames under a mutex, and the transport's thread *visits* the queues to
//! move them to its reactor. Only the first sender since the last visit has to wake the thread.

use quorum::NodeId;

use super::{BUSY_BYTES, NON_MEMBERS_MAX, QUEUE_BYTES_MAX};
use crate::peer::push_frame;
use crate::sorted::SortedMap;

#[derive(Debug, Default)]
pub(super) struct Queues {
    /// The queue for each node. Each frame follows its length.
    frames: SortedMap<NodeId, Vec<u8>>,
    /// The number of members at the last visit, which bounds the number of queues.
    members: usize,
    /// The thread was woken, and has not looked at the frames since.
    is_woken: bool,
    /// The transport was dropped or the node has stopped, so frames are no longer taken.
    pub(super) is_closed: bool,
}

impl Queues {
    /// Queues a frame if there is room. Returns whether the caller has to wake the thread.
    pub(super) fn push(&mut self, to: NodeId, frame: &[u8]) -> bool {
        let has_room = self.frames.len() < self.members + NON_MEMBERS_MAX;
        if self.is_closed || !(has_room || self.frames.contains_key(&to)) {
            return false;
        }

        let queue = self.frames.entry(to).or_default();
        if queue.len() < QUEUE_BYTES_MAX {
            push_frame(queue, &[frame]);
        }
        !std::mem::replace(&mut self.is_woken, true)
    }

    /// Passes each queue to `visit`, and records the number of members. A queue for which `visit`
    /// returns false is removed.
    pub(super) fn visit(
        &mut self,
        members: usize,
        mut visit: impl FnMut(NodeId, &mut Vec<u8>) -> bool,
    ) {
        self.is_woken = false;
        self.members = members;
        self.frames.retain(|node, frames| visit(*node, frames));
    }

    /// The nodes whose queue is at least half full.
    pub(super) fn busy(&self) -> Vec<NodeId> {
        self.frames
            .iter()
            .filter(|(_, queue)| queue.len() >= BUSY_BYTES)
            .map(|(node, _)| *node)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use loom::sync::{Arc, Condvar, Mutex};

    use super::*;

    /// loom reports a deadlock if the thread sleeps while a frame waits.
    #[test]
    fn no_wake_up_is_lost_in_any_interleaving() {
        loom::model(|| {
            let shared = Arc::new((
                Mutex::new(Queues::default()),
                Mutex::new(false),
                Condvar::new(),
            ));
            for node in [1, 2] {
                let shared = Arc::clone(&shared);
                loom::thread::spawn(move || {
                    let (queues, is_signalled, waker) = &*shared;
                    let must_wake = queues.lock().unwrap().push(NodeId::new(node), b"a");
                    if must_wake {
                        *is_signalled.lock().unwrap() = true;
                        waker.notify_one();
                    }
                });
            }

            // Two frames of one byte arrive, each with a length of four bytes.
            let (queues, is_signalled, waker) = &*shared;
            let mut taken = Vec::new();
            while taken.len() < 10 {
                let mut signal = is_signalled.lock().unwrap();
                while !std::mem::take(&mut *signal) {
                    signal = waker.wait(signal).unwrap();
                }
                drop(signal);
                queues.lock().unwrap().visit(0, |_, frames| {
                    taken.append(frames);
                    true
                });
            }
            assert_eq!(taken, b"\x01\0\0\0a".repeat(2));
        });
    }

    #[test]
    fn neither_one_queue_nor_their_number_grows_without_bound() {
        let mut queues = Queues::default();
        for node in (0..1000).chain([0; 100]) {
            queues.push(NodeId::new(node), &[0; 1 << 16]);
        }
        assert_eq!(
            (queues.frames.len(), queues.busy()),
            (NON_MEMBERS_MAX, vec![NodeId::new(0)])
        );
        let queued = queues.frames.get(&NodeId::new(0)).unwrap();
        assert!(queued.len() < QUEUE_BYTES_MAX + (1 << 17));
    }
}
