//! A machine's server process, and the supervisor that starts it again.
//!
//! The tasks of a process form one `LocalSet`. It is not polled during a pause, and is dropped in a
//! crash. `serve` stands for `run::server`, without its sockets and signals.

use core::cell::{Cell, RefCell};
use core::future::poll_fn;
use core::pin::pin;
use core::task::Poll;
use core::time::Duration;
use std::path::Path;
use std::rc::{Rc, Weak};

use anyhow::{anyhow, ensure};
use node_io::Directory;
use node_io::testing::Fault;
use tokio::select;
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::sleep;
use tracing::info;

use super::network::{self, Incoming, Route};
use super::world::{HOSTS, Invariant, Period, World};
use crate::base::endpoint::Endpoint;
use crate::base::simulated::Machine;
use crate::base::stream::Stream;
use crate::base::watch::Instant;
use crate::io::access::Access;
use crate::io::settings::{Changes, Settings};
use crate::io::storage::offset;
use crate::replicate::replica::Replica;
use crate::replicate::setup;
use crate::run::node::Node;
use crate::run::node::network::Network;
use crate::run::routing::Routing;
use crate::run::server::REMOVAL_GRACE_TIME;
use crate::run::{connection, shutdown};

const RESTART_DELAY: Duration = Duration::from_millis(100);
/// A node that takes more turns while no time passes is in a busy loop.
const TURNS_AT_ONCE_MAX: u64 = 5000;

/// The path of every data directory. It appears only in messages.
pub(super) fn directory() -> &'static Path {
    Path::new("simulated")
}

/// What the supervisor runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Duty {
    Nothing,
    /// `kv join` until it succeeds, and then `kv serve`.
    Join,
    Serve,
}

/// A machine, with its process and its faults.
pub(super) struct Host {
    pub(super) machine: Rc<Machine>,
    pub(super) settings: Settings,
    pub(super) duty: Cell<Duty>,
    /// The process is not started.
    pub(super) down: Period,
    /// The machine does not even refuse connections.
    pub(super) unpowered: Period,
    pub(super) paused: Period,
    pub(super) disk_full: Period,
    /// The routes from here to each host.
    pub(super) routes: [Route; HOSTS as usize],
    pub(super) peer_port: RefCell<Option<UnboundedSender<Incoming>>>,
    /// When the current process began to serve.
    pub(super) started: Cell<Instant>,
    /// The current process has been seen ready for clients.
    pub(super) has_been_ready: Cell<bool>,
    node: RefCell<Weak<Node>>,
    killed: Notify,
    terminated: Notify,
}

impl Host {
    pub(super) fn new(machine: Machine) -> Self {
        let id = machine.id;
        let settings = format!("{id} 127.0.0.{id}:1 127.0.0.{id}:2");
        Self {
            machine: Rc::new(machine),
            settings: Settings::decode(settings.as_bytes()).unwrap().0,
            duty: Cell::new(Duty::Nothing),
            down: Period::default(),
            unpowered: Period::default(),
            paused: Period::default(),
            disk_full: Period::default(),
            routes: Default::default(),
            peer_port: RefCell::default(),
            started: Cell::new(Instant::now()),
            has_been_ready: Cell::new(false),
            node: RefCell::default(),
            killed: Notify::new(),
            terminated: Notify::new(),
        }
    }

    pub(super) fn id(&self) -> u64 {
        self.machine.id
    }

    pub(super) fn address(&self) -> Endpoint {
        self.settings.listen.into()
    }

    pub(super) fn route_to(&self, id: u64) -> &Route {
        &self.routes[id as usize - 1]
    }

    /// Looks at the node, if it runs.
    pub(super) fn with_node<T>(&self, look: impl FnOnce(&Node) -> T) -> Option<T> {
        let node = self.node.borrow().upgrade()?;
        let _machine = self.machine.enter();
        Some(look(&node))
    }

    pub(super) fn look<T>(&self, look: impl FnOnce(&dyn Replica) -> T) -> Option<T> {
        self.with_node(|node| node.look(look))
    }

    /// Whether `/readyz` would succeed.
    pub(super) fn is_ready(&self) -> bool {
        self.with_node(Node::obstacle) == Some(None)
    }

    /// The offset of the group's time with which the node would start, in milliseconds.
    pub(super) fn stored_offset(&self) -> i64 {
        offset::load(&mut *self.machine.directory.borrow_mut()).unwrap()
    }

    /// `SIGKILL`, with no start for `time`.
    pub(super) fn kill(&self, time: Duration) {
        self.down.extend(time);
        self.killed.notify_waiters();
    }

    /// `SIGTERM`.
    pub(super) fn terminate(&self) {
        self.terminated.notify_waiters();
    }

    pub(super) fn cut_power(&self, time: Duration) {
        self.unpowered.extend(time);
        self.kill(time);
    }

    /// Ends the process until it gets another duty.
    pub(super) async fn retire(&self) {
        self.duty.set(Duty::Nothing);
        self.kill(RESTART_DELAY);
        self.down.wait_for_end().await;
    }

    /// Whether an injected power cut has interrupted an operation of the disk.
    fn is_disk_off(&self) -> bool {
        self.machine.directory.borrow_mut().len("").is_err()
    }
}

/// Runs one process after the other.
pub(super) async fn supervise(world: Rc<World>, host: Rc<Host>) {
    loop {
        sleep(RESTART_DELAY).await;
        host.down.wait_for_end().await;
        if host.duty.get() == Duty::Nothing {
            continue;
        }
        let tasks = LocalSet::new();
        let exit = select! {
            biased;
            () = host.killed.notified() => None,
            exit = run_process(&world, &host, &tasks) => Some(exit),
        };
        clean_up(&world, &host, tasks, exit);
    }
}

/// Polls the tasks of a process on its machine, except during pauses.
async fn run_process(world: &Rc<World>, host: &Rc<Host>, tasks: &LocalSet) -> anyhow::Result<()> {
    let main = tasks.spawn_local(serve(Rc::clone(world), Rc::clone(host)));
    let mut main = pin!(tasks.run_until(main));
    let mut polled_at = Instant::now();
    let mut earlier_turns = 0;
    loop {
        host.paused.wait_for_end().await;
        let until_pause = poll_fn(|context| {
            if host.paused.is_active() {
                return Poll::Ready(None);
            }
            let now = Instant::now();
            let turns = host
                .look(|engine| engine.metrics().turns.get())
                .unwrap_or(0);
            if core::mem::replace(&mut polled_at, now) != now {
                earlier_turns = turns;
            }
            if turns - earlier_turns > TURNS_AT_ONCE_MAX {
                world.fail(Invariant::NoCrash, format!("node {} spins", host.id()));
                return Poll::Pending;
            }

            let _machine = host.machine.enter();
            match main.as_mut().poll(context) {
                _ if host.is_disk_off() => Poll::Ready(Some(Ok(Err(anyhow!("no power"))))),
                polled => polled.map(Some),
            }
        });
        if let Some(exit) = until_pause.await {
            return exit?;
        }
    }
}

/// Drops a process. `exit` is `None` if it was killed.
fn clean_up(world: &World, host: &Host, tasks: LocalSet, exit: Option<anyhow::Result<()>>) {
    let _machine = host.machine.enter();
    info!("the process has ended: {exit:?}");
    if host.is_disk_off() {
        world.count("interrupted disk operations", 1);
        host.unpowered.extend(RESTART_DELAY);
    } else if let Some(Err(error)) = &exit {
        // A node may be unable to start on a full disk, but must not stop for one.
        let has_started = host.look(|_| ()).is_some();
        if has_started || !host.disk_full.is_active() {
            world.fail(
                Invariant::NoCrash,
                format!("node {} exits: {error:#}", host.id()),
            );
        }
    }
    host.has_been_ready.set(false);
    world.excuses.observe(world);
    host.look(|engine| {
        world.count("saved snapshots", engine.metrics().snapshots_saved.get());
        world.count(
            "installed snapshots",
            engine.metrics().snapshots_installed.get(),
        );
    });

    // After a crash, destructors must not reach the disk.
    let mut directory = host.machine.directory.borrow().clone();
    if !matches!(exit, Some(Ok(()))) {
        directory.inject(0, Fault::PowerCut);
        let _ = directory.sync_names();
    }
    host.node.take();
    drop(tasks);
    if host.unpowered.is_active() {
        directory.power_cycle(world.between(0, u32::MAX.into()));
    } else {
        directory.restart();
    }
}

/// Repeats `kv join`, as its errors advise.
async fn join(world: &World, host: &Host) {
    loop {
        let mut members = world.member_ids();
        members.retain(|id| *id != host.id());
        let member = world.host(world.pick(&members)).address();
        match setup::join(directory(), &host.settings, &member, &Access::default()).await {
            Ok(()) => return,
            Err(error) if error.to_string().contains("run it with `kv serve") => return,
            Err(error) => info!("cannot join: {error:#}"),
        }
        sleep(5 * RESTART_DELAY).await;
    }
}

async fn serve(world: Rc<World>, host: Rc<Host>) -> anyhow::Result<()> {
    host.machine.wait_for_disk().await;
    if host.duty.get() == Duty::Join {
        join(&world, &host).await;
        host.duty.set(Duty::Serve);
    }
    let plan = world.plan;
    let restored =
        setup::locate(directory(), &Changes::default())?.open(plan.window_bytes, plan.timing)?;
    let (dials, links) = unbounded_channel();
    let identity = restored.identity().clone();
    let network = Network::simulated(restored.folder(), identity, &host.settings.peer(), dials)?;
    let (engine, reports) = restored.start(plan.window_bytes)?;
    let node = Node::new(engine, None, network);
    host.node.replace(Rc::downgrade(&node));
    host.started.set(Instant::now());

    let routing = Routing::new(None, String::new());
    spawn_local(Rc::clone(&routing).follow(Rc::clone(&node)));
    spawn_local(Rc::clone(&node).run_timers());
    spawn_local(network::run(Rc::clone(&world), Rc::clone(&node), links));
    let accepting = spawn_local(accept(Rc::clone(&host), Rc::clone(&node), routing));
    let engine = spawn_local(Rc::clone(&node).run(reports));

    let ending = async {
        select! {
            biased;
            () = host.terminated.notified() => {}
            () = node.removed() => {
                ensure!(!world.members.borrow().contains(&host.id()), "it takes itself for removed");
                sleep(REMOVAL_GRACE_TIME).await;
                host.duty.set(Duty::Nothing);
            }
        }
        accepting.abort();
        shutdown::drain(&node).await;
        Ok(())
    };
    select! {
        biased;
        failed = engine => failed?,
        ended = ending => ended,
    }
}

async fn accept(host: Rc<Host>, node: Rc<Node>, routing: Rc<Routing>) {
    let mut port = host.machine.ports.listen(host.settings.client());
    while let Some(stream) = port.recv().await {
        let stream = Stream::Simulated(stream);
        spawn_local(connection::run(
            Rc::clone(&node),
            Rc::clone(&routing),
            stream,
            host.settings.listen,
            None,
        ));
    }
}
