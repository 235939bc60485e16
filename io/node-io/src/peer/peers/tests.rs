//! Checks, under loom, the state that connections share with the thread that stores it.

use super::*;
use crate::testing::SimulatedDirectory;

#[test]
fn a_start_is_stored_before_it_is_announced_and_no_sighting_is_lost_in_any_interleaving() {
    loom::model(|| {
        let cluster = Some(ClusterId::new(1));
        let [own, peer] = [1, 2].map(|id| Greeting::new("test", cluster, NodeId::new(id), id));
        let state = State::new(own.identity, "host:1", History::default(), 1);
        let state = loom::sync::Arc::new(loom::sync::Mutex::new(state));
        let mut directory = SimulatedDirectory::new();

        // The keeper stores start number 7, while a connection records the peer's start number 9.
        let shared = state.clone();
        let mut stored = directory.clone();
        let keep = move || {
            let history = shared.lock().unwrap().history.clone();
            store(
                || shared.lock().unwrap(),
                &mut stored,
                history,
                Some(7),
                true,
            )
        };
        let keeper = loom::thread::spawn(keep);
        state.lock().unwrap().record_peer(&peer, Some(9));
        if let Some(start) = state.lock().unwrap().greeting(None, None, &[]).start {
            assert_eq!(
                History::load(&mut directory).unwrap().unwrap().starts,
                [start]
            );
        }

        assert!(keeper.join().unwrap());
        let greeting = state.lock().unwrap().greeting(Some(peer.node()), None, &[]);
        assert_eq!(
            (greeting.start, greeting.remembers.map(|seen| seen.start)),
            (Some(7), Some(9))
        );
    });
}
