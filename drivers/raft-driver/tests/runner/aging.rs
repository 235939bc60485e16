//! Flash that wears out, ignores its writes, or is busy for a while.

use std::assert_matches;
use std::cell::RefCell;
use std::rc::Rc;

use harness::flash_chips::{Chip, Defect, Kind};
use raft_driver::flashlog::{self, OpenError};
use raft_driver::runner::{Error, Event, Handle};

use super::sim::Sim;
use super::states::Old;

type Events = Rc<RefCell<Vec<Event>>>;

/// Two boards of a group of three, so that every command needs the flash of board 0. That has two
/// spare pages. The events are those of its flash.
fn pair() -> (Sim, Handle<'static, Old>, Events) {
    let (mut sim, events) = (Sim::new(1), Events::default());
    sim.chips[0] = Chip::new(Kind::Ecc, 6);
    let (node, seen) = (sim.start_all::<Old>()[0], events.clone());
    sim.commit(node, 1);
    sim.run(2000);
    sim.cut_power(2);
    sim.commit(node, 1);
    sim.spawn(0, async move {
        loop {
            if let event @ (Event::FlashWorn(_) | Event::FlashFailed) = node.next_any_event().await
            {
                seen.borrow_mut().push(event);
            }
        }
    });
    (sim, node, events)
}

#[test]
fn worn_page_is_reported_and_the_board_goes_on() {
    for is_dead in [true, false] {
        let (mut sim, node, events) = pair();
        assert_eq!(node.wear().map(|wear| wear.bad_pages), Some(0));
        match is_dead {
            true => sim.chips[0].cells().dead_pages.push(4),
            false => (sim.chips[0].cells().defects).push((4 * 1024, 0xff, Defect::StaysZero)),
        }
        sim.commit(node, 60);
        assert_matches!(events.take()[..], [Event::FlashWorn(wear)] if wear.bad_pages == 1);

        let node = sim.start::<Old>(0);
        let event = sim.finish(async move { node.next_any_event().await });
        assert_eq!(Some(event), node.wear().map(Event::FlashWorn));
        sim.commit(node, 1);
        let most = sim.chips[0].cells().erases.iter().copied().max().unwrap();
        assert!(most > 3 && node.wear().unwrap().erases.abs_diff(most) <= 1);
    }
}

#[test]
fn board_survives_one_refused_write() {
    let (mut sim, node, events) = pair();
    sim.chips[0].cells().refused = 0..1;
    let tally = sim.tally.clone();
    assert!(sim.finish(async move { tally.execute(node, 10).await }));
    assert!(sim.chips[0].cells().refused.is_empty() && events.take().is_empty());
}

#[test]
fn board_waits_for_a_busy_flash_driver() {
    let (mut sim, node, events) = pair();
    sim.keep_busy(0, node);
    // Together these failures exceed the retry limit for a single one.
    for _ in 0..3 {
        sim.chips[0].cells().refused = 0..usize::MAX;
        assert!(sim.run_until(60_000, |_| events.borrow().len() == 4));
        sim.chips[0].cells().refused = 0..0;
        sim.commit(node, 1);
        assert_eq!(events.take(), [Event::FlashFailed; 4]);
    }
}

#[test]
fn flash_driver_that_keeps_failing_stops_the_board_after_its_pauses() {
    let (mut sim, node, events) = pair();
    sim.keep_busy(0, node);
    sim.chips[0].cells().refused = 0..usize::MAX;
    let has_stopped = |sim: &Sim| sim.stops[0].borrow().is_some();
    assert!(!sim.run_until(15_000, has_stopped) && sim.run_until(15_000, has_stopped));
    let Some(Error::Storage(OpenError::Journal(flashlog::Error::Flash(_)))) = sim.stops[0].take()
    else {
        panic!("another error");
    };
    assert_eq!(events.take(), [Event::FlashFailed; 7]);
}

#[test]
fn chip_that_ignores_writes_stops_the_board_before_it_acknowledges() {
    let (mut sim, node, _) = pair();
    sim.chips[0].cells().ignored = 0..usize::MAX;
    let tally = sim.tally.clone();
    assert!(!sim.finish(async move { tally.execute(node, 10).await }));
    let damaged = Error::Storage(OpenError::Journal(flashlog::Error::Damaged));
    assert_eq!(sim.stops[0].take(), Some(damaged));
}

#[test]
fn flash_operation_finishes_when_the_link_closes() {
    let (mut sim, node, _) = pair();
    sim.keep_busy(0, node);
    sim.ether.erase_time.set(1_000_000);
    let is_busy = |sim: &Sim| sim.ether.flash_operations.get() > 0;
    // Only an erase keeps a flash busy for this long.
    while sim.run_until(100, |sim| !is_busy(sim)) {
        assert!(sim.run_until(60_000, is_busy));
    }
    sim.ether.is_closed.set(true);
    let have_stopped = |sim: &Sim| sim.stops[..2].iter().all(|it| it.borrow().is_some());
    assert!(sim.run_until(60_000, have_stopped) && !is_busy(&sim));
}
