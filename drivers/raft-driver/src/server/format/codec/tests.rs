mod changed_values;
mod command_bytes;
mod ignored_data;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;
use std::time::Duration;

use serde::de::{EnumAccess, IgnoredAny, VariantAccess as _, Visitor};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::*;

fn encoded(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(value, &mut bytes).unwrap();
    bytes
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct Old {
    #[serde(alias = "earlier")]
    kept: u8,
}

#[derive(Serialize, Deserialize)]
struct Wrapper<T>(T);

#[derive(Serialize, Deserialize)]
struct Pair<T>(u8, T);

#[derive(Serialize, Deserialize)]
enum Variants<T> {
    Newtype(T),
    Tuple(u8, T),
    Struct { inner: T },
}

#[derive(PartialEq, Debug, Deserialize)]
enum Open {
    #[serde(alias = "Earlier")]
    Known,
    #[serde(other, alias = "Retired")]
    Other,
}

/// A type that is written as a byte string, and reads nothing else.
#[derive(PartialEq, Debug)]
struct ExactBytes(Vec<u8>);

impl Serialize for ExactBytes {
    fn serialize<S: serde::Serializer>(&self, into: S) -> Result<S::Ok, S::Error> {
        into.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for ExactBytes {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(from).map(|bytes| ExactBytes(bytes.to_vec()))
    }
}

fn ignored_in<T>(decoded: io::Result<T>) -> Option<String> {
    let error = decoded.err()?;
    let Ignored(field) = Ignored::cause_of(&error).unwrap_or_else(|| panic!("{error}"));
    Some(field.to_string())
}

#[test]
fn an_error_quotes_no_stored_value() {
    #[derive(Deserialize)]
    #[serde(try_from = "String")]
    struct Checked;

    impl TryFrom<String> for Checked {
        type Error = String;

        fn try_from(text: String) -> Result<Self, String> {
            Err(format!("invalid value: {text}, expected `{text}`"))
        }
    }

    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Strict {}

    #[track_caller]
    fn assert_hides<T: DeserializeOwned>(value: Value, expected: &str) {
        let bytes = encoded(&value);
        for error in [decode::<T>(&bytes).err(), read::<T>(&bytes[..]).err()] {
            let text = error.unwrap().to_string();
            assert!(!text.contains("77") && text.contains(expected), "{text}");
        }
    }

    let near = "invalid type, at or after the field `kept` of `Old`";
    assert_hides::<Old>(json!({"kept": "77\", expected 77"}), near);
    let sequence = "invalid type: string, expected a sequence";
    assert_hides::<Vec<u8>>(json!("77\", expected 77"), sequence);
    assert_hides::<u8>(json!(7777), "invalid value: integer, expected u8");
    assert_hides::<String>(json!(0.77), "floating point, expected a string");
    assert_hides::<Variants<u8>>(json!("A77"), "unknown variant, expected one of");
    assert_hides::<Open>(json!("A77"), "an unknown variant of `Open`");
    assert_hides::<Checked>(json!("77"), "has refused a value");
    assert_hides::<Strict>(json!({"77@example.org": 1}), "unknown field");
    assert_hides::<Strict>(json!({"added": 77}), "unknown field `added`");
    assert_hides::<Old>(json!({"kept": 1, "77@example.org": 1}), "a field of `Old`");
    assert_hides::<Old>(json!({"earliest": 77}), "missing field `kept`");
}

#[derive(PartialEq, Debug, Serialize, Deserialize)]
enum Chain {
    End,
    Link(Box<Chain>),
}

#[test]
fn deep_enums_are_refused_in_a_new_command_and_read_from_the_log() {
    let chain = |depth| (0..depth).fold(Chain::End, |inner, _| Chain::Link(Box::new(inner)));
    let submit = |chain: &Chain| encode_command(chain, usize::MAX, &mut Vec::new()).map(drop);
    submit(&chain(512)).unwrap();

    let deep = chain(513);
    let error = submit(&deep).unwrap_err();
    assert_eq!(error.to_string(), "it is nested more than 512 levels deep");
    assert!(decode::<Chain>(&encoded(&deep)).unwrap() == deep);
    assert!(read::<Chain>(&encoded(&deep)[..]).unwrap() == deep);
}

#[test]
fn thread_of_a_node_reads_what_rmp_serde_alone_reads_with_a_stack_of_8_mib() {
    // Without optimisation, this takes about half of that stack.
    let chain = (0..7_000).fold(Chain::End, |inner, _| Chain::Link(Box::new(inner)));
    let plain = std::thread::Builder::new().stack_size(8 << 20);
    let plain = plain.spawn(move || rmp_serde::from_slice::<Chain>(&encoded(&chain)).unwrap());
    let chain = plain.unwrap().join().unwrap();

    let watched = crate::server::sync::spawn("deep", move || {
        let mut bytes = Vec::new();
        write(&chain, &mut bytes).unwrap();
        assert!(read::<Chain>(&bytes[..]).unwrap() == chain);
        assert!(decode::<Chain>(&bytes).unwrap() == chain);
    });
    watched.unwrap().join().unwrap();
}
