//! Wiped, foreign, duplicate and rolled-back nodes, over TCP and over UDP.

use std::fs;
use std::io::Result;
use std::path::{Path, PathBuf};

use node_io::ClusterId;
use raft_driver::{Member, Outcome, Standing, tcp, udp};
use tempfile::{TempDir, tempdir};

use crate::common::addresses;
use crate::common::wait_for;
use crate::log::wait_for_line;
use crate::world::List;

type Addresses = [(u64, String)];

#[derive(Clone, Copy)]
pub(crate) struct Transport {
    start: fn(u64, &Addresses, &Path) -> Result<Member<List>>,
    join: fn(u64, &str, &Addresses, &Path) -> Result<Member<List>>,
}

pub(crate) const TCP: Transport = Transport {
    start: |id, members, path| tcp::start(id, members, path),
    join: |id, address, members, path| tcp::join(id, address, members, path),
};
pub(crate) const UDP: Transport = Transport {
    start: |id, members, path| udp::start(id, members, path),
    join: |id, address, members, path| udp::join(id, address, members, path),
};

/// The addresses and directories of three nodes, of which the first few are initial members.
pub(crate) struct Site {
    transport: Transport,
    pub(crate) all: Vec<(u64, String)>,
    initial: usize,
    root: TempDir,
}

impl Site {
    pub(crate) fn new(transport: Transport, initial: usize) -> Self {
        crate::log::capture();
        Site {
            transport,
            all: addresses(3),
            initial,
            root: tempdir().unwrap(),
        }
    }

    fn path(&self, id: u64) -> PathBuf {
        self.root.path().join(id.to_string())
    }

    /// Starts a node with the same arguments each time.
    fn start(&self, id: u64) -> Member<List> {
        let (seeds, path) = (&self.all[..self.initial], self.path(id));
        match id as usize <= self.initial {
            true => (self.transport.start)(id, seeds, &path).unwrap(),
            false => self.join(id, seeds),
        }
    }

    fn join(&self, id: u64, seeds: &Addresses) -> Member<List> {
        (self.transport.join)(id, &self.all[id as usize - 1].1, seeds, &self.path(id)).unwrap()
    }

    /// Starts all three, and waits until they are voters that have stored what they know of each
    /// other.
    pub(crate) fn start_all(&self) -> [Member<List>; 3] {
        let members = [1, 2, 3].map(|id| self.start(id));
        members.iter().for_each(wait_for_three_voters);
        for id in 1..=3 {
            wait_for(|| {
                let text = fs::read_to_string(self.path(id).join("peers")).ok()?;
                let met = text.lines().filter(|line| line.starts_with("node "));
                (met.count() == 2 && text.contains("upgraded")).then_some(())
            });
        }
        members
    }

    fn wipe(&self, id: u64) {
        fs::remove_dir_all(self.path(id)).unwrap();
    }
}

fn wait_for_three_voters(member: &Member<List>) {
    let is_complete = |raft: &mut raft_driver::Machine, _| {
        let voters = raft.members().filter(|it| it.standing == Standing::Voter);
        voters.count() == 3 && raft.is_voter() && raft.configuration_index() <= raft.commit()
    };
    wait_for(|| member.operate(is_complete).filter(|it| *it));
}

#[track_caller]
pub(crate) fn write(member: &Member<List>, number: u32) {
    wait_for(|| {
        assert!(member.failure().is_none(), "{:?}", member.failure());
        matches!(member.execute(&number.to_le_bytes()), Outcome::Done(_)).then_some(())
    });
}

/// The numbers that were committed, without the repetitions of retries.
pub(crate) fn numbers(member: &Member<List>) -> Vec<u32> {
    let mut numbers = wait_for(|| member.read(|list| list.0.clone()));
    numbers.dedup();
    numbers
}

/// Checks that the node acknowledges nothing, and stops with a message that contains both strings.
#[track_caller]
fn assert_stops(member: &Member<List>, words: [&str; 2]) {
    let failure = wait_for(|| {
        let outcome = member.execute(&[9; 4]);
        assert!(!matches!(outcome, Outcome::Done(_)), "it has acknowledged");
        member.failure().map(ToString::to_string)
    });
    assert!(words.iter().all(|it| failure.contains(it)), "{failure}");
}

/// Declares one test for each transport.
macro_rules! over_both {
    ($($test:ident),* $(,)?) => {$(
        mod $test {
            #[slow]
            #[test]
            fn tcp() {
                super::$test(super::TCP);
            }

            #[slow]
            #[test]
            fn udp() {
                super::$test(super::UDP);
            }
        }
    )*};
}

over_both!(
    a_wiped_sole_initial_member_creates_no_second_cluster,
    each_initial_member_rejoins_after_it_is_wiped,
    a_node_of_another_cluster_commits_nothing,
    a_second_process_with_the_id_of_a_member_stops,
    an_older_copy_of_a_directory_stops,
    a_dropped_member_has_freed_its_port_and_directory,
    an_initial_member_that_has_moved_is_reached_at_its_announced_address,
);

fn a_wiped_sole_initial_member_creates_no_second_cluster(transport: Transport) {
    let site = Site::new(transport, 1);
    let [first, second, _third] = site.start_all();
    write(&first, 1);
    drop(first);
    site.wipe(1);
    for _ in 0..2 {
        assert_stops(&site.start(1), ["wiped", "`join`"]);
    }
    write(&second, 2);
    assert_eq!(numbers(&site.join(1, &site.all)), [1, 2]);
}

#[test]
fn wiping_all_initial_members_creates_no_second_cluster() {
    let site = Site::new(TCP, 2);
    let [first, second, _third] = site.start_all();
    drop((first, second));
    (1..=2).for_each(|id| site.wipe(id));
    let _second = site.start(2);
    assert_stops(&site.start(1), ["wiped", "`join`"]);
}

#[test]
fn a_second_cluster_stops_when_the_members_return_and_at_each_restart() {
    let site = Site::new(TCP, 1);
    drop(site.start_all());
    site.wipe(1);
    let first = site.start(1);
    write(&first, 1);
    let _second = site.start(2);
    wait_for(|| first.failure());
    assert_stops(&first, ["wiped", "`join`"]);
    drop(first);
    assert_stops(&site.start(1), ["wiped", "`join`"]);
}

fn each_initial_member_rejoins_after_it_is_wiped(transport: Transport) {
    let site = Site::new(transport, 3);
    let mut members = site.start_all().map(Some);
    for id in 1..=3 {
        let place = &mut members[id as usize - 1];
        write(place.as_ref().unwrap(), id as u32);
        *place = None;
        site.wipe(id);
        let member = place.insert(site.start(id));
        wait_for_three_voters(member);
        assert_eq!(numbers(member), Vec::from_iter(1..=id as u32));
    }
}

fn a_node_of_another_cluster_commits_nothing(transport: Transport) {
    let (ours, theirs) = (Site::new(transport, 3), Site::new(transport, 3));
    // Our own node 3 is down, so only the cluster id distinguishes theirs from it.
    let [first, second, _] = ours.start_all();
    // Their node 1 is down too. It would announce its address, which is tried before the wrong one.
    let [_, _second, stranger] = theirs.start_all();
    let cluster = stranger.operate(|raft, _| ClusterId::new(raft.group().value()));
    drop(stranger);
    let mut wrong = theirs.all.clone();
    wrong[0].clone_from(&ours.all[0]);
    let stranger = (transport.start)(3, &wrong, &theirs.path(3)).unwrap();
    stranger.execute(&[9; 4]);

    let cause = format!("it belongs to another cluster, {}", cluster.unwrap());
    wait_for_line(&["it says that it is node 3", &cause]);
    wait_for_line(&[&ours.all[0].1, "refuses this node", &cause]);
    write(&first, 1);
    assert_eq!(numbers(&second), [1]);
    assert!(stranger.failure().is_none());
}

#[test]
fn a_node_of_another_cluster_does_not_stop_a_bootstrap() {
    let (ours, theirs) = (Site::new(TCP, 1), Site::new(TCP, 3));
    let [_, _, stranger] = theirs.start_all();
    drop(stranger);
    let mut wrong = theirs.all.clone();
    wrong[0].clone_from(&ours.all[0]);
    let _stranger = (TCP.start)(3, &wrong, &theirs.path(3)).unwrap();
    let first = ours.start(1);
    wait_for_line(&[&ours.all[0].1, "another cluster"]);
    write(&first, 1);
}

fn a_second_process_with_the_id_of_a_member_stops(transport: Transport) {
    let site = Site::new(transport, 3);
    let members = site.start_all();
    let (elsewhere, path) = (addresses(1).remove(0).1, site.path(4));
    let second = (transport.join)(3, &elsewhere, &site.all, &path).unwrap();
    assert_stops(&second, ["same id", "new id"]);
    members.iter().for_each(|member| write(member, 1));
}

fn an_older_copy_of_a_directory_stops(transport: Transport) {
    let site = Site::new(transport, 3);
    let [first, _second, _] = site.start_all();
    let backup = tempdir().unwrap();
    loopback::copy_directory(&site.path(3), backup.path()).unwrap();
    write(&site.start(3), 1);
    site.wipe(3);
    fs::rename(backup.path(), site.path(3)).unwrap();
    assert_stops(&site.start(3), ["older copy", "empty directory"]);
    let again = (transport.start)(3, &site.all, &site.path(3));
    assert!(again.is_err(), "a restart must not let it vote");
    write(&first, 2);
    site.wipe(3);
    assert_eq!(numbers(&site.start(3)), [1, 2]);
}

fn a_dropped_member_has_freed_its_port_and_directory(transport: Transport) {
    let site = Site::new(transport, 1);
    drop(site.start(1));
    (1..=3).for_each(|number| write(&site.start(1), number));
    assert_eq!(numbers(&site.start(1)), [1, 2, 3]);
}

fn an_initial_member_that_has_moved_is_reached_at_its_announced_address(transport: Transport) {
    let mut site = Site::new(transport, 3);
    let [first, _second, _] = site.start_all();
    write(&first, 1);
    site.all[2].1 = addresses(1).remove(0).1;
    let moved = site.start(3);
    write(&moved, 2);
    assert_eq!(numbers(&moved), [1, 2]);
}
