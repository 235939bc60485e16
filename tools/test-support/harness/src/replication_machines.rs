//! The state machines of `replication-core` behind one interface, driven by fuzz input.
//!
//! The invariant tests of that crate and the fuzz target `replication_calls` use them.

use std::fmt::Debug;
use std::iter::from_fn;

use quorum::systems::{Sizes, Threshold};
use replication_core::quorum_register::{self as register, Replica, Writer, sloppy};
use replication_core::{Duration, Instant, Member, MemberSet, causal, chain};
use serde::de::DeserializeOwned;

const TIMEOUT: Duration = Duration::from_millis(100);
const SIZES: Sizes = Sizes { read: 2, write: 2 };
const ME: Member = Member::new(1).unwrap();

/// A machine of a group of four.
pub trait Machine: Clone + PartialEq + Debug {
    /// The documented maximum number of pending messages.
    const MESSAGES_MAX: usize;

    /// The machine in its initial state.
    fn new() -> Self;
    /// Reads arguments from the bytes and makes the call that `choice` selects. Returns `None` if
    /// the bytes are not valid arguments, and `false` if the machine refused the call.
    fn call(&mut self, now: Instant, choice: u8, bytes: &[u8]) -> Option<bool>;
    /// Fires its timer.
    fn ring(&mut self, now: Instant);
    /// When its timer is due.
    fn timeout(&self) -> Option<Instant>;
    /// Does all pending work, and returns its messages as text.
    fn drain(&mut self, now: Instant) -> Vec<String>;
}

fn take<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes(bytes).ok()
}

/// Collects messages. The limit is above every bound, and stops a machine that sends without end.
fn said<T: Debug>(poll: impl FnMut() -> Option<T>) -> Vec<String> {
    from_fn(poll)
        .take(100)
        .map(|it| format!("{it:?}"))
        .collect()
}

fn until(now: Instant) -> Instant {
    now.saturating_add(TIMEOUT.saturating_mul(5))
}

impl Machine for Replica<u8, 4> {
    const MESSAGES_MAX: usize = 2 * 4;

    fn new() -> Self {
        Replica::new()
    }

    fn call(&mut self, _: Instant, choice: u8, bytes: &[u8]) -> Option<bool> {
        match choice % 8 {
            0 => self.handle_persisted(take(bytes)?),
            _ => take(bytes).map(|(from, it)| self.handle_message(from, &it))?,
        }
        Some(true)
    }

    fn ring(&mut self, _: Instant) {}

    fn timeout(&self) -> Option<Instant> {
        None
    }

    fn drain(&mut self, _: Instant) -> Vec<String> {
        if let Some(tag) = self.poll_persist().map(|it| it.tag) {
            self.handle_persisted(tag);
        }
        said(|| self.poll_transmit())
    }
}

/// What all machines with a timer have in common.
macro_rules! timer {
    () => {
        fn ring(&mut self, now: Instant) {
            self.handle_timeout(now);
        }

        fn timeout(&self) -> Option<Instant> {
            self.poll_timeout()
        }
    };
}

impl Machine for register::Client<u8, Threshold, Threshold> {
    const MESSAGES_MAX: usize = 3;
    timer!();

    fn new() -> Self {
        Self::new(
            Writer(0),
            SIZES.among(MemberSet::first(3)).unwrap(),
            TIMEOUT,
        )
    }

    fn call(&mut self, now: Instant, choice: u8, bytes: &[u8]) -> Option<bool> {
        match choice % 16 {
            0 => return Some(self.read(now, until(now)).is_ok()),
            1 => return Some(self.write(now, choice, until(now)).is_ok()),
            _ => take(bytes).map(|(from, it)| self.handle_message(now, from, &it))?,
        }
        Some(true)
    }

    fn drain(&mut self, _: Instant) -> Vec<String> {
        self.poll_outcome();
        said(|| self.poll_transmit())
    }
}

impl Machine for sloppy::Client<u8> {
    const MESSAGES_MAX: usize = 4;
    timer!();

    fn new() -> Self {
        let quorums = sloppy::Quorums::new(MemberSet::first(2), MemberSet::first(4), SIZES);
        Self::new(Writer(0), quorums.unwrap(), TIMEOUT)
    }

    fn call(&mut self, now: Instant, choice: u8, bytes: &[u8]) -> Option<bool> {
        match choice % 16 {
            0 => return Some(self.read(now, until(now)).is_ok()),
            1 => return Some(self.write(now, choice, take(bytes)?, until(now)).is_ok()),
            2 => self.handle_suspected(take(bytes)?),
            _ => take(bytes).map(|(from, it)| self.handle_message(from, &it))?,
        }
        Some(true)
    }

    fn drain(&mut self, _: Instant) -> Vec<String> {
        self.poll_outcome();
        said(|| self.poll_transmit())
    }
}

impl Machine for sloppy::StandIn<u8, 4> {
    const MESSAGES_MAX: usize = 3 * 4;
    timer!();

    fn new() -> Self {
        Self::restore(None, TIMEOUT)
    }

    fn call(&mut self, _: Instant, choice: u8, bytes: &[u8]) -> Option<bool> {
        match choice % 8 {
            0 => take(bytes).map(|(tag, owners)| self.handle_persisted(tag, owners))?,
            _ => take(bytes).map(|(from, it)| self.handle_message(from, &it))?,
        }
        Some(true)
    }

    fn drain(&mut self, _: Instant) -> Vec<String> {
        if let Some(hint) = self.poll_persist() {
            self.handle_persisted(hint.version.tag, hint.owners);
        }
        said(|| self.poll_transmit())
    }
}

impl Machine for chain::Node<u8, 4, 4> {
    const MESSAGES_MAX: usize = 4 + 1 + 2 * 3;
    timer!();

    fn new() -> Self {
        let config = chain::Config {
            me: ME,
            lease: TIMEOUT.saturating_mul(4),
            drift: 200,
            life: 0,
        };
        let members: Vec<_> = MemberSet::first(3).iter().collect();
        Self::found(
            config,
            2,
            chain::View::new(&members).unwrap(),
            Instant::ZERO,
        )
    }

    fn call(&mut self, now: Instant, choice: u8, bytes: &[u8]) -> Option<bool> {
        match choice % 16 {
            0 | 1 => return Some(self.propose(choice).is_ok()),
            2 => return Some(self.read(now, |it| *it > choice).is_ok()),
            3 => return Some(self.handle_view(now, &take(bytes)?).is_ok()),
            4 => {
                let mut view = self.view().clone();
                view.apply(view.change(take(bytes)?)).ok()?;
                return Some(self.handle_view(now, &view).is_ok());
            }
            5 => {
                let record: chain::Record<&[u8], 4> = postcard::from_bytes(bytes).ok()?;
                return Some(self.recover(&record).is_ok());
            }
            6 => self.compact(take(bytes)?),
            7 => self.handle_installed(take(bytes)?),
            _ => {
                let (from, mut message): (_, chain::Message<u8>) = take(bytes)?;
                if choice % 16 > 8 {
                    message.epoch = self.view().epoch();
                }
                // Keep most claims plausible for a correct peer, or the machine would soon
                // withdraw.
                if choice < 248 {
                    message.committed = message.committed.min(self.snapshot().index);
                    if self.view().head() != Some(from) {
                        message.stored = message.stored.min(self.snapshot().index);
                    }
                }
                self.handle_message(now, from, &message);
            }
        }
        Some(true)
    }

    fn drain(&mut self, _: Instant) -> Vec<String> {
        if let Some(ticket) = self.poll_persist().map(|it| it.ticket()) {
            self.handle_persisted(ticket);
        }
        assert!(said(|| self.poll_committed().map(|it| it.0)).len() <= 4);
        assert!(self.health() != chain::Health::StorageStalled || self.poll_transmit().is_none());
        assert!(said(|| self.poll_change()).len() <= 1);
        assert!(said(|| self.poll_snapshot()).len() <= 1);
        said(|| self.poll_transmit())
    }
}

impl Machine for causal::Broadcast<u8, 4, 2> {
    const MESSAGES_MAX: usize = 3 * (4 * 2 + 3);
    timer!();

    fn new() -> Self {
        Self::new(ME, TIMEOUT).unwrap()
    }

    fn call(&mut self, now: Instant, choice: u8, bytes: &[u8]) -> Option<bool> {
        match choice {
            0 => self.exclude(take(bytes)?),
            1..8 => return Some(self.recover(take(bytes)?).is_ok()),
            8..16 => self.handle_persisted(now, &take(bytes)?),
            16..64 => return Some(self.broadcast(choice).is_ok()),
            _ => return take(bytes).map(|(from, it)| self.handle_message(from, &it).is_ok()),
        }
        Some(true)
    }

    fn drain(&mut self, now: Instant) -> Vec<String> {
        assert!(said(|| self.poll_deliver().map(|it| it.number())).len() <= 4 * 2);
        self.handle_persisted(now, &self.delivered().clone());
        said(|| self.poll_transmit())
    }
}
