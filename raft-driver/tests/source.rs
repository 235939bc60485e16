//! Reading values from a snapshot.

use raft_driver::serde::{Deserialize, Deserializer};
use raft_driver::{Entry, EntryId, Sink, Source, State, load, save};

/// Borrows from the snapshot while it is decoded.
#[derive(Default, PartialEq, Debug)]
struct Borrower(String, Vec<u8>);

impl<'de> Deserialize<'de> for Borrower {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (text, bytes) = <(&str, &[u8])>::deserialize(from)?;
        Ok(Borrower(text.into(), bytes.into()))
    }
}

#[derive(Default, PartialEq, Debug)]
struct Parts([u8; 3], u32, [u8; 2], Borrower, [u8; 1]);

impl State for Parts {
    type Answer = ();

    fn apply(&mut self, _: &Entry<'_>) {}

    fn save(&self, out: &mut Sink<'_>) {
        out.put(&self.0);
        out.value(&self.1);
        out.put(&self.2);
        out.value(&(&self.3.0, &self.3.1));
        out.put(&self.4);
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        let parts = Parts(
            from.array()?,
            from.value()?,
            from.array()?,
            from.value()?,
            from.array()?,
        );
        (from.left() == 0).then_some(parts)
    }
}

#[test]
fn value_consumes_only_its_own_bytes_of_the_snapshot() {
    for len in [0, 200, 3 << 20] {
        let borrower = Borrower("x".repeat(len), vec![8, 9]);
        let (parts, mut bytes) = (Parts([1, 2, 3], 70_000, [4, 5], borrower, [6]), Vec::new());
        save(&parts, EntryId::ZERO, |part| bytes.extend_from_slice(part));
        assert!(load(&bytes) == Some(parts), "{len}");
        assert!(load::<Parts>(&bytes[..bytes.len() - 2]).is_none());
    }
}
