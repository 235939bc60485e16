//! A UDP link over a W5500 and embassy-net, with fixed addresses.

use core::net::{Ipv4Addr, SocketAddrV4};

use embassy_executor::Spawner;
use embassy_net::{Config, Ipv4Cidr, StackResources, StaticConfigV4};
use embassy_net_wiznet::chip::W5500;
use embassy_net_wiznet::{Device, State};
use embassy_rp::gpio::{Input, Output};
use embassy_rp::peripherals::SPI0;
use embassy_rp::spi::{Async, Spi};
use embassy_time::Delay;
use embedded_hal_bus::spi::ExclusiveDevice;
use links::udp::embassy::{Buffers, Udp};
use links::{ADDRESS_BYTES, NodeId};
use static_cell::{ConstStaticCell, StaticCell};

use crate::backlog::{self, Interrupt};
use crate::board::{ID, NODE};

/// The nodes have the ids from 1 to this. Raise it on all boards before another one joins.
const NODES: u8 = 3;
const PEERS: usize = NODES as usize - 1;
const PORT: u16 = 7000;
const DATAGRAM_BYTES: usize = 256 + ADDRESS_BYTES;

const _: () = assert!(ID <= NODES, "NODE_ID is above NODES in src/ethernet.rs");

/// The address of a node, in a /24 network.
const fn address(id: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 168, 77, id)
}

type Link = Udp<'static, PEERS, DATAGRAM_BYTES>;
type Bus = backlog::Bus<ExclusiveDevice<Spi<'static, SPI0, Async>, Output<'static>, Delay>>;
type Driver = embassy_net_wiznet::Runner<'static, W5500, Bus, Interrupt, Output<'static>>;

/// How the W5500 is connected.
pub struct Wiring {
    pub spi: Spi<'static, SPI0, Async>,
    pub select: Output<'static>,
    pub interrupt: Input<'static>,
    pub reset: Output<'static>,
}

/// Spawns the tasks of the driver and the IP stack, and returns the link.
pub async fn start(spawner: Spawner, wiring: Wiring, seed: u64) -> &'static mut Link {
    static FRAMES: ConstStaticCell<State<4, 4>> = ConstStaticCell::new(State::new());
    static SOCKETS: StaticCell<StackResources<{ PEERS + 1 }>> = StaticCell::new();
    static BUFFERS: ConstStaticCell<Buffers<PEERS, DATAGRAM_BYTES, 4>> =
        ConstStaticCell::new(Buffers::new());
    static LINK: StaticCell<Link> = StaticCell::new();

    // Locally administered, and as unique as the IP address. A replacement board gets the same.
    let mut mac = [0x02, 0, 0, 0, 0, 0];
    mac[2..].copy_from_slice(&address(ID).octets());
    let Ok(bus) = ExclusiveDevice::new(wiring.spi, wiring.select, Delay).map(backlog::Bus);
    let interrupt = Interrupt(wiring.interrupt);
    let w5500 = embassy_net_wiznet::new(mac, FRAMES.take(), bus, interrupt, wiring.reset);
    let (device, driver) = w5500.await.expect("no W5500 answers; check the wiring");
    spawner.spawn(run_driver(driver).expect("it is spawned once"));

    let config = Config::ipv4_static(StaticConfigV4 {
        address: Ipv4Cidr::new(address(ID), 24),
        gateway: None,
        dns_servers: Default::default(),
    });
    let sockets = SOCKETS.init_with(StackResources::new);
    let (stack, runner) = embassy_net::new(device, config, sockets, seed);
    spawner.spawn(run_stack(runner).expect("it is spawned once"));

    let peers = core::array::from_fn(|index| {
        let id = index as u8 + 1;
        let id = if id < ID { id } else { id + 1 };
        (NodeId::new(id.into()), SocketAddrV4::new(address(id), PORT))
    });
    let link = Udp::new(stack, BUFFERS.take(), NODE, PORT, peers);
    LINK.init(link.expect("the ids fit and the port is free"))
}

#[embassy_executor::task]
async fn run_driver(driver: Driver) -> ! {
    driver.run().await
}

#[embassy_executor::task]
async fn run_stack(mut runner: embassy_net::Runner<'static, Device<'static>>) -> ! {
    runner.run().await
}
