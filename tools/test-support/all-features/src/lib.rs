//! Makes a plain `cargo test` at the root test every feature of every library.
//!
//! Cargo builds each crate with the union of the features that the selected members ask for. This
//! member asks for all of them except `defmt`, which links only with a firmware's logger. It asks
//! through dev-dependencies, so `cargo build` and `cargo run` are not affected.
//!
//! Its own tests are those that span all libraries: the fixtures of their serde forms.
