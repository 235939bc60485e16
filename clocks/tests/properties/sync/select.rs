//! The interval algorithms against brute force, and selection against adversarial falsetickers.

use clocks::sync::select::{
    Agreement, Interval, NoAgreement, Source, Standing, enclose, intersection, marzullo, select,
};
use clocks::{Duration, Estimate, Instant, Offset};
use proptest::prelude::*;

fn between(earliest: i64, latest: i64) -> Interval {
    Interval {
        earliest: Offset::from_micros(earliest),
        latest: Offset::from_micros(latest),
    }
}

fn time_source(offset: i64, error: u64, jitter: u64) -> Source {
    Source {
        estimate: Estimate {
            at: Instant::from_micros(7),
            offset: Offset::from_micros(offset),
            error: Duration::from_micros(error),
        },
        jitter: Duration::from_micros(jitter),
    }
}

/// The intersection and the size of every non-empty subset of sources that overlaps.
fn overlaps(sources: &[Interval]) -> Vec<Agreement> {
    let sets = 1..1usize << sources.len();
    sets.filter_map(|set| {
        let members = (0..sources.len()).filter(|index| set >> index & 1 == 1);
        let members: Vec<_> = members.map(|index| sources[index]).collect();
        let interval = Interval {
            earliest: members.iter().map(|source| source.earliest).max()?,
            latest: members.iter().map(|source| source.latest).min()?,
        };
        let is_one = interval.earliest <= interval.latest;
        is_one.then_some(Agreement {
            interval,
            sources: members.len(),
        })
    })
    .collect()
}

/// Small even endpoints, so that midpoints are integers and ends often coincide. Some intervals are
/// inverted.
fn intervals() -> impl Strategy<Value = Vec<Interval>> {
    let interval =
        (0..12i64, -1..8i64).prop_map(|(start, width)| between(start * 2, (start + width) * 2));
    prop::collection::vec(interval, 0..7)
}

/// The specification's algorithm, which scans the sorted endpoints and midpoints up and then down.
fn reference_intersection(sources: &[Interval]) -> Option<Interval> {
    // At equal offsets, starts sort before midpoints, and midpoints before ends.
    let mut edges: Vec<(i64, i32)> = Vec::new();
    for source in sources {
        edges.push((source.earliest.as_micros(), -1));
        edges.push((source.middle().as_micros(), 0));
        edges.push((source.latest.as_micros(), 1));
    }
    edges.sort_unstable();
    let count = sources.len() as i32;
    for liars in (0..count).take_while(|liars| 2 * liars < count) {
        let mut middles = 0;
        let mut walk = |edges: &mut dyn Iterator<Item = &(i64, i32)>, direction: i32| {
            let mut chimes = 0;
            for (offset, edge) in edges {
                chimes += edge * direction;
                if chimes >= count - liars {
                    return Some(*offset);
                }
                middles += i32::from(*edge == 0);
            }
            None
        };
        let earliest = walk(&mut edges.iter(), -1);
        let latest = walk(&mut edges.iter().rev(), 1);
        if let (Some(earliest), Some(latest)) = (earliest, latest)
            && earliest <= latest
            && middles <= liars
        {
            return Some(between(earliest, latest));
        }
    }
    None
}

proptest! {
    #[test]
    fn marzullo_is_the_smallest_overlap_of_the_largest_set(sources in intervals()) {
        let rank = |agreement: &Agreement| {
            let Agreement { interval, sources } = agreement;
            (std::cmp::Reverse(*sources), interval.width(), interval.earliest)
        };
        prop_assert_eq!(marzullo(&sources), overlaps(&sources).into_iter().min_by_key(rank));
    }

    #[test]
    fn enclosure_holds_every_overlap_of_the_honest(sources in intervals(), liars in 0..7usize) {
        let honest = sources.len().saturating_sub(liars).max(1);
        let mut overlaps = overlaps(&sources);
        overlaps.retain(|overlap| overlap.sources == honest && liars < sources.len());
        let earliest = overlaps.iter().map(|overlap| overlap.interval.earliest).min();
        let latest = overlaps.iter().map(|overlap| overlap.interval.latest).max();
        let expected = earliest.zip(latest).map(|(earliest, latest)| Interval { earliest, latest });
        prop_assert_eq!(enclose(&sources, liars), expected);
    }

    #[test]
    fn intersection_is_that_of_a_walk_over_sorted_edges(sources in intervals()) {
        // The scan assumes that no interval is inverted.
        let mut sources = sources;
        sources.retain(|source| source.earliest <= source.latest);
        prop_assert_eq!(intersection(&sources), reference_intersection(&sources));
    }

    /// Other implementations assert that both ends were found, which a server can make false.
    #[test]
    fn arbitrary_intervals_do_not_panic(ends in prop::collection::vec(any::<(i64, i64)>(), 0..6), liars: usize) {
        let sources: Vec<_> = ends.iter().map(|(start, end)| between(*start, *end)).collect();
        let _ = (marzullo(&sources), enclose(&sources, liars), intersection(&sources));
        let mut present = [None; 6];
        for (place, (offset, error)) in present.iter_mut().zip(ends) {
            *place = Some(time_source(offset, error.unsigned_abs(), error.unsigned_abs() >> 40));
        }
        if let Ok(selection) = select(&present, liars) {
            prop_assert_eq!(selection.estimate.at, Instant::from_micros(7));
        }
    }

    /// The true offset is 0. Some sources are silent, and a minority report arbitrary offsets near
    /// it.
    #[test]
    fn estimate_covers_the_true_offset_despite_a_faulty_minority(
        honest in prop::collection::vec((0..100u64, 0..100u64), 3),
        liars in prop::collection::vec((-150..150i64, 0..100u64), 0..3),
        jitter in 0..50u64,
    ) {
        let mut sources = [None; 7];
        let honest = honest.iter().map(|(early, late)| time_source((*late as i64 - *early as i64) / 2, early.midpoint(*late) + 1, jitter));
        let count = liars.len();
        let liars = liars.iter().map(|(offset, error)| time_source(*offset, *error, jitter));
        for (place, source) in sources.iter_mut().skip(1).zip(liars.chain(honest)) {
            *place = Some(source);
        }
        let estimate = select(&sources, count).expect("three agree").estimate;
        prop_assert!(Interval::from(estimate).contains(Offset::from_micros(0)), "{:?}", estimate);
    }
}

#[test]
fn intervals_that_touch_agree() {
    let touching = [between(0, 5), between(5, 9)];
    let agreement = marzullo(&touching).unwrap();
    assert_eq!((agreement.interval, agreement.sources), (between(5, 5), 2));
}

/// The true offset is 0. The third source is wrong, but all three overlap from 1 to 15. Assuming
/// that they are all correct gives an estimate that excludes the true offset.
#[test]
fn overlapping_falseticker_cannot_exclude_the_true_offset() {
    let sources = [
        Some(time_source(8, 10, 1)),
        Some(time_source(8, 10, 1)),
        Some(time_source(8, 7, 1)),
    ];
    let naive = select(&sources, 0).unwrap().estimate;
    assert!(!Interval::from(naive).contains(Offset::from_micros(0)));
    let estimate = select(&sources, 1).unwrap().estimate;
    assert!(Interval::from(estimate).contains(Offset::from_micros(0)));
}

#[test]
fn majority_wins_and_the_falseticker_is_reported() {
    let sources = [
        Some(time_source(0, 10, 1)),
        Some(time_source(1_000_000, 1, 1)),
        None,
        Some(time_source(4, 10, 1)),
    ];
    let selection = select(&sources, 1).unwrap();
    assert_eq!(selection.estimate.offset.as_micros(), 2);
    use Standing::{Liar, Silent, Survivor};
    assert_eq!(selection.standings, [Survivor, Liar, Silent, Survivor]);
}

#[test]
fn without_a_majority_there_is_no_estimate() {
    let two = [Some(time_source(0, 10, 1)), Some(time_source(100, 10, 1))];
    assert_eq!(select(&two, 0), Err(NoAgreement));
    assert_eq!(select(&two, 1), Err(NoAgreement));
    assert_eq!(select(&[None; 3], 0), Err(NoAgreement));
    // A single source proves nothing if one source may be wrong.
    assert_eq!(
        select(&[Some(time_source(0, 1, 1)), None, None], 1),
        Err(NoAgreement)
    );
    assert!(select(&[Some(time_source(0, 1, 1)), None, None], 0).is_ok());
    assert_eq!(select(&[], 0), Err(NoAgreement));
}

/// Correct servers on paths with opposite asymmetry: the overlap contains neither midpoint.
#[test]
fn correct_servers_with_midpoints_outside_the_overlap_are_used() {
    let sources = [Some(time_source(-18, 20, 1)), Some(time_source(18, 20, 1))];
    let estimate = select(&sources, 0).unwrap().estimate;
    assert_eq!(Interval::from(estimate), between(-2, 2));
}

#[test]
fn outliers_are_dropped_while_the_spread_exceeds_the_jitter() {
    let sources = [0, 2, 4, 60, 80].map(|offset| Some(time_source(offset, 100, 1)));
    let selection = select(&sources, 2).unwrap();
    assert_eq!(selection.estimate.offset.as_micros(), 2);
    use Standing::{Outlier, Survivor};
    let expected = [Survivor, Survivor, Survivor, Outlier, Outlier];
    assert_eq!(selection.standings, expected);
    // No source is dropped if the jitter of each exceeds their spread.
    let jumping = sources.map(|source| {
        source.map(|source| Source {
            jitter: Duration::from_micros(99),
            ..source
        })
    });
    let selection = select(&jumping, 2).unwrap();
    assert_eq!(selection.standings, [Survivor; 5]);
    assert_eq!(selection.estimate.offset.as_micros(), 29);
}

#[test]
fn exact_sources_weigh_more() {
    let sources = [Some(time_source(0, 10, 1)), Some(time_source(8, 30, 1))];
    // Just under a quarter of 8, because weights are rounded down.
    assert_eq!(select(&sources, 0).unwrap().estimate.offset.as_micros(), 1);
    let perfect = [Some(time_source(0, 0, 0)), Some(time_source(0, 30, 1))];
    assert_eq!(select(&perfect, 0).unwrap().estimate.error, Duration::ZERO);
}

#[test]
fn middle_does_not_overflow() {
    assert_eq!(between(i64::MIN, i64::MAX).middle().as_micros(), -1);
    assert_eq!(
        between(i64::MAX - 2, i64::MAX).middle().as_micros(),
        i64::MAX - 1
    );
    assert_eq!(between(-5, -2).middle().as_micros(), -4);
}

#[test]
fn source_that_touches_the_possible_offsets_is_no_falseticker() {
    // Two exact sources leave only the offset 0.
    let exact = Some(time_source(0, 0, 1));
    for (offset, standing) in [
        (-11, Standing::Liar),
        (-10, Standing::Outlier),
        (10, Standing::Outlier),
        (11, Standing::Liar),
    ] {
        let selection = select(&[exact, exact, Some(time_source(offset, 10, 1))], 1).unwrap();
        assert_eq!(selection.standings[2], standing, "{offset}");
    }
}

#[test]
fn source_as_far_off_as_the_jitter_survives() {
    for (offset, standing) in [(10, Standing::Survivor), (11, Standing::Outlier)] {
        let sources = [0, 0, 0, offset].map(|offset| Some(time_source(offset, 100, 10)));
        assert_eq!(select(&sources, 1).unwrap().standings[3], standing);
    }
}

#[test]
fn bare_majority_with_midpoints_outside_its_overlap_is_used() {
    let sources = [-18, 18, 500].map(|offset| Some(time_source(offset, 20, 1)));
    assert_eq!(
        Interval::from(select(&sources, 1).unwrap().estimate),
        between(-2, 2)
    );
}

#[test]
fn errors_of_seconds_still_weigh_by_their_inverse() {
    let sources = [
        Some(time_source(0, 1_000_000, 1)),
        Some(time_source(500, 4_000_000, 1)),
    ];
    assert_eq!(
        select(&sources, 0).unwrap().estimate.offset.as_micros(),
        100
    );
}

#[test]
fn width_is_the_distance_between_the_ends() {
    assert_eq!(between(-2, 5).width(), Duration::from_micros(7));
}
