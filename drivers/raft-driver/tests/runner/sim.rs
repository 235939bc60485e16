//! Boards on a simulated network and clock. A task is polled only after a wake, so a lost wake-up
//! fails the test.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use harness::flash_chips::{Chip, Kind};
use harness::technician::SOCKETS;
use raft_driver::flashlog::OpenError;
use raft_driver::flashlog::embedded_storage::nor_flash::NorFlashErrorKind;
use raft_driver::runner::{
    self, AsyncFlash, Error, Event, Handle, Resources, Settings, StateMachine,
};
use raft_driver::{Duration, NodeId, Role};

use super::hardware::{Ether, Hardware, id};
use super::states::{HISTORY, Ledger, Old, command};

pub(super) const KEY: [u8; 32] = [7; 32];
pub(super) const SEEDS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
pub(super) const FIVE_SEEDS: [NodeId; 5] =
    [SEEDS[0], SEEDS[1], SEEDS[2], NodeId::new(4), NodeId::new(5)];
pub(super) const PAGES: usize = 4;
pub(super) const RANGE: std::ops::Range<u32> = 0..PAGES as u32 * 1024;
pub(super) type Memory = Chip<1, 32, 1024>;
pub(super) type Stop = Error<OpenError<NorFlashErrorKind>, ()>;
pub(super) type Small<S> = Resources<S, 1024, 300, 256, 3>;

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

struct Task {
    board: usize,
    future: Pin<Box<dyn Future<Output = ()>>>,
    woken: Arc<Woken>,
}

pub(super) struct Sim {
    pub(super) ether: Rc<Ether>,
    pub(super) chips: [Memory; 2 * SOCKETS],
    pub(super) seeds: &'static [NodeId],
    pub(super) election_timeout: Duration,
    pub(super) quiet_after: Option<Duration>,
    /// Why each board's last `run` has returned.
    pub(super) stops: [Rc<RefCell<Option<Stop>>>; 2 * SOCKETS],
    pub(super) polls: u64,
    pub(super) tally: Rc<Tally>,
    tasks: Vec<Task>,
}

/// What the clients have seen.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) acknowledged: Cell<u32>,
    pub(super) reads: Cell<u32>,
    /// The highest count in an answer or a read.
    pub(super) count: Cell<u32>,
    next_id: Cell<u32>,
}

impl Tally {
    pub(super) fn id(&self) -> u32 {
        self.next_id.replace(self.next_id.get() + 1)
    }

    /// Executes a command and checks its answer. Returns whether there was one.
    pub(super) async fn execute(&self, node: Handle<'_, impl Ledger>, bytes: usize) -> bool {
        let (id, before) = (self.id(), self.count.get());
        let Ok(count) = node.execute(&command(id, bytes)).await else {
            return false;
        };
        assert!(count > before, "an acknowledged command was lost");
        HISTORY.with_borrow(|history| assert_eq!(history[count as usize - 1], id));
        self.count.set(self.count.get().max(count));
        self.acknowledged.set(self.acknowledged.get() + 1);
        true
    }

    pub(super) async fn read(&self, node: Handle<'_, impl Ledger>) {
        let before = self.count.get();
        if let Ok(count) = node.read(Ledger::count).await {
            assert!(count >= before, "a stale read");
            self.count.set(self.count.get().max(count));
            self.reads.set(self.reads.get() + 1);
        }
    }
}

/// The output of `work`, unless `limit` ends first.
pub(super) async fn until<T>(limit: impl Future, work: impl Future<Output = T>) -> Option<T> {
    let (mut limit, mut work) = (pin!(limit), pin!(work));
    poll_fn(|context| match work.as_mut().poll(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => limit.as_mut().poll(context).map(|_| None),
    })
    .await
}

pub(super) type Runner<S> =
    runner::Runner<'static, S, AsyncFlash<Hardware>, Hardware, Hardware, 1024, 300, 256, 3>;

impl Sim {
    pub(super) fn new(seed: u64) -> Self {
        HISTORY.take();
        let ether = Rc::new(Ether::default());
        ether.random.set(seed);
        ether.erase_time.set(20_000);
        Self {
            ether,
            chips: std::array::from_fn(|_| Chip::new(Kind::Ecc, PAGES)),
            seeds: &SEEDS,
            election_timeout: Duration::from_millis(500),
            quiet_after: None,
            stops: Default::default(),
            polls: 0,
            tally: Rc::default(),
            tasks: Vec::new(),
        }
    }

    pub(super) fn hardware(&self, board: usize) -> Hardware {
        self.ether.ports[board].borrow_mut().is_on = true;
        Hardware(board, self.ether.clone(), self.chips[board].clone())
    }

    pub(super) fn settings(&self, board: usize) -> Settings<'static> {
        let timeout = self.election_timeout;
        Settings::new(id(board), self.seeds, &KEY, self.ether.random(1 << 30)).raft(|raft| {
            let raft = raft.election_timeout(timeout, timeout.saturating_mul(2));
            let raft = raft.heartbeat_interval(timeout.saturating_div(5));
            self.quiet_after
                .into_iter()
                .fold(raft, |raft, idle| raft.quiet_after(idle))
        })
    }

    /// Switches a board on, without running its node.
    pub(super) fn build<S: StateMachine>(
        &mut self,
        board: usize,
    ) -> (Handle<'static, S>, Runner<S>) {
        self.build_with(board, self.settings(board))
    }

    /// The same with other settings.
    pub(super) fn build_with<S: StateMachine>(
        &mut self,
        board: usize,
        settings: Settings<'static>,
    ) -> (Handle<'static, S>, Runner<S>) {
        self.cut_power(board);
        let (hardware, resources) = (self.hardware(board), Box::leak(Box::new(Small::new())));
        let range = 0..self.chips[board].cells().bytes.len() as u32;
        let flash = AsyncFlash(hardware.clone(), range);
        runner::new(settings, flash, hardware.clone(), hardware, resources)
    }

    pub(super) fn start<S: StateMachine>(&mut self, board: usize) -> Handle<'static, S> {
        let ((node, mut runner), stop) = (self.build(board), self.stops[board].clone());
        self.spawn(board, async move {
            stop.replace(Some(runner.run().await));
        });
        node
    }

    /// Starts the first board as its own only seed. Its log has no snapshot until it is long.
    pub(super) fn start_alone<S: StateMachine>(&mut self) -> Handle<'static, S> {
        let seeds: &'static [_] = &SEEDS;
        let settings = Settings::new(id(0), &seeds[..1], &KEY, self.ether.random(1 << 30));
        let (node, mut runner) = self.build_with(0, settings);
        let stop = self.stops[0].clone();
        self.spawn(0, async move {
            stop.replace(Some(runner.run().await));
        });
        node
    }

    /// Starts a board whose `MEMBERS` is 5.
    pub(super) fn start_large<S: StateMachine>(&mut self, board: usize) -> Handle<'static, S> {
        self.start_large_with(board, self.settings(board))
    }

    pub(super) fn start_large_with<S: StateMachine>(
        &mut self,
        board: usize,
        settings: Settings<'static>,
    ) -> Handle<'static, S> {
        self.cut_power(board);
        let resources = Box::leak(Box::new(Resources::<S, 1024, 300, 256, 5>::new()));
        let hardware = self.hardware(board);
        let range = 0..self.chips[board].cells().bytes.len() as u32;
        let (flash, stop) = (
            AsyncFlash(hardware.clone(), range),
            self.stops[board].clone(),
        );
        let (node, mut runner) =
            runner::new(settings, flash, hardware.clone(), hardware, resources);
        self.spawn(board, async move {
            stop.replace(Some(runner.run().await));
        });
        node
    }

    /// Three boards that have just started with the state `Old`.
    pub(super) fn trio(seed: u64) -> (Self, [Handle<'static, Old>; 3]) {
        let mut sim = Self::new(seed);
        let nodes = sim.start_all();
        (sim, nodes)
    }

    /// A trio and its leader.
    pub(super) fn led() -> (Self, [Handle<'static, Old>; 3], usize) {
        let (mut sim, nodes) = Self::trio(1);
        let leader = sim.leader(&nodes);
        (sim, nodes, leader)
    }

    pub(super) fn start_all<S: StateMachine>(&mut self) -> [Handle<'static, S>; 3] {
        [0, 1, 2].map(|board| self.start(board))
    }

    /// Writes and reads at a board until its power is cut. Some calls are cancelled.
    pub(super) fn keep_busy(&mut self, board: usize, node: Handle<'static, impl Ledger>) {
        let (ether, tally) = (self.ether.clone(), self.tally.clone());
        self.spawn(board, async move {
            loop {
                let limit = ether.sleep([5_000, 5_000_000][ether.random(5).min(1) as usize]);
                match ether.random(4) {
                    0 => drop(until(limit, tally.read(node)).await),
                    _ => drop(until(limit, tally.execute(node, ether.random(160) as usize)).await),
                }
                ether.sleep(ether.random(600_000)).await;
            }
        });
    }

    pub(super) fn cut_power(&mut self, board: usize) {
        self.tasks.retain(|task| task.board != board);
        self.ether.ports[board].take();
        self.stops[board].take();
        self.chips[board].cells().drift();
    }

    /// Whether the flash of a board has lost power as the test had planned. Any stop is a bug.
    pub(super) fn is_torn(&self, board: usize) -> bool {
        match &*self.stops[board].borrow() {
            None => self.chips[board].cells().is_off,
            Some(stop) => panic!("board {board} has stopped: {stop}"),
        }
    }

    pub(super) fn spawn(&mut self, board: usize, future: impl Future<Output = ()> + 'static) {
        let (future, woken) = (Box::pin(future), Arc::new(Woken(true.into())));
        self.tasks.push(Task {
            board,
            future,
            woken,
        });
    }

    /// Runs until `is_over`, or for `millis`. Returns whether it is over.
    pub(super) fn run_until(
        &mut self,
        millis: u64,
        mut is_over: impl FnMut(&Self) -> bool,
    ) -> bool {
        let (end, mut spins) = (self.ether.now.get() + millis * 1000, 0);
        while !is_over(self) {
            let polls = self.polls;
            self.tasks.retain_mut(|task| {
                if !task.woken.0.swap(false, Ordering::Relaxed) {
                    return true;
                }
                self.polls += 1;
                let waker = Waker::from(task.woken.clone());
                let polled = task.future.as_mut().poll(&mut Context::from_waker(&waker));
                polled.is_pending()
            });
            spins += 1;
            assert!(spins < 10_000, "a task spins");
            if polls == self.polls {
                let mut alarms = self.ether.alarms.borrow_mut();
                let Some(alarm) = alarms.first_entry().filter(|it| it.key().0 <= end) else {
                    self.ether.now.set(end);
                    return false;
                };
                self.ether.now.set(alarm.key().0.max(self.ether.now.get()));
                alarm.remove().wake();
                spins = 0;
            }
        }
        true
    }

    pub(super) fn run(&mut self, millis: u64) {
        self.run_until(millis, |_| false);
    }

    /// Runs a call that belongs to no board, for at most 200 election timeouts.
    #[track_caller]
    pub(super) fn finish<T: 'static>(&mut self, call: impl Future<Output = T> + 'static) -> T {
        let output = Rc::new(RefCell::new(None));
        let slot = output.clone();
        self.spawn(
            usize::MAX,
            async move { drop(slot.replace(Some(call.await))) },
        );
        let millis = self.election_timeout.as_micros() / 5;
        let is_over = self.run_until(millis, |_| output.borrow().is_some());
        assert!(is_over, "the call does not finish; stops: {:?}", self.stops);
        output.take().unwrap()
    }

    /// Executes commands of 100 bytes until this many are acknowledged.
    #[track_caller]
    pub(super) fn commit(&mut self, node: Handle<'static, impl Ledger>, commands: u32) {
        let tally = self.tally.clone();
        self.finish(async move {
            for _ in 0..commands {
                let mut attempts = 1;
                while !tally.execute(node, 100).await {
                    attempts += 1;
                    assert!(attempts < 10, "no command succeeds");
                }
            }
        });
    }

    /// The board that leads, once a command has been committed.
    pub(super) fn leader(&mut self, nodes: &[Handle<'static, impl Ledger>; 3]) -> usize {
        self.commit(nodes[0], 1);
        nodes.iter().position(|node| leads(*node)).unwrap()
    }

    /// Waits until a node has applied all that any node has.
    #[track_caller]
    pub(super) fn catch_up(&mut self, node: Handle<'static, impl Ledger>) {
        let count = HISTORY.with_borrow(Vec::len) as u32;
        self.finish(async move {
            (node.wait_for(|state| (state.count() >= count).then_some(()))).await
        });
    }

    /// Runs until the condition holds at each of the nodes, one after the other.
    #[track_caller]
    pub(super) fn wait_until<S: StateMachine>(
        &mut self,
        nodes: &[Handle<'static, S>],
        holds: fn(&Handle<'static, S>) -> bool,
    ) {
        for &node in nodes {
            self.finish(async move { node.wait_for(|_| holds(&node).then_some(())).await });
        }
    }

    /// Runs until the node reports this event.
    #[track_caller]
    pub(super) fn wait_for_event(&mut self, node: Handle<'static, impl Ledger>, event: Event) {
        self.finish(async move { while node.next_any_event().await != event {} });
    }

    /// Gives the board a blank chip, and returns its old one.
    pub(super) fn erase(&mut self, board: usize) -> Memory {
        std::mem::replace(&mut self.chips[board], Chip::new(Kind::Ecc, PAGES))
    }
}

/// Runs `count` seeds, or `SEEDS` of them, or the one in `SEED`.
pub(super) fn each_seed(count: u64, mut test: impl FnMut(u64)) {
    let number = |name| {
        std::env::var(name)
            .ok()
            .map(|it| it.parse::<u64>().unwrap())
    };
    let all = harness::soak::seeds(0..number("SEEDS").unwrap_or(count));
    for seed in number("SEED").map_or(all, |it| it..it + 1) {
        println!("replay: SEED={seed} cargo test-all -p quorate-raft-driver --test all runner::");
        test(seed);
    }
}

pub(super) fn leads(node: Handle<'_, impl Ledger>) -> bool {
    node.status().is_some_and(|it| it.role == Role::Leader)
}
