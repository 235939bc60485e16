//! The runner and its handle, on flashlog and modelled flash chips.

use std::assert_matches;
use std::cell::Cell;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use harness::flash_chips::{Chip, Kind, Tear};
use replication_driver::flashlog::embedded_storage::nor_flash::NorFlashErrorKind;
use replication_driver::links::{self, Timer};
use replication_driver::*;

use crate::boards::{Board, World, beside, poll_times};

const BUFFER_BYTES: usize = buffer_bytes(32, 16);
const PAGE: usize = 2048;
pub(crate) const GROUP: u32 = 5;

pub(crate) type Flash = Chip<1, 8, PAGE>;
pub(crate) type Settings = Handle<'static, 32, 16, 4>;
pub(crate) type Node = Runner<'static, Flash, Board, Board, 32, 16, 4>;
pub(crate) type Failure = Error<NorFlashErrorKind, Infallible>;

pub(crate) fn flash() -> Flash {
    Chip::new(Kind::Ecc, 2)
}

pub(crate) fn board(world: &Rc<World>, node: u64) -> Board {
    Board(world.clone(), NodeId::new(node))
}

/// Opens the whole flash for a device whose peers are `peers`.
pub(crate) fn open_with<const KEYS: usize, const VALUE: usize>(
    board: Board,
    (group, peers): (u32, &[u64]),
    flash: &Flash,
) -> Result<Runner<'static, Flash, Board, Board, KEYS, VALUE, 4>, Failure> {
    let peers: Vec<_> = peers.iter().copied().map(NodeId::new).collect();
    let (config, link) = (Config::new(group, board.1, &peers), board.clone());
    let (resources, buffer) = (
        Box::leak(Box::default()),
        vec![0; buffer_bytes(KEYS, VALUE)].leak(),
    );
    let range = 0..flash.cells().bytes.len() as u32;
    let opening = Runner::open(resources, buffer, config, flash.clone(), range, link, board);
    poll_times(usize::MAX, opening).unwrap()
}

pub(crate) fn open(board: Board, flash: &Flash) -> Node {
    open_with(board, (GROUP, &[1, 2, 3, 4, 5]), flash).unwrap()
}

fn spawn(world: &World, mut runner: Node) -> Settings {
    let handle = runner.handle();
    world.spawn(async move { panic!("{}", runner.run_insecure().await) });
    handle
}

pub(crate) fn first_bytes(settings: Settings) -> Vec<Option<u8>> {
    (0..32)
        .map(|key| settings.get(key).map(|it| it[0]))
        .collect()
}

#[test]
fn thirty_two_settings_on_five_devices_take_at_most_4_kb() {
    let (board, flash) = (board(&Rc::default(), 1), flash());
    let (mut resources, mut buffer) = (Resources::<32, 16, 4>::new(), [0; BUFFER_BYTES]);
    let fixed = size_of_val(&resources) + size_of_val(&buffer);
    let (config, link) = (Config::new(GROUP, board.1, &[]), board.clone());
    let opening = Runner::open(
        &mut resources,
        &mut buffer,
        config,
        flash,
        0..4096,
        link,
        board,
    );
    let starting = fixed + size_of_val(&opening);
    let mut runner = poll_times(usize::MAX, opening).unwrap().unwrap();
    let writing = size_of_val(&runner.handle().set(0, &[]));
    let running = fixed + size_of_val(&runner) + size_of_val(&runner.run_insecure()) + writing;
    println!("{fixed} bytes of memory; {starting} when starting, {running} when running");
    let sealed = size_of_val(&runner.run_sealed(&[0; 32], 0));
    let seal = sealed - size_of_val(&runner.run_insecure());
    println!("{seal} more for a sealed link");
    assert!(starting.max(running) <= 4096);
}

#[slow]
#[test]
fn a_power_cut_at_any_flash_operation_loses_no_acknowledged_write() {
    let tears = Tear::all(Kind::Ecc);
    for steps in 0.. {
        let (world, chip) = (Rc::new(World::default()), flash());
        let mut runner = open(board(&world, 1), &chip);
        let (settings, mut acknowledged) = (runner.handle(), vec![None; 32]);
        let erases: u32 = chip.cells().erases.iter().sum();
        chip.cells().fault = Some((steps, tears[steps % tears.len()]));
        let mut attempt = (0, 0);
        let writes = async {
            for round in 0..45 {
                attempt = (usize::from(round % 7), round);
                settings.set(round % 7, &[round; 16]).await.unwrap();
                acknowledged[attempt.0] = Some(round);
            }
        };
        let Err(error) = world.finish(beside(runner.run_insecure(), writes)) else {
            let is_compacted = chip.cells().erases.iter().sum::<u32>() > erases;
            return assert!(is_compacted && steps > 250, "{steps}");
        };
        assert_matches!(error, Error::Flash(_), "{error}");
        assert_eq!(first_bytes(settings), acknowledged);
        chip.cells().drift();
        let found = first_bytes(open(board(&world, 1), &chip).handle());
        if found[attempt.0] == Some(attempt.1) {
            acknowledged[attempt.0] = Some(attempt.1);
        }
        assert_eq!(found, acknowledged, "after {steps} words and pages");
    }
}

#[slow]
#[test]
fn a_runner_that_is_cancelled_at_any_await_goes_on_and_loses_nothing() {
    let (world, chip) = (Rc::new(World::default()), flash());
    let mut runner = open(board(&world, 1), &chip);
    let settings = runner.handle();
    let mut cancellations = 0;
    for round in 0..=255 {
        let value = [round; 16];
        let mut write = pin!(settings.set(round % 32, &value));
        // Each attempt gets further than the one before, so the write eventually completes.
        for polls in (1 + usize::from(round % 40)..).step_by(41) {
            if let Some(result) = poll_times(2, write.as_mut()) {
                result.unwrap();
                break;
            }
            assert_eq!(poll_times(polls, runner.run_insecure()), None);
            cancellations += 1;
        }
        let copy = Flash::with_image(Kind::Ecc, &chip.cells().bytes);
        let stored = open(board(&world, 1), &copy).handle();
        assert_eq!(first_bytes(stored), first_bytes(settings));
        assert_eq!(stored.get(round % 32).unwrap()[0], round);
    }
    assert!(cancellations > 400, "{cancellations}");
}

#[test]
fn the_end_of_an_abandoned_write_does_not_acknowledge_the_next_one() {
    let mut outcomes = [0; 2];
    for polls in 0..40 {
        let world = Rc::new(World::default());
        let mut runner = open(board(&world, 1), &flash());
        let settings = runner.handle();
        let mut run = pin!(runner.run_insecure());
        let mut first = Box::pin(settings.set(0, b"first"));
        assert_eq!(poll_times(1, first.as_mut()), None);
        assert_eq!(poll_times(polls, run.as_mut()), None);
        drop(first);
        let second = world.finish(beside(run, settings.set(1, b"second")));
        assert_eq!(second, Ok(Ok(())));
        assert_eq!(settings.get(1).unwrap(), b"second");
        outcomes[usize::from(settings.get(0).is_some())] += 1;
    }
    assert!(outcomes.iter().all(|count| *count > 0));
}

#[test]
fn the_end_of_a_peers_record_does_not_acknowledge_a_local_write() {
    for delay in 0..60 {
        let world = Rc::new(World::default());
        let [here, there] = [1, 2].map(|node| spawn(&world, open(board(&world, node), &flash())));
        world.finish(async {
            there.set(0, b"theirs").await.unwrap();
            let mut polls = 0..delay;
            let pause = poll_fn(|context| {
                context.waker().wake_by_ref();
                polls.next().map_or(Poll::Ready(()), |_| Poll::Pending)
            });
            pause.await;
            here.set(1, b"ours").await.unwrap();
            assert_eq!(here.get(1).unwrap(), b"ours");
        });
    }
}

#[test]
fn a_failed_flash_stops_the_runner_and_the_next_run_repeats_the_write() {
    let (world, chip) = (Rc::new(World::default()), flash());
    let mut runner = open(board(&world, 1), &chip);
    let settings = runner.handle();
    let mut write = pin!(settings.set(0, b"a"));
    chip.cells().fault = Some((1, Tear::Partial));
    let stop = world.finish(beside(runner.run_insecure(), write.as_mut()));
    assert_matches!(stop, Err(Error::Flash(_)));
    assert_eq!(world.finish(write), Err(WriteError::Stopped));
    assert!(settings.get(0).is_none());

    chip.cells().is_off = false;
    spawn(&world, runner);
    assert_eq!(world.finish(settings.changes().next()).0, 0);
    world.finish(settings.set(1, b"b")).unwrap();
    world.cut_power();
    assert_eq!(world.finish(settings.remove(1)), Err(WriteError::Stopped));
    let stored = first_bytes(open(board(&world, 1), &chip).handle());
    assert_eq!(stored[..2], [Some(b'a'), Some(b'b')]);
}

#[test]
fn watchers_miss_no_key_and_idle_boards_sleep() {
    let world = Rc::new(World::default());
    let [here, there] = [1, 2].map(|node| spawn(&world, open(board(&world, node), &flash())));
    world.finish(async {
        let mut changes = there.changes();
        here.set(3, b"a").await.unwrap();
        assert_eq!(changes.next().await, (3, here.get(3)));
        for (key, value) in [(9, b"b"), (4, b"c"), (9, b"d")] {
            there.set(key, value).await.unwrap();
        }
        there.remove(3).await.unwrap();
        assert_eq!(changes.next().await, (4, there.get(4)));
        assert_eq!(changes.next().await, (9, there.get(9)));
        assert_eq!(changes.next().await, (3, None));
        assert_eq!(poll_times(1, changes.next()), None);
        assert_eq!(here.set(32, b"").await, Err(WriteError::KeyOutOfRange));
        assert_eq!(here.set(0, &[0; 17]).await, Err(WriteError::TooLong));
    });
    world.finish(board(&world, 0).sleep(3_600));
    let before = world.polls.get();
    world.finish(board(&world, 0).sleep(3_600));
    assert!(world.polls.get() - before < 200);
}

#[test]
fn more_writers_than_waker_slots_all_finish() {
    let (world, finished) = (Rc::new(World::default()), Rc::new(Cell::new(0)));
    let settings = spawn(&world, open(board(&world, 1), &flash()));
    for key in 0..12 {
        let finished = finished.clone();
        world.spawn(async move {
            for round in 0..3 {
                settings.set(key, &[round]).await.unwrap();
                assert_eq!(settings.get(key).unwrap(), [round]);
            }
            finished.set(finished.get() + 1);
        });
    }
    world.finish(board(&world, 0).sleep(1));
    assert_eq!(finished.get(), 12);
}

#[test]
fn a_task_that_writes_in_a_loop_starves_neither_another_task_nor_a_peer() {
    let world = Rc::new(World::default());
    let [here, there] = [1, 2].map(|node| spawn(&world, open(board(&world, node), &flash())));
    world.spawn(async move {
        loop {
            here.set(0, b"again").await.unwrap();
        }
    });
    world.finish(async {
        let mut changes = here.changes();
        changes.next().await;
        here.set(1, b"a").await.unwrap();
        there.set(2, b"b").await.unwrap();
        while changes.next().await.0 != 2 {}
    });
}

#[test]
fn link_errors_are_counted_and_only_a_fatal_one_stops_the_runner() {
    let world = Rc::new(World::default());
    let mut runner = open(board(&world, 1), &flash());
    let settings = runner.handle();
    world.link_error.set(Some(links::Error::Busy));
    let work = async {
        board(&world, 0).sleep(5).await;
        settings.set(0, b"a").await
    };
    assert_eq!(
        world.finish(beside(runner.run_insecure(), work)),
        Ok(Ok(()))
    );
    assert!((1..200).contains(&settings.status().link_errors));
    world.link_error.set(Some(links::Error::Closed));
    assert_eq!(
        world.finish(runner.run_insecure()),
        Error::Link(links::Error::Closed)
    );
}

#[test]
fn a_wrong_range_is_refused_and_keeps_its_settings() {
    let (world, chip) = (Rc::new(World::default()), flash());
    let settings = spawn(&world, open(board(&world, 1), &chip));
    world.finish(settings.set(0, b"a")).unwrap();
    let link = board(&world, 1);
    let foreign = open_with::<32, 16>(link.clone(), (GROUP + 1, &[]), &chip).unwrap_err();
    let group = GROUP;
    assert_eq!(
        foreign,
        Error::Restore(RestoreError::ForeignGroup { group })
    );
    assert!(open(link.clone(), &chip).handle().get(0).is_some());

    let (mut resources, mut buffer) = (Resources::<128, 16, 4>::new(), [0; 4096]);
    let mut refusal = |buffer: &mut [u8]| {
        let (config, flash) = (Config::new(GROUP, link.1, &[]), chip.clone());
        let (link, timer) = (link.clone(), link.clone());
        let opening = Runner::open(&mut resources, buffer, config, flash, 0..4096, link, timer);
        poll_times(usize::MAX, opening).unwrap().unwrap_err()
    };
    assert_eq!(
        refusal(&mut buffer),
        Error::RangeTooSmall {
            bytes_min: 4 * PAGE
        }
    );
    let bytes_min = buffer_bytes(128, 16);
    assert_eq!(refusal(&mut []), Error::BufferTooShort { bytes_min });
    assert!(open(link, &chip).handle().get(0).is_some());
}

#[test]
fn a_range_that_opens_blank_also_opens_with_records_in_it() {
    fn fill<const KEYS: usize>() -> Result<(), Failure> {
        let (world, chip) = (Rc::new(World::default()), flash());
        let open = || open_with::<KEYS, 12>(board(&world, 1), (GROUP, &[]), &chip);
        open()?;
        for key in 0..KEYS as u8 {
            let mut runner = open().unwrap();
            let settings = runner.handle();
            assert!((0..key).all(|key| settings.get(key).is_some()));
            let value = [key; 12];
            let written = beside(runner.run_sealed(&[7; 32], 0), settings.set(key, &value));
            assert_eq!(world.finish(written), Ok(Ok(())));
        }
        Ok(())
    }
    assert_eq!((fill::<64>(), fill::<71>()), (Ok(()), Ok(())));
    assert_eq!(
        fill::<72>(),
        Err(Error::RangeTooSmall {
            bytes_min: 4 * PAGE
        })
    );
}

#[test]
fn a_range_that_is_too_small_is_refused_before_it_is_formatted() {
    let (world, chip) = (Rc::new(World::default()), flash());
    let blank = chip.cells().bytes.clone();
    let refusal = open_with::<72, 12>(board(&world, 1), (GROUP, &[]), &chip).unwrap_err();
    assert!(refusal.to_string().contains("needs 8192 bytes"));
    assert!(chip.cells().bytes == blank);
}

#[test]
fn error_frames_and_oversized_datagrams_do_not_make_the_runner_deaf() {
    let oversized = links::Error::TooLong { bytes_max: 96 };
    let from = NodeId::new(3);
    let forged = vec![links::Error::Unauthentic { from }; 100];
    for errors in [vec![links::Error::Busy; 7], vec![oversized; 100], forged] {
        let world = Rc::new(World::default());
        let [here, there] = [1, 2].map(|node| spawn(&world, open(board(&world, node), &flash())));
        world.finish(board(&world, 0).sleep(60));
        let before = board(&world, 0).now();
        world.receive_errors.replace(errors);
        world.finish(here.set(0, b"a")).unwrap();
        assert_eq!(world.finish(there.changes().next()).0, 0);
        // Virtual time passes only while all tasks sleep.
        assert!(world.receive_errors.borrow().is_empty() && board(&world, 0).now() == before);
    }
}

#[test]
fn the_time_of_slow_sends_does_not_count_towards_the_retry_interval() {
    let (world, send_time) = (Rc::new(World::default()), Duration::from_millis(600));
    world.send_time.set(send_time);
    spawn(&world, open(board(&world, 1), &flash()));
    world.finish(board(&world, 0).sleep(5));
    let sent = world.sent.borrow();
    assert!(sent[..4].iter().map(|it| it.to.value()).eq(2..=5));
    let listening = sent[4]
        .at
        .saturating_since(sent[3].at.saturating_add(send_time));
    assert!(
        (1_000..=1_250).contains(&listening.as_millis()),
        "{listening:?}"
    );
}
