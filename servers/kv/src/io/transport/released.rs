//! The handshake of kv's earlier releases, from before it used `node-io`, for a rolling upgrade.
//!
//! `node-io` calls [`LegacyHandshake`] through its `Legacy` trait when a peer has only this
//! handshake. Numbers are little-endian.
//!
//! ```text
//! hello:  "kv-peer\n" | 1 | length u16 | group u64 | from u64 | incarnation u32 | to u64
//!         | length u8, peer address | length u8, client address
//! answer: 0 | length u8 | version of operations u8 | the dialer's latest start number known there u64
//!         | version of frames u8
//!     or: 1 | length u8, the reason for the refusal
//! ```
//!
//! The first release accepts with a length of 0, and skips the bytes that later ones send there. It
//! does not check the client address, so later releases append up to two words to it: the dialer's
//! start number in hexadecimal, and `moved`. A dialer that is told a start number confirms it with
//! an empty frame. A *start number* is a random number that a node draws at each start. It lets
//! peers detect a node that runs on an old copy of its directory.

use std::sync::Mutex;

use node_io::ClusterId;
use node_io::peer::{Greeting, Legacy, Parsed, Sighting};
use quorum::NodeId;

use super::handshake::{Hello, Welcome, push_text, take, take_text};
use crate::base::PROGRAM;
use crate::base::lock;

/// The magic bytes and the version.
const PREFIX: &[u8] = b"kv-peer\n\x01";
const BODY_BYTES_MAX: usize = 1024;
/// The first byte of an answer is `ACCEPT` or `REFUSE`.
const ACCEPT: u8 = 0;
const REFUSE: u8 = 1;
/// A length prefix of zero, with which a dialer confirms a start number.
const EMPTY_FRAME: [u8; 4] = [0; 4];

/// Translates between the old handshake and the greetings of `node-io`.
#[derive(Debug, Default)]
pub struct LegacyHandshake {
    /// The address given to `presume_met_at`.
    presumed: Mutex<Option<String>>,
}

impl LegacyHandshake {
    /// Sets the address at which dialers with the old handshake are presumed to have met this node,
    /// since their hello does not say. While an address is set, this node stops if a member of
    /// another group dials it, because it may have replaced a wiped member of that group. So set
    /// one only while the node is not serving yet.
    pub fn presume_met_at(&self, address: Option<&str>) {
        *lock(&self.presumed) = address.map(str::to_owned);
    }

    /// Decodes the body of a hello, which follows its length.
    fn decode(&self, mut body: &[u8]) -> Option<Greeting> {
        let rest = &mut body;
        let group = ClusterId::new(u64::from_le_bytes(take(rest)?));
        let node = NodeId::new(u64::from_le_bytes(take(rest)?));
        let incarnation = u32::from_le_bytes(take(rest)?);
        let mut hello = Greeting::new(PROGRAM, Some(group), node, incarnation.into());
        hello.to = Some(NodeId::new(u64::from_le_bytes(take(rest)?)));
        hello.address = take_text(rest)?.to_owned();

        // The client address may be followed by the start number and `moved`. A start number of 0
        // means none.
        let mut words = take_text(rest)?.split(' ');
        let client = words.next()?;
        let start = u64::from_str_radix(words.next().unwrap_or("0"), 16).ok()?;
        hello.start = (start != 0).then_some(start);
        hello.application = Hello::encode(client, words.any(|word| word == "moved"));

        hello.remembers = lock(&self.presumed).clone().map(|address| {
            // A `Sighting` is the dialer's record of this node. kv's incarnations have 32 bits, so
            // `u64::MAX` cannot match this node's, and cannot be mistaken for a rollback.
            let mut sighting = Sighting::new(u64::MAX, 0);
            sighting.address = address;
            sighting
        });
        rest.is_empty().then_some(hello)
    }
}

impl Legacy for LegacyHandshake {
    fn hello(&self, own: &Greeting) -> Vec<u8> {
        // A node of kv always knows its group, and which node it dials.
        let (Some(group), Some(to), Some(hello)) =
            (own.identity.cluster, own.to, Hello::decode(own))
        else {
            return Vec::new();
        };

        let mut body = Vec::new();
        body.extend(group.value().to_le_bytes());
        body.extend(hello.from.node.value().to_le_bytes());
        body.extend(hello.from.incarnation.value().to_le_bytes());
        body.extend(to.value().to_le_bytes());
        push_text(&mut body, &hello.peer);
        let client = match (own.start.unwrap_or(0), hello.is_moved) {
            (0, false) => hello.client,
            (start, false) => format!("{} {start:x}", hello.client),
            (start, true) => format!("{} {start:x} moved", hello.client),
        };
        push_text(&mut body, &client);
        let len = u16::try_from(body.len()).unwrap_or(u16::MAX);
        [PREFIX, &len.to_le_bytes(), &body].concat()
    }

    fn read_hello(&self, bytes: &[u8]) -> Parsed<Greeting> {
        let Some(mut rest) = bytes.strip_prefix(PREFIX) else {
            return if PREFIX.starts_with(bytes) {
                Parsed::Incomplete
            } else {
                Parsed::Invalid
            };
        };
        let body = match take(&mut rest).map(|len| usize::from(u16::from_le_bytes(len))) {
            Some(len) if len > BODY_BYTES_MAX => return Parsed::Invalid,
            len => len.and_then(|len| rest.split_off(..len)),
        };
        match body.map(|body| self.decode(body)) {
            None => Parsed::Incomplete,
            Some(None) => Parsed::Invalid,
            Some(Some(hello)) => Parsed::Done(hello, bytes.len() - rest.len()),
        }
    }

    fn answer(&self, own: Result<&Greeting, &str>) -> Vec<u8> {
        match own {
            Ok(own) => {
                let [reads, frames, _] = Welcome::decode(&own.application).encode();
                let known_start = own.remembers.as_ref().map_or(0, |seen| seen.start);
                // The length is 10: two versions of one byte, and a start number of eight.
                [
                    &[ACCEPT, 10, reads][..],
                    &known_start.to_le_bytes(),
                    &[frames],
                ]
                .concat()
            }
            Err(reason) => {
                let mut bytes = vec![REFUSE];
                push_text(&mut bytes, reason);
                bytes
            }
        }
    }

    fn read_answer(&self, own: &Greeting, bytes: &[u8]) -> Parsed<Result<Greeting, String>> {
        let (verdict, body) = match bytes {
            [] | [ACCEPT | REFUSE] => return Parsed::Incomplete,
            [verdict @ (ACCEPT | REFUSE), len, rest @ ..] => match rest.get(..usize::from(*len)) {
                Some(body) => (*verdict, body),
                None => return Parsed::Incomplete,
            },
            _ => return Parsed::Invalid,
        };
        // The verdict and the length byte precede the body.
        let len = 2 + body.len();
        if verdict == REFUSE {
            return Parsed::Done(Err(String::from_utf8_lossy(body).into_owned()), len);
        }
        let Some(to) = own.to else {
            return Parsed::Invalid;
        };

        // The answer names no group or node, but the peer would have refused a hello that was meant
        // for another node.
        let mut answer = Greeting::new(PROGRAM, own.identity.cluster, to, 0);

        // The two versions are the bytes before and after the start number. Earlier releases send
        // only the first, or neither.
        let versions = body.first().into_iter().chain(body.get(9));
        answer.application = versions.copied().collect();
        let known_start = body.get(1..).and_then(|mut rest| take(&mut rest));
        let known_start = known_start
            .map(u64::from_le_bytes)
            .filter(|known_start| *known_start != 0);
        answer.remembers = known_start.map(|start| Sighting::new(own.identity.incarnation, start));
        Parsed::Done(Ok(answer), len)
    }

    fn confirmation(&self, answer: &Greeting) -> Vec<u8> {
        // Only a release that sends both versions knows start numbers.
        if answer.application.len() >= 2 {
            EMPTY_FRAME.to_vec()
        } else {
            Vec::new()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::version::Version;

    /// The start of a hello's body: group 7, from node 1, incarnation 9, to node 2, peer address
    /// `a:1`.
    const HEAD: &[u8] = b"\x07\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x09\0\0\0\x02\0\0\0\0\0\0\0\x03a:1";

    fn greeting(start: Option<u64>, is_moved: bool) -> Greeting {
        let mut hello = Greeting::new("kv", Some(ClusterId::new(7)), NodeId::new(1), 9);
        hello.to = Some(NodeId::new(2));
        hello.start = start;
        hello.address = "a:1".into();
        hello.application = Hello::encode("a:2", is_moved);
        hello
    }

    #[test]
    fn the_hellos_of_both_releases_are_written_and_read_and_nothing_else_is() {
        let released = LegacyHandshake::default();
        for (hello, len, tail) in [
            (greeting(None, false), b"\x24\0", &b"\x03a:2"[..]),
            (greeting(Some(0xab), true), b"\x2d\0", b"\x0ca:2 ab moved"),
        ] {
            let bytes = [b"kv-peer\n\x01", &len[..], HEAD, tail].concat();
            assert_eq!(released.hello(&hello), bytes);
            let followed = [&bytes[..], &EMPTY_FRAME].concat();
            let expected = Parsed::Done(hello, bytes.len());
            assert_eq!(released.read_hello(&followed), expected);
            for end in 0..bytes.len() {
                assert_eq!(released.read_hello(&bytes[..end]), Parsed::Incomplete);
            }
        }
        for bytes in [
            &b"GET / HTTP/1.1\r\n\r\n"[..],
            b"kv-peer\n\x02",
            b"kv-peer\n\x01\xff\xff",
            b"kv-peer\n\x01\x01\0x",
        ] {
            assert_eq!(released.read_hello(bytes), Parsed::Invalid);
        }
    }

    #[test]
    fn an_answer_names_versions_and_a_start_number_and_the_first_release_says_nothing() {
        let released = LegacyHandshake::default();
        let own = greeting(Some(5), false);
        let read = |bytes: &[u8]| {
            for end in 0..bytes.len() {
                let read = released.read_answer(&own, &bytes[..end]);
                assert_eq!(read, Parsed::Incomplete);
            }
            let Parsed::Done(answer, len) = released.read_answer(&own, bytes) else {
                panic!("{bytes:?} is no answer");
            };
            assert_eq!(len, bytes.len());
            answer.map(|answer| {
                let Welcome { reads, frames, .. } = Welcome::decode(&answer.application);
                let confirmation = released.confirmation(&answer);
                (reads, frames, answer.remembers, confirmation.len())
            })
        };
        assert_eq!(read(&[0, 0]), Ok((Version::FIRST, 1, None, 0)));
        assert_eq!(read(&[0, 1, 2]), Ok((Version::SECOND, 1, None, 0)));
        let unmet = [0, 10, 3, 0, 0, 0, 0, 0, 0, 0, 0, 2];
        assert_eq!(read(&unmet), Ok((Version::THIRD, 2, None, 4)));
        let met = [0, 10, 3, 5, 0, 0, 0, 0, 0, 0, 0, 2];
        let seen = Sighting::new(9, 5);
        assert_eq!(read(&met), Ok((Version::THIRD, 2, Some(seen.clone()), 4)));
        assert_eq!(read(&released.answer(Err("no"))), Err("no".to_owned()));
        assert_eq!(released.read_answer(&own, b"HTTP"), Parsed::Invalid);

        let mut answer = greeting(None, false);
        answer.application = vec![3, 2];
        answer.remembers = Some(seen);
        assert_eq!(released.answer(Ok(&answer)), met);
    }
}
