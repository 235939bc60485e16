//! The limits of the table of idempotency keys, and its stored form.

use std::assert_matches;

use super::*;

fn insert(keys: &mut Keys, key: u8, until: u64, answer: &[u8]) {
    let number = keys.insert(keys.key(&[key]), until);
    keys.keep_answer(number, answer);
}

/// The answer of a key that must be in the table.
#[track_caller]
fn answer(keys: &Keys, key: u8) -> Option<&[u8]> {
    match keys.look_up(keys.key(&[key])) {
        Seen::Applied(answer) => answer,
        Seen::New | Seen::NoRoom => panic!("the key {key} is forgotten"),
    }
}

#[test]
fn the_newest_64_mib_of_answers_are_kept_and_no_key_is_evicted() {
    let mut keys = Keys::default();
    let too_long = vec![0; (32 << 20) + 1];
    let half = &too_long[1..];
    for (key, answer) in [(1, half), (2, &too_long), (3, half)] {
        insert(&mut keys, key, key.into(), answer);
    }
    let cached = |keys: &Keys, three: [u8; 3]| three.map(|key| answer(keys, key).is_some());
    assert_eq!(cached(&keys, [1, 2, 3]), [true, false, true]);
    insert(&mut keys, 4, 4, b"x");
    assert_eq!(cached(&keys, [1, 3, 4]), [false, true, true]);

    // An answer that expires frees its room, and eviction goes on at the oldest that is left.
    keys.expire(4);
    insert(&mut keys, 5, 5, half);
    assert_eq!(answer(&keys, 4), Some(&b"x"[..]));
    insert(&mut keys, 6, 6, half);
    assert_eq!(cached(&keys, [4, 5, 6]), [false, true, true]);
}

#[test]
fn a_full_table_refuses_new_keys_until_one_has_expired() {
    // There is room for two keys of one byte.
    let keys_bytes = (256 << 20) - 2 * 129;
    let mut keys = Keys {
        keys_bytes,
        ..Keys::default()
    };
    for key in [1, 2] {
        assert_matches!(keys.look_up(keys.key(&[key])), Seen::New);
        insert(&mut keys, key, 10 * u64::from(key), &[key]);
    }
    keys.expire(10);
    assert_matches!(keys.look_up(keys.key(&[3])), Seen::NoRoom);
    assert_eq!(answer(&keys, 1), Some(&[1][..]));

    keys.expire(11);
    assert_matches!(keys.look_up(keys.key(&[1])), Seen::New);
    assert_eq!(keys.keys_bytes, keys_bytes + 129);
    keys.keep_answer(0, b"the late answer of the expired key");
    assert_eq!(answer(&keys, 2), Some(&[2][..]));
}

#[test]
fn a_stored_table_is_read_whole_or_not_at_all() {
    let mut keys = Keys::default();
    insert(&mut keys, 1, 10, b"");
    insert(&mut keys, 2, 20, b"answer");
    let mut bytes = Vec::new();
    Keys::write(&keys.freeze(), &mut bytes).unwrap();

    let read = Keys::read(&mut &bytes[..]).unwrap();
    assert_eq!(
        [1, 2].map(|key| answer(&read, key)),
        [None, Some(&b"answer"[..])]
    );
    for len in 0..bytes.len() {
        let error = Keys::read(&mut &bytes[..len]).err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }
}

#[test]
fn the_table_agrees_with_a_list_while_keys_collide_expire_and_return() {
    // The numbers of the records wrap around early.
    let mut keys = Keys {
        first: Number::MAX - 50,
        ..Keys::default()
    };
    let mut list: VecDeque<(Vec<u8>, u64, Vec<u8>)> = VecDeque::new();
    let mut random = clocks::Jitter::new(1);
    let mut draw = |below: u8| random.next_u64().to_le_bytes()[0] % below;
    let mut repetitions = 0;
    for now in 0..4000 {
        keys.expire(now);
        while list.pop_front_if(|(_, until, _)| *until < now).is_some() {}

        // Keys and answers are both shorter and longer than those that are stored inline.
        let bytes = vec![draw(8); usize::from(1 + draw(30))];
        let hash = keys.key(&bytes).hash % 100;
        let key = Key {
            bytes: &bytes,
            hash,
        };
        let listed = list.iter().find(|(listed, ..)| *listed == bytes);
        match (keys.look_up(key), listed) {
            (Seen::Applied(found), Some((.., answer))) => {
                assert_eq!(found.unwrap_or_default(), answer);
                repetitions += 1;
            }
            (Seen::New, None) => {
                let until = now + u64::from(draw(200));
                let answer = vec![draw(200); usize::from(draw(30))];
                let number = keys.insert(key, until);
                keys.keep_answer(number, &answer);
                list.push_back((bytes, until, answer));
            }
            (seen, listed) => panic!("at {now}, the table has {seen:?} and the list {listed:?}"),
        }
    }
    assert!((500..3500).contains(&repetitions), "{repetitions}");
}

#[test]
fn a_table_is_stored_with_the_expiry_the_key_and_the_answer_of_each_record() {
    let long = vec![7; 100_000];
    let mut keys = Keys::default();
    insert(&mut keys, 1, 10, &long);
    insert(&mut keys, 2, 20, b"");
    let mut bytes = Vec::new();
    Keys::write(&keys.freeze(), &mut bytes).unwrap();

    let expected: [&[u8]; 7] = [
        &2_u64.to_le_bytes(),
        &10_u64.to_le_bytes(),
        &[1, 0, 0, 0, 1],
        &100_000_u32.to_le_bytes(),
        &long,
        &20_u64.to_le_bytes(),
        &[1, 0, 0, 0, 2, 0, 0, 0, 0],
    ];
    assert!(bytes == expected.concat());
    let read = Keys::read(&mut &bytes[..]).unwrap();
    assert!(answer(&read, 1) == Some(&long) && answer(&read, 2).is_none());
}
