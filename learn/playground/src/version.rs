//! Identifies the behaviour of the code that made a link.
//!
//! A link lists actions, whose effects depend on the code. A release number would be a poor guide:
//! most changes affect no run, and some between two releases do. So the version is a fingerprint of
//! one reference run that exercises a bit of everything, and changes only when that run does.

use std::sync::LazyLock;

use crate::Play;
use crate::scenario::{Kind, Story};

/// Elections, cuts, a pause, members that come and go, a snapshot, reads and writes.
const RAFT: &str = "5.7~500w~900e2~3000x1~4000r~6500w~7000l2~9000a1~11000k4~12000s1~13000d12~16000h~17000p3~20000i5~24000j5";
const PAXOS: &str = "p5.7~500w~3000x1~6500w~9000a1~12000s1~13000d12~16000h~17000p3";
const END: u64 = 30_000;

/// Six digits for what `raft-core` does in the simulator, or `paxos-core`.
pub(crate) fn of(kind: Kind) -> &'static str {
    static OF_RAFT: LazyLock<String> = LazyLock::new(|| print(RAFT));
    static OF_PAXOS: LazyLock<String> = LazyLock::new(|| print(PAXOS));
    match kind {
        Kind::Raft | Kind::Narrow | Kind::Told => &OF_RAFT,
        Kind::Paxos => &OF_PAXOS,
    }
}

/// A hash of all that the page would draw of a story.
fn print(story: &str) -> String {
    let mut play = Play::new(Story::parse(story).expect("a whole story"));
    play.go_to(END);
    let history = crate::json::past(&play, 0, END);
    format!("{:06x}", hash(&history) & 0xff_ffff)
}

/// FNV-1a.
pub(crate) fn hash(text: &str) -> u32 {
    let mix = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    text.bytes().fold(0x811c_9dc5, mix)
}
