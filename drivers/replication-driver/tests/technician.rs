//! The sealed runner under [`harness::technician`].
//!
//! Each board counts up in a key of its own, and all of them write key 0. The updated firmware has
//! more keys.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;

use harness::technician::{
    Board, Firmware, Reached, SOCKETS, Site, Stop, assert_thorough, service,
};
use replication_driver::clocks::Jitter;
use replication_driver::{Error, Handle, links};

use crate::boards::{TWIN, World};
use crate::runner::{Failure, GROUP, board, open_with};

const KEYS: usize = 32;

type Task = Pin<Box<dyn Future<Output = ()>>>;

/// A board that has power.
struct Device {
    key: usize,
    /// Its runner, until the power is cut.
    task: Rc<RefCell<Option<Task>>>,
    stop: Rc<RefCell<Option<Stop>>>,
    counts: Box<dyn Fn() -> Vec<u32>>,
    bad_pages: Box<dyn Fn() -> u32>,
    write: Box<dyn Fn() -> Task>,
}

struct Group {
    world: Rc<World>,
    random: Jitter,
    peers: Vec<u64>,
    /// Each socket's device, or the error that `open` returned.
    devices: [Option<Result<Device, Stop>>; 2 * SOCKETS],
    /// For each key, the last count that its board has acknowledged.
    acknowledged: Rc<[Cell<u32>; KEYS]>,
    /// For each key, a count that a majority has had.
    shared: Vec<u32>,
}

fn counts<const ROOM: usize>(settings: Handle<'_, ROOM, 16, 4>) -> Vec<u32> {
    let count = |value: &[u8]| u32::from_le_bytes(*value.first_chunk().unwrap());
    let values = (0..KEYS as u8).map(|key| settings.get(key));
    values.map(|it| it.map_or(0, |it| count(&it))).collect()
}

impl Group {
    fn start<const ROOM: usize>(
        &mut self,
        socket: usize,
        device: &Board<8, 2048>,
    ) -> Result<Device, Stop> {
        let (node, key) = ((socket % SOCKETS) as u64 + 1, device.serial + 1);
        let opened = open_with(board(&self.world, node), (GROUP, &self.peers), &device.chip);
        let mut runner = opened.map_err(classify)?;
        *runner.link() = board(&self.world, node + (socket / SOCKETS) as u64 * TWIN);
        self.world.clear_inbox(runner.link().1);
        let (settings, all) = (runner.handle(), self.acknowledged.clone());
        assert!(
            counts::<ROOM>(settings)[key] >= all[key].get(),
            "a write was lost"
        );

        let (stop, entropy) = (Rc::new(RefCell::new(None)), self.random.next_u64());
        let slot = stop.clone();
        let run: Task = Box::pin(async move {
            let stop = classify(runner.run_sealed(&[7; 32], entropy).await);
            slot.replace(Some(stop));
        });
        let task = Rc::new(RefCell::new(Some(run)));
        let run = task.clone();
        self.world
            .spawn(poll_fn(move |context| match &mut *run.borrow_mut() {
                Some(run) => run.as_mut().poll(context),
                None => Poll::Ready(()),
            }));
        let write = move || -> Task {
            let (all, count) = (all.clone(), counts(settings)[key] + 1);
            Box::pin(async move {
                let value = count.to_le_bytes().repeat(4);
                if settings.set(key as u8, &value).await.is_ok() {
                    all[key].set(count);
                    let _ = settings.set(0, &value).await;
                }
            })
        };
        Ok(Device {
            key,
            task,
            stop,
            counts: Box::new(move || counts(settings)),
            bad_pages: Box::new(move || settings.wear().map_or(0, |it| it.bad_pages)),
            write: Box::new(write),
        })
    }

    fn device(&self, socket: usize) -> Option<&Device> {
        self.devices[socket].as_ref()?.as_ref().ok()
    }

    fn sleep(&self, seconds: u64) {
        self.world.finish(board(&self.world, 0).sleep(seconds));
    }
}

fn classify(error: Failure) -> Stop {
    match error {
        Error::Open(_) | Error::Flash(_) => Stop::Flash(error.to_string()),
        Error::Link(links::Error::StartReused { .. }) => Stop::Duplicate(error.to_string()),
        _ => Stop::Other(error.to_string()),
    }
}

impl Site<8, 2048> for Group {
    const PAGES: usize = 2;
    const HAS_MEMBERSHIP: bool = false;

    fn random(&mut self, bound: usize) -> usize {
        (self.random.next_u64() % bound as u64) as usize
    }

    fn switch_on(&mut self, socket: usize, board: &Board<8, 2048>) {
        self.devices[socket] = Some(match board.firmware {
            Firmware::Old => self.start::<KEYS>(socket, board),
            Firmware::OnTrial | Firmware::New => self.start::<{ KEYS + 8 }>(socket, board),
        });
    }

    fn switch_off(&mut self, socket: usize) {
        if let Some(Ok(device)) = self.devices[socket].take() {
            device.task.take();
        }
    }

    fn run(&mut self, ticks: u64) {
        let socket = self.random(self.peers.len());
        if let Some(device) = self.device(socket) {
            self.world.spawn((device.write)());
        }
        self.sleep(ticks);
    }

    fn replay(&mut self, socket: usize) {
        let (world, is_sender) = (self.world.clone(), self.random(2) == 0);
        let sent = world.sent.borrow();
        let chosen = sent.iter();
        let chosen = chosen
            .filter(|it| [it.to, it.from][usize::from(is_sender)].value() == socket as u64 + 1);
        let chosen: Vec<_> = chosen.collect();
        for _ in 0..self.random(24).min(chosen.len()) {
            let frame = chosen[self.random(chosen.len())];
            world.deliver(frame.from, frame.to, &frame.bytes);
        }
    }

    fn stop(&self, socket: usize) -> Option<Stop> {
        match self.devices[socket].as_ref()? {
            Ok(device) => device.stop.borrow().clone(),
            Err(stop) => Some(stop.clone()),
        }
    }

    fn bad_pages(&self, socket: usize) -> u32 {
        self.device(socket).map_or(0, |it| (it.bad_pages)())
    }

    fn settle(&mut self, sockets: &[usize]) -> bool {
        let devices = Vec::from_iter(sockets.iter().filter_map(|it| self.device(*it)));
        let keys = Vec::from_iter(devices.iter().map(|it| it.key));
        let before = Vec::from_iter(keys.iter().map(|it| self.acknowledged[*it].get()));
        devices.iter().for_each(|it| self.world.spawn((it.write)()));
        let loss_period = self.world.loss_period.take();
        // Four idle intervals.
        self.sleep(2400);
        self.world.loss_period.set(loss_period);
        let maps = Vec::from_iter(devices.iter().map(|it| (it.counts)()));
        for (key, before) in keys.into_iter().zip(before) {
            self.shared[key] = self.acknowledged[key].get().max(before + 1);
        }
        let is_whole = |map: &Vec<u32>| map.iter().zip(&self.shared).all(|(has, had)| has >= had);
        maps.iter().all(|map| *map == maps[0] && is_whole(map))
    }
}

#[slow]
#[test]
fn a_service_technician_loses_no_write_and_stops_no_healthy_device() {
    let number = |name| std::env::var(name).ok().map(|it| it.parse().unwrap());
    let all = harness::soak::seeds(0..number("SEEDS").unwrap_or(8));
    let mut reached = Reached::new();
    for seed in number("SEED").map_or(all, |it| it..it + 1) {
        println!("replay: SEED={seed} cargo test-all -p quorate-replication-driver technician");
        let mut group = Group {
            world: Rc::default(),
            random: Jitter::new(seed),
            peers: (1..=3 + seed % 2 * 2).collect(),
            devices: Default::default(),
            acknowledged: Rc::default(),
            shared: vec![0; KEYS],
        };
        group.world.loss_period.set([0, 5, 20][seed as usize % 3]);
        let boards = group.peers.len();
        service(&mut group, boards, &mut reached);
    }
    if number("SEED").is_none() {
        assert_thorough(&reached);
        // A journal that skips only one page stops a board here.
        assert!(reached.contains_key("two bad pages reported"));
    }
}
