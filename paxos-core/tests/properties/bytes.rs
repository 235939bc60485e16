//! `Bytes` behaves like a vector with a limit, and has one encoding, which `HeapBytes` shares.

use clocks::{BufferTooSmall, Canonical, DecodeError};
use paxos_core::{Bytes, HeapBytes};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::canonical::hash;

proptest! {
    #[test]
    fn it_grows_like_a_vector_and_refuses_what_does_not_fit(parts in vec(vec(any::<u8>(), 0..6), 0..6)) {
        let (mut bytes, mut model) = (Bytes::<8>::EMPTY, Vec::new());
        for part in parts {
            let fits = model.len() + part.len() <= 8;
            prop_assert_eq!(bytes.extend(&part).is_ok(), fits);
            model.extend(part.into_iter().filter(|_| fits));
            prop_assert_eq!(&*bytes, &model);
            prop_assert_eq!(Bytes::new(&model), Ok(bytes));
        }
    }

    #[test]
    fn it_round_trips_and_leaves_the_remaining_bytes(content in vec(any::<u8>(), 0..=8)) {
        let (bytes, mut buffer) = (Bytes::<8>::new(&content).unwrap(), [7; 12]);
        let len = 12 - bytes.put(&mut buffer).unwrap().len();
        prop_assert_eq!(len, 2 + content.len());
        prop_assert_eq!(Bytes::take(&buffer), Ok((bytes, &buffer[len..])));
        for short in 0..len {
            prop_assert_eq!(Bytes::<8>::take(&buffer[..short]), Err(DecodeError::TooShort));
            prop_assert_eq!(bytes.put(&mut [0; 12][..short]).err(), Some(BufferTooSmall));
        }
    }
}

#[test]
fn a_value_of_a_larger_type_is_refused_and_not_cut() {
    let mut buffer = [0; Bytes::<3>::LEN_MAX];
    Bytes::<3>::new(b"abc").unwrap().put(&mut buffer).unwrap();
    assert_eq!(Bytes::<2>::take(&buffer), Err(DecodeError::NotCanonical));
}

#[test]
fn heap_bytes_agree_with_bytes_at_every_length() {
    type Heap = HeapBytes<Box<[u8]>, 40>;
    for len in 0..=42 {
        let content = Vec::from_iter(0..len);
        assert_eq!(
            Heap::new(&content).as_deref(),
            Bytes::<40>::new(&content).as_deref()
        );

        let encoded = [&[0, len], &content[..], &[7]].concat();
        for end in 0..=encoded.len() {
            let heap = Heap::take(&encoded[..end]);
            let inline = Bytes::<40>::take(&encoded[..end]);
            assert_eq!(format!("{heap:?}"), format!("{inline:?}"));
            if let Ok(heap) = Heap::new(&content) {
                let expected = encoded[..end].get(..2 + content.len());
                assert_eq!(heap.to_bytes(&mut vec![0; end]).ok(), expected);
            }
        }
    }
    assert_ne!(Heap::new(&[1; 40]), Heap::new(&[2; 40]));
}

#[test]
fn trailing_zeros_count() {
    assert_ne!(Bytes::<4>::new(b"a"), Bytes::<4>::new(b"a\0"));
}

#[test]
fn the_longest_value_does_not_wrap_its_length() {
    let mut bytes = Bytes::<65_535>::new(&vec![1; 65_535]).unwrap();
    assert_eq!(bytes.extend(&[2]), Err(BufferTooSmall));
    assert_eq!(bytes.len(), 65_535);
}

#[test]
fn debug_escapes_its_content() {
    let bytes = Bytes::<4>::new(b"a\n\"\xff").unwrap();
    assert_eq!(format!("{bytes:?}"), r#"b"a\n\"\xff""#);
}

#[test]
fn defaults_references_and_hashes_are_those_of_the_contents() {
    type Heap = HeapBytes<Box<[u8]>, 40>;
    assert!(Bytes::<40>::default().is_empty() && Heap::default().is_empty());
    for content in [&b"short"[..], &[7; 40]] {
        let heap = Heap::new(content).unwrap();
        assert_eq!(heap, heap.clone());
        assert_eq!(heap.as_ref(), content);
        assert_eq!(hash(&heap), hash(&content));
        assert_eq!(Bytes::<40>::new(content).unwrap().as_ref(), content);
    }
}
