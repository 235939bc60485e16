//! Journals written by the first release must still restore and keep working.
//!
//! `tests/specimens/README.md` says how these fixtures were made. They never change.

use std::collections::BTreeMap;

use clocks::Instant;
use quorum::NodeId;
use raft_core::error::RestoreError;
use raft_core::{
    Change, Committed, Config, Entry, EntryKind, Identity, LogIndex, RECORD_HEADER_BYTES_MAX, Raft,
    Ready, Recovered,
};

type Machine = Raft<Vec<u8>, 5>;

const WINDOW_BYTES: usize = 4096;
const FRAME_BYTES: usize = 1024;

/// A member, what it has stored, and the commands that its application has seen since its snapshot.
struct Member {
    raft: Machine,
    journal: Vec<Vec<u8>>,
    applied: BTreeMap<LogIndex, String>,
    is_up: bool,
}

impl Member {
    fn new(raft: Machine, journal: Vec<Vec<u8>>) -> Self {
        Self {
            raft,
            journal,
            applied: BTreeMap::new(),
            is_up: true,
        }
    }

    fn restored(node: u64, journal: Vec<Vec<u8>>) -> Self {
        let memory = replayed(&journal).expect("whole records");
        let applied = memory.snapshot().last.index;
        let raft = Raft::restore(config(node), memory, applied, 5, Instant::ZERO);
        Self::new(raft.expect("a journal of this node"), journal)
    }

    /// Describes the node's state, one fact per line.
    fn describe(&self) -> String {
        let raft = &self.raft;
        let hard = raft.hard_state();
        let snapshot = raft.snapshot();
        let mut lines = vec![
            format!(
                "node {} of group {}",
                raft.identity().node,
                raft.group().value()
            ),
            format!(
                "term {}, vote for {:?}",
                hard.term.value(),
                hard.vote.map(|vote| vote.node.value())
            ),
            format!(
                "snapshot up to {} of term {}: {} bytes, checksum {}",
                snapshot.last.index, snapshot.last.term, snapshot.size, snapshot.checksum
            ),
            format!("committed up to {}", raft.commit()),
        ];
        let seats = raft.members();
        lines.extend(seats.map(|seat| format!("{} is {:?}", seat.identity.node, seat.standing)));
        let mut index = snapshot.last.index.next();
        while let Some(Entry { id, kind, payload }) = raft.entry(index) {
            let shown = match kind {
                EntryKind::Command => String::from_utf8_lossy(payload).into_owned(),
                _ => format!("{} bytes", payload.len()),
            };
            lines.push(format!("{index} of term {}: {kind:?}, {shown}", id.term));
            index = index.next();
        }
        lines.join("\n")
    }
}

fn config(node: u64) -> Config {
    let config = Config::builder(NodeId::new(node)).frame_bytes_max(FRAME_BYTES);
    let config = config.build();
    config.expect("the defaults fit each other")
}

fn replayed(journal: &[Vec<u8>]) -> Result<Recovered<Vec<u8>, 5>, RestoreError> {
    let mut memory = Recovered::new(vec![0; WINDOW_BYTES])?;
    journal
        .iter()
        .try_for_each(|record| memory.replay(record))?;
    Ok(memory)
}

struct Group {
    members: Vec<Member>,
    now: Instant,
}

impl Group {
    fn run_until(&mut self, is_so: impl Fn(&[Member]) -> bool) {
        for _ in 0..100_000 {
            if is_so(&self.members) {
                return;
            }
            let mut is_idle = true;
            for place in 0..self.members.len() {
                is_idle &= !self.serve(place);
            }
            if is_idle {
                let deadlines = self.members.iter().filter(|member| member.is_up);
                let deadline = deadlines.filter_map(|member| member.raft.poll_timeout());
                self.now = self.now.max(deadline.min().expect("somebody waits"));
                for member in self.members.iter_mut().filter(|member| member.is_up) {
                    member.raft.handle_timeout(self.now).expect("it works");
                }
            }
        }
        panic!("it never comes to that");
    }

    /// Drives one member. Returns whether it had any output.
    fn serve(&mut self, place: usize) -> bool {
        let (now, mut is_busy) = (self.now, false);
        let member = &mut self.members[place];
        if !member.is_up {
            return false;
        }
        while let Some(write) = member.raft.poll_persist() {
            if write.begins_anew() {
                member.journal.clear();
            }
            let record = write.record(&mut [0; RECORD_HEADER_BYTES_MAX]).concat();
            member.journal.push(record);
            let ticket = write.into_ticket();
            let done = member.raft.handle_persisted(now, ticket);
            done.expect("its own ticket");
            is_busy = true;
        }
        let from = member.raft.identity().node;
        let mut buffer = [0; FRAME_BYTES];
        while let Some(draft) = self.members[place]
            .raft
            .poll_draft(now, Ready::All, &mut buffer)
            .expect("it fits")
        {
            let frame = draft.fill(0, &[]).expect("nobody is so far behind");
            let (to, bytes) = (frame.to, frame.bytes);
            let mut members = self.members.iter_mut();
            let there = members.find(|member| member.raft.identity().node == to);
            if let Some(there) = there.filter(|there| there.is_up) {
                let piece = there.raft.handle_frame(now, from, bytes);
                assert_eq!(piece, Ok(None), "nobody is so far behind");
            }
            is_busy = true;
        }
        let member = &mut self.members[place];
        while let Some(committed) = member.raft.poll_committed() {
            let Committed::Command(entry) = committed else {
                panic!("nobody is so far behind");
            };
            let command = String::from_utf8_lossy(entry.payload).into_owned();
            member.applied.insert(entry.id.index, command);
        }
        while member.raft.poll_event().is_some() {}
        is_busy
    }

    fn leader(members: &[Member]) -> Option<usize> {
        let leads = |member: &Member| member.is_up && member.raft.is_established();
        members.iter().position(leads)
    }

    /// Lets these commands be applied by all that are up.
    fn propose(&mut self, commands: &[&str]) {
        self.run_until(|members| Self::leader(members).is_some());
        let leader = Self::leader(&self.members).expect("there is one");
        for command in commands {
            let proposed = self.members[leader].raft.propose(command.as_bytes());
            proposed.expect("room");
        }
        let last = self.members[leader].raft.last().index;
        self.run_until(|members| {
            let mut members = members.iter().filter(|member| member.is_up);
            members.all(|member| member.raft.delivered() >= last)
        });
    }

    fn change(&mut self, changes: &[Change]) {
        let leader = Self::leader(&self.members).expect("there is one");
        let changed = self.members[leader].raft.force_change(changes);
        changed.expect("a valid change");
    }
}

/// The scenario behind the fixtures: a group is bootstrapped and grows, one member makes a
/// snapshot, and the others fail while it starts to remove a member.
fn life(third: fn(Identity) -> Change) -> Group {
    let window = || vec![0; WINDOW_BYTES];
    let first_node = Raft::found(config(1), window(), 1, Instant::ZERO).expect("room");
    let join = |node| {
        let joined = Raft::join(
            config(node),
            first_node.group(),
            window(),
            node,
            Instant::ZERO,
        );
        joined.expect("room")
    };
    let [two, three] = [2, 3].map(join);
    let names = [two.identity(), three.identity()];
    let members = [first_node, two, three].map(|raft| Member::new(raft, Vec::new()));
    let mut group = Group {
        members: members.into(),
        now: Instant::ZERO,
    };
    group.run_until(|members| members[0].raft.is_established());
    group.change(&[Change::AddVoter(names[0]), third(names[1])]);
    group.run_until(|members| {
        members
            .iter()
            .all(|member| member.raft.members().count() == 3)
    });
    group.run_until(|members| members.iter().all(|member| !member.raft.is_joint()));
    group.propose(&["one", "two", "", "four"]);
    let first_node = &mut group.members[0].raft;
    let compacted = first_node.compact(first_node.delivered(), 70_000, 0xdead_beef);
    compacted.expect("it was delivered");
    group.propose(&["five"]);
    group.members[1..]
        .iter_mut()
        .for_each(|member| member.is_up = false);
    let alone = group.members[0].raft.propose(b"unheard");
    alone.expect("room");
    group.change(&[Change::Remove(names[1].node)]);
    group.serve(0);
    group
}

/// Parses one journal per member. Each record is a line of hexadecimal digits, and an empty line
/// separates members.
fn journals(text: &str) -> Vec<Vec<Vec<u8>>> {
    let record = |line: &str| {
        let byte = |at: usize| u8::from_str_radix(&line[at..at + 2], 16).expect("two digits");
        (0..line.len()).step_by(2).map(byte).collect()
    };
    let journals = text.trim_end().split("\n\n");
    journals
        .map(|journal| journal.lines().map(record).collect())
        .collect()
}

/// Writes each member's journal, and the state that it restores from it.
fn write(name: &str, group: &Group) {
    let home = std::env::var_os("SPECIMENS").expect("where to write them");
    let (mut journals, mut known) = (Vec::new(), Vec::new());
    for member in &group.members {
        let digits = |record: &Vec<u8>| record.iter().map(|byte| format!("{byte:02x}")).collect();
        let records: Vec<String> = member.journal.iter().map(digits).collect();
        journals.push(records.join("\n"));
        let node = member.raft.identity().node.value();
        known.push(Member::restored(node, member.journal.clone()).describe());
    }
    for (suffix, text) in [("journals", journals), ("known", known)] {
        let path = std::path::Path::new(&home).join(format!("{name}-{suffix}.txt"));
        std::fs::write(path, text.join("\n\n") + "\n").expect("a file to write");
    }
}

#[test]
#[ignore = "writes specimens, which is the affair of the first release"]
fn specimens_are_written() {
    write("voters", &life(Change::AddVoter));
    #[cfg(feature = "witnesses")]
    write("witness", &life(Change::AddWitness));
}

/// Checks that the members restore the expected state, and then complete the pending removal.
fn go_on(stored: &str, known: &str) {
    let journals = journals(stored);
    let mut members: Vec<Member> = (1..)
        .zip(&journals)
        .map(|(node, journal)| Member::restored(node, journal.clone()))
        .collect();
    let described: Vec<String> = members.iter().map(Member::describe).collect();
    assert_eq!(described.join("\n\n") + "\n", known);

    members[2].is_up = false;
    let mut group = Group {
        members,
        now: Instant::ZERO,
    };
    let is_complete =
        |member: &Member| !member.raft.is_joint() && member.raft.members().count() == 2;
    group.run_until(|members| members[..2].iter().all(is_complete));
    group.propose(&["later"]);
    let applied = |member: &Member| -> Vec<String> { member.applied.values().cloned().collect() };
    let last = ["five", "unheard", "later"];
    assert_eq!(applied(&group.members[0]), last);
    let all = [&["one", "two", "", "four"][..], &last].concat();
    assert_eq!(applied(&group.members[1]), all);

    // A journal with both old and new records restores too.
    for (place, node) in [(0, 1), (1, 2)] {
        let journal = std::mem::take(&mut group.members[place].journal);
        group.members[place] = Member::restored(node, journal);
    }
    group.propose(&["last"]);
    assert_eq!(applied(&group.members[1]), [&all[..], &["last"]].concat());
}

#[test]
fn members_know_what_the_first_release_stored_and_go_on() {
    go_on(
        include_str!("specimens/voters-journals.txt"),
        include_str!("specimens/voters-known.txt"),
    );
}

#[cfg(feature = "witnesses")]
#[test]
fn a_witness_knows_what_the_first_release_stored() {
    go_on(
        include_str!("specimens/witness-journals.txt"),
        include_str!("specimens/witness-known.txt"),
    );
}

#[test]
fn a_damaged_specimen_is_refused_by_name() {
    let journal = &journals(include_str!("specimens/voters-journals.txt"))[0];
    let replay = |spoil: fn(&mut Vec<u8>)| {
        let mut journal = journal.clone();
        spoil(journal.last_mut().expect("there are some"));
        replayed(&journal).err()
    };
    assert_eq!(replay(|_| {}), None);
    let other = replay(|record| record[0] = 2);
    assert_eq!(other, Some(RestoreError::UnknownVersion(2)));
    let cut = replay(|record| record.truncate(record.len() - 1));
    assert_eq!(cut, Some(RestoreError::DamagedRecord));
    let foreign = replay(|record| record[1] ^= 1);
    assert_eq!(foreign, Some(RestoreError::ForeignRecord));
}
