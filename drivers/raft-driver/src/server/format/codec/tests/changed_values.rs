//! A value that would be read back changed is refused.

use super::*;

/// Why a value is refused as a command. An answer and a snapshot must give the same.
fn change<T: Serialize + DeserializeOwned + Send + 'static>(value: T) -> Option<String> {
    let text = |error: io::Error| error.to_string();
    let refusal = encode_command(&value, usize::MAX, &mut Vec::new())
        .err()
        .map(text);
    assert_eq!(
        encode_answer(&value, &mut Vec::new()).err().map(text),
        refusal
    );
    if let Ok(read) = read::<T>(&encoded(&value)[..]) {
        assert_eq!(Outline::of(&value).change_to(&Outline::of(&read)), refusal);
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
fn a_command_at_which_the_members_would_stop_is_refused_although_it_keeps_its_outline() {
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
