//! `Migration` on its own, and in a store that serves clients while its data moves.

mod cluster;
mod copies;
mod placements;

use std::num::{NonZeroU32, NonZeroU64};
use std::time::Duration;

use hashring::migration::{Migration, Pace, Progress, Route};
use hashring::plan::{Move, Plan, Positions};
use hashring::{Key, Placement, Ranged};

use crate::plan::explicit::Explicit;
use cluster::{Cluster, Coverage, Fault};

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// 10 units per second, 100 positions per chunk, and a retry delay of a minute.
fn pace() -> Pace {
    Pace {
        rate: NonZeroU64::new(10).unwrap(),
        retry_after: seconds(60),
        positions_max: NonZeroU32::new(100).unwrap(),
    }
}

/// 250 positions go from 1 to 3, the rest stays with 2.
fn plan() -> Plan<Explicit, Explicit> {
    let old = Explicit::new([(999, 2), (1249, 1), (u32::MAX, 2)]);
    let new = Explicit::new([(999, 2), (1249, 3), (u32::MAX, 2)]);
    Plan::new(old, new)
}

fn piece(first: u32, last: u32) -> Move<u8> {
    Move {
        positions: Positions { first, last },
        from: 1,
        to: 3,
    }
}

#[test]
fn chunk_size_and_chunks_in_flight_are_bounded() {
    let mut migration = Migration::<_, _, 2>::new(plan(), pace());
    assert_eq!(migration.poll_timeout(), Some(seconds(0)));
    assert_eq!(migration.poll_piece(seconds(0)), Some(piece(1000, 1099)));
    assert_eq!(migration.poll_piece(seconds(0)), Some(piece(1100, 1199)));
    assert_eq!(migration.poll_piece(seconds(0)), None);
    assert_eq!(migration.poll_timeout(), None);

    migration.handle_moved(seconds(1), piece(1000, 1099), 0);
    assert_eq!(migration.poll_piece(seconds(1)), Some(piece(1200, 1249)));
    migration.handle_moved(seconds(1), piece(1200, 1249), 0);
    migration.handle_moved(seconds(1), piece(1100, 1199), 0);
    assert_eq!(migration.poll_piece(seconds(1)), None);
    assert_eq!(migration.poll_timeout(), None);
    assert!(migration.progress().is_done());
}

#[test]
fn next_chunk_waits_for_the_rate_limit() {
    let mut migration = Migration::<_, _, 1>::new(plan(), pace());
    let first = migration.poll_piece(seconds(100)).unwrap();
    // 50 units at 10 per second take 5 s from the start of the copy, of which 2 have passed.
    migration.handle_moved(seconds(102), first, 50);
    assert_eq!(migration.poll_timeout(), Some(seconds(105)));
    assert_eq!(migration.poll_piece(seconds(104)), None);
    let second = migration.poll_piece(seconds(105)).unwrap();
    // This copy took longer than the rate requires, so there is no wait, and no credit is saved.
    migration.handle_moved(seconds(200), second, 50);
    assert_eq!(migration.poll_timeout(), Some(seconds(110)));
    assert!(migration.poll_piece(seconds(200)).is_some());
}

#[test]
fn extreme_rates_and_sizes_do_not_overflow() {
    let wait = |rate, size| {
        let rate = NonZeroU64::new(rate).unwrap();
        let mut migration = Migration::<_, _, 1>::new(plan(), Pace { rate, ..pace() });
        let piece = migration.poll_piece(seconds(0)).unwrap();
        migration.handle_moved(seconds(0), piece, size);
        migration.poll_timeout().unwrap()
    };
    assert_eq!(wait(1, u64::MAX), seconds(u64::MAX));
    let half = wait(u64::MAX, u64::MAX / 2);
    assert!(half.abs_diff(Duration::from_millis(500)) <= Duration::from_micros(1));
}

#[test]
fn data_started_in_any_period_is_bounded_by_the_rate() {
    let mut migration = Migration::<_, _, 3>::new(
        plan(),
        Pace {
            positions_max: NonZeroU32::MIN,
            ..pace()
        },
    );
    let mut begun: Vec<(u64, u64)> = Vec::new();
    let mut in_flight = Vec::new();
    for now in 0..2_000 {
        while let Some(piece) = migration.poll_piece(seconds(now)) {
            let size = 1 + Key::number(now).hash() % 40;
            begun.push((now, size));
            in_flight.push((piece, size));
        }
        if now % 3 == 0 && !in_flight.is_empty() {
            let (piece, size) = in_flight.swap_remove(0);
            migration.handle_moved(seconds(now), piece, size);
        }
    }
    assert!(migration.progress().is_done());
    for (index, (from, _)) in begun.iter().enumerate() {
        let mut sum = 0;
        for (until, size) in &begun[index..] {
            sum += size;
            assert!(
                sum <= 10 * (until - from) + 3 * 40,
                "{sum} from {from} to {until}"
            );
        }
    }
}

#[test]
fn failed_chunk_is_retried_after_a_pause() {
    let mut migration = Migration::<_, _, 1>::new(plan(), pace());
    let first = migration.poll_piece(seconds(0)).unwrap();
    migration.handle_failed(seconds(5), first);
    assert_eq!(migration.poll_timeout(), Some(seconds(65)));
    assert_eq!(migration.poll_piece(seconds(64)), None);
    assert_eq!(
        migration.route(Key::at(1050)),
        Route::Both { old: 1, new: 3 }
    );
    assert_eq!(migration.poll_piece(seconds(65)), Some(first));
    assert_eq!(migration.poll_piece(seconds(65)), None);
}

#[test]
fn stuck_chunk_limits_the_keys_with_two_owners() {
    let mut migration = Migration::<_, _, 2>::new(plan(), pace());
    let stuck = migration.poll_piece(seconds(0)).unwrap();
    let second = migration.poll_piece(seconds(0)).unwrap();
    migration.handle_moved(seconds(0), second, 0);
    migration.handle_failed(seconds(0), second);
    assert_eq!(migration.poll_piece(seconds(1_000)), None);
    assert_eq!(migration.poll_timeout(), None);
    migration.handle_moved(seconds(1_000), stuck, 0);
    assert_eq!(migration.progress().moved, 1200);
    assert_eq!(
        migration.poll_piece(seconds(1_000)),
        Some(piece(1200, 1249))
    );
}

#[test]
fn time_that_runs_back_counts_as_the_latest_seen() {
    let mut migration = Migration::<_, _, 1>::new(plan(), pace());
    let first = migration.poll_piece(seconds(100)).unwrap();
    migration.handle_failed(seconds(1), first);
    // A reading this far back asks for a second one. The delay still counts from the latest time.
    assert_eq!(migration.poll_timeout(), Some(Duration::from_millis(1_001)));
    assert_eq!(migration.poll_piece(seconds(95)), None);
    assert_eq!(migration.poll_timeout(), Some(seconds(160)));
}

#[test]
fn reading_far_ahead_does_not_stop_the_migration() {
    let mut migration = Migration::<_, _, 3>::new(plan(), pace());
    let [moved, failed, late] = [(); 3].map(|()| migration.poll_piece(seconds(86_400)).unwrap());
    migration.handle_moved(seconds(86_400), moved, 50);
    migration.handle_failed(seconds(86_400), failed);
    assert_eq!(migration.poll_piece(seconds(1)), None);
    assert_eq!(migration.poll_piece(seconds(2)), None);
    assert_eq!(migration.poll_timeout(), Some(seconds(62)));
    // Both chunks are charged from the corrected time: 5 s and 100 s.
    migration.handle_moved(seconds(3), late, 1_000);
    assert_eq!(migration.poll_timeout(), Some(seconds(107)));
    assert_eq!(migration.poll_piece(seconds(107)), Some(failed));
}

#[test]
fn abandoned_chunk_is_retried() {
    let mut migration = Migration::<_, _, 3>::new(plan(), pace());
    let [lost, moved, failed] = [(); 3].map(|()| migration.poll_piece(seconds(0)).unwrap());
    migration.handle_moved(seconds(0), moved, 0);
    migration.handle_failed(seconds(0), failed);
    migration.handle_abandoned();
    assert_eq!(migration.poll_piece(seconds(1)), Some(lost));
    assert_eq!(migration.poll_piece(seconds(1)), None);
    assert_eq!(migration.poll_timeout(), Some(seconds(60)));
}

#[test]
fn reports_of_unknown_chunks_are_ignored() {
    let mut migration = Migration::<_, _, 1>::new(plan(), pace());
    let first = migration.poll_piece(seconds(0)).unwrap();
    let before = migration.clone();
    migration.handle_moved(seconds(0), piece(1000, 1098), 1_000);
    migration.handle_failed(seconds(0), piece(1100, 1199));
    assert_eq!(migration, before);
    migration.handle_moved(seconds(0), first, 1);
    let before = migration.clone();
    migration.handle_moved(seconds(0), first, 1);
    assert_eq!(migration, before);
}

#[test]
fn each_key_is_routed_by_the_progress() {
    let mut migration = Migration::<_, _, 2>::new(plan(), pace());
    let old = Route::One(1);
    let both = Route::Both { old: 1, new: 3 };
    let new = Route::One(3);
    let routes = |migration: &Migration<Explicit, Explicit, 2>| {
        [999, 1050, 1150, 1200, 1250].map(|at| migration.route(Key::at(at)))
    };
    let stays = Route::One(2);

    assert_eq!(routes(&migration), [stays, old, old, old, stays]);
    let first = migration.poll_piece(seconds(0)).unwrap();
    let second = migration.poll_piece(seconds(0)).unwrap();
    assert_eq!(routes(&migration), [stays, both, both, old, stays]);
    // Out of order: the second stays open until the first has moved too.
    migration.handle_moved(seconds(0), second, 0);
    assert_eq!(routes(&migration), [stays, both, both, old, stays]);
    migration.handle_moved(seconds(0), first, 0);
    assert_eq!(routes(&migration), [stays, new, new, old, stays]);
}

#[test]
fn restart_resumes_from_the_saved_progress_and_closes_nothing() {
    let mut migration = Migration::<_, _, 2>::new(plan(), pace());
    let first = migration.poll_piece(seconds(0)).unwrap();
    let second = migration.poll_piece(seconds(0)).unwrap();
    migration.handle_moved(seconds(0), first, 0);
    let saved = migration.progress();
    assert_eq!(
        saved,
        Progress {
            moved: 1100,
            opened: 1200
        }
    );

    let mut migration = Migration::<_, _, 2>::restore(plan(), pace(), saved);
    assert_eq!(migration.progress(), saved);
    assert_eq!(migration.poll_piece(seconds(0)), Some(second));
    assert_eq!(migration.progress(), saved);
    assert!(
        Migration::<_, _, 2>::restore(
            plan(),
            pace(),
            Progress {
                moved: u64::MAX,
                opened: 0
            }
        )
        .progress()
        .is_done()
    );
}

#[test]
fn stopped_migration_is_a_placement_to_plan_from() {
    let mut migration = Migration::<_, _, 2>::new(plan(), pace());
    let first = migration.poll_piece(seconds(0)).unwrap();
    migration.poll_piece(seconds(0)).unwrap();
    migration.handle_moved(seconds(0), first, 0);
    let midway = migration.stop();
    assert_eq!(
        [1099, 1100, 1249].map(|at| midway.owner(Key::at(at))),
        [3, 1, 1]
    );
    assert_eq!(
        [0, 1000, 1100].map(|at| midway.piece_end(at)),
        [999, 1099, 1249]
    );
    assert!(midway.nodes().eq([1, 2, 3]));
    assert_eq!(midway.offers(Key::at(1000)).next(), Some(3));

    // Returning to the old placement moves back only what had moved.
    let (old, _) = midway.clone().into_parts();
    let back = Move {
        from: 3,
        to: 1,
        ..first
    };
    assert!(Plan::new(&midway, &old).moves().eq([back]));
}

#[test]
fn nothing_to_move_is_done_at_once() {
    let (old, _) = Migration::<_, _, 1>::new(plan(), pace())
        .stop()
        .into_parts();
    let mut migration = Migration::<_, _, 1>::new(Plan::new(&old, &old), pace());
    assert!(migration.progress().is_done());
    assert_eq!(migration.poll_timeout(), None);
    assert_eq!(migration.poll_piece(seconds(0)), None);
}

const SEEDS: u64 = 400;

fn run<const K: usize>(seed: u64, routers: usize, fault: Fault) -> Result<Coverage, String> {
    let mut cluster = Cluster::<K>::new(seed, routers, fault);
    cluster.run(3_000)?;
    cluster.settle()?;
    Ok(cluster.seen)
}

/// Runs the simulation with `K` copies of each key.
fn no_acknowledged_write_is_lost<const K: usize>() {
    let mut all = Coverage::default();
    for seed in harness::soak::seeds(0..SEEDS) {
        let seen = run::<K>(seed, 1 + seed as usize % 3, Fault::Nothing)
            .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        all.reads_of_two += seen.reads_of_two;
        all.migrations += seen.migrations;
        all.failures += seen.failures;
        all.restarts += seen.restarts;
        all.stops += seen.stops;
    }
    println!("{all:?}");
    let Coverage {
        reads_of_two,
        migrations,
        failures,
        restarts,
        stops,
    } = all;
    let least = reads_of_two
        .min(migrations)
        .min(failures)
        .min(restarts)
        .min(stops);
    assert!(u64::from(least) > SEEDS, "{all:?}");
}

#[slow]
#[test]
fn no_acknowledged_write_is_lost_while_data_moves() {
    no_acknowledged_write_is_lost::<1>();
}

#[slow]
#[test]
fn one_router_alone_may_read_from_the_old_owner() {
    for seed in 0..SEEDS {
        run::<1>(seed, 1, Fault::ReadOldOnly)
            .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}

#[test]
fn every_rule_of_the_guarantee_is_needed() {
    for fault in [
        Fault::WriteOldOnly,
        Fault::ReadOldOnly,
        Fault::ReadNewThenOld,
        Fault::CopyOverNewer,
        Fault::CopyBeforeAllKnow,
        Fault::DropWhenMoved,
        Fault::ForgetBeforeDropping,
    ] {
        assert_caught::<1>(fault);
    }
}

fn assert_caught<const K: usize>(fault: Fault) {
    let failed = (0..SEEDS).find(|seed| run::<K>(*seed, 3, fault).is_err());
    println!("{fault:?}: seed {failed:?}");
    assert!(failed.is_some(), "{fault:?} was not caught");
}

#[cfg(feature = "serde")]
#[test]
fn progress_can_be_saved() {
    let progress = Progress {
        moved: 5,
        opened: 1 << 32,
    };
    let mut memory = [0; 16];
    let bytes = postcard::to_slice(&progress, &mut memory).unwrap();
    assert_eq!(postcard::from_bytes(bytes), Ok(progress));
}

#[test]
fn new_pace_applies_from_the_next_chunk() {
    let mut migration = Migration::<_, _, 2>::new(plan(), pace());
    assert_eq!(migration.poll_piece(seconds(0)), Some(piece(1000, 1099)));
    migration.set_pace(Pace {
        rate: NonZeroU64::new(3).unwrap(),
        positions_max: NonZeroU32::new(5).unwrap(),
        ..pace()
    });
    assert_eq!(migration.poll_piece(seconds(0)), Some(piece(1100, 1104)));
    migration.handle_moved(seconds(0), piece(1000, 1099), 0);
    migration.handle_moved(seconds(0), piece(1100, 1104), 7);
    assert_eq!(
        migration.poll_timeout(),
        Some(Duration::from_micros(2_333_334))
    );
    assert!(!migration.progress().is_done());
}

#[test]
fn both_ends_of_an_open_chunk_have_two_owners() {
    let progress = Progress {
        moved: 1100,
        opened: 1200,
    };
    for (position, nodes) in [
        (1099, &[3][..]),
        (1100, &[1, 3]),
        (1199, &[1, 3]),
        (1200, &[1]),
    ] {
        let key = Key::at(position);
        assert_eq!(
            progress.route(&plan(), key).nodes().collect::<Vec<_>>(),
            nodes
        );
        assert_eq!(piece(1100, 1199).positions.contains(key), nodes.len() == 2);
    }
}

#[test]
fn stopped_migration_offers_the_nodes_of_both_placements() {
    let progress = Progress {
        moved: 1100,
        opened: 1100,
    };
    let midway = Migration::<_, _, 2>::restore(plan(), pace(), progress).stop();
    crate::placement::assert_consistent(&midway, &[1, 2, 3]);
}
