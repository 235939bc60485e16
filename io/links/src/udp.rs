//! Links over UDP, for microcontrollers and for nodes with an operating system.
//!
//! Both send one message in each datagram, after the ids of its sender and receiver. The source
//! address is ignored, so only a sealed link on top can authenticate the sender.

#[cfg(feature = "embassy-net")]
pub mod embassy;
#[cfg(feature = "tokio")]
pub mod host;

/// The longest datagram that Ethernet carries without IP fragmentation.
pub const DATAGRAM_BYTES_MAX: usize = 1472;
