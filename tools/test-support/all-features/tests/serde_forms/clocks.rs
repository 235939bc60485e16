//! `clocks`.

use clocks::sync::{cristian, discipline, ntp, ptp, select, synchroniser};
use clocks::{
    Causality, Duration, Estimate, Instant, Offset, WallTime, bounded, hybrid, itc, lamport, sync,
    trace, vector, version,
};

use super::{Fixture, check_types};

fn check_versions(fixture: &mut Fixture) {
    let mut sparse = vector::Sparse::<u16, 4>::new();
    let mut past = version::VersionVector::<u16, 4>::new();
    for replica in [3, 1, 3, 300] {
        sparse.tick(replica).unwrap();
        past.increment(replica).unwrap();
    }
    fixture.check_value("vector::Sparse", &sparse);
    fixture.check_value("version::VersionVector", &past);
    let dots = [(); 5].map(|()| past.increment(5).unwrap());
    let next = past.clone().increment(3).unwrap();
    fixture.check_value(
        "version::Dotted",
        &version::Dotted::new(next, past).unwrap(),
    );
    let mut knowledge = version::Knowledge::<u16, 2>::new();
    for known in [0, 1, 3, 4] {
        knowledge.insert(dots[known]).unwrap();
    }
    fixture.check_value("version::Knowledge", &knowledge);
    let mut siblings = version::Siblings::<u16, u32, 2, 6>::new();
    let nothing = version::VersionVector::new();
    for (replica, value) in [(3, 70_000), (3, 5), (300, 6)] {
        siblings.event(&nothing, replica, value).unwrap();
    }
    fixture.check_value("version::Siblings", &siblings);
}

fn check_interval_trees(fixture: &mut Fixture) {
    let mut left = itc::Stamp::<16>::seed();
    let mut right = left.fork().unwrap();
    let mut third = right.fork().unwrap();
    for _ in 0..2 {
        left.event().unwrap();
        third.event().unwrap();
    }
    right.event().unwrap();
    right.receive(left.peek()).unwrap();
    fixture.check_value("itc::Stamp", &right);
    fixture.check_value("itc::Events", third.peek());
}

#[test]
fn clocks_keeps_its_forms() {
    let mut fixture = Fixture::open("clocks");
    check_types!(fixture;
        Causality, Duration, Estimate, Instant, Offset, WallTime,
        bounded::Drift, bounded::Interval, bounded::Stamp, bounded::Unknown,
        hybrid::Jump, hybrid::Limits, hybrid::Stamp<u16>, hybrid::Time, lamport::Stamp<u16>,
        trace::Event<u16, 3>, trace::Kind,
        vector::Bloom<4, 2>, vector::Dense<3>, vector::Guess, vector::Matrix<2>,
        vector::delta::Delta<3>, version::Dot<u16>, version::Incarnation<u16>,
        sync::Path, cristian::Exchange, discipline::Config, ptp::Exchange,
        ntp::Assumptions, ntp::Header, ntp::Kiss, ntp::Leap, ntp::Measure, ntp::Packet,
        ntp::Sample, ntp::Short, ntp::Timestamp,
        select::Agreement, select::Interval, select::Source, select::Standing,
        synchroniser::Config, synchroniser::Event, synchroniser::Status,
    );
    check_versions(&mut fixture);
    check_interval_trees(&mut fixture);
    fixture.finish();
}
