//! A sans-IO codec for RESP2 and RESP3, the Redis serialization protocol.
//!
//! ```
//! use resp::decode::{Decoder, Limits};
//! use resp::{Protocol, encode::Encoder};
//!
//! let input = b"*2\r\n$4\r\nECHO\r\n$2\r\nhi\r\n";
//! let mut decoder = Decoder::new(Limits::TRUSTED);
//! assert_eq!(decoder.decode(&input[..9]), Ok(None)); // incomplete: call again with more
//! let request = decoder.decode(input).expect("valid").expect("complete");
//! assert_eq!(request.consumed, input.len()); // drop these bytes from your buffer
//!
//! let mut output = Vec::new();
//! Encoder::new(&mut output, Protocol::Resp2).bulk_or_null(request.args.at(1));
//! assert_eq!(output, b"$2\r\nhi\r\n");
//! ```
//!
//! A request is an array of byte strings or, when typed into a terminal, one line of words. A reply
//! is a tagged value. RESP3 adds tags (null, map, boolean, double) that RESP2 spells with its own.
//! A connection starts in RESP2 and switches with `HELLO 3`.
//!
//! # Main types
//!
//! - A server reads requests with [`decode::Decoder`], within [`decode::Limits`], and writes
//!   replies with [`encode::Encoder`] in the connection's [`Protocol`].
//! - A client writes requests with [`encode::request`] and reads replies with [`reply::parse`].
//!
//! # Limits
//!
//! The crate needs `std` and has no features. Sockets, commands and authentication are the server's
//! job. HTTP parses as inline requests, so a server must close the connection when
//! [`decode::Request::is_http`] is true. The reply parser limits nesting but not size, and does not
//! support RESP3 attributes or streamed types.

#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]

mod args;
pub mod decode;
pub mod encode;
pub mod reply;

/// The version of RESP a connection speaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// What every client speaks first.
    #[default]
    Resp2,
    /// What a client gets after `HELLO 3`.
    Resp3,
}

impl Protocol {
    /// The number `HELLO` uses for this version.
    pub const fn number(self) -> i64 {
        match self {
            Self::Resp2 => 2,
            Self::Resp3 => 3,
        }
    }
}

/// The README's examples are tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
