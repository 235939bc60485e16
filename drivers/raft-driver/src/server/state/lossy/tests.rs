use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::*;
use crate::server::{Frozen, SnapshotReader};

fn some<'de, T: Deserialize<'de>, D: Deserializer<'de>>(from: D) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct State {
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "some")]
    kept: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "some")]
    nested: Option<Option<Option<()>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    plain: Option<Value>,
}

fn lost(state: impl Frozen, bytes_max: u64) -> Option<String> {
    watch(bytes_max, || state.write(&mut io::sink()).unwrap()).1
}

fn kept() -> State {
    State {
        kept: Some(Value::Null),
        nested: Some(None),
        plain: None,
    }
}

#[test]
fn a_some_of_nil_that_its_type_reads_back_is_not_lost() {
    assert_eq!(lost(vec![kept(); 3], u64::MAX), None);
}

#[test]
fn a_lost_some_is_named_beside_those_that_are_read_back() {
    let mut state = kept();
    state.plain = Some(Value::Null);
    let place = lost(state, u64::MAX).unwrap();
    assert!(place.starts_with("the field `plain` of `State`"), "{place}");
}

#[test]
fn a_some_that_is_read_back_as_a_shallower_one_is_lost() {
    let mut state = kept();
    state.nested = Some(Some(None));
    let place = lost(state, u64::MAX).unwrap();
    assert!(
        place.starts_with("the field `nested` of `State`"),
        "{place}"
    );
}

#[test]
fn a_state_above_the_limit_is_not_read_back_and_counts_as_lossy() {
    let mut bytes = Vec::new();
    kept().write(&mut bytes).unwrap();
    let size = bytes.len() as u64;
    assert_eq!(lost(kept(), size), None);
    assert!(lost(kept(), size - 1).is_some());
}

#[test]
fn a_state_that_panics_when_it_is_read_is_still_written_outside_of_a_snapshot() {
    #[derive(Serialize)]
    struct Unreadable(Option<()>);

    impl<'de> Deserialize<'de> for Unreadable {
        fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
            panic!("this state is never read")
        }
    }

    assert!(catch_unwind(|| lost(Unreadable(Some(())), u64::MAX)).is_err());
    Unreadable(Some(())).write(&mut io::sink()).unwrap();
}

#[test]
fn a_state_that_is_written_in_parts_is_not_compared_with_one_of_them() {
    let ((), change) = watch(u64::MAX, || {
        let mut bytes = Vec::new();
        vec![1_u8].write(&mut bytes).unwrap();
        vec![1_u8, 2].write(&mut bytes).unwrap();
        <Vec<u8> as Frozen>::read(SnapshotReader::from_bytes(0, bytes)).unwrap();
    });
    assert_eq!(change, None);
}
