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

fn ignored_in<T>(decoded: io::Result<T>) -> Option<String> {
    let error = decoded.err()?;
    let Ignored(field) = Ignored::cause_of(&error).unwrap_or_else(|| panic!("{error}"));
    Some(field.to_string())
}

/// The first field of `value` that `T` ignores. A command and a snapshot must give the same.
fn ignored<T: DeserializeOwned>(value: &impl Serialize) -> Option<String> {
    let bytes = encoded(value);
    let field = ignored_in(decode::<T>(&bytes));
    assert_eq!(field, ignored_in(read::<T>(&bytes[..])));
    field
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
    ignored::<Old>(&New { added, kept: 1 }).is_some()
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
        assert_eq!(found.unwrap(), "the field `added` of `Old`");
    }

    let variant = json!({"Struct": {"inner": 1, "a\nb": 2}});
    let found = ignored::<Variants<u8>>(&variant);
    assert_eq!(found.unwrap(), "a field of `Variants`");
}

#[test]
fn aliases_keys_of_maps_and_fields_that_are_dropped_on_purpose_are_not_reported() {
    #[derive(Deserialize)]
    struct Dropping {
        #[serde(rename = "added")]
        _added: IgnoredAny,
    }

    assert!(ignored::<Old>(&json!({"earlier": 1})).is_none());
    assert!(ignored::<BTreeMap<String, IgnoredAny>>(&json!({"a": 1})).is_none());
    assert!(ignored::<Dropping>(&json!({"added": {"a": 1}})).is_none());
    let both = ignored::<Dropping>(&json!({"a": 1, "added": 2}));
    assert_eq!(both.unwrap(), "the field `a` of `Dropping`");
}

#[test]
fn the_tag_of_a_struct_is_not_reported() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Tagged {
        number: u8,
    }

    assert!(ignored::<Tagged>(&Tagged { number: 1 }).is_none());
    assert!(ignored::<Tagged>(&json!({"type": "Other", "number": 1})).is_some());
}

/// What `T` ignores in a stored command.
fn hidden<T: Serialize + DeserializeOwned>(value: &Value, writer: Writer) -> Option<String> {
    let field = ignored_in(decode_command::<T>(&encoded(value), writer))?;
    Some(field.split(" of ").next().unwrap().into())
}

#[test]
fn a_field_that_a_tagged_untagged_or_flattened_type_ignores_is_found_in_a_command() {
    #[derive(Serialize, Deserialize)]
    struct Kept {
        kept: u8,
    }

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        A(Kept),
    }

    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        A { r#type: String, kept: u8 },
    }

    #[derive(Serialize, Deserialize)]
    struct Flattened {
        r#type: String,
        #[serde(flatten)]
        inner: Kept,
    }

    for (added, expected) in [(0, None), (1, Some("the field `added`".to_owned()))] {
        let value = json!({"type": "A", "kept": 1, "added": added});
        for writer in [Writer::NotLater, Writer::Later] {
            assert_eq!(hidden::<Tagged>(&value, writer), expected);
            assert_eq!(hidden::<Untagged>(&value, writer), expected);
            assert_eq!(hidden::<Flattened>(&value, writer), expected);
            let long = json!({"list": vec![&value; 20]});
            assert_eq!(
                hidden::<HashMap<String, Vec<Tagged>>>(&long, writer),
                expected
            );
        }
    }
}

#[test]
fn a_hidden_field_is_found_also_if_all_that_is_read_around_it_is_empty() {
    #[derive(Default, Serialize, Deserialize)]
    struct Options {
        force: bool,
    }

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Delete {
            #[serde(default)]
            options: Options,
        },
    }

    for (dry_run, expected) in [(false, None), (true, Some("the field `dry_run`"))] {
        let value = json!({"type": "Delete", "options": {"force": false, "dry_run": dry_run}});
        for writer in [Writer::NotLater, Writer::Later] {
            assert_eq!(hidden::<Tagged>(&value, writer).as_deref(), expected);
        }
    }
}

#[test]
fn a_command_is_accepted_if_a_tagged_type_reads_it_or_drops_a_part_on_purpose() {
    fn is_five(number: &u8) -> bool {
        *number == 5
    }

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        #[serde(alias = "Earlier")]
        A {
            #[serde(alias = "earlier")]
            renamed: u8,
            #[serde(rename = "retired", default, skip_serializing)]
            _retired: IgnoredAny,
            #[serde(default, skip_serializing_if = "is_five")]
            five: u8,
            names: HashMap<String, String>,
            converted: Converted,
        },
    }

    #[derive(Serialize, Deserialize)]
    #[serde(from = "Value")]
    struct Converted(String);

    impl From<Value> for Converted {
        fn from(value: Value) -> Self {
            Converted(value["text"].to_string())
        }
    }

    let names = BTreeMap::from_iter((0..20).map(|it| (it.to_string(), "name")));
    let value = json!({
        "type": "Earlier", "earlier": 1, "retired": {"a": "b"}, "five": 5, "names": names,
        "converted": {"text": "a"},
    });
    assert_eq!(hidden::<Tagged>(&value, Writer::NotLater), None);
    assert_eq!(hidden::<Tagged>(&value, Writer::Later), None);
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
        assert_eq!(found.unwrap(), "an unknown variant of `Open`");
    }
    let found = ignored::<Adjacent>(&json!({"type": "Added"}));
    assert_eq!(found.unwrap(), "an unknown variant of `Adjacent`");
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
        assert_eq!(decode::<Open>(&bytes).unwrap(), variant);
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

    assert!(ignored::<ByHand<Identifier>>(&"Known").is_none());
    assert!(ignored::<ByHand<Wrapper<String>>>(&"Known").is_none());
    assert!(ignored::<ByHand<Open>>(&"Known").is_none());
}

#[test]
fn a_variant_that_an_internally_tagged_enum_reads_as_other_is_found_in_a_later_command() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        #[serde(other, alias = "Retired")]
        Other,
    }

    let found = hidden::<Tagged>(&json!({"type": "Added"}), Writer::Later);
    assert_eq!(found.unwrap(), "an unknown variant");
    assert_eq!(
        hidden::<Tagged>(&json!({"type": "Other"}), Writer::Later),
        None
    );
    assert_eq!(
        hidden::<Tagged>(&json!({"type": "Retired"}), Writer::NotLater),
        None
    );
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
fn bytes_that_are_longer_than_an_array_are_not_cut_off() {
    let bytes = encoded(&ExactBytes(vec![1, 2, 3]));
    assert_eq!(decode::<[u8; 3]>(&bytes).unwrap(), [1, 2, 3]);
    assert!(decode::<[u8; 2]>(&bytes).is_err() && read::<[u8; 2]>(&bytes[..]).is_err());
}

#[test]
fn bytes_that_a_flattened_option_would_drop_are_found_in_a_command() {
    #[derive(Serialize, Deserialize)]
    struct Upload {
        bytes: Vec<u8>,
    }

    #[derive(Serialize, Deserialize)]
    struct Flattened {
        #[serde(flatten)]
        upload: Option<Upload>,
    }

    let mut stored = Vec::new();
    encode_command(&Upload { bytes: vec![1, 2] }, usize::MAX, &mut stored).unwrap();
    assert!(ignored_in(decode_command::<Flattened>(&stored, Writer::NotLater)).is_some());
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

/// Why a value is refused as a command. An answer and a snapshot must give the same.
fn change<T: Serialize + DeserializeOwned + Send + 'static>(value: T) -> Option<String> {
    let text = |error: io::Error| error.to_string();
    let refusal = encode_command(&value, usize::MAX, &mut Vec::new())
        .err()
        .map(text);
    assert_eq!(encode_answer(&value).err().map(text), refusal);
    if let Ok(read) = read::<T>(&encoded(&value)[..]) {
        assert_eq!(Shape::of(&value).change_to(&Shape::of(&read)), refusal);
    }
    refusal
}

#[track_caller]
fn assert_changes<T: Serialize + DeserializeOwned + Send + 'static>(value: T, start: &str) {
    let text = change(value).expect("a refusal");
    assert!(text.starts_with(start), "{text}");
}

#[test]
fn a_some_of_nil_is_refused_in_every_kind_of_container() {
    fn assert_found<T: Serialize + DeserializeOwned + Send + 'static>(inner: T) {
        let outer = Variants::Struct { inner };
        assert_changes(
            outer,
            "the field `inner` of `Variants` would be read back changed",
        );
    }

    let nil = || Some(Value::Null);
    assert_found(nil());
    assert_found(Some(()));
    assert_found(vec![Some(Some(1)), Some(None)]);
    assert_found(Some(Wrapper(())));
    assert_found(Pair(1, nil()));
    assert_found(Variants::Tuple(1, nil()));
    assert_found(BTreeMap::from([(1, nil())]));
    assert_found(BTreeSet::from([Some(())]));
    assert_changes((1, Variants::Newtype(nil())), "a value would be");
}

#[test]
fn an_untagged_variant_that_is_read_as_another_is_refused() {
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Small(u8),
        Large(u64),
        Get { key: u8 },
        Set { key: u8, value: u8 },
    }

    assert_eq!(
        change([Untagged::Large(256), Untagged::Get { key: 1 }]),
        None
    );
    assert_changes(Untagged::Large(1), "a value");
    assert_changes(Untagged::Set { key: 1, value: 0 }, "the field `value`");
}

#[test]
fn a_command_at_which_the_members_would_stop_is_refused_although_it_keeps_its_shape() {
    #[derive(Serialize, Deserialize)]
    struct Nothing {}

    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Take {
            #[serde(default)]
            taken: u8,
            #[serde(flatten)]
            rest: Nothing,
        },
        Give {
            given: u8,
            #[serde(flatten)]
            rest: Nothing,
        },
    }

    let rest = Nothing {};
    let command = Untagged::Give { given: 1, rest };
    assert!(decode_command::<Untagged>(&encoded(&command), Writer::NotLater).is_err());
    let refusal = ignored_in(encode_command(&command, usize::MAX, &mut Vec::new()));
    assert!(refusal.unwrap().starts_with("the field `given`"));
}

#[test]
fn a_field_that_is_left_out_and_read_as_another_default_is_refused() {
    const fn yes() -> Option<bool> {
        Some(true)
    }

    #[derive(Serialize, Deserialize)]
    struct Skipping {
        #[serde(default = "yes", skip_serializing_if = "Option::is_none")]
        flag: Option<bool>,
    }

    #[derive(Serialize, Deserialize)]
    struct Flattened {
        #[serde(flatten)]
        inner: Option<Skipping>,
    }

    assert_eq!(change(Skipping { flag: Some(false) }), None);
    assert_changes(Skipping { flag: None }, "the field `flag`");
    assert_changes(Flattened { inner: None }, "a value");
}

#[test]
fn a_field_that_is_written_and_not_read_is_refused() {
    #[derive(Serialize, Deserialize)]
    struct WriteOnly {
        #[serde(skip_deserializing)]
        cache: u8,
    }

    assert_eq!(change(WriteOnly { cache: 0 }), None);
    assert_changes(
        WriteOnly { cache: 1 },
        "the field `cache` of `WriteOnly` is written and not",
    );
}

#[test]
fn an_address_with_a_scope_is_refused() {
    let address = |text: &str| text.parse::<SocketAddr>().unwrap();
    assert_eq!(change(["[fe80::1]:80", "192.0.2.1:80"].map(address)), None);
    assert_changes(address("[fe80::1%2]:80"), "a value");
}

#[test]
fn a_value_that_is_read_back_as_it_was_is_accepted() {
    #[derive(Serialize, Deserialize)]
    struct Unit;

    let set = HashSet::<_>::from_iter((0..50).map(Some).chain([None]));
    let map = HashMap::<_, _>::from_iter((0..50).map(|it| (it, json!([it, null]))));
    for refusal in [
        change((None::<u8>, (), Value::Null)),
        change(Some(vec![None::<u8>])),
        change(Some(json!({"a": null, "b": [-1, 1, 0.5, "c"]}))),
        change((Some(Variants::Newtype(())), None::<u8>)),
        change((
            Some(Unit),
            Some(1_u128),
            Some('a'),
            Some(f32::NAN),
            None::<u8>,
        )),
        change((set, map)),
    ] {
        assert_eq!(refusal, None);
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
    let files = HashMap::<u8, _>::from_iter(files);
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
