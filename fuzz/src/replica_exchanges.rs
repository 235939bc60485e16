//! Replicas that exchange CRDTs, and two stores that are reconciled, over a network that repeats, reorders and damages.

use std::collections::BTreeMap;
use std::fmt::Debug;

use replication_core::crdt::{Crdt, Escrow, Map, RemoveWins};
use replication_core::reconcile::{Error, Range, Session, Step, answer};
use replication_core::{Duration, Instant, Member};
use serde::{Serialize, de::DeserializeOwned};

use crate::{Bytes, OPERATIONS_MAX};

const KEY: usize = 3;

/// The first byte chooses a type of CRDT, or reconciliation. The others are operations.
///
/// # Panics
///
/// If a rejected input changes state, a join violates a semilattice property, or a session over a
/// fault-free network misses a difference or reports a false one.
pub fn replica_exchanges(data: &[u8]) {
    let bytes = &mut Bytes::new(data);
    match bytes.below(4) {
        0 => replicas(bytes, |map: &mut Map<u8, u8, 3, 3>, me, bytes| {
            let (key, value) = (bytes.u8() % 2, bytes.u8() % 3);
            match bytes.below(5) {
                0 => map.add(me, &key, bytes.number(0) as i64).is_ok(),
                1 => map.write(me, &key, &value).is_ok(),
                2 => map.insert(me, &key, &value).is_ok(),
                3 => map.discard(me, &key, &value).is_ok(),
                _ => map.remove(me, &key).is_ok(),
            }
        }),
        1 => replicas(bytes, |set: &mut RemoveWins<u8, 3, 2>, me, bytes| {
            match (bytes.below(5), bytes.u8() % 4) {
                (0, element) => set.insert(me, &element).is_ok(),
                (1, element) => set.remove(me, &element).is_ok(),
                (3, element) => set.revoke(me, &element).is_ok(),
                (4, _) => set.retire(me, member(bytes)) == Ok(true),
                (_, len) => set.forget(me, &vec![set.context(); len.into()]).is_ok(),
            }
        }),
        2 => replicas(bytes, |stock: &mut Escrow<3>, me, bytes| {
            let amount = bytes.number(stock.rights(me).min(stock.value()));
            match bytes.below(4) {
                0 => stock.increment(me, amount).is_ok(),
                1 => stock.decrement(me, amount).is_ok(),
                3 => stock.retire(me, member(bytes)).is_ok(),
                _ => stock.transfer(me, member(bytes), amount).is_ok(),
            }
        }),
        _ => reconcile(bytes),
    }
}

/// One of three, or a fourth that has no place.
fn member(bytes: &mut Bytes<'_>) -> Member {
    Member::new(bytes.below(4)).unwrap()
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_slice(value, &mut [0; 1_024]).unwrap().into()
}

/// One of the latest messages, and whether it was damaged or made up.
fn pick(sent: &[Vec<u8>], bytes: &mut Bytes<'_>) -> (Vec<u8>, bool) {
    let message = sent.iter().rev().nth(bytes.below(4)).or(sent.last());
    let mut message = message.cloned().unwrap_or_default();
    match bytes.below(8) {
        6 if !message.is_empty() => {
            let at = bytes.below(message.len());
            message[at] = bytes.u8();
        }
        7 => {
            let (kept, len) = (bytes.below(16), bytes.below(48));
            message.truncate(kept);
            message.extend(bytes.take(len));
        }
        _ => return (message, false),
    }
    (message, true)
}

fn replicas<C>(bytes: &mut Bytes<'_>, change: fn(&mut C, Member, &mut Bytes<'_>) -> bool)
where
    C: Crdt + Clone + Default + PartialEq + Debug + Serialize + DeserializeOwned,
    C::Delta: Serialize + DeserializeOwned,
{
    let joined = |one: &C, other: &C| {
        let mut joined = one.clone();
        joined.join(other);
        joined
    };
    let mut all: [C; 3] = Default::default();
    let (mut states, mut deltas) = (Vec::new(), Vec::new());
    for _ in 0..OPERATIONS_MAX {
        let Some(operation) = bytes.first() else {
            break;
        };
        let me = member(bytes);
        let own = &mut all[me.index() % 3];
        let before = own.clone();
        let may_differ = match operation % 4 {
            0 | 1 => change(own, me, bytes),
            2 => postcard::from_bytes(&pick(&states, bytes).0).is_ok_and(|it| own.join(&it)),
            _ => postcard::from_bytes(&pick(&deltas, bytes).0)
                .is_ok_and(|it| own.apply(&it) == Ok(true)),
        };
        assert!(may_differ || *own == before);
        assert_eq!(joined(&before, own), *own, "a state only grows");
        assert_eq!(postcard::from_bytes(&encode(own)).as_ref(), Ok(&*own));
        states.push(encode(own));
        deltas.push(encode(&own.since(&before)));
    }
    let [a, b, c] = &all;
    assert_eq!(joined(&joined(a, b), c), joined(&joined(c, b), a));
}

fn reconcile(bytes: &mut Bytes<'_>) {
    let frame_len = Session::<KEY, 8>::FRAME_MIN + bytes.below(200);
    let common = (0..bytes.u8()).map(|key| (vec![key / 8, key], 0));
    let mut stores = [(); 2].map(|()| BTreeMap::from_iter(common.clone()));
    for _ in 0..bytes.below(32) {
        let (store, len) = (&mut stores[bytes.below(2)], bytes.below(KEY + 1));
        store.insert(bytes.take(len).to_vec(), u64::from(bytes.u8() % 2));
    }
    let mut expected: Vec<_> = stores.iter().flat_map(BTreeMap::keys).cloned().collect();
    expected.retain(|key| stores[0].get(key) != stores[1].get(key));
    expected.sort();
    expected.dedup();

    let [here, there] = stores.map(Vec::from_iter);
    let mut session = Session::<KEY, 8>::new(Range::ALL, 1, Duration::from_millis(1));
    let (mut questions, mut answers, mut found) = (Vec::new(), Vec::new(), Vec::new());
    let (mut buffer, mut now, mut is_honest) = (vec![0; frame_len], Instant::ZERO, true);
    // When the input has ended, every number is zero: the latest question is answered, and the answer arrives.
    for round in 0.. {
        while let Some(step) = session.poll_step(now, &here[..], &mut buffer).unwrap() {
            match step {
                Step::Ask(frame) => questions.push(frame.to_vec()),
                Step::Differs(key, _) => found.push(key.to_vec()),
            }
        }
        let Some(deadline) = session.poll_timeout() else {
            break;
        };
        assert!(deadline > now && round < 10_000);
        if round == OPERATIONS_MAX {
            *bytes = Bytes::new(&[]);
        }
        if bytes.below(4) == 3 {
            now = deadline;
            session.handle_timeout(now);
        }
        let (question, is_damaged) = pick(&questions, bytes);
        is_honest &= !is_damaged;
        match answer::<KEY, _>(&there[..], &question, &mut buffer) {
            Ok(frame) => answers.push(frame.to_vec()),
            Err(error) => assert!(is_damaged && error == Error::Malformed),
        }
        let (frame, is_damaged) = pick(&answers, bytes);
        is_honest &= !is_damaged;
        let before = session.clone();
        if session.handle_frame(&frame).is_err() {
            assert!(!is_honest && session == before);
        }
    }
    assert!(session.is_done() && found.is_sorted_by(|a, b| a < b));
    assert!(!is_honest || found == expected, "{found:?} {expected:?}");
}
