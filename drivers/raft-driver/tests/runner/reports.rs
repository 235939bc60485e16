//! The events that a board reports when its group does not form.

use std::cell::RefCell;
use std::num::NonZeroU32;
use std::rc::Rc;

use raft_driver::runner::{Error, Event, Handle, Settings};

use super::hardware::id;
use super::sim::{SEEDS, Sim};
use super::states::Old;

/// The events of a node in the next 25 s, which is time for three of each kind.
pub(super) fn events(sim: &mut Sim, board: usize, node: Handle<'static, Old>) -> Vec<Event> {
    let events = Rc::new(RefCell::new(Vec::new()));
    let seen = events.clone();
    sim.spawn(board, async move {
        loop {
            let event = node.next_any_event().await;
            seen.borrow_mut().push(event);
        }
    });
    sim.run(25_000);
    events.take()
}

#[test]
fn missing_seed_at_the_first_start_is_reported() {
    let mut sim = Sim::new(1);
    let nodes = [0, 1].map(|board| sim.start::<Old>(board));
    let waiting = Event::WaitingForSeed { seed: id(2) };
    assert_eq!(events(&mut sim, 1, nodes[1]), [waiting; 3]);
    assert!(waiting.to_string().starts_with("waiting for seed 3;"));
    let last = sim.start::<Old>(2);
    let events = events(&mut sim, 2, last);
    assert!(events.iter().all(|it| matches!(it, Event::Raft(_))));
    assert!(last.is_voter());
}

#[test]
fn wrong_key_is_reported() {
    let mut sim = Sim::new(1);
    let nodes = [0, 1].map(|board| sim.start::<Old>(board));
    let settings = Settings::new(id(2), &SEEDS, &[9; 32], 1);
    let (_, mut runner) = sim.build_with::<Old>(2, settings);
    sim.spawn(2, async move { panic!("{}", runner.run().await) });
    let unauthentic = Event::Unauthentic { from: id(2) };
    let waiting = Event::WaitingForSeed { seed: id(2) };
    assert_eq!(
        events(&mut sim, 0, nodes[0]),
        [unauthentic, waiting].repeat(3)
    );
    let text = unauthentic.to_string();
    assert!(text.starts_with("frames of node 3 fail authentication;"));
}

#[test]
fn duplicate_id_error_names_the_id_and_not_start_numbers() {
    let start_min = NonZeroU32::MAX;
    let text = Error::<u8, ()>::Link(links::Error::StartReused { start_min }).to_string();
    assert!(text.contains("its own id") && !text.contains("start number"));
}
