//! Values survive `serde`, and what a constructor refuses cannot be read.

use pbft_core::{
    Checkpoint, Config, Digest, Group, Message, Prepared, Quorum, Request, Signature, ViewChange,
    Vote,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Writes a value with postcard and reads the bytes as a `T`.
fn reread<T: DeserializeOwned>(value: &impl Serialize) -> Option<T> {
    let mut buffer = [0; 512];
    postcard::from_bytes(postcard::to_slice(value, &mut buffer).unwrap()).ok()
}

#[test]
fn group_returns_unless_its_size_is_out_of_range() {
    let config = Config::new(Group::new(0x0102_0304_0506_0708, 7).unwrap(), 2);
    assert_eq!(reread(&config), Some(config));
    let read = |members: u8| reread::<Group>(&(9_u64, members));
    assert_eq!(read(4).map(Group::quorum), Some(3));
    assert_eq!(read(0), None);
    assert_eq!(read(Group::MEMBERS_MAX + 1), None);
}

#[test]
fn messages_with_borrowed_parts_return() {
    let signature = Signature(std::array::from_fn(|index| index as u8));
    let vote = |signer| Vote { signer, signature };
    let votes = [0, 1, 3].map(|signer| vote(signer).to_bytes());
    let quorum = Quorum::new(&votes).unwrap();
    let request = Request {
        client: 1,
        number: 2,
        command: b"pay",
        signature,
    };
    let checkpoint = Checkpoint {
        sequence: 8,
        size: 100,
        digest: Digest([5; 32]),
    };
    for message in [
        Message::Request(request),
        Message::Stable(checkpoint, quorum),
        Message::Certificate {
            sequence: 9,
            request: Some(request),
            prepared: Prepared { view: 4, quorum },
        },
        Message::ViewChange(ViewChange {
            view: 5,
            stable: 8,
            claims: &[[1, 2, 3, 4], [5, 6, 7, 8]],
            vote: vote(2),
        }),
    ] {
        let mut buffer = [0; 512];
        let bytes = postcard::to_slice(&message, &mut buffer).unwrap();
        assert_eq!(postcard::from_bytes(bytes), Ok(message));
    }
}

#[test]
fn quorum_is_one_or_more_whole_votes() {
    for (len, is_read) in [(0, false), (64, false), (65, true), (66, false)] {
        let bytes = [vec![len], vec![1; len.into()]].concat();
        assert_eq!(
            postcard::from_bytes::<Quorum<'_>>(&bytes).is_ok(),
            is_read,
            "{len}"
        );
    }
}
