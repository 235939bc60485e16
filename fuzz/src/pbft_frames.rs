//! Operations on four members of `pbft-core`. Member 0 is Byzantine: it alters and re-signs any
//! frame that it has seen.
//!
//! Unlike the other protocols here, PBFT must preserve agreement even so.

use std::collections::BTreeMap;

use harness::pbft_keys::{Toy, hash};
use pbft_core::*;

use crate::Bytes;

const LIAR: u8 = 0;
/// Room for a batch of two commands.
const B: usize = 160;
const OPERATIONS_MAX: usize = 400;
/// Frames that are kept on their way, and that one member may send at once.
const FLIGHT_MAX: usize = 200;
const BURST_MAX: usize = 120;

type Member = Replica<Toy, 1, 4, 2, B>;
type Restart = Recovery<Toy, 1, 4, 2, B>;
type State = Replicated<Chain, 2, B>;

/// The hash of all commands in their order.
#[derive(Clone, PartialEq, Debug, Default)]
struct Chain(u64);

impl Service for Chain {
    fn execute(&mut self, _: u16, command: &[u8], _: &mut [u8]) -> usize {
        self.0 = hash(self.0, &[command]);
        0
    }

    fn save(&self, out: &mut impl FnMut(&[u8])) {
        out(&self.0.to_le_bytes());
    }

    fn load(read: &mut impl FnMut(&mut [u8]) -> Option<()>) -> Option<Self> {
        let mut bytes = [0; 8];
        read(&mut bytes).map(|()| Chain(u64::from_le_bytes(bytes)))
    }
}

struct Host {
    member: Member,
    state: State,
    journal: Vec<Vec<u8>>,
    snapshots: BTreeMap<Sequence, Vec<u8>>,
    /// The record that is being written.
    writing: Option<(Vec<u8>, Ticket)>,
}

struct World {
    group: Group,
    hosts: Vec<Host>,
    flight: Vec<Vec<u8>>,
    now: Instant,
    starts: u64,
    /// The state after each slot that an honest member has reached.
    states: BTreeMap<Sequence, State>,
}

/// Drives a group of four by `data`.
///
/// # Panics
///
/// If a member panics, spins, never stops sending, or disagrees with another honest one.
pub fn pbft_frames(data: &[u8]) {
    play(data);
}

fn play(data: &[u8]) -> World {
    let (mut bytes, group) = (Bytes::new(data), Group::new(1, 4).expect("four members"));
    let host = |me| Host {
        member: Member::found(Config::new(group, me), Toy::member(me), 0, Instant::ZERO)
            .expect("sound settings"),
        state: State::default(),
        journal: Vec::new(),
        snapshots: BTreeMap::new(),
        writing: None,
    };
    let hosts = (0..4).map(host).collect();
    let mut world = World {
        group,
        hosts,
        flight: Vec::new(),
        now: Instant::ZERO,
        starts: 0,
        states: BTreeMap::new(),
    };
    for _ in 0..OPERATIONS_MAX {
        let Some(operation) = bytes.first() else {
            break;
        };
        world.operate(operation, &mut bytes);
    }
    world
}

fn load(mut snapshot: &[u8]) -> Option<State> {
    State::load(&mut |into: &mut [u8]| {
        snapshot
            .split_off(..into.len())
            .map(|it| into.copy_from_slice(it))
    })
}

impl World {
    fn operate(&mut self, operation: u8, bytes: &mut Bytes<'_>) {
        let (me, nth) = (
            operation / 16 % 4,
            usize::from(bytes.u8()) % self.flight.len().max(1),
        );
        let frame = self.flight.get(nth).cloned().unwrap_or_default();
        match operation % 16 {
            0 | 1 => self.deliver(&frame),
            2 => self.flight.retain(|it| *it != frame),
            3..=5 => self.lie(me, frame, bytes),
            6 => {
                let len = usize::from(bytes.u8());
                self.hear(me, bytes.take(len));
            }
            7 => self.request(me, bytes),
            8 => self.wait(Duration::from_millis(10 * u64::from(bytes.u8()))),
            9 if operation >= 192 => self
                .hosts
                .iter_mut()
                .for_each(|it| it.member.set_batching(Batching::Propose)),
            9 => self.hosts[usize::from(me)].member.suspect(self.now),
            10 => self.write(me, bytes.one_in(4)),
            11 => self.restart(me, operation >= 192),
            12 => self.spoil(me, bytes),
            // All goes well for a while, or for all but one member.
            13 => self.settle(Some(me)),
            _ => self.settle(None),
        }
        self.serve(me);
    }

    fn request(&mut self, to: u8, bytes: &mut Bytes<'_>) {
        let (client, command) = (u16::from(bytes.u8() % 2), [bytes.u8()]);
        let done = self.hosts[usize::from(to)]
            .state
            .latest(client)
            .map_or(0, |it| it.0);
        let keys = Toy::client(client);
        let request = Request::new(self.group, &keys, client, done + 1, &command);
        for to in [
            to,
            self.group
                .primary(self.hosts[usize::from(to)].member.view()),
        ] {
            self.hear(
                to,
                &keys.frame(self.group, Party::Member(to), &Message::Request(request)),
            );
        }
    }

    fn lie(&mut self, to: u8, mut frame: Vec<u8>, bytes: &mut Bytes<'_>) {
        for _ in 0..bytes.below(3) {
            let (place, byte) = (bytes.below(frame.len().max(1)), bytes.u8());
            frame
                .iter_mut()
                .skip(place)
                .take(1)
                .for_each(|it| *it = byte);
        }
        let Ok(frame) = Frame::decode(&frame) else {
            return;
        };
        let (group, keys) = (self.group, Toy::member(LIAR));
        let lie = match *frame.message() {
            honest if bytes.one_in(4) => honest,
            Message::PrePrepare {
                view,
                sequence,
                request,
                prepared,
                ..
            } => keys.pre_prepare(
                group,
                (view, sequence),
                request.filter(|_| !bytes.one_in(2)),
                prepared,
            ),
            Message::Prepare {
                view,
                sequence,
                digest,
                ..
            } => keys.prepare(group, view, sequence, digest),
            Message::Checkpoint(it, _) => {
                Message::Checkpoint(it, Statement::Checkpoint(it).sign(group, &keys))
            }
            Message::ViewChange(it) => {
                Message::ViewChange(keys.change(group, it.view, it.stable, it.claims))
            }
            Message::NewView(it) => {
                Message::NewView(keys.change(group, it.view, it.stable, it.claims))
            }
            other => other,
        };
        self.hear(to, &keys.frame(group, Party::Member(to), &lie));
    }

    fn deliver(&mut self, frame: &[u8]) {
        if let Ok(Party::Member(to)) = Frame::decode(frame).map(|it| it.receiver()) {
            self.hear(to, frame);
        }
    }

    fn hear(&mut self, me: u8, frame: &[u8]) {
        let host = &mut self.hosts[usize::from(me)];
        let before = host.member.clone();
        match host.member.handle_frame(self.now, frame) {
            Err(_) => assert!(
                host.member == before,
                "a refused frame has changed something"
            ),
            Ok(Some(Errand::Serve {
                to,
                checkpoint,
                offset,
            })) => {
                // A lost snapshot of the default state needs no repair, and cannot be served.
                let snapshot = host.snapshots.get(&checkpoint.sequence);
                let part = snapshot.map_or(&[][..], |it| &it[offset as usize..]);
                self.flight.extend(
                    host.member
                        .part(to, offset, part, &mut [0; Member::FRAME_BYTES])
                        .map(Vec::from),
                );
            }
            // Snapshots are shorter than a block here, so the first part is the last.
            Ok(Some(Errand::Store {
                checkpoint, bytes, ..
            })) => {
                host.snapshots.insert(checkpoint.sequence, bytes.to_vec());
                host.state = load(bytes).expect("a proven snapshot");
                host.member
                    .handle_loaded(self.now, &host.state)
                    .expect("the state of that snapshot");
            }
            Ok(Some(Errand::Reply(_)) | None) => {}
        }
        self.serve(me);
    }

    fn serve(&mut self, me: u8) {
        let (host, buffer) = (
            &mut self.hosts[usize::from(me)],
            &mut [0; Member::RECORD_BYTES],
        );
        let mut is_within_batch = false;
        loop {
            let executed = host.member.executed();
            let agreed = self
                .states
                .entry(executed)
                .or_insert_with(|| host.state.clone());
            assert!(
                is_within_batch || *agreed == host.state,
                "member {me} disagrees after slot {executed}"
            );
            match host.member.poll_committed() {
                Some(Committed::Execute(_, request)) => {
                    _ = request.map(|it| host.state.execute(&it));
                    is_within_batch = host.member.executed() == executed;
                }
                Some(Committed::Checkpoint) => host.member.checkpoint(&host.state),
                Some(Committed::Save(checkpoint)) => {
                    let mut snapshot = Vec::new();
                    host.state.save(&mut |bytes: &[u8]| snapshot.extend(bytes));
                    host.snapshots.insert(checkpoint.sequence, snapshot);
                    host.member.handle_saved(self.now);
                }
                None => break,
            }
        }
        assert!(
            host.member.evidence().all(|it| it.liar == LIAR),
            "an honest member is accused"
        );
        if let Some(write) = host.member.poll_persist() {
            host.writing = Some((
                write.encode(buffer).expect("room for a record").to_vec(),
                write.into_ticket(),
            ));
        }
        let burst = std::iter::from_fn(|| Some(host.member.poll_transmit(buffer)?.1.to_vec()));
        let burst: Vec<_> = burst.take(BURST_MAX).collect();
        assert!(burst.len() < BURST_MAX && burst.iter().all(|it| it.len() <= Member::FRAME_BYTES));
        self.flight.extend(burst);
        self.flight.truncate(FLIGHT_MAX);
    }

    fn write(&mut self, me: u8, fails: bool) {
        let host = &mut self.hosts[usize::from(me)];
        match host.writing.take() {
            Some((_, ticket)) if fails => host.member.handle_persist_failed(ticket),
            Some((record, ticket)) => {
                host.journal.push(record);
                host.member.handle_persisted(self.now, ticket);
            }
            None => {}
        }
        self.serve(me);
    }

    fn wait(&mut self, time: Duration) {
        self.now = self.now.saturating_add(time);
        for me in 0..4 {
            let member = &mut self.hosts[usize::from(me)].member;
            member.handle_timeout(self.now);
            assert!(
                member.poll_timeout().is_none_or(|at| at > self.now),
                "member {me} spins"
            );
            self.serve(me);
        }
    }

    fn settle(&mut self, deaf: Option<u8>) {
        for _ in 0..5 {
            for frame in std::mem::take(&mut self.flight) {
                if Some(frame[2]) != deaf {
                    self.deliver(&frame);
                }
            }
            (0..8).for_each(|turn| self.write(turn % 4, false));
        }
    }

    fn recover(&mut self, me: u8, journal: &[Vec<u8>]) -> Option<(Member, State)> {
        self.starts += 1;
        let mut recovery =
            Restart::new(Config::new(self.group, me), Toy::member(me), self.starts).ok()?;
        journal.iter().for_each(|record| recovery.read(record));
        let snapshots = &self.hosts[usize::from(me)].snapshots;
        let snapshot = recovery.stable().and_then(|it| snapshots.get(&it.sequence));
        let mut state = snapshot.and_then(|it| load(it)).unwrap_or_default();
        Some((recovery.finish_or_fetch(self.now, &mut state).ok()?, state))
    }

    fn restart(&mut self, me: u8, loses_snapshot: bool) {
        if loses_snapshot {
            self.hosts[usize::from(me)].snapshots.clear();
        }
        let journal = self.hosts[usize::from(me)].journal.clone();
        let (member, state) = self.recover(me, &journal).expect("its own journal");
        let host = &mut self.hosts[usize::from(me)];
        (host.member, host.state, host.writing) = (member, state, None);
    }

    /// A copy of a member begins from a damaged journal. It is refused, or works and can be read back again.
    fn spoil(&mut self, me: u8, bytes: &mut Bytes<'_>) {
        let mut journal = self.hosts[usize::from(me)].journal.clone();
        if let Some(record) = journal.iter_mut().rev().nth(bytes.below(3)) {
            let place = usize::from(bytes.u16()) % record.len();
            record[place] = bytes.u8();
        }
        let Some((mut member, _)) = self.recover(me, &journal) else {
            return;
        };
        self.flight
            .iter()
            .for_each(|frame| _ = member.handle_frame(self.now, frame));
        member.suspect(self.now);
        while let Some(Committed::Execute(..)) = member.poll_committed() {}
        let write = member.poll_persist().expect("a start writes everything");
        let record = write
            .encode(&mut [0; Member::RECORD_BYTES])
            .expect("room for a record")
            .to_vec();
        assert!(
            self.recover(me, &[record]).is_some(),
            "it cannot read what it wrote"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::play;

    #[test]
    fn the_corpus_gets_through_checkpoints_and_view_changes() {
        let world = play(&harness::corpus::committed("pbft_frames")["busy"]);
        let member = &world.hosts[1].member;
        assert!(
            member.executed() >= 8 && member.view() >= 2,
            "{} {}",
            member.executed(),
            member.view()
        );
    }
}
