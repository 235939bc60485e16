//! Checks the crate against naive reference models.

#[macro_use]
extern crate test_tiers;

mod agreement;
mod analysis;
mod errors;
mod example;
mod expression;
mod extremes;
mod intersection;
mod joint;
mod majority;
mod model;
#[cfg(feature = "serde")]
mod serde;
#[cfg(feature = "serde")]
mod serde_checks;
mod set;
mod system;
mod systems;
mod table;
