//! Groups whose program changes from host to host.

use std::cell::RefCell;
use std::rc::Rc;

use raft_driver::server::host::{Host, Placement};
use raft_driver::server::{Error, Settings, StateMachine};
use raft_driver::testing::Hosts;

use super::world::SECOND;
use crate::log::OwnLog;
use crate::testing::account::Account;
use crate::testing::fields::{Renamed, User, set};

/// The hosts that run the new program from their next start on.
pub(super) type Upgraded = Rc<RefCell<Vec<u64>>>;

/// Three hosts, of which those in `upgraded` begin with the program `New`.
fn hosts<Old, New>(upgraded: &[u64], settings: Settings) -> (Hosts, Upgraded)
where
    Old: StateMachine + Default,
    New: StateMachine + Default,
{
    seeded_hosts::<Old, New>(3, 0, upgraded, settings)
}

pub(super) fn seeded_hosts<Old, New>(
    count: u64,
    seed: u64,
    upgraded: &[u64],
    settings: Settings,
) -> (Hosts, Upgraded)
where
    Old: StateMachine + Default,
    New: StateMachine + Default,
{
    let list = Rc::new(RefCell::new(upgraded.to_vec()));
    let upgraded = Rc::clone(&list);
    let hosts = Hosts::new(count, seed, move |id| {
        let builder = Host::builder("test", id, "").settings(settings.clone());
        if upgraded.borrow().contains(&id) {
            builder.kind("kind", |_| Ok(New::default()))
        } else {
            builder.kind("kind", |_| Ok(Old::default()))
        }
    });
    (hosts, list)
}

fn create<S: StateMachine>(hosts: &mut Hosts) {
    let created = hosts.host(1).create::<S>("a", Placement::on(&[1, 2, 3]));
    hosts.block_on(created).unwrap();
}

fn execute<const VERSION: u8>(hosts: &mut Hosts, amount: i64) -> (bool, u8) {
    let group = hosts.host(1).group::<Account<VERSION>>("a").unwrap();
    hosts.block_on(group.execute(&amount)).unwrap()
}

#[test]
fn a_group_that_is_created_during_a_rollout_commits_the_lowest_version_of_its_hosts() {
    let (mut hosts, upgraded) = hosts::<Account<1>, Account<2>>(&[1], Settings::new());
    create::<Account<2>>(&mut hosts);
    assert_eq!(execute::<2>(&mut hosts, 5000), (true, 1));
    hosts.run_for(SECOND);
    let old = hosts.host(3).group::<Account<1>>("a").unwrap();
    assert_eq!(hosts.block_on(old.read(|it| it.balance)), Ok(5000));

    for id in [2, 3] {
        hosts.run_for(10 * SECOND);
        assert_eq!(execute::<2>(&mut hosts, 1), (true, 1));
        upgraded.borrow_mut().push(id);
        hosts.restart(id);
    }
    hosts.run_for(10 * SECOND);
    assert_eq!(execute::<2>(&mut hosts, 1), (true, 2));
}

#[test]
fn a_new_group_does_not_wait_for_the_version_of_a_host_that_is_down() {
    let (mut hosts, _) = hosts::<Account<1>, Account<1>>(&[], Settings::new());
    hosts.kill(3);
    create::<Account<1>>(&mut hosts);
    assert_eq!(execute::<1>(&mut hosts, -800), (false, 0));
    hosts.restart(3);
    hosts.run_for(10 * SECOND);
    assert_eq!(execute::<1>(&mut hosts, -800), (true, 1));
}

fn is_asleep(hosts: &Hosts) -> bool {
    let mut running = hosts.running().into_iter();
    running.all(|id| hosts.host(id).status().asleep == 1)
}

/// The leader would wait for the summary of host 3, and cannot tell that none will come.
#[test]
fn an_idle_group_commits_the_version_and_sleeps_although_an_upgraded_host_has_died() {
    let (mut hosts, upgraded) = hosts::<Account<1>, Account<2>>(&[1, 3], Settings::new());
    create::<Account<2>>(&mut hosts);
    assert_eq!(execute::<2>(&mut hosts, 1), (true, 1));
    hosts.run_until(is_asleep);
    hosts.kill(3);
    hosts.run_for(10 * SECOND);
    assert!(is_asleep(&hosts));

    upgraded.borrow_mut().push(2);
    hosts.restart(2);
    hosts.run_for(8 * SECOND);
    let group = hosts.host(1).group::<Account<2>>("a").unwrap();
    assert_eq!(group.status().common_version, 2);
    assert!(is_asleep(&hosts));
}

/// Nothing in a handshake shows that it is from an earlier process of its sender.
#[test]
fn an_idle_group_commits_the_version_although_a_handshake_of_the_old_program_comes_late() {
    let (mut hosts, upgraded) = hosts::<Account<1>, Account<2>>(&[1], Settings::new());
    create::<Account<2>>(&mut hosts);
    hosts.run_until(is_asleep);
    let group = hosts.host(1).group::<Account<2>>("a").unwrap();
    assert!(group.status().is_leader());

    // A replica's frame follows a header of 13 bytes, and a handshake begins with 0x21.
    let mut late = Vec::new();
    hosts.restart(2);
    for _ in 0..10_000 {
        hosts.run_for(SECOND / 10_000);
        let handshakes = hosts.frames().filter(|(from, to, packet)| {
            (*from, *to, packet[0], packet.get(13)) == (2, 1, 32, Some(&0x21))
        });
        late.extend(handshakes.map(|(_, _, packet)| packet.to_vec()));
    }
    late.dedup();
    assert!(!late.is_empty());

    upgraded.borrow_mut().push(2);
    hosts.restart(2);
    hosts.run_for(8 * SECOND);
    assert!(is_asleep(&hosts));

    // The leader's first questions stay unanswered.
    late.iter().for_each(|packet| hosts.inject(2, 1, packet));
    hosts.cut(1, 2);
    hosts.run_for(SECOND / 4);
    hosts.heal();
    hosts.run_for(8 * SECOND);
    assert!(is_asleep(&hosts));

    upgraded.borrow_mut().push(3);
    hosts.restart(3);
    hosts.run_for(8 * SECOND);
    assert_eq!(group.status().common_version, 2);
    assert!(is_asleep(&hosts));
}

#[test]
fn a_held_version_keeps_no_group_awake() {
    let settings = Settings::new().hold_version(1);
    let (mut hosts, upgraded) = hosts::<Account<1>, Account<2>>(&[], settings);
    create::<Account<1>>(&mut hosts);
    for id in 1..=3 {
        upgraded.borrow_mut().push(id);
        hosts.restart(id);
        hosts.run_for(8 * SECOND);
        assert!(is_asleep(&hosts));
    }
    assert_eq!(execute::<2>(&mut hosts, 1), (true, 1));
}

#[test]
fn the_backup_and_the_salvage_of_a_host_keep_the_version() {
    let (mut old, _) = hosts::<Account<1>, Account<1>>(&[], Settings::new());
    create::<Account<1>>(&mut old);
    assert_eq!(execute::<1>(&mut old, 1), (true, 1));

    let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
    old.block_on(old.host(1).backup(&roots[0])).unwrap();
    // After this restart the member has applied nothing, so the version is in the salvaged log.
    (1..=3).for_each(|id| old.kill(id));
    old.restart(1);
    old.run_for(SECOND);
    old.block_on(old.host(1).salvage(&roots[1])).unwrap();

    for root in &roots {
        let (mut new, _) = hosts::<Account<1>, Account<1>>(&[], Settings::new().hold_version(0));
        let restored = new.host(1).restore(root, &Placement::any(3));
        assert_eq!(new.block_on(restored).unwrap(), ["a"]);
        assert_eq!(execute::<1>(&mut new, -800), (true, 1));
        new.run_for(SECOND);
        for id in 1..=3 {
            let group = new.host(id).group::<Account<1>>("a").unwrap();
            assert_eq!(group.status().common_version, 1);
            assert_eq!(new.block_on(group.read(|it| it.balance)), Ok(-799));
        }
    }
}

#[test]
fn a_replica_does_not_start_from_a_snapshot_of_which_it_would_drop_a_field() {
    let (mut hosts, upgraded) = hosts::<User, Renamed>(&[], Settings::new());
    create::<User>(&mut hosts);
    hosts.run_for(SECOND);
    let group = hosts.host(2).group::<User>("a").unwrap();
    hosts.block_on(group.execute(&set())).unwrap();
    hosts.block_on(group.snapshot()).unwrap();

    upgraded.borrow_mut().push(2);
    let log = OwnLog::default();
    log.within(|| {
        hosts.restart(2);
        hosts.run_for(SECOND);
    });
    let text = log.text();
    assert!(text.contains("`mail` of `Renamed`"), "{text}");
    let group = hosts.host(2).group::<Renamed>("a");
    assert!(!group.is_ok_and(|group| group.status().is_ready()));

    upgraded.borrow_mut().clear();
    hosts.restart(2);
    hosts.run_for(SECOND);
    let group = hosts.host(2).group::<User>("a").unwrap();
    let user = hosts.block_on(group.read(User::clone)).unwrap();
    assert_ne!(user, User::default());
}

#[test]
fn a_replica_does_not_send_a_key_again_after_its_retention() {
    let settings = Settings::new().key_retention(20 * SECOND);
    let (mut hosts, _) = hosts::<User, User>(&[], settings);
    create::<User>(&mut hosts);
    hosts.run_for(SECOND);
    let group = hosts.host(2).group::<User>("a").unwrap();
    hosts.block_on(group.execute(&set())).unwrap();

    hosts.partition(&[2]);
    let first = hosts.block_on(group.execute_once("key", &set()));
    assert_eq!(first, Err(Error::Unknown));
    hosts.heal();
    // The group sleeps meanwhile, which stops its own clock.
    hosts.run_for(20 * SECOND);
    let retry = hosts.block_on(group.execute_once("key", &set()));
    assert_eq!(retry, Err(Error::KeyExpired));
}
