//! The journal that all groups share.

use std::assert_matches;

use raft_driver::server::Stop;
use raft_driver::server::host::Placement;
use raft_driver::testing::Fault;

use super::world::{LOG_BYTES_MAX, SECOND, SETTINGS, World, names, push};

#[test]
fn an_installed_snapshot_replaces_only_the_log_of_its_own_group() {
    let mut world = World::new(3);
    world.create(&["busy", "other"], &Placement::on(&[1, 2, 3]));
    world.push(3, "other", 1..=5, 0);
    world.kill(3);
    world.push(1, "busy", 1..=100, 8000);
    world.run_for(2 * SECOND);
    world.restart(3);
    world.assert_holds(3, "busy", 1..=100);
    world.settle();
    assert!(world.group(3, "busy").status().counters.snapshots_installed > 0);
    world.push(3, "other", 6..=6, 0);

    (1..=3).for_each(|id| world.kill(id));
    world.restart(3);
    for (name, len) in [("busy", 90), ("other", 4)] {
        world.run_for(SECOND);
        let read = world.group(3, name).read_local(|it| it.data.numbers.len());
        assert!(world.block_on(read).unwrap() >= len, "{name}");
    }
}

#[slow]
#[test]
fn idle_and_stopped_groups_do_not_keep_the_journal_from_shrinking() {
    let mut world = World::new(1);
    world.create(&["idle", "stopped", "busy"], &Placement::any(1));
    world.push(1, "idle", 1..=20, 0);
    world.push(1, "stopped", 1..=20, 0);
    let stopped = world.group(1, "stopped").shutdown();
    world.block_on(stopped).unwrap();
    world.push(1, "busy", 1..=1000, 1000);
    world.run_for(SECOND);
    let status = world.host(1).status();
    assert!(status.journal_written_bytes > 4 << 20 && status.journal_copied_bytes > 0);
    assert!(status.journal_bytes < 400 << 10, "{status:?}");
    let files = world.directory(1).files();
    assert!(files.values().map(Vec::len).sum::<usize>() < 1200 << 10);

    world.restart(1);
    world.assert_holds(1, "idle", 1..=20);
    world.assert_holds(1, "stopped", 1..=20);
    world.assert_holds(1, "busy", 1..=1000);
}

#[test]
fn a_member_that_lags_is_served_from_records_that_were_moved() {
    let settings = SETTINGS.snapshot_log_bytes_min(1 << 20);
    let mut world = World::with_settings(3, settings);
    world.create(&["lagging", "busy"], &Placement::on(&[1, 2, 3]));
    world.kill(3);
    world.push(1, "lagging", 1..=150, 100);
    world.push(1, "busy", 1..=100, 0);
    world.run_for(SECOND);
    assert!(world.host(1).status().journal_copied_bytes > 15_000);
    world.restart(3);
    world.assert_holds(3, "lagging", 1..=150);
    world.settle();
    let counters = world.group(3, "lagging").status().counters;
    assert_eq!(counters.snapshots_installed, 0);
}

#[slow]
#[test]
fn the_logs_that_a_lagging_host_needs_are_bounded_together() {
    let mut world = World::new(3);
    let names = names(8);
    world.create(&names, &Placement::on(&[1, 2, 3]));
    world.kill(3);
    (names.iter()).for_each(|name| world.push(1, name, 1..=20, 8000));
    world.run_for(3 * SECOND);
    let status = world.host(1).status();
    assert!(status.log_bytes <= LOG_BYTES_MAX, "{status:?}");
    world.restart(3);
    (names.iter()).for_each(|name| world.assert_holds(3, name, 1..=20));
}

#[slow]
#[test]
fn a_power_cut_at_each_write_of_a_drop_loses_nothing() {
    let mut has_dropped = false;
    for operation in 0.. {
        let mut world = World::with(1, operation, |it| it);
        world.create(&["idle", "busy"], &Placement::any(1));
        world.push(1, "idle", 1..=3, 0);
        let (host, busy) = (world.host(1), world.group(1, "busy"));
        world.directory(1).inject(operation, Fault::PowerCut);
        let mut acknowledged = 0;
        while acknowledged < 16
            && world
                .block_on(busy.execute(&push(acknowledged + 1, 6000)))
                .is_ok()
        {
            acknowledged += 1;
        }
        world.run_for(SECOND);
        let (is_over, status) = (world.stop_reason(1).is_none(), host.status());
        has_dropped |= status.journal_copied_bytes > 0
            && status.journal_bytes < status.journal_written_bytes / 2;
        world.kill(1);
        world.restart(1);
        world.assert_holds(1, "idle", 1..=3);
        let read = world
            .group(1, "busy")
            .read(|it| it.data.numbers.len() as u64);
        let found = world.block_on(read).unwrap();
        assert!(
            (acknowledged..=acknowledged + 1).contains(&found),
            "{operation}"
        );
        world.assert_holds(1, "busy", 1..=found);
        if is_over {
            break;
        }
    }
    assert!(has_dropped);
}

#[slow]
#[test]
fn writes_to_many_groups_share_their_syncs() {
    let mut world = World::new(3);
    let names = names(60);
    world.create(&names, &Placement::any(3));
    world.fall_asleep();
    let before = world.directory(2).operations();
    let call = |name: &String| world.group(1, name).execute(&push(1, 0));
    for call in names.iter().map(call).collect::<Vec<_>>() {
        world.block_on(call).unwrap();
    }
    world.fall_asleep();
    let operations = world.directory(2).operations() - before;
    assert!((2..30).contains(&operations), "{operations}");
}

#[test]
fn a_failure_of_the_journal_stops_all_groups_and_says_so() {
    let mut world = World::new(1);
    world.create(&["written", "idle"], &Placement::any(1));
    let (host, idle) = (world.host(1), world.group(1, "idle"));
    world.directory(1).inject(0, Fault::Error);
    let call = world.group(1, "written").execute(&push(1, 0));
    assert!(world.block_on(call).is_err());
    let stop = world.block_on(host.stopped()).unwrap();
    assert_matches!(&stop, Stop::Storage(_, why) if why.contains("the journal of all groups"));
    assert_eq!(world.block_on(idle.stopped()), Ok(stop));
    assert!(world.block_on(host.destroy("idle")).is_err());
}
