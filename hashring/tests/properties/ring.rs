//! `Ring` against a model, and its table with adversarial points.

#[path = "../../src/ring/order.rs"]
mod order;
mod points;
mod rings;
/// The table is private, and the worst-case points cannot be reached through a ring.
#[path = "../../src/ring/table.rs"]
mod table;

use hashring::Refused;
use hashring::ring::Point;
