//! Data that a type would ignore is reported.

use super::*;
use crate::server::{Frozen, SnapshotReader};

/// The first field of `value` that `T` ignores. A command and a snapshot must give the same.
fn ignored<T: DeserializeOwned>(value: &impl Serialize) -> Option<String> {
    let bytes = encoded(value);
    let field = ignored_in(decode::<T>(&bytes));
    assert_eq!(field, ignored_in(read::<T>(&bytes[..])));
    field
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
fn a_flattened_option_keeps_the_bytes_of_a_command() {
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
    let read: Flattened = decode_command(&stored, Writer::NotLater).unwrap();
    assert_eq!(read.upload.unwrap().bytes, [1, 2]);

    let fields = BTreeMap::from(["bytes", "added"].map(|name| (name.to_owned(), vec![1_u8, 2])));
    stored.clear();
    encode_command(&fields, usize::MAX, &mut stored).unwrap();
    let found = ignored_in(decode_command::<Flattened>(&stored, Writer::NotLater));
    assert!(found.unwrap().starts_with("the field `added`"));
}

/// An item of a state, whose field `earlier` was renamed with an alias.
#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Item {
    A {
        #[serde(alias = "earlier")]
        kept: u8,
        renamed: Option<u8>,
    },
    B {},
}

/// What a list of items ignores in a snapshot.
fn hidden_in_snapshot(items: &[Value]) -> Option<String> {
    let snapshot = SnapshotReader::from_bytes(0, encoded(&items));
    let field = ignored_in(<Vec<Item> as Frozen>::read(snapshot))?;
    Some(field.split(" of ").next().unwrap().into())
}

#[test]
fn a_field_that_a_tagged_type_ignores_is_found_in_a_snapshot() {
    let item = |old| json!({"type": "A", "kept": 1, "old": old});
    assert_eq!(hidden_in_snapshot(&[item(0), item(0)]), None);
    let found = hidden_in_snapshot(&[item(0), item(1)]);
    assert_eq!(found.unwrap(), "the field `old`");
}

#[test]
fn a_hidden_field_is_found_behind_many_uses_of_an_alias() {
    let mut items = vec![json!({"type": "A", "earlier": 1}); 1000];
    assert_eq!(hidden_in_snapshot(&items), None);
    items.push(json!({"type": "A", "earlier": 1, "old": 1}));
    assert_eq!(hidden_in_snapshot(&items).unwrap(), "the field `old`");
}

#[test]
fn a_hidden_field_is_found_behind_an_alias_of_the_same_name() {
    let mut items = vec![json!({"type": "A", "earlier": 1}); 63];
    items.push(json!({"type": "B", "earlier": 1}));
    let found = hidden::<Vec<Item>>(&json!(items), Writer::NotLater);
    assert_eq!(found.unwrap(), "the field `earlier`");
    assert_eq!(hidden_in_snapshot(&items).unwrap(), "the field `earlier`");
}

#[test]
fn a_snapshot_that_is_too_long_to_be_searched_is_read_whole() {
    let state = (json!({"type": "A"}), "a".repeat(100), 7);
    let mut snapshot = SnapshotReader::from_bytes(0, encoded(&state));
    snapshot.searched_bytes_max = 50;
    assert!(<(Value, String, u8) as Frozen>::read(snapshot).unwrap() == state);
}

#[test]
fn a_field_that_is_dropped_on_purpose_may_have_fields_in_any_number_of_items() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        A {
            #[serde(rename = "retired", default, skip_serializing)]
            _retired: IgnoredAny,
        },
    }

    let items = json!(vec![json!({"type": "A", "retired": {"a": "b"}}); 100]);
    assert_eq!(hidden::<Vec<Tagged>>(&items, Writer::NotLater), None);
    let snapshot = SnapshotReader::from_bytes(0, encoded(&items));
    assert_eq!(ignored_in(<Vec<Tagged> as Frozen>::read(snapshot)), None);
}

/// With `alias`, the program would write a name at which the other members stop.
#[test]
fn the_cure_for_a_renamed_field_keeps_the_stored_name() {
    let text = ignores(Field::new("Item", "note")).to_string();
    assert!(text.contains("`#[serde(rename)]`") && !text.contains("alias"));
}
