//! A simulated shared channel: a frame reaches every listening radio, unless it overlaps another.

use clocks::{Duration, Instant};
use proptest::prelude::RngExt;
use proptest::test_runner::TestRng;
use raft_core::wire::{self, Frame};
use raft_core::{Body, Change, Raft};
use transports::station::HEADER_BYTES;

use crate::host::{HEARTBEAT, Host, MODULATION, Waker};

/// A frame on the air.
struct Flight {
    from: usize,
    bytes: Vec<u8>,
    start: Instant,
    end: Instant,
    is_spoiled: bool,
}

/// The purpose of a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Entries,
    Heartbeat,
    Ack,
    Other,
}

/// A finished transmission.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    pub(crate) from: usize,
    pub(crate) kind: Kind,
    pub(crate) is_spoiled: bool,
}

/// Three nodes and their channel.
pub(crate) struct Air {
    pub(crate) now: Instant,
    pub(crate) hosts: Vec<Host>,
    pub(crate) sent: Vec<Sent>,
    flights: Vec<Flight>,
    /// If set, drops one frame in five at random.
    pub(crate) losses: Option<TestRng>,
}

impl Air {
    /// A group of three, of which the first leads.
    pub(crate) fn new() -> Self {
        let founder = Host::found(1);
        let group = founder.raft.group();
        let mut air = Air {
            now: Instant::ZERO,
            hosts: vec![founder, Host::join(2, group), Host::join(3, group)],
            sent: Vec::new(),
            flights: Vec::new(),
            losses: None,
        };
        air.run_until(|air| air.hosts[0].raft.is_established());
        let others = [1, 2].map(|host| Change::AddVoter(air.hosts[host].raft.identity()));
        air.ask(0, |raft, _| raft.force_change(&others))
            .expect("it leads");
        air.run_until(|air| {
            let is_member = |host: &Host| host.raft.is_voter() && !host.raft.is_joint();
            air.hosts.iter().all(is_member)
        });
        air
    }

    /// Makes an application's call on a host's Raft node.
    pub(crate) fn ask<T>(
        &mut self,
        host: usize,
        wish: impl FnOnce(&mut Raft<Vec<u8>, 3>, Instant) -> T,
    ) -> T {
        let answer = wish(&mut self.hosts[host].raft, self.now);
        self.wake(host, Waker::Application);
        answer
    }

    /// How many frames of this kind were on the air.
    pub(crate) fn count(&self, kind: Kind) -> usize {
        self.sent.iter().filter(|sent| sent.kind == kind).count()
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        let leads = |host: &Host| host.is_alive && host.raft.is_established();
        self.hosts.iter().position(leads)
    }

    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now.saturating_add(time);
        while self.step(end) {}
        self.now = end;
    }

    /// Runs until the condition holds, which must happen within a day.
    pub(crate) fn run_until(&mut self, is_so: impl Fn(&Air) -> bool) {
        let end = self.now.saturating_add(Duration::from_secs(86_400));
        while !is_so(self) {
            assert!(self.step(end), "it never comes to that");
        }
    }

    /// Resets the counts.
    pub(crate) fn forget(&mut self) {
        self.sent.clear();
        self.hosts.iter_mut().for_each(|host| host.wakes.clear());
    }

    /// Runs until all nodes are quiescent, then resets the counts.
    pub(crate) fn fall_silent(&mut self) {
        self.run_until(|air| air.hosts.iter().all(|host| host.raft.is_quiet()));
        // The last sender is still waiting for a response.
        self.run(HEARTBEAT);
        self.forget();
    }

    /// Processes the next event before `end`, if there is one.
    fn step(&mut self, end: Instant) -> bool {
        let landing = self.flights.iter().map(|flight| flight.end).min();
        let alive = self.hosts.iter().filter(|host| host.is_alive);
        let deadline = alive.filter_map(Host::deadline).min();
        let Some(next) = landing.into_iter().chain(deadline).min() else {
            return false;
        };
        if next > end {
            return false;
        }
        self.now = self.now.max(next);
        if landing == Some(next) {
            self.land();
        } else {
            let is_due = |host: &Host| host.is_alive && host.deadline() == Some(next);
            let host = self.hosts.iter().position(is_due).expect("it wants this");
            self.wake(host, Waker::Deadline);
        }
        true
    }

    /// Ends the transmission that finishes first, and delivers it to the radios that heard it.
    fn land(&mut self) {
        let is_over = |flight: &Flight| flight.end <= self.now;
        let place = self.flights.iter().position(is_over).expect("one is over");
        let flight = self.flights.remove(place);
        self.sent.push(Sent {
            from: flight.from,
            kind: kind(&flight.bytes),
            is_spoiled: flight.is_spoiled,
        });
        self.hosts[flight.from].chip.end_sending();
        let hears = |host: &Host| host.chip.hear(&flight.bytes, flight.is_spoiled);
        let called: Vec<bool> = self.hosts.iter().map(hears).collect();
        // The sender is back in receive mode before a response's preamble ends.
        self.wake(flight.from, Waker::Radio);
        for (host, is_called) in called.into_iter().enumerate() {
            if is_called {
                self.wake(host, Waker::Radio);
            }
        }
    }

    fn wake(&mut self, host: usize, waker: Waker) {
        let latest = self.flights.last().map(|flight| flight.start);
        let age = latest.map(|start| self.now.saturating_since(start).as_micros());
        let symbols = age.map(|age| age / MODULATION.symbol_time().as_micros());
        let speaker = &mut self.hosts[host];
        speaker.chip.symbols.set(symbols);
        if !speaker.is_alive || !speaker.serve(self.now, waker) {
            return;
        }
        let bytes = speaker.chip.sending().expect("it has just begun");
        for (other, listener) in self.hosts.iter().enumerate() {
            if other != host {
                listener.chip.begin_to_hear();
            }
        }
        let losses = self.losses.as_mut();
        let is_lost = losses.is_some_and(|losses| losses.random_ratio(1, 5));
        let is_spoiled = is_lost || !self.flights.is_empty();
        for flight in &mut self.flights {
            flight.is_spoiled = true;
        }
        self.flights.push(Flight {
            from: host,
            end: self.now.saturating_add(MODULATION.airtime(bytes.len())),
            start: self.now,
            bytes,
            is_spoiled,
        });
    }
}

fn kind(frame: &[u8]) -> Kind {
    let message = match wire::decode_frame(&frame[HEADER_BYTES..]) {
        Ok(Frame::One(message)) => message,
        Ok(Frame::Many(broadcast)) => broadcast.message,
        // A capability handshake.
        Err(_) => return Kind::Other,
    };
    match message.body {
        Body::Append(append) if append.entries.is_empty() => Kind::Heartbeat,
        Body::Append(_) => Kind::Entries,
        Body::Ack(_) => Kind::Ack,
        _ => Kind::Other,
    }
}
