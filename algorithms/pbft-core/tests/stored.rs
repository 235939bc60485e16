//! The frames and the record in `tests/specimens`, which release 2 does not write.

use pbft_core::*;

use crate::stage::*;

const NAMES: [&str; 3] = ["batch-proposal", "batch-record", "suspecting-status"];
const PROBE: &str = "probe-status";

fn path(name: &str) -> String {
    format!("{}/tests/specimens/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// Member 1 proposes a batch in view 1, and no commit arrives.
fn written() -> [Vec<u8>; 3] {
    let mut stage = Stage::new(None);
    stage
        .nodes
        .iter_mut()
        .for_each(|it| it.set_batching(Batching::Propose));
    (0..2).for_each(|client| stage.ask(request(client, 1, "a"), &[1]));
    stage.suspect(&[0, 1, 2, 3]);
    stage.run(&|_, _, it| !matches!(it, Message::Commit { .. }));
    stage.restart(2);
    stage.run(&|_, _, _| false);
    let record = stage.nodes[2].disk().journal[0].1.clone();
    // Member 2's questions are answered, or it would send only probes.
    stage.wait(
        2_000,
        &|from, _, it| matches!(it, Message::Status(it) if it.is_question == (from == 2)),
    );
    let first = |test: fn(&Message<'_>) -> bool| {
        let mut frames = stage.sent.iter();
        frames
            .find(|it| test(Frame::decode(it).unwrap().message()))
            .unwrap()
            .clone()
    };
    [
        first(|it| matches!(it, Message::PrePrepare { .. })),
        record,
        first(|it| matches!(it, Message::Status(it) if it.is_suspecting())),
    ]
}

#[test]
fn batches_and_suspicions_keep_their_format() {
    let fixtures = NAMES.map(|name| std::fs::read(path(name)).unwrap());
    assert_eq!(written(), fixtures);

    let [proposal, record, _] = fixtures;
    let batch = *Frame::decode(&proposal)
        .unwrap()
        .message()
        .request()
        .unwrap();
    assert!(
        batch
            .requests()
            .eq([0, 1].map(|client| request(client, 1, "a")))
    );
    let mut stage = Stage::new(None);
    stage.nodes[2].disk().journal = vec![(Some(0), record)];
    stage.restart(2);
    for from in [0, 1] {
        stage.drive(2, Some(&frame(from, 2, commit(1, 1, batch))));
    }
    assert_eq!(stage.counts(), [0, 0, 2, 0]);
}

/// The last status of a member that waits for a request, and that nobody answers.
fn probe() -> Vec<u8> {
    let mut stage = Stage::new(None);
    stage.ask(request(0, 1, "a"), &[1]);
    stage.wait(2_000, &|_, _, _| false);
    let is_status =
        |it: &&Vec<u8>| matches!(Frame::decode(it).unwrap().message(), Message::Status(_));
    stage.sent.iter().rfind(is_status).unwrap().clone()
}

#[test]
fn probes_keep_their_format() {
    let fixture = std::fs::read(path(PROBE)).unwrap();
    assert_eq!(probe(), fixture);
    let Message::Status(status) = *Frame::decode(&fixture).unwrap().message() else {
        panic!("the fixture is no status");
    };
    assert!(status.is_question);
    let slots = [status.accepted, status.prepared, status.committed];
    assert_eq!(slots, [0, u64::MAX, u64::MAX]);
}

#[test]
#[ignore = "writes the fixtures, which never change"]
fn fixtures_are_written() {
    for (name, bytes) in NAMES.into_iter().zip(written()).chain([(PROBE, probe())]) {
        if !std::fs::exists(path(name)).unwrap() {
            std::fs::write(path(name), bytes).unwrap();
        }
    }
}
