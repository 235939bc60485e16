//! The bytes of a command are a byte string, where that is safe.

use std::cell::Cell;

use super::*;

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

#[test]
fn stored_bytes_keep_their_variant_when_their_type_is_wrapped_in_an_untagged_enum() {
    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Wrapped {
        Old(String, Vec<u8>),
        New(String, String),
    }

    for bytes in [b"text".to_vec(), vec![200]] {
        let stored = command_bytes(&("key".to_owned(), bytes.clone()));
        let read: Wrapped = decode_command(&stored, Writer::NotLater).unwrap();
        assert_eq!(read, Wrapped::Old("key".into(), bytes));
    }
}

#[test]
fn stored_bytes_are_read_by_a_flattened_type() {
    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    struct Stored {
        id: u128,
        data: Vec<u8>,
    }

    #[derive(Serialize, Deserialize)]
    struct Collecting {
        id: u128,
        #[serde(flatten)]
        rest: BTreeMap<String, Value>,
    }

    let (id, data) = (u128::MAX, vec![1, 200]);
    let stored = command_bytes(&Stored { id, data });
    let read: Collecting = decode_command(&stored, Writer::Later).unwrap();
    assert_eq!((read.id, &read.rest["data"]), (id, &json!([1, 200])));
}

#[test]
fn a_type_that_wants_a_byte_string_or_converts_it_still_gets_one() {
    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Either {
        Bytes(ExactBytes),
        List(Vec<u8>),
    }

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Converted {
        Text(String),
    }

    let command = Either::Bytes(ExactBytes(b"text".to_vec()));
    let stored = command_bytes(&command);
    let read: Either = decode_command(&stored, Writer::NotLater).unwrap();
    assert_eq!(read, command);
    let read: Converted = decode_command(&stored, Writer::NotLater).unwrap();
    assert_eq!(read, Converted::Text("text".into()));
}

#[test]
fn a_tagged_command_with_a_byte_string_is_checked_with_one_encoding() {
    std::thread_local!(static ENCODINGS: Cell<usize> = const { Cell::new(0) });

    fn counted<S: serde::Serializer>(id: &ByteString, into: S) -> Result<S::Ok, S::Error> {
        ENCODINGS.set(ENCODINGS.get() + 1);
        id.serialize(into)
    }

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Delete {
            #[serde(serialize_with = "counted")]
            id: ByteString,
        },
    }

    let command = Tagged::Delete { id: c"id".into() };
    let stored = command_bytes(&command);
    ENCODINGS.set(0);
    let read: Tagged = decode_command(&stored, Writer::NotLater).unwrap();
    assert_eq!((read, ENCODINGS.get()), (command, 1));
}

/// Release 8 accepts such a command, and its members apply the text.
#[test]
fn a_byte_string_of_the_same_type_is_read_as_the_first_variant_that_fits() {
    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Either {
        Text(String),
        Bytes(ByteString),
    }

    let stored = encoded(&Either::Bytes(c"text".into()));
    let read: Either = decode_command(&stored, Writer::NotLater).unwrap();
    assert_eq!(read, Either::Text("text".into()));
}
