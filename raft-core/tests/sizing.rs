//! Checks the formulas and the example table of docs/sizing.md against real nodes.

use std::fs;
use std::path::Path;

use clocks::Instant;
use quorum::NodeId;
use raft_core::error::{ChangeError, ConfigError, ProposeError, RestoreError};
use raft_core::wire::{APPEND_HEADER_BYTES, CHUNK_HEADER_BYTES, FRAME_BYTES_MIN};
use raft_core::{
    Change, Config, ENTRY_HEADER_BYTES, Identity, Incarnation, RECORD_HEADER_BYTES_MAX, Raft, Ready,
};

/// The application's parameters, with the page's symbols.
#[derive(Clone, Copy)]
struct Chosen {
    /// M: members, those that join and those that leave counted together.
    members: usize,
    /// F: the longest frame.
    frame: usize,
    /// W: the memory of the log window.
    window: usize,
    /// The size of a typical command.
    command: usize,
}

impl Chosen {
    /// C: the longest configuration.
    fn configuration(self) -> usize {
        13 + 16 * self.members
    }

    /// The least memory that a window can have.
    fn window_min(self) -> usize {
        6 * self.configuration() + 416
    }

    /// P: the maximum number of entries.
    fn places(self) -> usize {
        1 << (self.window / 32).ilog2()
    }

    /// L: bytes for entries.
    fn log(self) -> usize {
        self.window - 4 * self.places() - 2 * self.configuration()
    }

    /// R: what proposals leave free for elections and changes of members.
    fn reserve(self) -> usize {
        2 * self.configuration() + 144
    }

    fn payload_max(self) -> usize {
        let by_window = (self.log() - self.reserve()) / 2;
        by_window.min(self.frame - APPEND_HEADER_BYTES) - ENTRY_HEADER_BYTES
    }

    /// The number of typical commands that the window holds.
    fn commands(self) -> usize {
        let entry = ENTRY_HEADER_BYTES + self.command;
        let gap = entry.max(ENTRY_HEADER_BYTES + self.configuration());
        let by_bytes = (self.log() - self.reserve() - gap) / entry;
        by_bytes.min(self.places() - 18)
    }

    /// The number of typical commands that fill half of the window.
    fn commands_until_compaction(self) -> usize {
        let entry = ENTRY_HEADER_BYTES + self.command;
        let half = (self.places() / 2).min(self.log().div_ceil(2 * entry));
        half.min(self.commands())
    }

    fn record_max(self) -> usize {
        RECORD_HEADER_BYTES_MAX + self.configuration() + self.log()
    }

    /// What a snapshot and the longest record take in a journal of `flashlog`.
    fn flash_bytes(self, snapshot: usize) -> usize {
        (32 + snapshot) + (32 + self.record_max())
    }

    /// The fewest pages of this size whose journal has room for them.
    fn flash_pages(self, snapshot: usize, page_bytes: usize) -> usize {
        2 * (self.flash_bytes(snapshot) + 8).div_ceil(page_bytes - 48)
    }
}

/// A leader alone in its group, with an empty window. `N` is the number of members in `chosen`.
fn leader<const N: usize>(chosen: Chosen) -> Raft<Vec<u8>, N> {
    let config = Config::builder(NodeId::new(1)).frame_bytes_max(chosen.frame);
    let config = config.build().expect("sound settings");
    let window = vec![0; chosen.window];
    let mut raft = Raft::found(config, window, 42, Instant::ZERO).expect("a window");
    for tick in 1..=20 {
        let now = Instant::from_micros(tick * 100_000);
        raft.handle_timeout(now).expect("it runs");
        store(&mut raft, now);
        assert_eq!(raft.poll_committed(), None);
    }
    assert!(raft.is_established());
    let index = raft.delivered();
    raft.compact(index, 0, 0).expect("it was delivered");
    assert_eq!(raft.log_bytes(), 0);
    raft
}

/// Stores what is to be stored, and says how long the record was.
fn store<const N: usize>(raft: &mut Raft<Vec<u8>, N>, now: Instant) -> usize {
    let mut longest = 0;
    while let Some(write) = raft.poll_persist() {
        let mut scratch = [0; RECORD_HEADER_BYTES_MAX];
        longest = longest.max(write.record(&mut scratch).concat().len());
        let ticket = write.into_ticket();
        raft.handle_persisted(now, ticket).expect("its own ticket");
    }
    longest
}

fn check<const N: usize>(chosen: Chosen) {
    assert_eq!(chosen.members, N);
    let config = || Config::builder(NodeId::new(1)).build().expect("defaults");
    let short = vec![0; chosen.window_min() - 1];
    let needed = chosen.window_min();
    assert_eq!(
        Raft::<_, N>::found(config(), short, 42, Instant::ZERO).err(),
        Some(RestoreError::WindowTooSmall { needed })
    );
    assert!(Raft::<_, N>::found(config(), vec![0; needed], 42, Instant::ZERO).is_ok());

    let mut raft = leader::<N>(chosen);
    assert_eq!(raft.log_bytes_max(), chosen.log());
    let payload_bytes_max = chosen.payload_max();
    assert_eq!(raft.payload_bytes_max(), payload_bytes_max);
    let too_large = raft.propose(&vec![0; payload_bytes_max + 1]);
    assert_eq!(too_large, Err(ProposeError::TooLarge { payload_bytes_max }));

    let (mut taken, mut until_compaction) = (0, None);
    let refused = loop {
        match raft.propose(&vec![0; chosen.command]) {
            Ok(_) => taken += 1,
            Err(error) => break error,
        }
        if until_compaction.is_none() && raft.is_log_filled(50) {
            until_compaction = Some(taken);
        }
    };
    assert_eq!((taken, refused), (chosen.commands(), ProposeError::Full));
    assert_eq!(until_compaction, Some(chosen.commands_until_compaction()));
    // This is a full record, because the window was compacted. No record is longer.
    let record = store(&mut raft, Instant::from_micros(3_000_000));
    assert!(record > taken * (ENTRY_HEADER_BYTES + chosen.command));
    assert!(record <= chosen.record_max());
    assert!(chosen.record_max() <= chosen.window + RECORD_HEADER_BYTES_MAX);
}

const BOARD: Chosen = Chosen {
    members: 5,
    frame: 250,
    window: 2048,
    command: 16,
};

const SERVER: Chosen = Chosen {
    members: 5,
    frame: 1400,
    window: 1 << 20,
    command: 100,
};

const FAST_SERVER: Chosen = Chosen {
    members: 7,
    frame: 64 << 10,
    window: 16 << 20,
    command: 1000,
};

#[test]
fn formulas_hold() {
    check::<5>(BOARD);
    check::<5>(SERVER);
    check::<7>(FAST_SERVER);
    let small = Chosen {
        members: 3,
        window: 1024,
        ..BOARD
    };
    check::<3>(small);
}

/// The overhead of a write with one command.
#[test]
fn header_of_a_typical_record_is_short() {
    let mut raft = leader::<5>(BOARD);
    let now = Instant::from_micros(3_000_000);
    store(&mut raft, now);
    raft.propose(&[0; 16]).expect("there is room");
    let head = store(&mut raft, now) - ENTRY_HEADER_BYTES - 16;
    assert!((25..=40).contains(&head), "{head} bytes");
}

/// A frame of 61 bytes plus the configuration is enough. A smaller one gives an error with the size
/// needed.
#[test]
fn configuration_has_to_travel_beside_a_snapshot() {
    let add_member = |frame| {
        let chosen = Chosen { frame, ..BOARD };
        let mut raft = leader::<5>(chosen);
        let newcomer = Identity::new(NodeId::new(u64::MAX), Incarnation::new(u32::MAX));
        raft.force_change(&[Change::AddLearner(newcomer)])
    };
    let enough = CHUNK_HEADER_BYTES
        + 1
        + Chosen {
            members: 2,
            ..BOARD
        }
        .configuration();
    assert!(add_member(enough).is_ok());
    let Err(ChangeError::SnapshotFrameTooSmall { needed }) = add_member(80) else {
        panic!("two members do not fit so short a frame");
    };
    assert!(needed <= enough);
    assert!(add_member(needed).is_ok());
}

#[test]
fn shortest_frame_is_that_of_the_page() {
    let build = |frame| {
        let config = Config::builder(NodeId::new(1)).frame_bytes_max(frame);
        config.build().map(|config| config.frame_bytes_max())
    };
    assert_eq!(build(72), Ok(72));
    assert_eq!(build(71), Err(ConfigError::FrameTooSmall { needed: 72 }));
    let heads = [
        FRAME_BYTES_MIN,
        APPEND_HEADER_BYTES,
        CHUNK_HEADER_BYTES,
        ENTRY_HEADER_BYTES,
        RECORD_HEADER_BYTES_MAX,
    ];
    assert_eq!(heads, [72, 40, 60, 8, 128]);
}

/// The first chunk of a long snapshot fills its frame, apart from header and configuration.
#[test]
fn snapshot_travels_in_full_frames() {
    let mut leader = leader::<5>(BOARD);
    let config = Config::builder(NodeId::new(2)).frame_bytes_max(BOARD.frame);
    let (config, window) = (config.build().expect("sound"), vec![0; BOARD.window]);
    let start = Instant::from_micros(3_000_000);
    let learner = Raft::<_, 5>::join(config, leader.group(), window, 7, start);
    let mut learner = learner.expect("a window");
    store(&mut learner, start);
    leader.propose(b"one").expect("there is room");
    store(&mut leader, start);
    while leader.poll_committed().is_some() {}
    let index = leader.delivered();
    leader.compact(index, 100_000, 0).expect("delivered");
    let newcomer = [Change::AddLearner(learner.identity())];
    leader.force_change(&newcomer).expect("there is room");

    let mut buffer = vec![0; BOARD.frame];
    for tick in 1..=20 {
        let now = Instant::from_micros(3_000_000 + tick * 100_000);
        leader.handle_timeout(now).expect("it runs");
        store(&mut leader, now);
        while let Some(draft) = leader.poll_draft(now, Ready::All, &mut buffer).expect("F") {
            if let Some(wanted) = draft.wanted() {
                let piece = wanted.len as usize;
                let two = Chosen {
                    members: 2,
                    ..BOARD
                };
                assert!(piece >= BOARD.frame - CHUNK_HEADER_BYTES - two.configuration());
                let data = vec![0; piece];
                let frame = draft.fill(wanted.offset, &data).expect("all of it");
                assert_eq!(frame.bytes.len(), BOARD.frame);
                return;
            }
            let frame = draft.fill(0, &[]).expect("nothing is wanted");
            let taken = learner.handle_frame(now, NodeId::new(1), frame.bytes);
            assert_eq!(taken, Ok(None));
        }
        store(&mut learner, now);
        while let Some(draft) = learner.poll_draft(now, Ready::All, &mut buffer).expect("F") {
            let frame = draft.fill(0, &[]).expect("nothing is wanted");
            let taken = leader.handle_frame(now, NodeId::new(2), frame.bytes);
            assert_eq!(taken, Ok(None));
        }
    }
    panic!("no chunk was sent");
}

/// 1234567 as 1,234,567.
fn grouped(number: usize) -> String {
    let digits = number.to_string();
    let (mut text, len) = (String::new(), digits.len());
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (len - place) % 3 == 0 {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[test]
fn examples_of_the_page_are_computed() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/sizing.md");
    let page = fs::read_to_string(path).expect("the page");
    type Figure = fn(Chosen) -> usize;
    let rows: [(&str, Figure); 14] = [
        ("members, M", |chosen| chosen.members),
        ("longest frame, F", |chosen| chosen.frame),
        ("window, W", |chosen| chosen.window),
        ("a usual command", |chosen| chosen.command),
        ("configuration, C", Chosen::configuration),
        ("slots, P", Chosen::places),
        ("bytes for entries, L", Chosen::log),
        ("kept free, R", Chosen::reserve),
        ("longest command", Chosen::payload_max),
        ("commands at a time", Chosen::commands),
        (
            "commands until half is taken",
            Chosen::commands_until_compaction,
        ),
        ("longest record", Chosen::record_max),
        ("records on flash, with a snapshot of 200", |chosen| {
            chosen.flash_bytes(200)
        }),
        ("pages of 4 KB for them", |chosen| {
            chosen.flash_pages(200, 4096)
        }),
    ];
    let table = rows.map(|(name, figure)| {
        let [board, server, fast] =
            [BOARD, SERVER, FAST_SERVER].map(|chosen| grouped(figure(chosen)));
        format!("| {name} | {board} | {server} | {fast} |\n")
    });
    let table = table.concat();
    assert!(page.contains(&table), "the page should say:\n{table}");
}
