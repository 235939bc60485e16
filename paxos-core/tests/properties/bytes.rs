//! `Bytes` behaves like a vector with a limit, and has one encoding, which `HeapBytes` shares.

use clocks::{BufferTooSmall, Canonical, DecodeError};
use paxos_core::{Bytes, HeapBytes};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::canonical::hash;

type Heap<const L: usize> = HeapBytes<Box<[u8]>, L>;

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

fn compare_at_every_length<const L: usize>() {
    assert_eq!(Heap::<L>::LEN_MAX, 2 + L);
    for len in 0..=42 {
        let content = Vec::from_iter(0..len);
        assert_eq!(
            Heap::<L>::new(&content).as_deref(),
            Bytes::<L>::new(&content).as_deref()
        );

        let encoded = [&[0, len], &content[..], &[7]].concat();
        for end in 0..=encoded.len() {
            let heap = Heap::<L>::take(&encoded[..end]);
            let inline = Bytes::<L>::take(&encoded[..end]);
            assert_eq!(format!("{heap:?}"), format!("{inline:?}"));
            if let Ok(heap) = Heap::<L>::new(&content) {
                let expected = encoded[..end].get(..2 + content.len());
                assert_eq!(heap.to_bytes(&mut vec![0; end]).ok(), expected);
            }
        }
    }
}

#[test]
fn heap_bytes_agree_with_bytes_for_limits_on_both_sides_of_the_inline_size() {
    compare_at_every_length::<0>();
    compare_at_every_length::<29>();
    compare_at_every_length::<30>();
    compare_at_every_length::<31>();
    compare_at_every_length::<40>();
}

#[test]
fn heap_bytes_are_inline_up_to_30_bytes() {
    for (len, is_inline) in [(30, true), (31, false)] {
        let value = Heap::<40>::new(&vec![7; len]).unwrap();
        let start = std::ptr::from_ref(&value).addr();
        let inside = start..start + size_of_val(&value);
        assert_eq!(inside.contains(&value.as_ptr().addr()), is_inline);
    }
}

#[test]
fn heap_bytes_are_equal_only_with_the_same_contents() {
    let values = [&[1; 30][..], &[2; 30], &[1; 31], &[2; 31]].map(Heap::<40>::new);
    for (position, value) in values.iter().enumerate() {
        assert!(
            (0..4)
                .filter(|other| values[*other] == *value)
                .eq([position])
        );
    }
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
    assert!(Bytes::<40>::default().is_empty() && Heap::<40>::default().is_empty());
    for content in [&b"short"[..], &[7; 40]] {
        let heap = Heap::<40>::new(content).unwrap();
        assert_eq!(heap, heap.clone());
        assert_eq!(heap.as_ref(), content);
        assert_eq!(hash(&heap), hash(&content));
        assert_eq!(Bytes::<40>::new(content).unwrap().as_ref(), content);
    }
}
