//! Reconciliation against the difference of two maps. `crdt::simulation` has it under loss, delay
//! and crashes.

mod invariants;
mod tree;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use replication_core::reconcile::*;
use replication_core::{Duration, Instant};

const KEY: usize = 16;
const FRAME_MIN: usize = Session::<KEY, 2>::FRAME_MIN;
const TIMEOUT: Duration = Duration::from_millis(100);

type Items = Vec<(Vec<u8>, u64)>;
type Found = Vec<(Vec<u8>, Side)>;

/// What an exchange has found, and what it has cost in both directions.
#[derive(Default, Debug)]
struct Outcome {
    found: Found,
    bytes: usize,
    questions: usize,
}

fn session<const RANGES: usize>() -> Session<KEY, RANGES> {
    Session::new(Range::ALL, 1, TIMEOUT)
}

/// Runs a session to its end, or for at most `questions_max` questions.
fn drive<const RANGES: usize>(
    session: &mut Session<KEY, RANGES>,
    [here, there]: [&[(Vec<u8>, u64)]; 2],
    frame_len: usize,
    questions_max: usize,
) -> Outcome {
    let (mut question, mut reply) = (vec![0; frame_len], vec![0; frame_len]);
    let mut outcome = Outcome::default();
    while let Some(step) = session
        .poll_step(Instant::ZERO, here, &mut question)
        .unwrap()
    {
        match step {
            Step::Ask(_) if outcome.questions == questions_max => break,
            Step::Ask(frame) => {
                let reply = answer::<KEY, _>(there, frame, &mut reply).unwrap();
                assert!(is_question(frame) && !is_question(reply));
                outcome.bytes += frame.len() + reply.len();
                outcome.questions += 1;
                session.handle_frame(reply).unwrap();
            }
            Step::Differs(key, side) => outcome.found.push((key.to_vec(), side)),
        }
    }
    outcome
}

fn exact<const RANGES: usize>(here: &Items, there: &Items, frame_len: usize) -> Outcome {
    let mut session = session::<RANGES>();
    let outcome = drive(&mut session, [here, there], frame_len, 100_000);
    assert!(session.is_done() && session.poll_timeout().is_none());
    assert_eq!(outcome.found, difference(here, there));
    outcome
}

fn difference(here: &Items, there: &Items) -> Found {
    let digest = |items: &Items, key: &Vec<u8>| {
        let index = items.binary_search_by(|it| it.0.cmp(key));
        index.ok().map(|index| items[index].1)
    };
    let mut found = BTreeMap::new();
    for (items, others, alone) in [
        (here, there, Side::OnlyHere),
        (there, here, Side::OnlyThere),
    ] {
        for (key, own) in items {
            match digest(others, key) {
                None => found.insert(key.clone(), alone),
                Some(other) if other != *own => found.insert(key.clone(), Side::Both),
                Some(_) => None,
            };
        }
    }
    found.into_iter().collect()
}

/// Two stores of `len` keys. In each group of `every` keys, a pseudo-random one is missing on one
/// side or changed.
fn stores(len: u64, every: u64, key: fn(u64) -> Vec<u8>) -> [Items; 2] {
    let [mut here, mut there] = [Vec::new(), Vec::new()];
    for number in 0..len {
        let group = number / every;
        let is_odd = number % every == digest(&group.to_be_bytes()) % every;
        let [own, theirs] = match group % 3 {
            0 if is_odd => [Some(1), None],
            1 if is_odd => [None, Some(1)],
            _ => [Some(1), Some(1 + u64::from(is_odd))],
        };
        here.extend(own.map(|it| (key(number), it)));
        there.extend(theirs.map(|it| (key(number), it)));
    }
    here.sort_unstable();
    there.sort_unstable();
    [here, there]
}

fn counted(number: u64) -> Vec<u8> {
    number.to_be_bytes().into()
}

fn hashed(number: u64) -> Vec<u8> {
    [number, !number]
        .map(|it| digest(&it.to_be_bytes()).to_be_bytes())
        .concat()
}

/// Stores that mostly agree. Their keys are prefixes of each other, and include the extreme bytes.
fn any_stores() -> impl Strategy<Value = [Items; 2]> {
    let key = vec(prop::sample::select(&[0, 1, 255][..]), 0..7);
    (btree_map(key, any::<u8>(), 0..200), 1..=85_u8).prop_map(|(all, share)| {
        let side = |lacks: u8, changed: u64| {
            let kept = all.iter().filter(|(_, fate)| **fate / share != lacks);
            let digest = |fate: u8| if fate / share == 2 { changed } else { 0 };
            kept.map(|(key, fate)| (key.clone(), digest(*fate)))
                .collect()
        };
        [side(0, 1), side(1, 2)]
    })
}

/// A dead peer and one that is only heard get no question. One that only hears also answers.
#[test]
fn silent_peer_costs_one_question_and_one_answer_for_each_timeout() {
    let [small, large] = [500, 5_000].map(|len| {
        let [here, there] = stores(len, 10, hashed);
        let (mut session, mut question, mut reply) = (session::<256>(), [0; 256], [0; 256]);
        let (mut questions, mut answers) = (Vec::new(), Vec::new());
        for millis in (0..300).step_by(10) {
            let now = crate::support::at(millis);
            session.handle_timeout(now);
            while let Some(step) = session.poll_step(now, &here[..], &mut question).unwrap() {
                let Step::Ask(frame) = step else {
                    panic!("{step:?} without an answer");
                };
                questions.push(frame.len());
                answers.push(
                    answer::<KEY, _>(&there[..], frame, &mut reply)
                        .unwrap()
                        .len(),
                );
            }
        }
        assert_eq!((questions.len(), answers.len()), (3, 3));
        [questions, answers].map(|lens| lens.iter().sum::<usize>())
    });
    println!("questions and answers: {small:?} and {large:?} bytes");
    // Counts and the keys between ranges have variable lengths.
    assert!(
        small
            .iter()
            .zip(large)
            .all(|(small, large)| large <= small + small / 8)
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases!(256)))]

    #[test]
    fn finds_exactly_the_difference([here, there] in any_stores(), frame_len in FRAME_MIN..400) {
        exact::<2>(&here, &there, frame_len);
        exact::<12>(&here, &there, frame_len);
        exact::<256>(&there, &here, frame_len);
    }

    #[test]
    fn new_session_resumes_where_the_last_broke_off([here, there] in any_stores(), questions in 8..12_usize) {
        let (mut found, mut rest) = (Vec::new(), Some(Range::ALL));
        while let Some(range) = rest {
            let mut session = Session::<KEY, 256>::new(range, found.len() as u64, TIMEOUT);
            found.extend(drive(&mut session, [&here, &there], FRAME_MIN, questions).found);
            rest = session.rest();
            prop_assert_ne!(rest, Some(range));
        }
        prop_assert_eq!(found, difference(&here, &there));
    }

    #[test]
    fn session_keeps_to_its_range([here, there] in any_stores(), bounds in [vec(0..2_u8, 0..3), vec(0..2_u8, 0..3)]) {
        let [from, until] = bounds.each_ref().map(|it| Key::new(it).unwrap());
        let mut session = Session::<KEY, 2>::new(Range { from, until: Some(until) }, 1, TIMEOUT);
        let mut expected = difference(&here, &there);
        expected.retain(|(key, _)| bounds[0] <= *key && *key < bounds[1]);
        prop_assert_eq!(drive(&mut session, [&here, &there], 200, 100_000).found, expected);
    }

    #[test]
    fn keys_that_nobody_changes_meanwhile_are_judged_exactly(
        mut stores in any_stores(),
        writes in vec((0..2_usize, any::<prop::sample::Index>(), 0..3_u64), 0..30),
    ) {
        let mut expected = difference(&stores[0], &stores[1]);
        let (mut session, mut found, mut touched) = (session::<256>(), Vec::new(), BTreeSet::new());
        for (side, index, digest) in writes {
            session.handle_timeout(session.poll_timeout().unwrap_or(Instant::ZERO));
            found.extend(drive(&mut session, [&stores[0], &stores[1]], 100, 1).found);
            if !stores[side].is_empty() {
                let index = index.index(stores[side].len());
                touched.insert(stores[side][index].0.clone());
                stores[side][index].1 = digest;
                stores[side].retain(|(key, own)| *own != 2 || !touched.contains(key));
            }
        }
        session.handle_timeout(session.poll_timeout().unwrap_or(Instant::ZERO));
        found.extend(drive(&mut session, [&stores[0], &stores[1]], 100, 100_000).found);
        prop_assert!(session.is_done() && found.is_sorted_by(|a, b| a.0 < b.0));
        for list in [&mut found, &mut expected] {
            list.retain(|(key, _)| !touched.contains(key));
        }
        prop_assert_eq!(found, expected);
    }
}

/// Four keys are absent or have one of two digests on each side: alone, and among enough equal keys
/// that ranges are split.
#[slow]
#[test]
fn finds_exactly_the_difference_of_all_small_stores() {
    let varied: [&[u8]; 4] = [b"", b"\x10", b"\x10\x00", b"\xff"];
    for common in [0, 20] {
        let store = |number: u64| {
            let own = (0..)
                .zip(varied)
                .map(|(at, key)| (key.to_vec(), number / 3_u64.pow(at) % 3));
            let mut items: Items = own.filter(|(_, digest)| *digest > 0).collect();
            items.extend((0..common).map(|it| (vec![2 * it + 1], 0)));
            items.sort();
            items
        };
        let all: Vec<_> = (0..81).map(store).collect();
        for (here, there) in all.iter().flat_map(|a| all.iter().map(move |b| (a, b))) {
            exact::<2>(here, there, FRAME_MIN);
            exact::<256>(here, there, 1_400);
        }
    }
}

#[slow]
#[test]
fn hundred_differences_among_100_000_keys_take_less_than_20_kb() {
    for key in [counted, hashed] {
        let [here, there] = stores(100_000, 1_000, key);
        let Outcome {
            found,
            bytes,
            questions,
        } = exact::<256>(&here, &there, 1_400);
        println!("{bytes} bytes, {questions} questions");
        assert_eq!(found.len(), 100);
        assert!(bytes < 20_000 && questions < 25);
    }
}

#[test]
fn equal_stores_and_one_difference_take_one_question() {
    let [_, all] = stores(5_000, 5_000, counted);
    let (mut fewer, mut changed) = (all.clone(), all.clone());
    fewer.remove(1_234);
    changed[1_234].1 = 9;
    let Outcome {
        bytes, questions, ..
    } = exact::<2>(&all, &all, 200);
    assert_eq!((bytes, questions), (34, 1));
    for (here, there) in [(&fewer, &all), (&all, &fewer), (&changed, &all)] {
        assert_eq!(exact::<256>(here, there, 200).questions, 1);
    }
}

/// Keys of the full length that share nothing, or all but their last byte.
#[test]
fn smallest_frame_carries_the_longest_keys() {
    let padded = |number: u64| [&[7; KEY - 1][..], &[number as u8]].concat();
    for key in [hashed, padded] {
        let [here, there] = stores(250, 9, key);
        exact::<2>(&here, &there, FRAME_MIN);
        exact::<256>(&Vec::new(), &there, FRAME_MIN);
    }
}

#[slow]
#[test]
fn full_list_of_ranges_costs_questions_and_no_difference() {
    let [here, there] = stores(3_000, 30, counted);
    let questions =
        [exact::<2>, exact::<12>, exact::<256>].map(|it| it(&here, &there, 400).questions);
    assert!(questions.is_sorted_by(|a, b| a > b), "{questions:?}");
}

#[test]
fn empty_store_is_filled_with_full_frames() {
    let [_, all] = stores(5_000, 5_000, hashed);
    let Outcome {
        bytes, questions, ..
    } = exact::<256>(&Vec::new(), &all, 1_400);
    assert!(
        bytes < 5_000 * (KEY + 12) && questions <= bytes / 1_350,
        "{bytes}, {questions}"
    );
    assert_eq!(exact::<2>(&all, &Vec::new(), FRAME_MIN).questions, 1);
}

/// Under a sum or an XOR of separate hashes for keys and digests, these would cancel out.
#[test]
fn swapped_digests_and_keys_that_differ_in_zeros_are_told_apart() {
    let items = |all: &[(&[u8], u64)]| all.iter().map(|(key, it)| (key.to_vec(), *it)).collect();
    exact::<2>(
        &items(&[(b"a", 1), (b"b", 2)]),
        &items(&[(b"a", 2), (b"b", 1)]),
        200,
    );
    exact::<2>(
        &items(&[(b"a", digest(b"a"))]),
        &items(&[(b"b", digest(b"b"))]),
        200,
    );
    let zeros: BTreeSet<_> = (0..40).map(|len| digest(&vec![0; len])).collect();
    assert_eq!(zeros.len(), 40);
}

#[test]
fn flash_that_fails_now_and_then_loses_and_repeats_nothing() {
    let [here, there] = stores(300, 20, counted);
    for period in [1_009, 1_201] {
        let (reads, mut failures) = (Cell::new(0), 0);
        let flash = |items: &Items| {
            let (items, reads) = (items.clone(), &reads);
            let len = items.len();
            let read = move |index: usize| match reads.replace(reads.get() + 1) % period {
                0 => Err("worn"),
                _ => Ok(items[index].clone()),
            };
            Indexed { len, read }
        };
        let (mut own, mut theirs) = (flash(&here), flash(&there));
        let (mut session, mut found) = (session::<256>(), Vec::new());
        let (mut question, mut reply) = ([0; 100], [0; 100]);
        while !session.is_done() {
            session.handle_timeout(session.poll_timeout().unwrap_or(Instant::ZERO));
            let done = match session.poll_step(Instant::ZERO, &mut own, &mut question) {
                Ok(Some(Step::Ask(frame))) => {
                    let reply = answer::<KEY, _>(&mut theirs, frame, &mut reply);
                    reply.map(|reply| session.handle_frame(reply).unwrap())
                }
                Ok(Some(Step::Differs(key, side))) => {
                    found.push((key.to_vec(), side));
                    Ok(())
                }
                other => other.map(drop),
            };
            failures += usize::from(
                done.inspect_err(|it| assert_eq!(*it, Error::Store("worn")))
                    .is_err(),
            );
            assert!(failures < 1_000);
        }
        assert!(failures > 1);
        assert_eq!(found, difference(&here, &there));
    }
}

#[test]
fn store_that_knows_its_summary_is_not_read() {
    struct Known;
    impl Store for Known {
        type Error = Infallible;

        fn items(
            &mut self,
            _: &[u8],
        ) -> impl Iterator<Item = Result<(impl AsRef<[u8]>, u64), Infallible>> {
            std::iter::repeat_with(|| -> Result<([u8; 0], u64), _> { panic!("it was read") })
        }
        fn summary(&mut self, _: &[u8], _: Option<&[u8]>) -> Option<Summary> {
            Some(Summary::of(b"a", 1))
        }
    }
    let (mut session, mut question, mut reply) = (session::<2>(), [0; 64], [0; 64]);
    let Ok(Some(Step::Ask(frame))) = session.poll_step(Instant::ZERO, &mut Known, &mut question)
    else {
        panic!("no question");
    };
    session
        .handle_frame(answer::<KEY, _>(&mut Known, frame, &mut reply).unwrap())
        .unwrap();
    assert!(session.is_done());
}

#[test]
fn long_keys_and_unsorted_stores_are_named_by_both_sides() {
    let sound = [(vec![7], 1), (vec![8], 1)];
    for (keys, error) in [
        ([&[1][..], &[2; KEY + 1]], Error::KeyTooLong),
        ([&[2], &[1]], Error::Unsorted),
        ([&[1], &[1]], Error::Unsorted),
    ] {
        let flawed = keys.map(|key| (key.to_vec(), 1));
        for (here, there) in [(&flawed, &sound), (&sound, &flawed)] {
            let (mut session, mut question, mut reply) = (session::<256>(), [0; 99], [0; 99]);
            let mut run = || {
                while let Some(step) = session.poll_step(Instant::ZERO, &here[..], &mut question)? {
                    if let Step::Ask(frame) = step {
                        session
                            .handle_frame(answer::<KEY, _>(&there[..], frame, &mut reply)?)
                            .unwrap();
                    }
                }
                Ok(())
            };
            assert_eq!(run(), Err(error), "{keys:?}");
        }
    }
}

#[test]
fn frames_are_those_of_the_wire_page() {
    let page = include_str!("../../../docs/WIRE.md");
    let vector = |name: &str| -> Vec<u8> {
        let block = page
            .split_once(&format!("```reconcile {name}\n"))
            .unwrap()
            .1;
        let lines = block.lines().map_while(|line| line.split_once('|'));
        let bytes = lines.flat_map(|(bytes, _)| bytes.split_whitespace());
        bytes
            .map(|byte| u8::from_str_radix(byte, 16).unwrap())
            .collect()
    };
    let (here, there) = (
        [(b"ab".to_vec(), 1)],
        [(b"ab".to_vec(), 2), (b"ac".to_vec(), 3)],
    );
    let (mut question, mut reply) = ([0; 64], [0; 64]);
    let step = session::<2>().poll_step(Instant::ZERO, &here[..], &mut question);
    assert_eq!(step, Ok(Some(Step::Ask(&vector("question")))));
    let reply = answer::<KEY, _>(&there[..], &vector("question"), &mut reply);
    assert_eq!(reply, Ok(&vector("answer")[..]));
}
