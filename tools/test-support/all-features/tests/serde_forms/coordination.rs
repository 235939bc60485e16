//! `coordination-core`, `membership-core` and `resilience-core`.

use coordination_core::saga::choreography;
use coordination_core::{Duration, Instant, commit, deadlock, election, fence, lock, saga};
use membership_core::{heartbeat, phi, swim};
use resilience_core::{Rate, breaker, client, health, retry};

use super::{Fixture, check_types};

#[test]
fn coordination_core_keeps_its_forms() {
    let mut fixture = Fixture::open("coordination-core");
    check_types!(fixture;
        commit::Transaction, commit::Decision, commit::Vote, commit::Presumption, commit::Message,
        commit::Parties, commit::Record, commit::Promise,
        commit::paxos::Message, commit::paxos::Record,
        commit::three_phase::State, commit::three_phase::Message,
        deadlock::Wait, deadlock::Round, deadlock::Probe<3>,
        election::BullyMessage, election::RingMessage,
        fence::Token, fence::Mark,
        lock::Owner, lock::Mode, lock::Stamp, lock::Grant<u16>, lock::Standing<u16>,
        lock::AcquireError, lock::Stale,
        saga::Outcome, saga::Task, saga::State, saga::Progress, saga::Barrier,
        choreography::Message, choreography::Place, choreography::State,
    );
    let mut table = lock::Table::<u16, 8>::new();
    let claims = [
        (1, lock::Mode::Exclusive),
        (1, lock::Mode::Exclusive),
        (2, lock::Mode::Shared),
        (2, lock::Mode::Shared),
        (300, lock::Mode::Counted(2)),
    ];
    for (owner, (lock, mode)) in (1..).zip(claims) {
        let at = Instant::from_micros(1_000 * owner);
        table.handle_time(lock::Stamp { term: 3, at });
        let time = Duration::from_secs(owner);
        let standing = table.acquire(lock, lock::Owner(owner), mode, time).unwrap();
        assert_eq!(standing == lock::Standing::Waits, owner == 2);
    }
    fixture.check_value("lock::Table", &table);
    fixture.finish();
}

#[test]
fn membership_core_keeps_its_forms() {
    let mut fixture = Fixture::open("membership-core");
    check_types!(fixture;
        heartbeat::Quality, heartbeat::Network, heartbeat::Schedule,
        phi::Phi, phi::Config, swim::Config,
    );
    fixture.finish();
}

#[test]
fn resilience_core_keeps_its_forms() {
    let mut fixture = Fixture::open("resilience-core");
    check_types!(fixture; Rate, breaker::Rules, client::Rules, health::Rules, retry::Rules);
    fixture.finish();
}
