//! Changes while hosts are down, and the ways out of a move that waits or a majority that is lost.

use std::assert_matches;

use raft_driver::server::host::{GroupError, Placement};
use raft_driver::server::{Error, Stop};
use raft_driver::testing::Chaos;

use super::catalog::{refuse, succeed};
use super::world::{Ledger, SECOND, SETTINGS, World, names, push};
use crate::common::assert_says;

/// The group "a" has the numbers 1 to 3. Only the hosts 1 to 5 have members of the catalog.
pub(super) fn with_group(hosts: u64, members: &[u64]) -> World {
    let mut world = World::new(hosts);
    world.create(&["a"], &Placement::on(members));
    world.push(members[0], "a", 1..=3, 0);
    world
}

/// It also waits until the other hosts have noticed.
fn kill(world: &mut World, id: u64) {
    world.kill(id);
    world.run_for(SECOND);
}

fn replace_disk(world: &mut World, id: u64) {
    world.wipe(id);
    world.restart(id);
    world.wait(|it| it.host(id).status().is_ready());
    world.run_for(2 * SECOND);
}

pub(super) fn has_metric(world: &World, id: u64, line: &str) -> bool {
    let text = world.host(id).status().to_prometheus();
    text.contains(&format!("\nraft_host_{line}\n"))
}

#[test]
fn no_member_is_deleted_for_a_new_copy_unless_the_others_are_a_majority() {
    let mut world = with_group(3, &[1, 2, 3]);
    let (host, old) = (world.host(3), world.number(1, "a"));
    let [first, second] = [1, 2].map(|id| host.move_member("a", id, id));
    refuse(&mut world, second, "majority");
    // The same call again does not begin the copy again.
    let again = host.move_member("a", 1, 1);
    succeed(&mut world, first);
    succeed(&mut world, again);
    assert_eq!(world.number(1, "a"), old + 3);
    kill(&mut world, 2);
    refuse(&mut world, host.move_member("a", 1, 1), "majority");
    world.assert_holds(1, "a", 1..=3);
}

#[test]
fn a_host_that_has_never_heard_another_renews_only_one_member_at_a_time() {
    let mut world = with_group(6, &[1, 2, 3, 4, 5]);
    kill(&mut world, 6);
    kill(&mut world, 5);
    world.restart(5);
    world.wait(|it| it.host(5).status().is_ready());
    world.run_for(2 * SECOND);

    // The finding for each call counts on the member that the other deletes.
    let [first, second] = [1, 2].map(|id| world.host(5).move_member("a", id, id));
    refuse(&mut world, second, "its members have just changed");
    succeed(&mut world, first);
    world.assert_holds(1, "a", 1..=3);
}

#[test]
fn the_vote_of_an_old_disk_does_not_settle_the_slot_of_a_new_one() {
    let mut world = with_group(7, &[6, 7]);
    let disk = world.directory(7);
    // With the longer log, only host 6 can lead.
    world.kill(7);
    drop(world.group(6, "a").execute(&push(4, 0)));
    world.run_for(SECOND);
    world.kill(6);
    replace_disk(&mut world, 7);
    world.kill(7);
    world.restart(6);
    world.wait(|it| it.host(6).status().unsettled == 1);
    // The old disk votes, and stops again before the catalog has heard of it.
    world.partition(&[6, 7]);
    world.mount(7, disk);
    world.restart(7);
    world.assert_holds(6, "a", 1..=4);
    world.run_for(SECOND);
    kill(&mut world, 7);
    world.heal();
    world.run_for(3 * SECOND);
    assert_eq!(world.host(1).status().unsettled, 1);
    world.restart(7);
    world.settle();
    world.push(7, "a", 5..=5, 0);
}

#[test]
fn a_second_disk_gets_its_slot_back_after_a_third() {
    let mut world = with_group(7, &[1, 6, 7]);
    // This move keeps the group from settling.
    kill(&mut world, 5);
    drop(world.host(1).move_member("a", 7, 5));
    replace_disk(&mut world, 6);
    world.assert_holds(6, "a", 1..=3);
    let second = world.directory(6);
    kill(&mut world, 7);
    replace_disk(&mut world, 6);
    world.mount(6, second);
    world.restart(6);
    world.run_for(3 * SECOND);
    world.push(6, "a", 4..=4, 0);
}

#[test]
fn an_old_disk_that_hears_its_leader_after_it_was_replaced_asks_for_admission() {
    let mut world = with_group(7, &[1, 6, 7]);
    kill(&mut world, 5);
    drop(world.host(1).move_member("a", 7, 5));
    let first = world.directory(6);
    replace_disk(&mut world, 6);
    world.push(6, "a", 4..=4, 0);
    world.mount(6, first);
    world.restart(1);
    world.push(1, "a", 5..=5, 0);
    (5..=6).for_each(|id| world.restart(id));
    world.run_for(SECOND);
    world.settle();
    world.assert_holds(6, "a", 1..=5);
}

#[test]
fn a_founder_whose_disk_is_rolled_back_serves_no_second_group() {
    let mut world = World::new(6);
    let call = (world.host(6)).create::<Ledger>("a", Placement::on(&[6, 1, 2]));
    world.run_until(|hosts| hosts.host(6).status().groups == 1);
    let copy = world.directory(6).files();
    succeed(&mut world, call);
    world.push(6, "a", 1..=3, 0);
    world.settle();
    world.wipe(6);
    (copy.iter()).for_each(|(name, bytes)| world.directory(6).put(name, bytes));
    world.partition(&[6]);
    world.restart(6);
    world.wait(|it| it.host(6).status().leading == 1);
    world.heal();
    world.run_until(|hosts| hosts.host(6).group::<Ledger>("a").is_ok());
    let call = world.group(6, "a").execute(&push(4, 0));
    assert_eq!(world.block_on(call), Ok(3));
}

#[test]
fn followers_do_not_sleep_while_their_leader_is_about_to_be_deleted() {
    let mut world = with_group(6, &[6, 1, 2]);
    let call = world
        .host(1)
        .with_timeout(60 * SECOND)
        .move_member("a", 6, 6);
    world.run_until(|hosts| hosts.host(1).status().unsettled == 1);
    // Over busy links the leader's host does not get the catalog.
    world.set_chaos(Chaos {
        congestion: 1.0,
        ..Chaos::default()
    });
    world.run_for(4 * SECOND);
    assert_eq!(world.host(6).status().unsettled, 0);
    world.set_chaos(Chaos::default());
    succeed(&mut world, call);
}

#[test]
fn a_move_to_a_dead_host_is_undone_and_the_status_shows_it_meanwhile() {
    let mut world = with_group(4, &[1, 2, 3]);
    kill(&mut world, 4);
    let host = world.host(1).with_timeout(3 * SECOND);
    let call = host.move_member("a", 3, 4);
    assert_eq!(world.block_on(call), Err(Error::Incomplete));
    assert!(has_metric(&world, 2, "groups_unsettled 1"));
    let number = world.number(3, "a");
    succeed(&mut world, host.remove_host(4));
    world.settle();
    assert_eq!(world.hosts_of("a"), [1, 2, 3]);
    assert_eq!(world.number(3, "a"), number);
}

#[test]
fn a_dead_host_is_removed_while_another_is_down_and_that_one_gets_no_member() {
    let mut world = with_group(7, &[1, 2, 3, 4, 5]);
    world.create(&["b"], &Placement::on(&[4, 1, 7]));
    [4, 5, 6].into_iter().for_each(|id| kill(&mut world, id));
    let call = world.host(1).remove_host(4);
    succeed(&mut world, call);
    assert_eq!(world.hosts_of("a"), [1, 2, 3, 7, 5]);
    assert_eq!(world.hosts_of("b"), [2, 1, 7]);
    world.assert_holds(7, "a", 1..=3);
}

#[test]
fn a_group_without_room_for_another_slot_drops_the_dead_members_that_it_is_leaving() {
    let mut world = with_group(10, &[1, 2, 3, 6, 7]);
    (6..=8).for_each(|id| world.kill(id));
    let host = world.host(1);
    drop([host.move_member("a", 6, 8), host.move_member("a", 7, 9)]);
    world.wait(|it| it.hosts_of("a") == [1, 2, 3, 8, 9]);
    succeed(&mut world, host.move_member("a", 8, 10));
    world.assert_holds(10, "a", 1..=3);
}

#[test]
fn the_catalog_gets_its_member_back_when_a_drain_ends() {
    let mut world = World::new(3);
    let host = world.host(1);
    succeed(&mut world, host.drain(3));
    succeed(&mut world, host.add_host(3, "host-3:1"));
    world.wait(|_| host.status().is_settled);
    world.kill(2);
    world.create(&["a"], &Placement::on(&[3]));
}

#[slow]
#[test]
fn the_limits_for_commands_and_states_do_not_stop_the_catalog() {
    let settings = SETTINGS.command_bytes_max(8).window_bytes(16 << 10);
    let settings = settings.state_bytes_max(100).queue_bytes_max(1 << 20);
    let mut world = World::with_settings(1, settings);
    world.create(&names(300), &Placement::any(1));
}

#[test]
fn groups_that_settle_together_are_reported_in_commands_that_the_catalog_takes() {
    let settings = SETTINGS.command_bytes_max(8).window_bytes(16 << 10);
    let mut world = World::with_settings(1, settings);
    let host = world.host(1);
    // The replicas open together, once all groups are in the catalog.
    world.hang(1, &(2..200).collect::<Vec<_>>());
    let create = |name: &String| host.create::<Ledger>(name, Placement::any(1));
    let _calls: Vec<_> = names(160).iter().map(create).collect();
    world.wait(|_| host.groups().len() == 160);
    world.hang(1, &[]);

    let mut settled = 0;
    let mut largest_report = 0;
    world.run_until(|_| {
        let count = host.groups().iter().filter(|it| it.is_settled).count();
        largest_report = largest_report.max(count - settled);
        settled = count;
        settled == 160
    });
    // A command gets an eighth of the window, and a group takes up to 32 bytes of it.
    assert_eq!(largest_report, 64);
}

#[test]
fn a_member_that_has_moved_away_is_gone_and_not_told_to_empty_its_directory() {
    let mut world = with_group(4, &[1, 2, 3]);
    let (old, _call) = (world.group(3, "a"), world.host(1).move_member("a", 3, 4));
    world.run_until(|_| old.status().stop.is_some());
    assert_eq!(old.status().stop, Some(Stop::Gone));
    let hosts = vec![1, 2, 4];
    let found = world.host(3).group::<Ledger>("a");
    assert_eq!(found.err(), Some(GroupError::NotHere { hosts }));
}

#[test]
fn a_group_that_has_lost_its_majority_is_restored_from_its_survivor() {
    let (mut world, directory) = (with_group(5, &[1, 4, 5]), tempfile::tempdir().unwrap());
    world.create(&["b"], &Placement::on(&[5]));
    world.fall_asleep();
    world.kill(4);
    replace_disk(&mut world, 5);
    world.restart(1);
    world.run_for(3 * SECOND);
    assert!(has_metric(&world, 1, "replicas_with_leader 0"));
    let empty = world.host(5).salvage(&directory);
    assert_matches!(world.block_on(empty), Err(Error::Backup(why)) if why.contains("no data"));
    let (host, saved) = (world.host(1), Ok(vec!["a".to_owned()]));
    assert_eq!(world.block_on(host.salvage(&directory)), saved);
    succeed(&mut world, host.destroy("a"));
    let call = host.restore(&directory, &Placement::any(3));
    // No other host has the file.
    refuse(&mut world, host.drain(1), "is restoring");
    assert_eq!(world.block_on(call), saved);
    world.assert_holds(1, "a", 1..=3);

    assert!(has_metric(&world, 1, "catalog_ready 1"));
    (2..=3).for_each(|id| kill(&mut world, id));
    assert!(has_metric(&world, 1, "catalog_ready 0"));
}

#[test]
fn a_member_stops_if_its_leader_has_lost_committed_entries() {
    let mut world = with_group(3, &[1, 2, 3]);
    let copy = world.directory(2).fork();
    world.kill(3);
    world.push(1, "a", 4..=20, 0);
    world.partition(&[1]);
    world.mount(2, copy);
    world.restart(2);
    world.restart(3);
    world.wait(|it| {
        it.host(3)
            .group::<Ledger>("a")
            .is_ok_and(|it| it.status().is_ready())
    });
    let group = world.group(1, "a");
    world.heal();
    world.wait(|_| group.status().stop.is_some());
    assert_says(group.status().stop.unwrap(), "has lost committed commands");
}

/// The survivor has stored the numbers 1 to 5, and does not know that the last is committed.
pub(super) fn salvage_after_a_restart(directory: &std::path::Path) -> World {
    let mut world = with_group(5, &[1, 4, 5]);
    world.kill(4);
    world.push(1, "a", 4..=5, 0);
    world.kill(5);
    world.restart(1);
    world.run_for(3 * SECOND);
    let salvaged = world.host(1).salvage(directory);
    world.block_on(salvaged).unwrap();
    world
}

#[test]
fn a_salvage_has_the_last_command_that_a_restarted_survivor_has_stored() {
    let directory = tempfile::tempdir().unwrap();
    let mut world = salvage_after_a_restart(directory.path());
    let host = world.host(1);
    succeed(&mut world, host.destroy("a"));
    world
        .block_on(host.restore(&directory, &Placement::any(3)))
        .unwrap();
    world.assert_holds(1, "a", 1..=5);
}

#[test]
fn a_member_whose_state_on_disk_is_lost_is_told_to_move_and_not_to_empty_its_host() {
    let mut world = World::new(3);
    let host = world.host(1);
    succeed(
        &mut world,
        host.create::<Ledger<true>>("a", Placement::any(3)),
    );
    world.settle();
    let group = world.host(2).group::<Ledger<true>>("a").unwrap();
    world.block_on(group.execute(&push(1, 0))).unwrap();
    world.block_on(group.snapshot()).unwrap();
    let number = world.number(2, "a");
    world.kill(2);
    world.outside.lock().unwrap().disks.remove(&number);
    world.restart(2);
    let stop = |world: &World| world.host(2).groups().pop()?.status?.stop;
    world.wait(|world| stop(world).is_some());
    let advice = stop(&world).unwrap().to_string();
    assert!(
        advice.contains("move_member") && !advice.contains("directory"),
        "{advice}"
    );
    succeed(&mut world, host.move_member("a", 2, 2));
}
