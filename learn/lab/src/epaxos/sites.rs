//! Five AWS regions, and the round-trip times between them.
//!
//! The times are the mean pings that the authors of fantoch measured on 13 February 2021, rounded
//! to 0.1 ms: <https://github.com/vitorenesduarte/fantoch>, folder `latency_aws/2021_02_13`.

use clap::ValueEnum;

pub(crate) const SITES: usize = 5;

/// Where a member and its clients are.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Site {
    /// ca-central-1
    Canada,
    /// eu-west-1
    Ireland,
    /// us-west-1
    California,
    /// sa-east-1
    Brazil,
    /// ap-southeast-1
    Singapore,
}

/// Microseconds, in the order of [`Site`].
pub(crate) const ROUND_TRIPS: [[u64; SITES]; SITES] = [
    [0, 72_200, 78_600, 124_300, 206_000],
    [72_200, 0, 135_900, 180_600, 175_700],
    [78_600, 135_900, 0, 173_200, 173_000],
    [124_300, 180_600, 173_200, 0, 321_100],
    [206_000, 175_700, 173_000, 321_100, 0],
];

/// Microseconds from one site to another: half of the round trip.
pub(super) const fn one_way(from: usize, to: usize) -> u64 {
    ROUND_TRIPS[from][to] / 2
}

/// The round trip in which a site hears from a majority, itself included.
pub(super) fn majority_round_trip(site: usize) -> u64 {
    let mut times = ROUND_TRIPS[site];
    times.sort_unstable();
    times[SITES / 2]
}
