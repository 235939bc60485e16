//! Joins the boards' serial lines, and drops, damages and repeats frames.
//!
//! A frame is COBS between two zeros. Its addresses are never zero, so they follow the first code
//! byte as they are, and the hub decodes nothing.

use std::collections::VecDeque;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use super::ALL;

/// The number of frames whose addresses are kept.
const RECENT: usize = 32;

/// What the hub has done, and what it knows.
#[derive(Default)]
pub(super) struct Traffic {
    /// The hub forwards every frame as it is.
    pub(super) is_clean: bool,
    /// Frames from each board.
    pub(super) sent: [u64; 3],
    pub(super) dropped: u64,
    pub(super) damaged: u64,
    pub(super) repeated: u64,
    /// The sender and the receiver of the latest frames.
    recent: VecDeque<[usize; 2]>,
    lines: [Option<UnixStream>; 3],
}

impl Traffic {
    /// The board that both others have answered in the latest `frames`, if they exchanged none.
    pub(super) fn leader(&self, frames: usize) -> Option<usize> {
        let latest = self.recent.range(self.recent.len().checked_sub(frames)?..);
        let has_sent = |board: &usize| latest.clone().any(|[from, _]| from == board);
        let is_centre = |board: &usize| latest.clone().all(|ends| ends.contains(board));
        let centre = ALL.into_iter().find(is_centre);
        centre.filter(|_| ALL.iter().all(has_sent))
    }

    pub(super) fn forget_leader(&mut self) {
        self.recent.clear();
    }

    fn forward(&mut self, from: usize, mut frame: Vec<u8>) {
        let Some(&id @ 1..=3) = frame.get(2) else {
            return;
        };
        let to = usize::from(id - 1);
        self.sent[from] += 1;
        if self.recent.len() == RECENT {
            self.recent.pop_front();
        }
        self.recent.push_back([from, to]);
        match random(100) {
            _ if self.is_clean => {}
            0..3 => return self.dropped += 1,
            3..5 => {
                let bit = random(frame.len() * 8);
                frame[bit / 8] ^= 1 << (bit % 8);
                self.damaged += 1;
            }
            5..8 => {
                frame = [&frame[..], &[0], &frame].concat();
                self.repeated += 1;
            }
            _ => {}
        }
        if let Some(line) = &mut self.lines[to] {
            // A board that is off or does not read loses the frame.
            let _ = line.write_all(&[&[0], &frame[..], &[0]].concat());
        }
    }
}

/// A number below `bound`. It has no seed, because a run in real time cannot be replayed.
pub(super) fn random(bound: usize) -> usize {
    use std::hash::{BuildHasher as _, RandomState};
    RandomState::new().hash_one(()) as usize % bound
}

#[derive(Clone, Default)]
pub(super) struct Hub(Arc<Mutex<Traffic>>);

impl Hub {
    /// Listens at `line-1` to `line-3` in the directory, until the process ends.
    pub(super) fn start(directory: &Path) -> io::Result<Self> {
        let hub = Self::default();
        for board in ALL {
            let listener = UnixListener::bind(directory.join(format!("line-{}", board + 1)))?;
            let hub = hub.clone();
            thread::spawn(move || {
                for line in listener.incoming().map_while(Result::ok) {
                    // An error is a power cut. The board connects again when it starts.
                    let _ = hub.serve(board, line);
                }
            });
        }
        Ok(hub)
    }

    pub(super) fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.0.lock().expect("no thread of the hub panics")
    }

    fn serve(&self, board: usize, line: UnixStream) -> io::Result<()> {
        line.set_write_timeout(Some(Duration::from_millis(1)))?;
        self.traffic().lines[board] = Some(line.try_clone()?);
        for frame in BufReader::new(line).split(0) {
            let frame = frame?;
            self.traffic().forward(board, frame);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_is_the_board_that_both_others_answer() {
        let leader = |pattern: &[(usize, u8)]| {
            let mut traffic = Traffic::default();
            for &(from, to) in pattern.iter().cycle().take(RECENT) {
                traffic.forward(from, vec![9, from as u8 + 1, to + 1]);
            }
            traffic.leader(RECENT)
        };
        assert_eq!(leader(&[(1, 0), (1, 2), (0, 1), (2, 1)]), Some(1));
        assert_eq!(leader(&[(1, 0), (1, 2), (0, 1)]), None);
        assert_eq!(leader(&[(0, 1), (1, 2), (2, 0)]), None);
    }
}
