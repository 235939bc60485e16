//! Places on the earth, as members of a sorted set whose scores are geohashes, as in Redis.
//!
//! A score interleaves 26 bits of a column and of a row, so each square of the grid is a range of
//! scores. Computing it takes only operations that IEEE 754 rounds exactly, so replicas agree.
//! Trigonometry may differ between platforms, and only reads use it. It cannot make replicas
//! diverge, because a script runs at the leader alone and the log gets its writes.

mod command;

use core::f64::consts::FRAC_PI_2;
use core::ops::RangeInclusive;
use std::collections::BTreeSet;

use resp::Protocol;
use resp::decode::Args;
use resp::encode::Encoder;

use super::members::Pair;
use super::operation::Rule;
use super::size::Size;
use super::{Score, SortedSet, changes, cost};
use crate::base::budget::ITEM;
use crate::state::operation::{DecodeError, Layout, Strings, layout};
use crate::state::store::{Estimate, Outcome, Store, total_len};
pub(crate) use command::COMMANDS;

const BITS: u32 = 26;
const SIDE: i64 = 1 << BITS;
/// The greatest longitude and latitude, those of the Web Mercator projection.
const LIMITS: Point = [180.0, 85.051_128_78];
/// The radius of the earth in meters, as Redis has it.
const RADIUS: f64 = 6_372_797.560_856;
/// A search covers its area with at most so many squares.
const SQUARES_MAX: i64 = 16;

/// Longitude and latitude in degrees.
type Point = [f64; 2];

/// `GEOADD`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Places<'a> {
    /// Longitude, latitude and member of each, as the client wrote them.
    triples: Strings<'a>,
    rule: Rule,
    counts_changes: bool,
}

layout!(struct Places<'a> { triples, rule, counts_changes });

/// A question about places.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GeoRead<'a> {
    Positions(Args<'a>),
    Hashes(Args<'a>),
    /// Two members, and the meters of the unit.
    Distance([&'a [u8]; 2], Score),
    /// The key and the options of `GEOSEARCH`.
    Search(Args<'a>),
}

#[derive(Default)]
struct Search<'a> {
    member: Option<&'a [u8]>,
    center: Option<Point>,
    /// The meters from the center to the east and to the north.
    reach: Option<[f64; 2]>,
    is_box: bool,
    unit: f64,
    is_descending: Option<bool>,
    count: Option<usize>,
    takes_any: bool,
    /// `WITHDIST`, `WITHHASH`, `WITHCOORD`.
    shown: [bool; 3],
}

impl<'a> Places<'a> {
    /// These numbers are part of the log's format.
    pub(crate) fn estimate(self, estimate: &mut Estimate<'a>, key: &'a [u8]) {
        let (len, bytes) = (self.triples.len() / 3, total_len(self.triples));
        cost::insert(estimate, key, Size { len, bytes });
        estimate.note(key, |added| added.mixes_scores = true);
    }

    pub(crate) fn apply(self, store: &mut Store, key: &[u8]) -> Outcome {
        let words = Vec::from_iter(self.triples.iter());
        let pairs = words.as_chunks().0.iter().filter_map(|&[x, y, member]| {
            let bits = geohash(command::point(x, y).ok()?, LIMITS);
            Some((Score::new(bits as f64)?, member))
        });
        changes::add(store, key, pairs, self.rule, self.counts_changes)
    }
}

/// The column or row of a coordinate.
fn line(degrees: f64, limit: f64) -> i64 {
    ((degrees + limit) / (2.0 * limit) * SIDE as f64).floor() as i64
}

fn interleave(column: i64, row: i64) -> i64 {
    let spread = |line: i64| (0..=BITS).fold(0, |all, bit| all | ((line & (1 << bit)) << bit));
    (spread(column) << 1) | spread(row)
}

fn geohash([x, y]: Point, limits: Point) -> i64 {
    interleave(line(x, limits[0]), line(y, limits[1]))
}

/// The center of the square that a score stands for.
fn position(score: Score) -> Point {
    [0, 1].map(|axis| {
        let (bits, limit) = (score.value() as u64 >> (1 - axis), LIMITS[axis]);
        let line = (0..32).fold(0, |all, bit| all | ((bits >> bit) & (1 << bit)));
        let edge = |line: u64| line as f64 / SIDE as f64 * (2.0 * limit) - limit;
        ((edge(line) + edge(line + 1)) / 2.0).min(limit)
    })
}

/// The haversine formula, in meters.
fn distance(from: Point, to: Point) -> f64 {
    let ([x1, y1], [x2, y2]) = (from.map(f64::to_radians), to.map(f64::to_radians));
    let (across, along) = (((x2 - x1) / 2.0).sin(), ((y2 - y1) / 2.0).sin());
    let square = along * along + y1.cos() * y2.cos() * across * across;
    2.0 * RADIUS * square.sqrt().min(1.0).asin()
}

/// Disjoint ranges of scores that cover all within reach of a point.
fn cover([x, y]: Point, [east, north]: [f64; 2]) -> impl Iterator<Item = RangeInclusive<i64>> {
    let height = (north / RADIUS).to_degrees().min(180.0);
    // Meridians are closest at the latitude that is nearest to a pole.
    let narrowest = (y.abs() + height).min(LIMITS[1]).to_radians().cos();
    let sine = (east / (2.0 * RADIUS)).min(FRAC_PI_2).sin() / narrowest;
    let width = 2.0 * sine.min(1.0).asin().to_degrees();
    // One more line on each side makes up for rounding.
    let ends = |at, by, limit| [line(at - by, limit) - 1, line(at + by, limit) + 1];
    let [left, right] = ends(x, width, LIMITS[0]);
    let [low, high] = ends(y, height, LIMITS[1]).map(|row| row.clamp(0, SIDE - 1));
    let squares = |by| ((right >> by) - (left >> by) + 1) * ((high >> by) - (low >> by) + 1);
    let shift = (0..BITS)
        .find(|by| squares(*by) <= SQUARES_MAX)
        .unwrap_or(BITS);
    let mut starts = BTreeSet::new();
    for column in (left >> shift)..=(right >> shift) {
        let (column, rows) = (
            (column << shift).rem_euclid(SIDE),
            (low >> shift)..=(high >> shift),
        );
        starts.extend(rows.map(|row| interleave(column, row << shift)));
    }
    let ranges = starts
        .into_iter()
        .map(move |start| start..=start + (1 << (2 * shift)) - 1);
    // A place exactly on the eastern or northern limit lies in a line beyond the grid.
    ranges.chain([SIDE * SIDE..=3 * SIDE * SIDE])
}

impl Search<'_> {
    fn answer(&self, set: &SortedSet, encoder: &mut Encoder<'_>) {
        let center = self
            .center
            .or_else(|| set.score(self.member?).map(position));
        let Some((center, reach)) = center.zip(self.reach) else {
            return match set.len() {
                0 => encoder.array(0),
                _ => encoder.error("ERR could not decode requested zset member"),
            };
        };
        let rank = |bits: i64| set.partition_point(|(score, _)| score.value() < bits as f64);
        let measure = |pair: Pair<'_>| {
            let (place, meters) = (position(pair.0), |place| distance(center, place));
            let across = || distance([center[0], place[1]], place);
            let is_inside = match self.is_box {
                true => meters([center[0], place[1]]) <= reach[1] && across() <= reach[0],
                false => meters(place) <= reach[0],
            };
            is_inside.then(|| meters(place) / self.unit)
        };
        let count = self.count.unwrap_or(usize::MAX);
        encoder.spend(SQUARES_MAX as usize * cost::SEARCH);
        let mut found: Vec<_> = cover(center, reach)
            .flat_map(|scores| set.range(rank(*scores.start())..rank(scores.end() + 1)))
            .take_while(|_| encoder.spend(ITEM))
            .filter_map(|pair| Some((measure(pair)?, pair)))
            .take(if self.takes_any { count } else { usize::MAX })
            .collect();
        match self.is_descending.or(self.count.map(|_| false)) {
            Some(true) => found.sort_by(|one, other| other.0.total_cmp(&one.0)),
            Some(false) => found.sort_by(|one, other| one.0.total_cmp(&other.0)),
            None => {}
        }
        found.truncate(count);
        encoder.array(found.len());
        let extras = self.shown.iter().filter(|is_shown| **is_shown).count();
        for (length, (score, member)) in found {
            if !encoder.spend(extras * ITEM) {
                return;
            }
            if extras > 0 {
                encoder.array(1 + extras);
            }
            encoder.bulk(member);
            self.shown[0].then(|| show_length(length, encoder));
            self.shown[1].then(|| encoder.integer(score.value() as i64));
            self.shown[2].then(|| show_point(position(score), encoder));
        }
    }
}

impl GeoRead<'_> {
    pub(super) fn answer(self, set: &SortedSet, encoder: &mut Encoder<'_>) {
        let find = |member: &[u8]| set.score(member).map(position);
        match self {
            Self::Positions(members) | Self::Hashes(members) => {
                encoder.array(members.len());
                for member in members.iter() {
                    match (encoder.spend(2 * ITEM).then(|| find(member)), self) {
                        (None, _) => return,
                        (Some(Some(point)), Self::Hashes(_)) => show_hash(point, encoder),
                        (Some(Some(point)), _) => show_point(point, encoder),
                        (Some(None), Self::Hashes(_)) => encoder.null(),
                        (Some(None), _) => encoder.null_array(),
                    }
                }
            }
            Self::Distance([from, to], unit) => match find(from).zip(find(to)) {
                Some((from, to)) => show_length(distance(from, to) / unit.value(), encoder),
                None => encoder.null(),
            },
            Self::Search(args) => match command::options(args) {
                Ok(search) => search.answer(set, encoder),
                Err(error) => encoder.error(&error.to_string()),
            },
        }
    }
}

fn show_length(length: f64, encoder: &mut Encoder<'_>) {
    encoder.bulk(format!("{length:.4}").as_bytes());
}

fn show_point(point: Point, encoder: &mut Encoder<'_>) {
    encoder.array(2);
    for text in point.map(|degrees| format!("{degrees:.17}")) {
        let text = text.trim_end_matches('0').trim_end_matches('.');
        match encoder.protocol() {
            Protocol::Resp2 => encoder.bulk(text.as_bytes()),
            Protocol::Resp3 => encoder.encoded(format!(",{text}\r\n").as_bytes()),
        }
    }
}

/// The standard geohash, whose latitudes reach the poles. As in Redis, its last digit is 0.
fn show_hash(point: Point, encoder: &mut Encoder<'_>) {
    let bits = (geohash(point, [180.0, 90.0]) >> 2) << 5;
    let digit = |place| b"0123456789bcdefghjkmnpqrstuvwxyz"[((bits >> (5 * place)) & 31) as usize];
    encoder.bulk(&Vec::from_iter((0..11_u32).rev().map(digit)));
}
