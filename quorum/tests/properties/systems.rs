//! Checks every constructor against the definition in its paper, with explicitly listed quorums.

mod change;
mod counting;
mod nested;
#[cfg(feature = "serde")]
mod serde;
