//! The standby thread of a node or a host. It checks the [`SharedLoop`] once per *tick*, which is
//! an eighth of the heartbeat interval. So it takes the loop over within two ticks.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use super::standby::SharedLoop;
use super::sync::node_thread;

/// Calls `run` on this thread while a standby thread watches it, and then returns the loop. `run`
/// gets an error if that thread could not be started.
///
/// The standby thread calls `stand_in` for each turn that it takes. That function must run no job,
/// so that this thread never gets stuck too. It returns false once the loop has stopped.
pub(crate) fn with_standby<T: Send>(
    event_loop: T,
    heartbeat_interval: Duration,
    stand_in: fn(&mut T) -> bool,
    run: impl FnOnce(&SharedLoop<T>, Option<&io::Error>),
) -> T {
    let shared_loop = SharedLoop::new(event_loop);
    let is_over = AtomicBool::new(false);
    let (builder, body) = node_thread("standby", || {
        // The job counter at the previous tick.
        let mut seen = 0;
        while !is_over.load(Ordering::SeqCst) {
            thread::park_timeout(heartbeat_interval / 8);
            shared_loop.stand_in(&mut seen, stand_in);
        }
    });

    let ran = thread::scope(|scope| {
        let standby = builder.spawn_scoped(scope, body);
        // The scope waits for the standby thread, which therefore has to end after a panic too.
        let error = standby.as_ref().err();
        let ran = catch_unwind(AssertUnwindSafe(|| run(&shared_loop, error)));
        is_over.store(true, Ordering::SeqCst);
        if let Ok(standby) = standby {
            standby.thread().unpark();
            // A turn catches the loop's panics, so there is no error to pass on.
            let _ = standby.join();
        }
        ran
    });
    ran.unwrap_or_else(|panic| resume_unwind(panic));
    shared_loop.into_inner()
}
