//! Mistakes in the use of a host, and the limits of its builder.

use raft_driver::server::Error;
use raft_driver::server::host::{Host, Placement};
use raft_driver::testing::Hosts;

use super::world::{Ledger, SECOND, SETTINGS, World};
use crate::common::{addresses, assert_says};

#[test]
fn wrong_addresses_are_refused_before_the_directory_is_made() {
    let root = tempfile::tempdir().unwrap();
    let own = root.path().join("host");
    let builder = || Host::builder("test", 1, &own);
    let all = addresses(2);
    for (started, part) in [
        (builder().start(), "call `listen` or `announce`"),
        (builder().join(&all[1..]), "call `listen` or `announce`"),
        (builder().announce("portless").join(&all[1..]), "portless"),
        (builder().listen("portless").join(&all[1..]), "portless"),
    ] {
        assert_says(started.unwrap_err(), part);
    }
    assert!(!own.exists());
    assert_says(
        format!("{:?}", builder()),
        "Builder { node: Builder { name: \"test\"",
    );
}

#[test]
fn a_host_at_the_limits_of_its_settings_starts_and_names_a_missing_kind() {
    let mut hosts = Hosts::new(1, 0, |id| {
        let settings = SETTINGS.heartbeat_interval(SECOND / 250);
        Host::builder("test", id, "")
            .settings(settings)
            .apply_threads(256)
    });
    let host = hosts.host(1);
    let created = hosts.block_on(host.create::<Ledger>("a", Placement::any(1)));
    assert_says(created.unwrap_err(), "add one with `Builder::kind`");
    assert_says(format!("{host:?}"), "Host(Status { id: 1,");
    assert!(!host.awaits_restore().unwrap());
}

#[test]
fn changes_beyond_the_queue_are_refused_until_it_has_room() {
    let mut world = World::with_settings(1, SETTINGS.queue_bytes_max(16 * 256));
    let host = world.host(1);
    let mut calls: Vec<_> = (0..20).map(|_| host.destroy("none")).collect();
    assert_eq!(world.block_on(calls.pop().unwrap()), Err(Error::Busy));
    drop(calls);
    world.run_for(15 * SECOND);
    assert_eq!(world.block_on(host.destroy("none")), Ok(()));
}

#[test]
#[should_panic(expected = "host 1 is down: Some(Storage(")]
fn asking_for_a_host_that_is_down_is_a_panic_that_says_why() {
    let mut world = World::new(1);
    world.kill(1);
    let _ = world.host(1);
}

#[test]
#[should_panic(expected = "host 1 does not start: the settings are wrong: apply_threads")]
fn a_simulated_host_checks_its_settings() {
    World::with(1, 0, |builder| builder.apply_threads(257));
}
