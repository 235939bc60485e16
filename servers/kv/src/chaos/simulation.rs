//! Deterministic simulation of a group, on Raft or Multi-Paxos.
//!
//! Each node runs the server's own event loop, client connections, engine, journal and snapshot
//! code, on a [simulated machine](crate::base::simulated). All share one thread, whose clock jumps
//! to the next timer. A seed decides everything, so it gives the same history each time.
//!
//! - `world`: the settings of a run, and what is true in it.
//! - `host`, `network`: the processes, and the connections between them.
//! - `faults`, `operator`: what happens to the group.
//! - `clients`, `queues`, `lease`, `full_stop`: the workloads, each with its invariants.
//! - `monitor`, `health`: the invariants of the nodes' state. `excuses`: the bounds on time.
//! - `seeds`, `scenarios`: the tests, with random and with chosen events.
//!
//! `docs/testing.md` says how to run it, and what stays outside.

mod clients;
mod excuses;
mod faults;
mod full_stop;
mod health;
mod host;
mod lease;
mod monitor;
mod network;
mod operator;
mod queues;
mod scenarios;
mod seeds;
mod world;

use core::cell::RefCell;
use core::time::Duration;
use std::panic;
use std::rc::Rc;
use std::sync::Once;

use tokio::runtime::Builder;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{sleep, timeout};
use tracing_subscriber::fmt::format::Writer;

use crate::base::simulated;
use world::{Invariant, Outcome, Plan, World};

/// How long faults are injected.
const FAULT_TIME: Duration = Duration::from_secs(15);
/// How long each step may take while there is no fault.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(60);

thread_local! {
    /// The first panic of this thread's tasks, which tokio would swallow.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs `story` in a new world, until it ends or an invariant is violated.
fn simulate(plan: Plan, story: impl AsyncFnOnce(&Rc<World>)) -> Outcome {
    record_panics();
    let _log = std::env::var_os("TRACE").map(|_| print_log());
    let runtime = Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    let _runtime = runtime.enter();
    let world = World::new(plan);
    let _machine = world.workstation.enter();

    LocalSet::new().block_on(&runtime, async {
        for host in &world.hosts {
            spawn_local(host::supervise(Rc::clone(&world), Rc::clone(host)));
        }
        spawn_local(monitor::run(Rc::clone(&world)));
        tokio::select! {
            biased;
            () = world.violated.notified() => {}
            () = story(&world) => {}
        }
    });
    let mut outcome = world.outcome.take();
    if let Some(text) = PANIC.take() {
        outcome.violation = Some((Invariant::NoCrash, text));
    }
    outcome
}

/// The story of a seed: a group works under faults, recovers, and perhaps survives a full stop.
async fn random_story(world: &Rc<World>) {
    let correct_clocks = faults::before_founding(world);
    expect(world, "the group forms", operator::found(world)).await;
    let clients = clients::Workload::new(world);
    let queues = expect(world, "a write succeeds", queues::Queues::create(world)).await;
    correct_clocks();
    let lease = Rc::new(lease::Lease::default());

    let mut tasks = clients.start();
    tasks.extend(queues.start());
    tasks.push(spawn_local(Rc::clone(&lease).watch(Rc::clone(world))));
    tasks.push(spawn_local(operator::run(Rc::clone(world))));
    let faults = [(); 2].map(|()| spawn_local(faults::run(Rc::clone(world))));
    sleep(FAULT_TIME).await;
    world.are_faults_over.set(true);
    for task in faults {
        let _ = task.await;
    }

    world.is_work_over.set(true);
    for task in tasks {
        let _ = expect(world, "the clients and the operator finish", task).await;
    }
    expect(world, "all members are sound", monitor::settle(world)).await;
    expect(world, "the lock is read", lease.check(world)).await;
    if world.chance(500) {
        expect(world, "a full stop ends", full_stop::check(world)).await;
    }
    expect(world, "all keys are read", async {
        queues.check().await;
        clients.check().await;
        monitor::settle(world).await;
    })
    .await;
}

/// Waits for a step that must succeed, because no fault is active.
async fn expect<T>(world: &World, what: &str, step: impl Future<Output = T>) -> T {
    if let Ok(result) = timeout(RECOVERY_TIME_MAX, step).await {
        return result;
    }
    let nodes = monitor::describe(world);
    world.fail(
        Invariant::Recovery,
        format!("expected that {what}\n{nodes}"),
    );
    core::future::pending().await
}

fn record_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            PANIC.set(PANIC.take().or_else(|| Some(panic.to_string())));
            previous(panic);
        }));
    });
    PANIC.take();
}

/// Prints the logs of all nodes, with the true time and the node's id.
fn print_log() -> tracing::subscriber::DefaultGuard {
    let prefix: fn(&mut Writer<'_>) -> core::fmt::Result = |out| match simulated::current() {
        Some(machine) => write!(
            out,
            "{:7.3} [{}]",
            machine.created.elapsed().as_secs_f64(),
            machine.id
        ),
        None => Ok(()),
    };
    let log = tracing_subscriber::fmt()
        .with_timer(prefix)
        .with_target(false);
    tracing::subscriber::set_default(log.with_ansi(false).with_test_writer().finish())
}
