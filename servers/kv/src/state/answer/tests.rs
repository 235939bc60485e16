use super::*;
use crate::state::operation::{Change, Expiry};

fn store() -> Store {
    let mut store = Store::default();
    for (key, expiry) in [
        (&b"forever"[..], Expiry::Never),
        (b"soon", Expiry::At(Timestamp(11_600))),
    ] {
        let change = Change::Set {
            key,
            value: b"value",
            condition: Default::default(),
            expiry,
            answer: Default::default(),
        };
        let stamp = Timestamp(10_000);
        store.apply(&Operation { stamp, change });
    }
    store
}

fn answered(request: Read<'_>) -> String {
    let mut out = Vec::new();
    let mut encoder = Encoder::new(&mut out, Protocol::Resp2);
    read(&store(), &request, Timestamp(10_000).into(), &mut encoder);
    String::from_utf8(out).unwrap()
}

#[test]
fn reads_are_answered_as_redis_does() {
    assert_eq!(answered(Read::Get(b"forever")), "$5\r\nvalue\r\n");
    assert_eq!(answered(Read::Get(b"none")), "$-1\r\n");
    assert_eq!(answered(Read::Length(b"soon")), ":5\r\n");
    assert_eq!(answered(Read::Type(b"soon")), "+string\r\n");
    assert_eq!(answered(Read::Type(b"none")), "+none\r\n");
    assert_eq!(answered(Read::Expiry(b"soon", Unit::Seconds)), ":2\r\n");
    assert_eq!(answered(Read::Expiry(b"soon", Unit::Millis)), ":1600\r\n");
    assert_eq!(answered(Read::Expiry(b"forever", Unit::Millis)), ":-1\r\n");
    assert_eq!(answered(Read::Expiry(b"none", Unit::Seconds)), ":-2\r\n");
}

#[test]
fn outcomes_are_encoded_as_in_redis() {
    let encoded = |outcome: Outcome| {
        let mut out = Vec::new();
        write(&outcome, &mut Encoder::new(&mut out, Protocol::Resp3));
        String::from_utf8(out).unwrap()
    };
    assert_eq!(encoded(Outcome::Done), "+OK\r\n");
    assert_eq!(encoded(Outcome::Refused), "_\r\n");
    assert_eq!(encoded(Outcome::Integer(-1)), ":-1\r\n");
    assert_eq!(
        encoded(Outcome::Value(Some(b"v"[..].into()))),
        "$1\r\nv\r\n"
    );
    assert!(encoded(Outcome::Overflow).starts_with("-ERR increment"));
}
