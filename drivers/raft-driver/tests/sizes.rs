//! Sizes that cannot work are refused at the first start.

use raft_driver::error::{ConfigError, RestoreError};
#[allow(unused_imports, reason = "Raft has these methods itself")]
use raft_driver::protocol::Protocol as _;
use raft_driver::{Config, Duration, Failure, Flash, Instant, Node, NodeId, Origin, Output, Place};
use raft_driver::{Disk, Part, Snapshot, Stored};

use crate::world::{List, Medium, name, seeded};

type Board<const F: usize> =
    Node<List, Flash<Medium, Vec<u8>, 64>, [u8; 4], Vec<u8>, [Place<[u8; 4]>; 8], 5, F>;

fn start<const F: usize>(
    (place, seeds): (usize, usize),
    flash: &Medium,
    sizes: (usize, usize),
) -> Result<Board<F>, Failure<()>> {
    let seeds: Vec<NodeId> = (0..seeds).map(name).collect();
    start_from(place, seeded(&seeds), flash, sizes)
}

/// Starts a node by value and in place, which must agree. The errors of the flash are left out.
fn start_from<const F: usize>(
    place: usize,
    origin: Origin<'_>,
    flash: &Medium,
    (window, record): (usize, usize),
) -> Result<Board<F>, Failure<()>> {
    let disk = || Flash::new(flash.clone(), vec![0; record]);
    let memory = || (vec![0; window], Default::default());
    let settings = || Config::builder(name(place));
    let (mut slot, now) = (None, Instant::ZERO);
    let placed = Board::<F>::start_in(&mut slot, settings(), origin, disk(), memory(), 7, now);
    let node = Board::<F>::start(settings(), origin, disk(), memory(), 7, now);
    let [placed, returned] = [format!("{placed:?}"), format!("{node:?}")].map(|mut text| {
        // The disks differ, because each start writes to the flash.
        if let (Some(disk), Some(state)) = (text.find(" disk: "), text.find(" state: List")) {
            text.replace_range(disk..state, "");
        }
        text
    });
    assert_eq!(placed, returned);
    assert_eq!(slot.is_some(), node.is_ok());
    node.map_err(|failure| match failure {
        Failure::Config(error) => Failure::Config(error),
        Failure::Restore(error) => Failure::Restore(error),
        Failure::Full => Failure::Full,
        other => panic!("{other}"),
    })
}

/// A record of Paxos also has up to eight votes.
const VOTES: usize = by_protocol!(0, 1800);
const PAGES: usize = by_protocol!(3, 6);
const DEFAULT: (usize, usize) = (2048, 2400 + VOTES);
const FRAME_BYTES_MIN: usize = by_protocol!(88, 140);

#[test]
fn more_seeds_than_members_are_refused() {
    assert!(start::<256>((0, 5), &Medium::new(PAGES), DEFAULT).is_ok());
    let failure = start::<256>((0, 6), &Medium::new(PAGES), DEFAULT).unwrap_err();
    assert_eq!(failure, Failure::Restore(RestoreError::TooManyMembers));
    assert!(failure.to_string().contains("seeds"));
}

#[test]
fn frames_too_short_for_the_seeds_are_refused() {
    let failure =
        start::<{ FRAME_BYTES_MIN - 1 }>((0, 3), &Medium::new(PAGES), DEFAULT).unwrap_err();
    assert_eq!(
        failure,
        Failure::Config(ConfigError::FrameTooSmall {
            needed: FRAME_BYTES_MIN
        })
    );

    let mut boards = [0, 1, 2]
        .map(|it| start::<FRAME_BYTES_MIN>((it, 3), &Medium::new(PAGES), DEFAULT).unwrap());
    let mut frames = Vec::<(NodeId, NodeId, Vec<u8>)>::new();
    for step in 0..500 {
        let now = Instant::ZERO.saturating_add(Duration::from_millis(10 * step));
        let arrived = std::mem::take(&mut frames);
        for (place, board) in boards.iter_mut().enumerate() {
            let out = &mut |output: Output<'_, _, _>| {
                if let Output::Send { to, bytes } = output {
                    frames.push((name(place), to, bytes.to_vec()));
                }
            };
            for (from, _, bytes) in arrived.iter().filter(|it| it.1 == name(place)) {
                board.handle(now, *from, bytes, out).unwrap();
            }
            board.serve(now, out).unwrap();
        }
    }
    assert!(boards.iter().all(|it| it.raft().unwrap().is_voter()));
}

#[test]
fn flash_or_buffer_too_small_for_the_window_is_refused_at_the_start() {
    for sizes in [
        by_protocol!((8192, 8500), (2048, 2400)),
        (16_384, 16_700 + VOTES),
        (2048, 512),
        (2048, 1024),
    ] {
        let failure = start::<256>((0, 1), &Medium::new(PAGES), sizes).unwrap_err();
        assert_eq!(failure, Failure::Full, "{sizes:?}");
    }
    assert!(start::<256>((0, 1), &Medium::new(PAGES), (4096, 4400 + VOTES)).is_ok());
}

#[test]
fn node_with_data_starts_whatever_its_sizes() {
    let flash = Medium::new(PAGES);
    let mut board = start::<256>((0, 1), &flash, DEFAULT).unwrap();
    // A sole seed listens for two seconds.
    for micros in [0, 2_000_000] {
        let now = Instant::from_micros(micros);
        board.serve(now, &mut |_| {}).unwrap();
    }
    assert!(start::<256>((0, 6), &flash, (8192, 1024)).is_ok());
}

#[test]
fn node_starts_in_place_from_every_origin() {
    let flash = Medium::new(PAGES);
    let start = |place, origin| start_from::<256>(place, origin, &flash, DEFAULT);
    let failure = start(0, Origin::Before).unwrap_err();
    assert_eq!(failure, Failure::Restore(RestoreError::NoBeginning));
    let mut founder = start(0, Origin::Found).unwrap();
    let group = founder.raft().unwrap().group();
    let joiner = start_from::<256>(1, Origin::Join(group), &Medium::new(PAGES), DEFAULT).unwrap();
    assert!(!joiner.raft().unwrap().is_voter());

    for step in 0..500 {
        let now = Instant::ZERO.saturating_add(Duration::from_millis(10 * step));
        if step % 100 == 99 {
            founder.execute(now, [1; 4], &mut |_| {});
        }
        founder.serve(now, &mut |_| {}).unwrap();
    }
    assert!(!founder.state().0.is_empty());
    let restarted = start(0, Origin::Before).unwrap();
    assert_eq!(restarted.raft().unwrap().group(), group);
    let failure = start(1, Origin::Before).unwrap_err();
    assert_eq!(failure, Failure::Restore(RestoreError::ForeignRecord));
}

#[test]
fn room_on_flash_is_counted_in_its_own_word_size() {
    fn store_longest<const WORD: usize>() -> Stored {
        let flash = simulator::contract::Flash::<WORD, 4096>::new(2);
        let disk: &mut dyn Disk<List, Error = _> = &mut Flash::<_, _, 64>::new(flash, [0; 4096]);
        disk.open(&mut |_| {}).unwrap();
        let longest = (0..4096).rfind(|bytes| disk.has_room(*bytes)).unwrap();
        let of = Snapshot {
            size: 64,
            ..Snapshot::default()
        };
        let (offset, bytes) = (0, &[1; 64]);
        assert_eq!(disk.keep(&Part { of, offset, bytes }), Ok(Stored::Done(())));
        disk.append(&[&vec![2; longest]], Some(&of)).unwrap()
    }
    let stored = [
        store_longest::<4>(),
        store_longest::<16>(),
        store_longest::<32>(),
    ];
    assert_eq!(stored, [Stored::Done(()); 3]);
}
