//! Parses the geospatial commands: `GEOADD` into a write for the log, and the others into a
//! `GeoRead`. A *place* is a named location, stored as a member of a sorted set.
//!
//! Each row of `COMMANDS` gives a command's name, arity, category, access, key positions, options,
//! parser and summary. The arity includes the name, and a negative one is a minimum. The command
//! table checks it, and then calls the parser with the arguments after the name (`Words`).

use resp::decode::Args;

use super::{GeoRead, LIMITS, Places, Point, Search};
use crate::state::answer::limited;
use crate::state::command::table::{Specification, commands};
use crate::state::command::{CommandError, Parsed, Words, is, untimed};
use crate::state::operation::Change;
use crate::state::types::Registered;
use crate::state::types::zset::command::{Checked, flags, float, refuse_if};
use crate::state::types::zset::operation::Rule;
use crate::state::types::zset::{Score, SortedSet, SortedSetRead};

pub(crate) const COMMANDS: &[Specification] = commands! {
    "geoadd" -5 Geo Write First "NX XX CH" add, "Adds places to a sorted set.";
    "geopos" -2 Geo ReadOnly First "" positions, "Returns the coordinates of places.";
    "geohash" -2 Geo ReadOnly First "" hashes, "Returns the geohashes of places.";
    "geodist" -4 Geo ReadOnly First "M KM FT MI" distance, "Returns the distance between two places.";
    "geosearch" -7 Geo ReadOnly First "FROMMEMBER FROMLONLAT BYRADIUS BYBOX ASC DESC COUNT ANY WITHCOORD WITHDIST WITHHASH"
        search, "Returns the places in a circle or a box.";
};

/// Builds the parsed command for a read.
fn read<'a>(key: &'a [u8], read: GeoRead<'a>) -> Parsed<'a> {
    SortedSet::read(key, SortedSetRead::Geo(read))
}

/// Parses a longitude and a latitude. Replicas parse them again from the log, so the set of inputs
/// that this accepts is part of the log's format.
pub(super) fn point(x: &[u8], y: &[u8]) -> Checked<Point> {
    let [x, y] = [float(x)?, float(y)?].map(Score::value);
    let error = "invalid longitude,latitude pair: the limits are 180 and 85.05112878 degrees";
    refuse_if(x.abs() > LIMITS[0] || y.abs() > LIMITS[1], error).map(|()| [x, y])
}

/// Parses the name of a unit, and returns its length in meters.
fn unit(word: &[u8]) -> Checked<Score> {
    let units = [("M", 1.0), ("KM", 1000.0), ("FT", 0.3048), ("MI", 1609.34)];
    let found = units.iter().find(|(name, _)| is(word, name));
    let error = CommandError::Other("unsupported unit provided. please use M, KM, FT, MI");
    found
        .and_then(|(_, meters)| Score::new(*meters))
        .ok_or(error)
}

/// `GEOADD key [NX|XX] [CH] longitude latitude member...`.
fn add(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let [nx, xx, counts_changes] = flags(&mut words, ["NX", "XX", "CH"]);
    let triples = words.rest();
    if triples.is_empty() || !triples.len().is_multiple_of(3) || (nx && xx) {
        return Err(CommandError::Syntax);
    }

    // The log stores the coordinates as text, so they are only validated here.
    while let Some(x) = words.next() {
        point(x, words.word()?)?;
        // Skip the member.
        words.next();
    }

    let rule = Rule {
        may_add: !xx,
        may_raise: !nx,
        may_lower: !nx,
    };
    let places = Places {
        triples: triples.into(),
        rule,
        counts_changes,
    };
    untimed(Change::Places(key, places))
}

/// `GEODIST key member member [unit]`.
fn distance(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let members = words.array()?;
    let name = words.next().unwrap_or(b"M");
    words.end()?;
    read(key, GeoRead::Distance(members, unit(name)?))
}

/// `GEOSEARCH`.
fn search(mut words: Words<'_>) -> Parsed<'_> {
    let args = words.rest();
    // Reject bad options now. They are parsed again when the read is answered.
    options(args)?;
    read(words.word()?, GeoRead::Search(args))
}

/// Parses the options of `GEOSEARCH`. `args` begins with the key, which is skipped.
pub(super) fn options(args: Args<'_>) -> Checked<Search<'_>> {
    let mut words = Words::after_name(args);
    let mut search = Search::default();
    while let Some(option) = words.option() {
        match option.as_slice() {
            b"FROMMEMBER" if search.center.is_none() => search.member = Some(words.word()?),
            b"FROMLONLAT" if search.member.is_none() => {
                search.center = Some(point(words.word()?, words.word()?)?);
            }
            shape @ (b"BYRADIUS" | b"BYBOX") if search.reach.is_none() => {
                search.is_box = shape == b"BYBOX";
                let first = float(words.word()?)?.value();
                // A box is given by its full width and height, but the reach is from its center.
                let (reach, error) = if search.is_box {
                    let height = float(words.word()?)?.value();
                    (
                        [first / 2.0, height / 2.0],
                        "height or width cannot be negative",
                    )
                } else {
                    ([first; 2], "radius cannot be negative")
                };
                refuse_if(reach[0] < 0.0 || reach[1] < 0.0, error)?;
                search.unit = unit(words.word()?)?.value();
                search.reach = Some(reach.map(|length| length * search.unit));
            }
            order @ (b"ASC" | b"DESC") => search.is_descending = Some(order == b"DESC"),
            b"COUNT" => {
                search.count = Some(limited(words.at_least(1, "COUNT must be > 0")?, usize::MAX));
            }
            b"ANY" => search.takes_any = true,
            b"WITHDIST" => search.shown[0] = true,
            b"WITHHASH" => search.shown[1] = true,
            b"WITHCOORD" => search.shown[2] = true,
            _ => return Err(CommandError::Syntax),
        }
    }

    let error = "exactly one of FROMMEMBER or FROMLONLAT can be specified for GEOSEARCH";
    refuse_if(search.member.is_none() && search.center.is_none(), error)?;
    let error = "exactly one of BYRADIUS and BYBOX can be specified for GEOSEARCH";
    refuse_if(search.reach.is_none(), error)?;
    let error = "the ANY argument requires COUNT argument";
    refuse_if(search.takes_any && search.count.is_none(), error).map(|()| search)
}

fn positions(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let members = words.rest();
    read(key, GeoRead::Positions(members))
}

fn hashes(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let members = words.rest();
    read(key, GeoRead::Hashes(members))
}
