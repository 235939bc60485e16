//! The canonical forms of messages and entries, word by word.

use quorum::NodeId;
use raft_core::canonical::AsTheyAre;
use raft_core::message::{Body, ChunkData};
use raft_core::{Entry, EntryKind, Message};

use crate::support::msg::{Msg, Run, append, chunk_at, entry_id, hollow, reject};
use crate::support::past::{GROUP, Item, voters};

/// Marks the end of a list.
const END: u64 = 1 << 63;

/// The words after the header, of a message from node 2 to node 3 in term 4.
fn body_form(message: Message<'_>) -> Vec<u64> {
    let mut words = Vec::new();
    let (from, to) = (NodeId::new(2), NodeId::new(3));
    message.canonical(from, to, &AsTheyAre, &mut |word| words.push(word));
    assert_eq!(words[..5], [2, 3, GROUP, 2, 4]);
    words.split_off(5)
}

#[test]
fn form_of_a_message_has_its_kind_and_its_fields() {
    let check = |msg: Msg, words: &[u64]| assert_eq!(msg.with(2, 4, 50, body_form), words);
    check(Msg::pre_vote((7, 3), 9), &[1, 7, 3, 9]);
    check(Msg::pre_vote_reply(9, true), &[2, 9, 1]);
    let (attempt, at) = (9, (7, 3));
    check(Msg::Removed { attempt, at }, &[14, 7, 3, 9, 0]);
    check(Msg::SuccessorVote { last: (7, 3) }, &[3, 7, 3, 1]);
    check(Msg::VoteReply(true), &[4, 1]);
    let entries = [(4, Item::Command(vec![1, 2]))];
    check(
        append((7, 3), 6, 9, &entries),
        &[5, 7, 3, 6, 9, 4, 0, 2, 0x0201, END + 8],
    );
    check(reject(5, 9, 8, (7, 3)), &[6, 5, 9, 50, 1, 8, 7, 3, 0]);
    check(Msg::chunk_ack(7, 20, 9), &[6, 0, 9, 50, 0, 1, 7, 20]);
    check(
        Msg::ReadRequest {
            nonce: 5,
            number: 6,
        },
        &[8, 5, 6],
    );
    check(Msg::read_reply(5, 6, 7), &[9, 5, 6, 7]);
    check(Msg::TimeoutNow, &[10]);
    check(
        Msg::Quiet {
            commit: 6,
            round: 9,
        },
        &[11, 6, 9],
    );
    check(Msg::Agree { round: 9 }, &[12, 9, 1]);

    let runs = [(3, Run::Entries(5)), (4, Run::Seats(voters(&[1, 2])))];
    let voter = raft_core::Standing::Voter as u64;
    let members = [2, 100_000, 1, 1, voter, 2, 2, voter];
    let words = [&[13, 7, 3, 6, 9, 3, 5, 4][..], &members, &[END]].concat();
    check(hollow((7, 3), 6, 9, &runs), &words);
}

#[test]
fn form_of_a_chunk_has_its_data_and_even_a_malformed_configuration() {
    for (data, tail) in [
        (ChunkData::Received(&[6]), &[1, 6][..]),
        (ChunkData::Wanted(6), &[END + 6]),
        (ChunkData::Hollow, &[u64::MAX]),
    ] {
        let words = chunk_at((8, 3), &[], 20, 30).with(2, 4, 0, |mut message| {
            if let Body::Chunk(chunk) = &mut message.body {
                chunk.data = data;
                chunk.configuration = &[9];
            }
            body_form(message)
        });
        assert_eq!(
            words,
            [&[7, 8, 3, 30, 0, u64::MAX, 1, 9, 1, 20], tail].concat()
        );
    }
}

#[test]
fn form_of_an_entry_omits_its_index() {
    let entry = Entry {
        id: entry_id((7, 3)),
        kind: EntryKind::Command,
        payload: &[1, 0, 0, 0, 0, 0, 0, 0, 2],
    };
    let mut words = Vec::new();
    entry.canonical(&AsTheyAre, &mut |word| words.push(word));
    assert_eq!(words, [3, 0, 9, 1, 2]);
}
