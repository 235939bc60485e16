//! The front page's example of a core without `std`. It is a library, so the compiler checks that.

#![no_std]
use raft_core::{Committed, Piece, RECORD_HEADER_BYTES_MAX, Raft, Snapshot};
use raft_core::{clocks::Instant, error::HandleError, quorum::NodeId};

/// Your storage and your state.
pub trait Application {
    /// Appends a record to the journal, durably.
    fn store(&mut self, record: &[&[u8]]);
    /// Stores a chunk of the leader's snapshot, and keeps the previous snapshot.
    fn store_chunk(&mut self, chunk: &Piece<'_>);
    /// Applies a committed command.
    fn apply(&mut self, command: &[u8]);
    /// Replaces the state with the snapshot that was received.
    fn load(&mut self, snapshot: Snapshot);
}

/// One turn of a node that has 4 KiB for its log, and room for three members.
pub fn turn(
    raft: &mut Raft<[u8; 4096], 3>,
    now: Instant,
    received: Option<(NodeId, &[u8])>,
    application: &mut impl Application,
) -> Result<(), HandleError> {
    if let Some((from, frame)) = received
        && let Ok(Some(chunk)) = raft.handle_frame(now, from, frame)
    {
        application.store_chunk(&chunk); // a part of the leader's snapshot
        raft.handle_stored(now, chunk.into_receipt())?;
    }
    raft.handle_timeout(now)?;
    if let Some(write) = raft.poll_persist() {
        application.store(&write.record(&mut [0; RECORD_HEADER_BYTES_MAX]));
        let ticket = write.into_ticket(); // without it, no vote or acknowledgement can be built
        raft.handle_persisted(now, ticket)?;
    }
    while let Some(committed) = raft.poll_committed() {
        match committed {
            Committed::Command(entry) => application.apply(entry.payload),
            Committed::Snapshot(snapshot) => application.load(snapshot),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use raft_core::Config;

    use super::*;

    #[derive(Default)]
    struct Observer {
        is_stored: bool,
        applied: usize,
    }

    impl Application for Observer {
        fn store(&mut self, record: &[&[u8]]) {
            let mut windows = record.iter().flat_map(|part| part.windows(3));
            self.is_stored |= windows.any(|bytes| bytes == b"x=1");
        }

        fn store_chunk(&mut self, _: &Piece<'_>) {
            panic!("a lone node receives no snapshot");
        }

        fn apply(&mut self, command: &[u8]) {
            assert_eq!(command, b"x=1");
            self.applied += 1;
        }

        fn load(&mut self, _: Snapshot) {
            panic!("a lone node receives no snapshot");
        }
    }

    #[test]
    fn lone_node_stores_a_command_and_applies_it_once() {
        let builder = Config::builder(NodeId::new(1)).frame_bytes_max(1500);
        let config = builder.build().unwrap();
        let mut raft = Raft::<_, 3>::found(config, [0; 4096], 42, Instant::ZERO).unwrap();
        let mut observer = Observer::default();

        for millisecond in 1..=2_000 {
            if millisecond == 1_500 {
                raft.propose(b"x=1").unwrap();
            }
            let now = Instant::from_micros(millisecond * 1_000);
            turn(&mut raft, now, None, &mut observer).unwrap();
        }

        assert!(observer.is_stored);
        assert_eq!(observer.applied, 1);
    }
}
