use std::collections::BTreeMap;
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

/// The fields of `value` that `T` ignores. A command and a snapshot must give the same.
fn ignored<T: DeserializeOwned>(value: &impl Serialize) -> Vec<String> {
    let bytes = encoded(value);
    let (_, fields) = decode::<T>(&bytes).unwrap();
    let (_, in_snapshot) = watch(|| read::<T>(&bytes[..]).unwrap());
    assert_eq!(fields, in_snapshot);
    fields.iter().map(ToString::to_string).collect()
}

fn nil_some(value: &impl Serialize) -> Option<String> {
    let mut bytes = Vec::new();
    let written = write(value, &mut bytes).unwrap();
    assert_eq!(bytes, encoded(value));
    written.first_missing_in(&NilSomes::default())
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct Old {
    #[serde(alias = "earlier")]
    kept: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct New<T> {
    added: T,
    kept: u8,
}

fn is_reported(added: impl Serialize) -> bool {
    !ignored::<Old>(&New { added, kept: 1 }).is_empty()
}

#[test]
fn an_ignored_field_is_reported_unless_it_is_nil_false_zero_or_empty() {
    let empty = [
        json!(null),
        json!(false),
        json!(0),
        json!(0.0),
        json!(""),
        json!([]),
        json!({}),
    ];
    for value in empty {
        assert!(!is_reported(&value), "{value}");
    }
    assert!(!is_reported(0_u128) && !is_reported(0_f32) && !is_reported(Duration::ZERO));

    let scalars = [
        json!(true),
        json!(1),
        json!(-1),
        json!(0.5),
        json!("a"),
        json!("secs"),
    ];
    let containers = [json!([0]), json!([[]]), json!({"a": 0}), json!({"secs": 1})];
    for value in scalars.iter().chain(&containers) {
        assert!(is_reported(value), "{value}");
    }
    assert!(is_reported(1_u128) && is_reported(Duration::from_nanos(1)));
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

#[test]
fn an_ignored_field_is_found_in_every_kind_of_container() {
    let new = New { added: 1, kept: 1 };
    for found in [
        ignored::<Old>(&new),
        ignored::<Option<Old>>(&Some(new)),
        ignored::<Vec<Old>>(&[new, new]),
        ignored::<(u8, Old)>(&(1, new)),
        ignored::<Wrapper<Old>>(&Wrapper(new)),
        ignored::<Pair<Old>>(&Pair(1, new)),
        ignored::<BTreeMap<u8, Old>>(&BTreeMap::from([(1, new)])),
        ignored::<BTreeMap<Old, u8>>(&BTreeMap::from([(new, 1)])),
        ignored::<Variants<Old>>(&Variants::Newtype(new)),
        ignored::<Variants<Old>>(&Variants::Tuple(1, new)),
        ignored::<Variants<Old>>(&Variants::Struct { inner: new }),
    ] {
        assert_eq!(found, ["the field `added` of `Old`"]);
    }

    let variant = json!({"Struct": {"inner": 1, "a\nb": 2}});
    let found = ignored::<Variants<u8>>(&variant);
    assert_eq!(found, ["the field `a\\nb` of `Variants`"]);
}

#[test]
fn aliases_keys_of_maps_and_fields_that_are_dropped_on_purpose_are_not_reported() {
    #[derive(Deserialize)]
    struct Dropping {
        #[serde(rename = "added")]
        _added: IgnoredAny,
    }

    assert!(ignored::<Old>(&json!({"earlier": 1})).is_empty());
    assert!(ignored::<BTreeMap<String, IgnoredAny>>(&json!({"a": 1})).is_empty());
    assert!(ignored::<Dropping>(&json!({"added": {"a": 1}})).is_empty());
    let both = ignored::<Dropping>(&json!({"a": 1, "added": 2}));
    assert_eq!(both, ["the field `a` of `Dropping`"]);
}

#[test]
fn the_tag_of_a_struct_is_not_reported() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Tagged {
        number: u8,
    }

    assert!(ignored::<Tagged>(&Tagged { number: 1 }).is_empty());
    assert_eq!(
        ignored::<Tagged>(&json!({"type": "Other", "number": 1})).len(),
        1
    );
}

/// The manual states this limit.
#[test]
fn tagged_untagged_and_flattened_types_hide_ignored_fields() {
    #[derive(Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        A {},
    }

    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        A {},
    }

    #[derive(Deserialize)]
    struct Flattened {
        #[serde(flatten)]
        _old: Old,
    }

    let value = json!({"type": "A", "kept": 1, "added": 1});
    assert!(ignored::<Tagged>(&value).is_empty());
    assert!(ignored::<Untagged>(&value).is_empty());
    assert!(ignored::<Flattened>(&value).is_empty());
    assert_eq!(ignored::<Old>(&value).len(), 2);
}

#[derive(PartialEq, Debug, Deserialize)]
enum Open {
    #[serde(alias = "Earlier")]
    Known,
    #[serde(other, alias = "Retired")]
    Other,
}

#[test]
fn a_variant_that_is_read_as_other_is_reported() {
    #[derive(Deserialize)]
    #[serde(tag = "type", content = "value")]
    enum Adjacent {
        #[serde(other)]
        Other,
    }

    for found in [
        ignored::<Open>(&"Added"),
        ignored::<Open>(&json!({"Added": null})),
        ignored::<Variants<Vec<Open>>>(&Variants::Newtype(["Known", "Added"])),
    ] {
        assert_eq!(found, ["the variant `Added` of `Open`"]);
    }
    let found = ignored::<Adjacent>(&json!({"type": "Added"}));
    assert_eq!(found, ["the variant `Added` of `Adjacent`"]);
    assert!(decode::<Open>(&encoded(&Variants::Newtype(1))).is_err());
}

#[test]
fn a_variant_is_read_by_its_name_alias_index_or_bytes_without_a_report() {
    for (bytes, variant) in [
        (encoded(&"Known"), Open::Known),
        (encoded(&"Earlier"), Open::Known),
        (encoded(&0), Open::Known),
        (encoded(&ExactBytes(b"Known".into())), Open::Known),
        (encoded(&"Other"), Open::Other),
        (encoded(&"Retired"), Open::Other),
    ] {
        assert_eq!(decode(&bytes).unwrap(), (variant, vec![]));
    }
}

/// An enum that lists no variants, and reads the name of one as a `T`.
struct ByHand<T>(Option<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for ByHand<T> {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_enum("ByHand", &[], ByHand(None))
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for ByHand<T> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a variant")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, from: A) -> Result<Self, A::Error> {
        let (name, variant) = from.variant()?;
        variant.unit_variant().map(|()| ByHand(Some(name)))
    }
}

#[test]
fn an_enum_that_is_decoded_by_hand_reads_its_variant_as_any_type_without_a_report() {
    #[derive(Deserialize)]
    #[serde(variant_identifier)]
    enum Identifier {
        Known,
    }

    assert!(ignored::<ByHand<Identifier>>(&"Known").is_empty());
    assert!(ignored::<ByHand<Wrapper<String>>>(&"Known").is_empty());
    assert!(ignored::<ByHand<Open>>(&"Known").is_empty());
}

/// The manual states this limit.
#[test]
fn an_internally_tagged_enum_hides_a_variant_that_is_read_as_other() {
    #[derive(Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        #[serde(other)]
        Other,
    }

    assert!(ignored::<Tagged>(&json!({"type": "Added", "amount": 1})).is_empty());
}

/// The manual states this limit.
#[test]
fn an_empty_new_field_is_compatible_only_where_fields_have_names() {
    #[derive(Serialize, Deserialize)]
    enum Before {
        Unit,
        Newtype(u8),
        Tuple(u8, u8),
        Struct {},
    }

    #[derive(Serialize, Deserialize)]
    enum After {
        Unit(#[serde(default)] u8),
        Newtype(u8, #[serde(default)] u8),
        Tuple(u8, u8, #[serde(default)] u8),
        Struct {
            #[serde(default)]
            added: u8,
        },
    }

    // Whether the new program reads the old command, and the old program the new one.
    for (before, after, expected) in [
        (Before::Unit, After::Unit(0), (false, false)),
        (Before::Newtype(1), After::Newtype(1, 0), (false, false)),
        (Before::Tuple(1, 2), After::Tuple(1, 2, 0), (true, false)),
        (Before::Struct {}, After::Struct { added: 0 }, (true, true)),
    ] {
        let new_reads_old = decode::<After>(&encoded(&before)).is_ok();
        let old_reads_new = decode::<Before>(&encoded(&after)).is_ok();
        assert_eq!((new_reads_old, old_reads_new), expected);
    }
}

#[test]
fn the_report_of_one_value_is_bounded() {
    let mut fields = BTreeMap::from_iter((0..100).map(|number| (format!("{number:<500}"), 1)));
    fields.insert("kept".into(), 1);
    let found = ignored::<Old>(&fields);
    assert_eq!(found.len(), FIELDS_MAX);
    assert!(found.iter().all(|text| text.len() < 200));
}

#[test]
fn a_some_of_nil_is_found_in_every_kind_of_container() {
    let nil = Some(Value::Null);
    let added = |place: Option<String>| assert_eq!(place.unwrap(), "the field `added` of `New`");
    let within = |added| New { added, kept: 1 };
    added(nil_some(&within(&nil)));
    added(nil_some(&New {
        added: Some(()),
        kept: 1,
    }));
    added(nil_some(&New {
        added: vec![Some(None::<u8>)],
        kept: 1,
    }));
    added(nil_some(&New {
        added: Some(Wrapper(())),
        kept: 1,
    }));
    added(nil_some(&Variants::Newtype(within(&nil))));
    let variant = nil_some(&Variants::Struct { inner: &nil });
    assert_eq!(variant.unwrap(), "the field `inner` of `Variants`");

    for place in [
        nil_some(&nil),
        nil_some(&(1, &nil)),
        nil_some(&Pair(1, &nil)),
        nil_some(&Variants::Tuple(1, &nil)),
        nil_some(&BTreeMap::from([(1, &nil)])),
        nil_some(&BTreeMap::from([(Some(()), 1)])),
    ] {
        assert_eq!(place.unwrap(), "a value without a field name");
    }
}

#[test]
fn a_nil_that_is_read_back_as_it_was_is_not_reported() {
    #[derive(Serialize)]
    struct Unit;

    for place in [
        nil_some(&(None::<u8>, (), Value::Null)),
        nil_some(&Some(vec![None::<u8>])),
        nil_some(&Some(json!({"a": null}))),
        nil_some(&Some(Variants::Newtype(()))),
        nil_some(&Some(New { added: (), kept: 1 })),
        nil_some(&(Some(Unit), Some(1_u128), Some('a'), Some(0.5_f32), ())),
    ] {
        assert_eq!(place, None);
    }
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
    assert!(decode::<Chain>(&encoded(&deep)).unwrap().0 == deep);
    assert!(read::<Chain>(&encoded(&deep)[..]).unwrap() == deep);
    assert_eq!(nil_some(&deep), None);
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
        assert!(decode::<Chain>(&bytes).unwrap().0 == chain);
    });
    watched.unwrap().join().unwrap();
}

/// Encodes a command behind a header. It must be read back as the same value, also by rmp-serde
/// alone.
fn command_bytes<T>(command: &T) -> Vec<u8>
where
    T: Serialize + DeserializeOwned + PartialEq + fmt::Debug,
{
    let mut out = vec![7];
    assert_eq!(
        &encode_command(command, usize::MAX, &mut out).unwrap(),
        command
    );
    assert_eq!(out.remove(0), 7);
    assert_eq!(&rmp_serde::from_slice::<T>(&out).unwrap(), command);
    out
}

/// A type that is always a byte string, like `serde_bytes::ByteBuf`.
type ByteString = std::ffi::CString;

#[test]
fn bytes_of_a_command_are_a_byte_string() {
    assert_eq!(command_bytes(&vec![1_u8, 200, 255]), [0xc4, 3, 1, 200, 255]);
    // Neither another byte string nor the order of a `HashMap` prevents that.
    let files = (0..20).map(|name| (name, vec![200_u8; 1000]));
    let files = std::collections::HashMap::<u8, _>::from_iter(files);
    let command = (u128::MAX, ByteString::from(c"id"), files);
    assert!(command_bytes(&command).len() < 20 * 1010);
}

#[test]
fn type_that_could_take_bytes_for_another_value_keeps_the_plain_encoding() {
    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Either<T> {
        Other(T),
        Bytes(Vec<u8>),
    }
    let text = Either::<String>::Bytes(b"text".to_vec());
    assert_eq!(command_bytes(&text), encoded(&text));
    // The other variant would even be encoded as the same byte string again.
    let id = Either::<ExactBytes>::Bytes(b"text".to_vec());
    assert_eq!(command_bytes(&id), encoded(&id));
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

#[test]
fn sequence_that_only_begins_with_a_byte_keeps_the_plain_encoding() {
    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Item {
        Byte(u8),
        Flag(bool),
    }
    let items = vec![Item::Byte(1), Item::Flag(true)];
    assert_eq!(command_bytes(&items), encoded(&items));
}

#[test]
fn command_that_fits_only_with_the_plain_encoding_is_accepted() {
    let command = vec![vec![1_u8]; 10];
    let (plain, mut out) = (encoded(&command), Vec::new());
    assert!(command_bytes(&command).len() > plain.len());
    encode_command(&command, plain.len(), &mut out).unwrap();
    assert_eq!(out, plain);
    assert!(encode_command(&command, plain.len() - 1, &mut Vec::new()).is_err());
}
