use super::*;
use proptest::prelude::*;

const STAMP: Timestamp = Timestamp(0x0102_0304_0506_0708);

fn encoded(change: Change<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    let stamp = STAMP;
    Operation { stamp, change }.encode(&mut out);
    out
}

/// Asserts that `change` encodes as `kind`, the stamp and `rest`, and that those bytes decode to
/// it.
#[track_caller]
fn golden(change: Change<'_>, kind: u8, rest: &[u8]) {
    let bytes = [&[kind, 8, 7, 6, 5, 4, 3, 2, 1], rest].concat();
    assert_eq!(encoded(change), bytes);
    let stamp = STAMP;
    assert_eq!(Operation::decode(&bytes), Ok(Operation { stamp, change }));
}

fn set(condition: Condition<'static>, expiry: Expiry, answer: Answer) -> Change<'static> {
    Change::Set {
        key: b"key",
        value: b"value",
        condition,
        expiry,
        answer,
    }
}

#[test]
fn golden_encodings() {
    let plain = set(Condition::Always, Expiry::Never, Answer::Status);
    golden(plain, 1, b"\x00\x03keyvalue");
    let kept = set(Condition::IfPresent, Expiry::Keep, Answer::Previous);
    golden(kept, 1, b"\x16\x03keyvalue");
    let expiry = Expiry::At(Timestamp(258));
    let expiring = set(Condition::IfAbsent, expiry, Answer::Count);
    golden(expiring, 1, b"\x29\x02\x01\0\0\0\0\0\0\x03keyvalue");

    let strings: &[&[u8]] = &[b"a", b"", b"b\n", b"c"];
    golden(
        Change::SetMany(strings.into()),
        2,
        b"\x04\x01a\x00\x02b\n\x01c",
    );
    golden(
        Change::Delete(strings.into()),
        3,
        b"\x04\x01a\x00\x02b\n\x01c",
    );
    let add = Change::Add { key: b"n", by: -2 };
    golden(add, 4, b"\xfe\xff\xff\xff\xff\xff\xff\xffn");
    let expire = Change::Expire {
        key: b"k",
        at: Timestamp(1),
        condition: ExpireCondition::IfEarlier,
    };
    golden(expire, 5, b"\x04\x01\0\0\0\0\0\0\0k");
    golden(Change::Persist { key: b"k" }, 6, b"k");
    golden(Change::Clear, 7, b"");
    let address = Change::Address {
        node: 3,
        peer: "h:1",
        client: "h:2",
    };
    golden(address, 8, b"\x03\0\0\0\0\0\0\0\x03h:1h:2");
    let vote = |is_wanted| Change::Vote { node: 3, is_wanted };
    golden(vote(false), 10, b"\x03\0\0\0\0\0\0\0\0");
    golden(vote(true), 10, b"\x03\0\0\0\0\0\0\0\x01");
    golden(Change::Forget { node: 3 }, 9, b"\x03\0\0\0\0\0\0\0");

    let condition = Condition::If(Comparison::Different(b"w"));
    let compared = set(condition, Expiry::Keep, Answer::Previous);
    golden(compared, 12, b"\x01\x01w\x14\x03keyvalue");
    let delete = Change::DeleteIf {
        key: b"k",
        comparison: Comparison::Equal(b"w"),
    };
    golden(delete, 13, b"\0\x01wk");
    let both = Change::Expire {
        key: b"k",
        at: Timestamp(1),
        condition: ExpireCondition::IfExpiringEarlier,
    };
    golden(both, 14, b"\x05\x01\0\0\0\0\0\0\0k");
    let new = &[&b"a"[..], b"b"][..];
    golden(Change::SetManyNew(new.into()), 15, b"\x02\x01a\x01b");
    let key = b"k";
    let value = b"v";
    golden(Change::Append { key, value }, 16, b"\x01kv");

    let mut draft = Draft::default();
    draft.require(b"k", Some(258));
    draft.require(b"n", None);
    draft.add(&add);
    draft.add(&Change::Clear);
    let transaction = Change::Transaction(draft.transaction());
    let expected = b"\x04\x01k\x08\x02\x01\0\0\0\0\0\0\x01n\0\
        \x02\x0a\x04\xfe\xff\xff\xff\xff\xff\xff\xffn\x01\x07";
    golden(transaction, 11, expected);
}

#[test]
fn draft_sets_times_at_any_offset() {
    let mut draft = Draft::default();
    // The value is so long that a change needs a second byte for its length, which moves its time.
    let value = [7; 300];
    let set = |condition, expiry| Change::Set {
        key: b"k",
        value: &value,
        condition,
        expiry,
        answer: Answer::Status,
    };
    let if_equal = Condition::If(Comparison::Equal(&value));
    let expire = |at| Change::Expire {
        key: b"k",
        at,
        condition: ExpireCondition::Always,
    };
    let changes = |at| {
        let expiry = Expiry::At(at);
        [
            set(Condition::Always, expiry),
            expire(at),
            set(if_equal, expiry),
        ]
    };

    assert_eq!(draft.add(&set(Condition::Always, Expiry::Never)), None);
    let places = changes(Timestamp(1)).map(|change| draft.add(&change).unwrap());
    for place in places {
        draft.set_time(place, Timestamp(2));
    }

    let transaction = Change::Transaction(draft.transaction());
    let bytes = encoded(transaction);
    let Change::Transaction(decoded) = Operation::decode(&bytes).unwrap().change else {
        panic!("{bytes:?}")
    };
    let decoded: Vec<_> = decoded.changes().skip(1).collect();
    assert_eq!(decoded, changes(Timestamp(2)));
}

#[test]
fn transaction_has_latest_version_of_its_changes() {
    let mut draft = Draft::default();
    draft.add(&Change::Clear);
    let version = |draft: &Draft| version_of(&encoded(Change::Transaction(draft.transaction())));
    assert_eq!(version(&draft), Version::SECOND);
    draft.add(&Change::Trial);
    assert_eq!(version(&draft), Version::TRIAL);
}

#[test]
fn lengths_take_a_second_byte_from_128_on() {
    let key = [b'k'; 128];
    let bytes = encoded(Change::Delete([&key[..]].as_slice().into()));
    assert_eq!(bytes[9..12], [1, 0x80, 1]);
}

#[test]
fn malformed_operations_are_refused() {
    // Decodes a kind and its body, with a stamp of zero inserted between them.
    let fails = |rest: &[u8]| {
        let (kind, rest) = rest.split_first().unwrap();
        Operation::decode(&[&[*kind, 0, 0, 0, 0, 0, 0, 0, 0], rest].concat()).unwrap_err()
    };
    assert_eq!(Operation::decode(b""), Err(DecodeError::Truncated));
    assert_eq!(Operation::decode(b"\x07\0"), Err(DecodeError::Truncated));
    assert_eq!(fails(b"\x00"), DecodeError::Kind(0));
    assert_eq!(fails(b"\x0a"), DecodeError::Truncated);
    assert_eq!(fails(b"\x7f"), DecodeError::Kind(127));
    assert_eq!(fails(b"\x05\x05\0\0\0\0\0\0\0\0"), DecodeError::Flags(5));
    assert_eq!(fails(b"\x0c\x02\0\0\x01kv"), DecodeError::Flags(2));
    assert_eq!(fails(b"\x0c\0\0\x01\x01kv"), DecodeError::Flags(1));
    assert_eq!(fails(b"\x0e\0\0\0\0\0\0\0\0\0"), DecodeError::Flags(0));
    assert_eq!(fails(b"\x0b\x01\x01k\0"), DecodeError::Length);
    assert_eq!(fails(b"\x0b\x02\x01k\x01x\0"), DecodeError::Length);
    assert_eq!(fails(b"\x0b\0\x01\0"), DecodeError::Truncated);
    assert_eq!(fails(b"\x0b\0\x01\x03\x0b\0\0"), DecodeError::Kind(11));
    assert_eq!(fails(b"\x01\x03\x00"), DecodeError::Flags(3));
    assert_eq!(fails(b"\x01\x40\x00"), DecodeError::Flags(0x40));
    assert_eq!(fails(b"\x01\x00\x02k"), DecodeError::Truncated);
    assert_eq!(fails(b"\x03\x02\x01a"), DecodeError::Truncated);
    assert_eq!(fails(b"\x03\x80\x00"), DecodeError::Length);
    assert_eq!(fails(b"\x03\xff\xff\xff\xff\x7f"), DecodeError::Length);
    assert_eq!(fails(b"\x03\x00x"), DecodeError::Trailing);
    assert_eq!(fails(b"\x07x"), DecodeError::Trailing);
    assert_eq!(fails(b"\x08\0\0\0\0\0\0\0\0\x01\xff"), DecodeError::Address);
}

proptest! {
    #[test]
    fn decoded_bytes_encode_to_themselves(
        kind in 0u8..18,
        flags in 0u8..0x30,
        rest in proptest::collection::vec(prop_oneof![0u8..4, any::<u8>()], 0..60),
    ) {
        let bytes = [&[kind, 1, 2, 3, 4, 5, 6, 7, 8, flags], &rest[..]].concat();
        if let Ok(operation) = Operation::decode(&bytes) {
            let mut again = Vec::new();
            operation.encode(&mut again);
            prop_assert_eq!(bytes, again);
        }
    }

    #[test]
    fn lists_survive_the_round_trip(
        strings in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..300), 0..20),
    ) {
        let slices: Vec<&[u8]> = strings.iter().map(Vec::as_slice).collect();
        let change = Change::Delete(slices.as_slice().into());
        let bytes = encoded(change);
        prop_assert_eq!(Operation::decode(&bytes).unwrap().change, change);
    }
}
