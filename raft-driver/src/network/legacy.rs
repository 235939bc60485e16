//! The TCP handshake of release 2, for a rolling upgrade. The transport of `node-io` accepts it
//! until all members have used the current handshake.
//!
//! The dialer sends its id (8 bytes, little endian) and its address (a length of 4 bytes, and the
//! text). There is no answer. Over UDP that release has no handshake.

use std::string::String;
use std::vec::Vec;

use node_io::peer::{Greeting, Legacy, Parsed, push_frame};
use quorum::NodeId;

use crate::book::{ADDRESS_BYTES_MAX, is_address};
use crate::data::PROGRAM;

/// The handshake of release 2.
#[derive(Debug)]
pub(super) struct Released;

impl Legacy for Released {
    fn hello(&self, own: &Greeting) -> Vec<u8> {
        let mut hello = Vec::from(own.node().value().to_le_bytes());
        push_frame(&mut hello, &[own.address.as_bytes()]);
        hello
    }

    fn read_hello(&self, bytes: &[u8]) -> Parsed<Greeting> {
        // The fixed part is the id, and the four bytes of the address's length.
        let Some((&[node @ .., a, b, c, d], rest)) = bytes.split_first_chunk::<12>() else {
            return Parsed::Incomplete;
        };
        let len = usize::try_from(u32::from_le_bytes([a, b, c, d])).ok();
        let Some(len) = len.filter(|len| *len <= ADDRESS_BYTES_MAX) else {
            return Parsed::Invalid;
        };

        match rest.get(..len).map(str::from_utf8) {
            None => Parsed::Incomplete,
            Some(Ok(address)) if is_address(address) => {
                let node = NodeId::new(u64::from_le_bytes(node));
                // This handshake names no cluster, and no incarnation.
                let mut hello = Greeting::new(PROGRAM, None, node, 0);
                hello.address = address.into();
                let consumed = bytes.len() - rest.len() + len;
                Parsed::Done(hello, consumed)
            }
            Some(_) => Parsed::Invalid,
        }
    }

    fn answer(&self, _own: Result<&Greeting, &str>) -> Vec<u8> {
        Vec::new()
    }

    fn read_answer(&self, own: &Greeting, _bytes: &[u8]) -> Parsed<Result<Greeting, String>> {
        // No answer is sent, so the peer is assumed to be the node that was dialled.
        let answer = |node| Parsed::Done(Ok(Greeting::new(PROGRAM, None, node, 0)), 0);
        own.to.map_or(Parsed::Invalid, answer)
    }
}
