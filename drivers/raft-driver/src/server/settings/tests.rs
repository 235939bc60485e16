//! The documented defaults and limits, and the values that follow from them.

use super::*;

const MIB: usize = 1024 * 1024;
const SECOND: Duration = Duration::from_secs(1);

#[test]
fn the_defaults_are_the_documented_ones() {
    let documented = Settings::new()
        .election_timeout(SECOND / 2, SECOND)
        .heartbeat_interval(SECOND / 10)
        .call_timeout(10 * SECOND)
        .key_retention(300 * SECOND)
        .command_bytes_max(4 * MIB)
        .queue_bytes_max(64 * MIB)
        .snapshot_log_bytes_min(16 * MIB as u64)
        .priority(100);
    assert_eq!(
        format!("{:?}", Settings::default()),
        format!("{documented:?}")
    );
}

#[test]
fn the_window_holds_eight_commands_and_a_frame_half_of_the_window() {
    for (command, window, frame) in [(1, 32, 16), (5, 40, 20), (32, 256, 32)] {
        let settings = Settings::new().command_bytes_max(command * MIB);
        assert_eq!(settings.window(), window * MIB);
        assert_eq!(settings.frame_bytes(), frame * MIB + 1024);
    }
}

#[test]
fn a_stall_takes_half_a_call_and_one_to_four_election_timeouts() {
    for (call, stall) in [(1, 1), (6, 3), (60, 4)] {
        let settings = Settings::new().call_timeout(call * SECOND);
        assert_eq!(settings.stall_timeout(), stall * SECOND);
    }
}

#[test]
fn each_limit_is_allowed_and_the_next_value_is_refused_by_name() {
    let new = Settings::new;
    let window = |bytes| new().command_bytes_max(1).window_bytes(bytes);
    let heartbeat = |micros| new().heartbeat_interval(Duration::from_micros(micros));
    let verify = |nanos| new().verify_interval(Duration::from_nanos(nanos));
    let command = |bytes| new().command_bytes_max(bytes);
    let state = |bytes| new().state_bytes_max(bytes);
    for ([allowed, refused], name) in [
        ([16_384, 16_383].map(window), "window_bytes"),
        ([1024 * MIB, 1024 * MIB + 1].map(window), "window_bytes"),
        ([32 * MIB, 32 * MIB + 1].map(command), "command_bytes_max"),
        ([1000, 999].map(heartbeat), "heartbeat_interval"),
        ([1, 0].map(verify), "verify_interval"),
        ([1, 0].map(state), "state_bytes_max"),
    ] {
        for check in [Settings::check, Settings::check_for_host] {
            check(&allowed).unwrap();
            let error = check(&refused).unwrap_err();
            assert!(error.to_string().contains(name), "{error}");
        }
    }
}

#[test]
fn only_a_host_refuses_leases_and_priorities() {
    for (settings, part) in [
        (Settings::new().lease_reads(10_000), "no lease reads"),
        (Settings::new().priority(99), "no priority"),
    ] {
        settings.check().unwrap();
        let error = settings.check_for_host().unwrap_err();
        assert!(error.to_string().contains(part), "{error}");
    }
}
