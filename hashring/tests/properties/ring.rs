//! `Ring` against a model, and its table with adversarial points.

#[path = "../../src/ring/census.rs"]
mod census;
mod points;
mod rings;
#[path = "../../src/ring/sort.rs"]
mod sort;
/// The table is private, and the worst-case points cannot be reached through a ring.
#[allow(dead_code, reason = "only the rings read the census")]
#[path = "../../src/ring/table.rs"]
mod table;

use hashring::Refused;
use hashring::ring::Point;
