//! kv's own part of the handshake of [`node_io::peer`].
//!
//! `node-io` checks the identities of the two nodes, and carries some bytes for the application in
//! its greeting. The dialer sends a [`Hello`] with its client address. The other node answers with
//! a [`Welcome`], which lists the latest versions that it can decode, so that during a rolling
//! upgrade it is sent nothing newer.
//!
//! ```text
//! hello:  has moved u8 | length u8, client address
//! answer: latest version of operations u8 | latest version of frames of raft-core u8
//!         | latest version of kv's own messages u8
//! ```
//!
//! A later release may append fields to both messages. `node-io` refuses a peer whose release is
//! too old.

use node_io::peer::Greeting;
use raft_core::{Identity, Incarnation, wire};

use crate::base::version::Version;

/// The reason to refuse a peer whose part of the handshake cannot be decoded.
pub(crate) const INVALID: &str = "its handshake is not valid for kv";

/// The identity and addresses that a node sends when it dials a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The dialer's id and incarnation.
    pub from: Identity,
    /// The dialer's address for other nodes.
    pub peer: String,
    /// The dialer's address for clients.
    pub client: String,
    /// The dialer's operator has set these addresses, so they replace those that the group knows.
    pub is_moved: bool,
}

impl Hello {
    /// Encodes kv's part of the hello, for a node with this client address.
    pub fn encode(client: &str, is_moved: bool) -> Vec<u8> {
        let mut bytes = vec![is_moved.into()];
        push_text(&mut bytes, client);
        bytes
    }

    /// Decodes a dialer's greeting. Returns `None` if no node of kv would send it.
    pub fn decode(greeting: &Greeting) -> Option<Self> {
        let rest = &mut greeting.application.as_slice();
        let [is_moved] = take(rest)?;
        let client = take_text(rest)?;
        let incarnation = Incarnation::new(greeting.identity.incarnation.try_into().ok()?);

        // Both addresses end up in the log and in replies to clients, where a line break could
        // forge a reply.
        let is_word = |text: &str| !text.contains(|c: char| c.is_whitespace() || c.is_control());
        (is_word(client) && is_word(&greeting.address)).then(|| Self {
            from: Identity::new(greeting.node(), incarnation),
            peer: greeting.address.clone(),
            client: client.to_owned(),
            is_moved: is_moved != 0,
        })
    }
}

/// The versions that a node reports when it accepts a dialer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Welcome {
    /// The latest version of operations (the commands in log entries) that the node reads.
    pub reads: Version,
    /// The latest version of frames of `raft-core` that it reads.
    pub frames: u8,
    /// The latest version of kv's own messages, such as those between Paxos nodes, that it reads.
    pub messages: u8,
}

impl Welcome {
    /// The versions that this release reads.
    pub const OWN: Self = Self {
        reads: Version::LATEST,
        frames: wire::VERSION_MAX,
        messages: 4,
    };

    /// Encodes kv's part of the answer.
    pub fn encode(self) -> [u8; 3] {
        [self.reads.number(), self.frames, self.messages]
    }

    /// Decodes kv's part of an answer. Returns `None` if it is cut short.
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let [reads, frames, messages] = take(&mut bytes)?;
        Some(Self {
            reads: Version::new(reads),
            frames,
            messages,
        })
    }
}

/// Appends a length byte and the text, which is truncated to at most 255 bytes.
fn push_text(out: &mut Vec<u8>, text: &str) {
    let text = &text[..text.floor_char_boundary(u8::MAX.into())];
    out.push(u8::try_from(text.len()).unwrap_or(u8::MAX));
    out.extend_from_slice(text.as_bytes());
}

/// Removes `LEN` bytes from the front of `rest`.
fn take<const LEN: usize>(rest: &mut &[u8]) -> Option<[u8; LEN]> {
    rest.split_off(..LEN)?.try_into().ok()
}

/// Removes a length byte and that many bytes of UTF-8 from the front of `rest`.
fn take_text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let [len] = take(rest)?;
    str::from_utf8(rest.split_off(..usize::from(len))?).ok()
}

#[cfg(test)]
mod tests {
    use quorum::NodeId;

    use super::*;

    const FIXTURE: &[u8] = include_bytes!("../../../tests/specimens/node-io.handshake");

    fn decode(incarnation: u64, application: &[u8]) -> Option<Hello> {
        let mut greeting = Greeting::new("kv", None, NodeId::new(1), incarnation);
        greeting.address = "n1:8001".into();
        greeting.application = application.to_vec();
        Hello::decode(&greeting)
    }

    #[test]
    fn both_parts_match_the_fixture_and_a_later_release_may_say_more() {
        let (hello, answer) = FIXTURE.split_at(FIXTURE.len() - 2);
        assert_eq!(Hello::encode("n1:7001", true), hello);
        let expected = Hello {
            from: Identity::new(NodeId::new(1), Incarnation::new(9)),
            peer: "n1:8001".into(),
            client: "n1:7001".into(),
            is_moved: true,
        };
        assert_eq!(decode(9, hello), Some(expected.clone()));
        assert_eq!(decode(9, FIXTURE), Some(expected));

        // The fixture ends before the version of messages.
        let welcome = Welcome {
            reads: Version::THIRD,
            frames: 2,
            messages: 4,
        };
        assert_eq!(welcome.encode(), [answer, &[4]].concat()[..]);
        assert_eq!(Welcome::decode(&[answer, &[4, 9]].concat()), Some(welcome));
        assert_eq!(Welcome::decode(answer), None);
    }

    #[test]
    fn a_hello_that_is_cut_short_or_would_forge_a_line_is_refused() {
        let hello = Hello::encode("n1:7001", false);
        assert!((0..hello.len()).all(|end| decode(9, &hello[..end]).is_none()));
        assert_eq!(decode(1 << 32, &hello), None);
        assert_eq!(decode(9, &Hello::encode("n1:7001\r\n+OK", false)), None);
    }
}
