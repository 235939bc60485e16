//! The invariants that all of the project's sans-IO machines keep; see ARCHITECTURE.md.
//! `persist_before_promise` is checked in the simulation.

use std::collections::BTreeSet;

use harness::pbft_keys::{CHECKED, Toy};
use pbft_core::*;
use proof_kit::Random;
use proof_kit::random::Stream;

use crate::stage::*;
use crate::{Client, Replica, W, at, ms};

/// Snapshots of the group at each step of a run that sends every kind of frame.
fn history() -> Vec<Stage> {
    let (mut stage, mut moments) = (Stage::new(None), Vec::new());
    for number in 1..=5 {
        stage.ask(request(0, number, "a"), &[0, 1, 2]);
        moments.push(stage.clone());
        stage.run(&|_, to, _| to != 3);
    }
    stage.liar = Some(0);
    stage.lie(pre_prepare(0, 6, request(2, 1, "attack")), &[1, 2]);
    stage.run(&|_, to, _| to != 3);
    stage.ask(request(1, 1, "b"), &[2]);
    stage.wait(100, &|_, _, it| !matches!(it, Message::Part { .. }));
    moments.push(stage.clone());
    stage.lie(pre_prepare(0, 6, request(2, 1, "retreat")), &[1]);
    stage.run(&|_, _, it| !matches!(it, Message::Certificate { .. } | Message::Part { .. }));
    moments.push(stage.clone());
    stage.wait(1_500, ALL);
    assert_eq!(stage.counts(), [7; 3]);
    let kinds: BTreeSet<u8> = stage.sent.iter().map(|frame| frame[4]).collect();
    assert_eq!(kinds.len(), 15, "{kinds:?}");
    moments.push(stage);
    moments
}

fn replicas() -> Vec<Replica> {
    history()
        .iter()
        .flat_map(|stage| (0..4).map(|me| stage.replica(me).clone()))
        .collect()
}

/// Stores and sends everything that is pending, and returns the number of frames.
fn drain(replica: &mut Replica, now: Instant) -> usize {
    while let Some(write) = replica.poll_persist() {
        assert!(write.encode(&mut [0; Replica::RECORD_BYTES]).is_some());
        let ticket = write.into_ticket();
        replica.handle_persisted(now, ticket);
    }
    std::iter::from_fn(|| {
        replica
            .poll_transmit(&mut [0; Replica::FRAME_BYTES])
            .map(drop)
    })
    .count()
}

/// A frame with one byte changed. If it still decodes, it gets a valid tag.
fn bend(frame: &[u8], chance: &mut Random) -> Vec<u8> {
    let mut bytes = frame.to_vec();
    let place = chance.index(bytes.len().min(40));
    bytes[place] = chance.pick(&[0, 1, 2, 3, 0x40, 0xfe, 0xff]);
    match Frame::decode(&bytes) {
        Ok(it) => Toy::new(it.sender(), "").frame(group(), it.receiver(), it.message()),
        Err(_) => bytes,
    }
}

#[test]
fn each_frame_has_one_encoding() {
    for bytes in &history().pop().unwrap().sent {
        let it = Frame::decode(bytes).unwrap();
        assert_eq!(
            Toy::new(it.sender(), "").frame(group(), it.receiver(), it.message()),
            *bytes
        );
        assert!(Frame::decode(&bytes[..bytes.len() - 1]).is_err());
        assert!(Frame::decode(&[&bytes[..], &[0]].concat()).is_err());
    }
}

#[test]
fn no_change_on_error() {
    let (frames, mut chance) = (
        history().pop().unwrap().sent,
        Random::new(1, Stream::Network),
    );
    let mut refusals = BTreeSet::new();
    for before in replicas() {
        let mut replica = before.clone();
        for frame in &frames {
            let mut bytes = bend(frame, &mut chance);
            *bytes.last_mut().unwrap() ^= u8::from(chance.chance(200));
            match replica.handle_frame(at(9_000), &bytes) {
                Ok(_) => replica.clone_from(&before),
                Err(refusal) => _ = refusals.insert(refusal.to_string()),
            }
            assert!(replica == before);
        }
    }
    assert_eq!(refusals.len(), 5, "{refusals:?}");
}

#[test]
fn no_spin() {
    for mut replica in replicas() {
        for _ in 0..50 {
            let Some(now) = replica.poll_timeout() else {
                break;
            };
            replica.handle_timeout(now);
            drain(&mut replica, now);
            assert!(replica.poll_timeout().is_none_or(|next| next > now));
        }
    }
}

#[test]
fn early_timeout_is_a_no_op() {
    for before in replicas() {
        let mut replica = before.clone();
        let due = replica.poll_timeout().unwrap_or(Instant::MAX);
        replica.handle_timeout(due.saturating_sub(Duration::from_micros(1)));
        assert!(replica == before);
    }
    let mut client = Client::new(group(), 0, Toy::client(0), ms(100));
    client.request(at(0), 1, b"a").unwrap();
    let before = client.clone();
    client.handle_timeout(at(99));
    assert_eq!(client, before);
}

#[test]
fn late_timeout_is_safe() {
    for mut stage in history() {
        let before = stage.views().into_iter().max().unwrap();
        stage.now = at(10 * 86_400_000);
        stage.wait(5_000, ALL);
        assert!(
            stage.views().iter().all(|view| *view <= before + 1),
            "{:?}",
            stage.views()
        );
        assert!(
            stage
                .counts()
                .iter()
                .all(|count| *count == stage.counts()[0])
        );
    }
}

#[test]
fn time_never_runs_back() {
    let mut one = Stage::new(None).replica(1).clone();
    one.handle_timeout(at(5_000));
    let mut other = one.clone();
    let bytes = frame(0, 1, pre_prepare(0, 1, request(0, 1, "a")));
    one.handle_frame(at(5_000), &bytes).unwrap();
    other.handle_frame(at(1), &bytes).unwrap();
    assert!(one == other);
    assert_eq!(other.poll_timeout(), Some(at(5_100)));
}

#[test]
fn deterministic() {
    assert_eq!(history().pop().unwrap().sent, history().pop().unwrap().sent);
}

#[test]
fn bounded_work() {
    let frames = history().pop().unwrap().sent;
    let (n, f, clients) = (4, 1, 3);
    for mut replica in replicas() {
        for frame in &frames {
            let checked = CHECKED.get();
            _ = replica.handle_frame(at(0), frame);
            assert!(CHECKED.get() - checked <= 2 * f as u64 + 3);
        }
        // However much has piled up, each message is pending for each member only once.
        replica.handle_timeout(at(100_000));
        assert!(drain(&mut replica, at(100_000)) <= (n - 1) * (6 + n + f + 6 * W + clients));
    }
}

#[slow]
#[test]
fn no_panic_from_input() {
    let (moments, mut chance) = (history(), Random::new(2, Stream::Network));
    let frames = &moments.last().unwrap().sent;
    for mut stage in moments.iter().cloned() {
        // Any member may be the sender here, so the only guarantee is that all nodes keep running.
        for round in 0..3_000 {
            let bytes = bend(&frames[chance.index(frames.len())], &mut chance);
            stage.drive(bytes[2] % 4, Some(&bytes));
            if round % 100 == 0 {
                stage.wait(50, ALL);
                stage.restart(chance.below(4) as u8);
            }
        }
    }
}

#[test]
fn progress() {
    for silent in 0..4 {
        let mut stage = Stage::new(Some(silent));
        for number in 1..=3 * W as u64 {
            stage.ask(request(0, number, "a"), &stage.honest());
            stage.wait(1_000, ALL);
            assert_eq!(stage.counts(), [number; 3]);
        }
    }
}
