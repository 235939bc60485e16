//! A shutdown that arrives while the state applies a long batch.

use std::sync::{Arc, Mutex, mpsc};

use raft_driver::server::{Context, InMemory};
use serde::{Deserialize, Serialize};

use super::cluster::{ADMITTING, SETTINGS, Site, status_when, wait_for};

/// Counts its commands. With a gate, each of them reports its start and waits for a permit.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Gated {
    applied: u64,
    #[serde(skip)]
    gate: Option<Arc<Mutex<Gate>>>,
}

struct Gate {
    starts: mpsc::Sender<()>,
    permits: mpsc::Receiver<()>,
}

impl InMemory for Gated {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &Context) {
        if let Some(gate) = &self.gate {
            let gate = gate.lock().unwrap();
            gate.starts.send(()).unwrap();
            // Without a sender the gate is open.
            let _ = gate.permits.recv();
        }
        self.applied += 1;
    }
}

#[test]
fn a_shutdown_waits_only_for_the_current_command_and_loses_none() {
    const BATCH: u64 = 3;
    // Commands with keys take another path through a run.
    for has_keys in [false, true] {
        let site = Site::tcp();
        let start = |settings, state| {
            let builder = site.builder(1).settings(settings);
            builder.bootstrap(&site.all[..1], state).unwrap()
        };
        let ((starts, started), (permit, permits)) = (mpsc::channel(), mpsc::channel());
        let node = start(
            ADMITTING,
            Gated {
                applied: 0,
                gate: Some(Arc::new(Mutex::new(Gate { starts, permits }))),
            },
        );

        // While the first command runs, the others gather in one batch.
        let _first = node.execute(&());
        started.recv().unwrap();
        let execute = |number: u64| match has_keys {
            true => node.execute_once(number.to_string(), &()),
            false => node.execute(&()),
        };
        let _calls = Vec::from_iter((0..BATCH).map(execute));
        status_when(&node, |it| it.counters.commands_committed > BATCH);
        permit.send(()).unwrap();
        started.recv().unwrap();

        let shutdown = node.shutdown();
        wait_for(|| node.status().stop);
        drop(permit);
        shutdown.wait().unwrap();
        assert_eq!(started.try_iter().count(), 0);

        let restarted = start(SETTINGS, Gated::default());
        assert_eq!(restarted.read(|it| it.applied).wait(), Ok(1 + BATCH));
    }
}
