//! The runner on the real links: embassy-net's stack, the CAN link and the LoRa driver, each over a
//! simulated device.

use std::cell::Cell;
use std::net::SocketAddrV4;
use std::rc::Rc;
use std::task::Poll;

use harness::flash_chips::{Chip, Kind};
use harness::link_devices::can_bus::Bus;
use harness::link_devices::ethernet::{Hub, ip, leak, stack};
use harness::link_devices::executor::{Executor, poll_once};
use harness::link_devices::lora_chip;
use links::can::{self, Can};
use links::embassy_net::udp::{PacketMetadata, UdpSocket};
use links::transports::airtime::Modulation;
use links::transports::airtime::SpreadingFactor::{Sf7, Sf9, Sf12};
use links::transports::duty_cycle::DutyCycle;
use links::udp::{embassy, host};
use links::{Addressed, Duration, EmbassyTimer, Error, Instant, Link, Timer, TokioTimer};
use raft_driver::node_io::Folder;
use raft_driver::runner::{
    self, AsyncFlash, Event, Handle, InDirectory, Preset, Resources, Settings,
};

use super::hardware::id;
use super::sim::{KEY, SEEDS, Tally, until};
use super::states::{HISTORY, Ledger, Old};

/// A LoRa frame has room for 253 bytes.
type Memory = Resources<Old, 2048, 512, 253>;
type Node = Handle<'static, Old>;

const TIMEOUT: Duration = Duration::from_millis(500);
const HOUR: Duration = Duration::from_secs(3600);

/// Spawns a board, which loses power whenever `uptime` has passed.
fn spawn(
    executor: &mut Executor,
    board: usize,
    link: impl Link + 'static,
    timeout: Duration,
    uptime: Duration,
) -> Node {
    let settings = Settings::new(id(board), &SEEDS, &KEY, board as u64).raft(|raft| {
        let raft = raft.election_timeout(timeout, timeout.saturating_mul(2));
        raft.heartbeat_interval(timeout.saturating_div(5))
    });
    spawn_with(executor, settings, link, uptime)
}

fn spawn_with(
    executor: &mut Executor,
    settings: Settings<'static>,
    link: impl Link + 'static,
    uptime: Duration,
) -> Node {
    let flash = AsyncFlash(Chip::<1, 4, 4096>::new(Kind::Plain, 2), 0..8192);
    let (node, mut runner) = runner::new(settings, flash, link, EmbassyTimer, leak(Memory::new()));
    executor.spawn(async move {
        loop {
            let end = EmbassyTimer.now().saturating_add(uptime);
            if let Some(error) = until(EmbassyTimer.sleep_until(end), runner.run()).await {
                panic!("{error}");
            }
        }
    });
    node
}

/// Executes and reads at a node, until the group has acknowledged this many commands.
fn spawn_client(executor: &mut Executor, node: Node, tally: &Rc<Tally>, commands: u32) {
    let tally = tally.clone();
    executor.spawn(async move {
        while tally.acknowledged.get() < commands {
            tally.execute(node, 100).await;
            tally.read(node).await;
        }
    });
}

#[track_caller]
fn step_until(steps_max: u32, mut step: impl FnMut(), is_over: impl Fn() -> bool) {
    assert!((0..steps_max).any(|_| (step(), is_over()).1), "no progress");
}

fn have_applied(nodes: &[Node], count: u32) -> bool {
    (nodes.iter()).all(|node| node.peek(Ledger::count) >= Some(count))
}

/// The host's datagrams pass unchanged between loopback sockets and a plain socket on the hub.
#[slow]
#[tokio::test]
async fn host_joins_boards_that_run_on_embassy_net() {
    const PORT: u16 = 7000;
    HISTORY.take();
    let (mut executor, hub, tally) = (Executor::new(), Hub::default(), Rc::<Tally>::default());
    let address = |board| SocketAddrV4::new(ip(id(board).value()), PORT);
    let boards = [0, 1, 2].map(|board| {
        let peers = [1, 2, 3].map(|it| (board + it) % 4);
        let peers = peers.map(|peer| (id(peer), address(peer)));
        let stack = stack(&mut executor, &hub, id(board).value());
        let buffers = leak(embassy::Buffers::<3, 255, 4>::new());
        let link = embassy::Udp::new(stack, buffers, id(board), PORT, peers).unwrap();
        spawn(&mut executor, board, link, TIMEOUT, Duration::MAX)
    });
    // The host will need a snapshot.
    spawn_client(&mut executor, boards[1], &tally, 30);
    let is_over = || tally.acknowledged.get() == 30;
    step_until(100_000, || executor.step(1000), is_over);

    let metadata = || leak([PacketMetadata::EMPTY; 16]);
    let (stack, bytes) = (stack(&mut executor, &hub, 4), || leak([0; 4096]));
    let mut inner = UdpSocket::new(stack, metadata(), bytes(), metadata(), bytes());
    inner.bind(PORT).unwrap();
    let outer = SEEDS.map(|_| std::net::UdpSocket::bind("127.0.0.1:0").unwrap());
    (outer.iter()).for_each(|socket| socket.set_nonblocking(true).unwrap());
    let socket = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let host_address = socket.local_addr().unwrap();
    let relaying = async {
        let mut datagram = [0; 255];
        for _ in 0..200_000 {
            for (board, socket) in outer.iter().enumerate() {
                while let Ok(len) = socket.recv(&mut datagram) {
                    let _ = poll_once(inner.send_to(&datagram[..len], address(board)));
                }
            }
            executor.step(1000);
            while let Poll::Ready(Ok((len, from))) = poll_once(inner.recv_from(&mut datagram)) {
                let board = (0..3).find(|it| from.endpoint.addr == (*address(*it).ip()).into());
                let sent = outer[board.unwrap()].send_to(&datagram[..len], host_address);
                sent.unwrap();
            }
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
    };

    let peers = (0..3).map(|board| (id(board), outer[board].local_addr().unwrap()));
    let link = host::Udp::new(socket, id(3), peers).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let storage = InDirectory(Folder::open(directory.path()).unwrap());
    let (settings, timer) = (Settings::new(id(3), &SEEDS, &KEY, 3), TokioTimer::default());
    let (host, mut runner) = runner::new(settings, storage, link, timer, leak(Memory::new()));
    let calls = async {
        while !tally.execute(host, 10).await {}
        let count = tally.count.get();
        assert!(count > 30 && host.read(Ledger::count).await.unwrap() >= count);
        assert!(boards[2].read(Ledger::count).await.unwrap() >= count);
    };
    tokio::select! {
        () = calls => {}
        error = runner.run() => panic!("{error}"),
        () = relaying => panic!("the host does not join"),
    }
}

fn boards_on_can<const FRAME: usize>() {
    HISTORY.take();
    let (mut executor, tally) = (Executor::new(), Rc::<Tally>::default());
    let mut bus = Bus::<FRAME>::noisy(1);
    let nodes = [0, 1, 2].map(|board| {
        let settings = can::Settings::new(id(board));
        let link = Can::<_, _, FRAME, 260, 4>::new(bus.attach(), EmbassyTimer, settings);
        let uptime = Duration::from_millis(2000 + 700 * board as u64);
        spawn(&mut executor, board, link.unwrap(), TIMEOUT, uptime)
    });
    for node in nodes {
        spawn_client(&mut executor, node, &tally, 150);
    }
    let step = || {
        executor.step(150 * FRAME.isqrt() as u64);
        bus.step();
    };
    let is_over = || tally.acknowledged.get() >= 150 && have_applied(&nodes, tally.count.get());
    step_until(1_000_000, step, is_over);
    let seconds = EmbassyTimer.now().as_micros() / 1_000_000;
    assert!(seconds >= 4, "not every board has lost power");
    assert!(bus.contests > 0 && bus.error_frames > 0 && bus.duplicates > 0);
}

#[slow]
#[test]
fn boards_agree_on_a_noisy_can_bus_through_power_cuts() {
    boards_on_can::<8>();
    boards_on_can::<64>();
}

/// Radios on one channel. A frame reaches the others unless it overlaps with another.
struct Air {
    modulation: Modulation,
    /// Each chip, and how many of its frames have ended.
    chips: Vec<(lora_chip::Chip, usize)>,
    /// What each board starts with.
    duty_cycle: DutyCycle,
}

impl Air {
    fn new(modulation: Modulation, duty_cycle: DutyCycle) -> Self {
        Air {
            modulation,
            chips: Vec::new(),
            duty_cycle,
        }
    }

    /// The link of the next board.
    fn link(&mut self) -> impl Link + use<> {
        let board = self.chips.len();
        let (lora, chip) = lora_chip::start(id(board), self.modulation, self.duty_cycle.clone());
        self.chips.push((chip, 0));
        Addressed::<_, 255>::new(lora, id(board)).unwrap()
    }

    fn spawn(&mut self, executor: &mut Executor, timeout: Duration) -> Node {
        spawn(
            executor,
            self.chips.len(),
            self.link(),
            timeout,
            Duration::MAX,
        )
    }

    fn step(&mut self, executor: &mut Executor) {
        executor.step(self.modulation.airtime(64).as_micros() / 4);
        let on_air = self.chips.iter().enumerate().filter_map(|(board, it)| {
            let (start, frame) = it.0.0.borrow().sent.get(it.1).cloned()?;
            let end = start.saturating_add(self.modulation.airtime(frame.len()));
            Some((board, end, frame))
        });
        let on_air: Vec<_> = on_air.collect();
        let has_ended = on_air.iter().all(|it| it.1 <= EmbassyTimer.now());
        for (board, (chip, ended)) in self.chips.iter_mut().enumerate() {
            chip.0.borrow_mut().is_channel_busy = !has_ended;
            match &on_air[..] {
                _ if !has_ended => {}
                [(sender, _, frame)] if *sender != board => chip.hear(frame, 0x50),
                senders => *ended += usize::from(senders.iter().any(|it| it.0 == board)),
            }
        }
    }

    /// The most airtime of the first board in any hour.
    fn busiest_hour(&self) -> Duration {
        let sent = &self.chips[0].0.0.borrow().sent;
        let hours = (0..sent.len()).map(|first| {
            let end = sent[first].0.saturating_add(HOUR);
            let frames = sent[first..].iter().take_while(|it| it.0 < end);
            let micros = frames.map(|it| self.modulation.airtime(it.1.len()).as_micros());
            Duration::from_micros(micros.sum())
        });
        hours.max().unwrap()
    }
}

#[slow]
#[test]
fn board_that_waits_on_lora_keeps_to_one_percent_and_then_joins() {
    // With the default timeout, it is the link that has to hold the board back.
    for (factor, is_tuned) in [(Sf7, true), (Sf9, true), (Sf12, true), (Sf9, false)] {
        HISTORY.take();
        let (mut executor, modulation) = (Executor::new(), Modulation::usual(factor));
        let mut air = Air::new(modulation, DutyCycle::per_mille(10).after_silent_hour());
        let tuned = modulation.airtime(64).saturating_mul(100);
        let node = air.spawn(&mut executor, if is_tuned { tuned } else { TIMEOUT });
        let was_held_back = Rc::new(Cell::new(false));
        let flag = was_held_back.clone();
        executor.spawn(async move {
            let is_refusal = |event| matches!(event, Event::Link(Error::DutyCycle { .. }));
            while !is_refusal(node.next_any_event().await) {}
            flag.set(true);
        });
        while EmbassyTimer.now().as_micros() < 3 * HOUR.as_micros() {
            air.step(&mut executor);
        }
        let busiest = air.busiest_hour();
        assert!(
            busiest <= HOUR.saturating_div(100),
            "{factor:?} {busiest:?}"
        );
        assert_eq!(was_held_back.get(), !is_tuned, "{factor:?}");
        if factor == Sf7 {
            let others = [(); 2].map(|()| air.spawn(&mut executor, tuned));
            spawn_client(&mut executor, others[1], &Rc::default(), 1);
            let is_over = || have_applied(&[node, others[0], others[1]], 1);
            step_until(500_000, || air.step(&mut executor), is_over);
            assert!(air.busiest_hour() <= HOUR.saturating_div(100));
        }
    }
}

/// With `--nocapture`, it prints the times that docs/hardware.md gives.
#[slow]
#[test]
fn group_on_lora_forms_although_its_boards_start_without_airtime() {
    let cold = DutyCycle::per_mille(10);
    for duty_cycle in [cold.clone().after_silent_hour(), cold] {
        let is_cold = duty_cycle.is_accruing(Instant::ZERO);
        let (mut executor, modulation) = (Executor::new(), Modulation::usual(Sf7));
        let mut air = Air::new(modulation, duty_cycle);
        let nodes = [0, 1, 2].map(|board| {
            let settings = Settings::new(id(board), &SEEDS, &KEY, board as u64);
            let settings = settings.preset(Preset::lora(modulation.airtime(64), 3));
            spawn_with(&mut executor, settings, air.link(), Duration::MAX)
        });
        let is_formed = || nodes.iter().all(Handle::is_voter);
        step_until(500_000, || air.step(&mut executor), is_formed);
        let seconds = EmbassyTimer.now().as_micros() / 1_000_000;
        println!("without airtime at the start: {is_cold}; all vote after {seconds} s");
        assert!(air.busiest_hour() <= HOUR.saturating_div(100));
    }
}
