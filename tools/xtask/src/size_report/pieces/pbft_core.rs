//! Of `pbft-core`, and the node of `pbft-driver`: four members, 8 slots, 4 clients, commands of 16 bytes.
//!
//! Keys, service and disk are those of the program, and do as little as they can. So the figures are without cryptography.

use super::{Piece, piece};

const PACKAGE: &str = "pbft-core";
const REPLICA: &str = "Replica<Keyed, 1, 8, 4, 16>";
const DRIVER: &str = "Node<Sum, Chip, Keyed, [u8; 3034], 1, 8, 4, 16>";

const ITEMS: &str = "\
use pbft_core::*;
use raft_driver::{EntryId, Part, Snapshot, Stored};
struct Chip;
type Keyed = &'static Chip;
impl Verifier for Chip {
    #[inline(never)] fn digest(&self, parts: &[&[u8]]) -> Digest { black_box(parts); black_box(Digest::NULL) }
    #[inline(never)] fn verify(&self, by: Party, bytes: &[u8], it: &Signature) -> bool { black_box((by, bytes, it)); black_box(true) }
}
impl Keys for Chip {
    #[inline(never)] fn sign(&self, bytes: &[u8]) -> Signature { black_box(bytes); black_box(Signature([0; 64])) }
    #[inline(never)] fn tag(&self, peer: Party, parts: &[&[u8]]) -> Tag { black_box((peer, parts)); black_box(Tag([0; 16])) }
}
#[derive(Default)] struct Sum(u32);
impl Service for Sum {
    fn execute(&mut self, _: u16, command: &[u8], result: &mut [u8]) -> usize { black_box((self, command, result)); black_box(0) }
    fn save(&self, out: &mut impl FnMut(&[u8])) { out(&self.0.to_le_bytes()); }
    fn load(read: &mut impl FnMut(&mut [u8]) -> Option<()>) -> Option<Self> {
        let mut bytes = [0; 4];
        read(&mut bytes).map(|()| Sum(u32::from_le_bytes(bytes)))
    }
}
type Kept = pbft_driver::Saved<Sum, 4, 16>;
impl raft_driver::Disk<Kept> for Chip {
    type Error = ();
    #[inline(always)] fn open(&mut self, each: &mut dyn FnMut(&[u8])) -> Result<(), ()> { each(black_box(&[])); black_box(Ok(())) }
    fn append(&mut self, record: &[&[u8]], anew: Option<&Snapshot>) -> Result<Stored, ()> { black_box((record, anew)); black_box(Err(())) }
    fn save(&mut self, state: &Kept, last: EntryId) -> Result<Stored<Snapshot>, ()> { black_box((state, last)); black_box(Err(())) }
    fn keep(&mut self, part: &Part<'_>) -> Result<Stored, ()> { black_box(part); black_box(Err(())) }
    fn read(&mut self, of: &Snapshot, at: u64, into: &mut [u8]) -> Result<bool, ()> { black_box((of, at, into)); black_box(Err(())) }
}
type Sessions = Replicated<Sum, 4, 16>;
fn send(output: pbft_driver::Output<'_>) { black_box(output); }";

/// All that a member needs.
const MEMBER: &[&str] = &[
    "handle_frame",
    "handle_timeout",
    "handle_persisted",
    "handle_persist_failed",
    "handle_saved",
    "handle_stored",
    "handle_loaded::<Sum>",
    "checkpoint::<Sum>",
    "reply::<Sum>",
    "part",
    "part_len",
    "poll_persist",
    "poll_committed",
    "poll_transmit",
    "poll_timeout",
    "Write::<Keyed, 1, 8, 4, 16>::is_anew",
    "Write::<Keyed, 1, 8, 4, 16>::stable",
    "Write::<Keyed, 1, 8, 4, 16>::encode",
    "Write::<Keyed, 1, 8, 4, 16>::into_ticket",
    "Recovery::<Keyed, 1, 8, 4, 16>::new",
    "Recovery::<Keyed, 1, 8, 4, 16>::read",
    "Recovery::<Keyed, 1, 8, 4, 16>::stable",
    "Recovery::<Keyed, 1, 8, 4, 16>::finish::<Sum>",
    "Recovery::<Keyed, 1, 8, 4, 16>::finish_or_fetch::<Sum>",
    "Group::new",
    "Config::new",
    "Replicated::<Sum, 4, 16>::execute",
    "(|state| state.save(&mut |bytes: &[u8]| _ = black_box(bytes))) as fn(&Replicated<Sum, 4, 16>)",
    "(|some| Replicated::load(&mut |bytes: &mut [u8]| black_box((bytes, some)).1)) as fn(Option<()>) -> Option<Sessions>",
];

const REST: &[&str] = &[
    "found",
    "vacant",
    "replay",
    "Replay::<Keyed, 1, 8, 4, 16>::read",
    "Replay::<Keyed, 1, 8, 4, 16>::stable",
    "Replay::<Keyed, 1, 8, 4, 16>::finish_or_fetch::<Sum>",
    "admit",
    "verify",
    "handle_verified",
    "suspect",
    "set_batching",
    "is_suspecting",
    "lag",
    "diverged",
    "config",
    "keys",
    "view",
    "is_established",
    "is_primary",
    "executed",
    "stable",
    "(|replica| replica.evidence().count()) as fn(&State) -> usize",
    "Replicated::<Sum, 4, 16>::service",
    "Replicated::<Sum, 4, 16>::latest",
    "(|state, at| state.checkpoint(at, &Chip)) as fn(&Replicated<Sum, 4, 16>, u64) -> Checkpoint",
];

/// What an auditor needs, or a program that makes frames by itself.
const FRAMES: &[&str] = &[
    "decode",
    "sender",
    "receiver",
    "message",
    "(|group, ends, it, buffer| Frame::encode(group, &Chip, ends, it, buffer).is_some()) \
     as fn(Group, (Party, Party), &Message<'_>, &mut [u8]) -> bool",
    "Message::request",
    "Request::is_batch",
    "(|it| it.requests().map(black_box).count()) as fn(&Request<'_>) -> usize",
    "Status::is_suspecting",
    "(|it, from, group| it.is_signed(from, group, &Chip)) as fn(&Message<'_>, u8, Group) -> bool",
    "(|it, group| it.is_proof(group, &Chip)) as fn(&Evidence, Group) -> bool",
    "(|it, of, group| it.proves(of, group, &Chip)) as fn(&Vote, &Statement, Group) -> bool",
    "(|it, of, group| it.proves(of, group, &Chip)) as fn(&Quorum<'_>, &Statement, Group) -> bool",
    "(|it| it.votes().map(black_box).count()) as fn(&Quorum<'_>) -> usize",
    "(|it| it.statement(&Chip)) as fn(&ViewChange<'_>) -> Statement",
    "(|it, group| it.sign(group, &Chip)) as fn(&Statement, Group) -> Signature",
    "(|group, client, number, it| Request::new(group, &Chip, client, number, it)) \
     as fn(Group, u16, u64, &'static [u8]) -> Request<'static>",
    "(|it| Request::digest(it, &Chip)) as fn(Option<&Request<'_>>) -> Digest",
    "Statement::to_bytes",
    "Vote::to_bytes",
    "Quorum::new",
    "Group::members",
    "Group::liars_max",
    "Group::quorum",
    "Group::primary",
];

const CLIENT: &[&str] = &[
    "new",
    "request",
    "handle_frame",
    "handle_timeout",
    "poll_transmit",
    "poll_timeout",
];

const NODE: &[&str] = &[
    "start_in",
    "(|node, now, frame| node.handle_frame(now, frame, &mut send).is_ok()) as fn(&mut State, Instant, &[u8]) -> bool",
    "(|node, now| node.serve(now, &mut send).is_ok()) as fn(&mut State, Instant) -> bool",
    "poll_timeout",
    "suspect",
    "set_batching",
    "poll_event",
    "replica",
    "state",
    "disk",
    "close",
];

pub(super) const PIECES: &[Piece] = &[
    piece(PACKAGE, REPLICA, MEMBER).with(ITEMS),
    piece(PACKAGE, REPLICA, REST).with(ITEMS).rest(),
    piece(PACKAGE, "Frame<'static>", FRAMES)
        .with(ITEMS)
        .noted(" and its certificates"),
    piece(PACKAGE, "Client<Keyed, 16>", CLIENT).with(ITEMS),
    piece("pbft-driver", DRIVER, NODE).with(ITEMS),
    piece("pbft-driver", DRIVER, &["start"]).with(ITEMS).rest(),
];
