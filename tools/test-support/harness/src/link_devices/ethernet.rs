//! embassy-net's own stack on a simulated Ethernet.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::{Context, Waker};

use links::embassy_net::driver::{self, Capabilities, HardwareAddress, LinkState};
use links::embassy_net::{self, Ipv4Address, Ipv4Cidr, Stack, StackResources};

use super::executor::Executor;

#[derive(Default)]
struct Port {
    frames: VecDeque<Vec<u8>>,
    waker: Option<Waker>,
}

/// Repeats each frame on all other ports.
#[derive(Clone, Default)]
pub struct Hub(Rc<RefCell<Vec<Port>>>);

#[derive(Clone)]
struct Device {
    hub: Hub,
    port: usize,
}

struct Received(Vec<u8>);

impl driver::RxToken for Received {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(mut self, read: F) -> R {
        read(&mut self.0)
    }
}

impl driver::TxToken for Device {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, len: usize, write: F) -> R {
        let mut frame = vec![0; len];
        let result = write(&mut frame);
        for (at, port) in self.hub.0.borrow_mut().iter_mut().enumerate() {
            if at != self.port {
                port.frames.push_back(frame.clone());
                port.waker.take().into_iter().for_each(Waker::wake);
            }
        }
        result
    }
}

impl driver::Driver for Device {
    type RxToken<'a> = Received;
    type TxToken<'a> = Device;

    fn receive(&mut self, context: &mut Context<'_>) -> Option<(Received, Device)> {
        let port = &mut self.hub.0.borrow_mut()[self.port];
        port.waker = Some(context.waker().clone());
        Some((Received(port.frames.pop_front()?), self.clone()))
    }

    fn transmit(&mut self, _: &mut Context<'_>) -> Option<Device> {
        Some(self.clone())
    }

    fn link_state(&mut self, _: &mut Context<'_>) -> LinkState {
        LinkState::Up
    }

    fn capabilities(&self) -> Capabilities {
        let mut capabilities = Capabilities::default();
        capabilities.max_transmission_unit = 1514;
        capabilities
    }

    fn hardware_address(&self) -> HardwareAddress {
        HardwareAddress::Ethernet([2, 0, 0, 0, 0, self.port as u8])
    }
}

/// Leaks a value, as a substitute for a `static`.
pub fn leak<T>(value: T) -> &'static mut T {
    Box::leak(Box::new(value))
}

/// These addresses exist only on the simulated hub.
pub fn ip(node: u64) -> Ipv4Address {
    Ipv4Address::new(192, 0, 2, node as u8)
}

/// Plugs a node into the hub, and spawns its network task.
pub fn stack(executor: &mut Executor, hub: &Hub, node: u64) -> Stack<'static> {
    let (hub, port) = (hub.clone(), hub.0.borrow().len());
    hub.0.borrow_mut().push(Port::default());
    let config = embassy_net::Config::ipv4_static(embassy_net::StaticConfigV4 {
        address: Ipv4Cidr::new(ip(node), 24),
        gateway: None,
        dns_servers: Default::default(),
    });
    let resources = leak(StackResources::<4>::new());
    let (stack, mut runner) = embassy_net::new(Device { hub, port }, config, resources, node);
    executor.spawn(async move { runner.run().await });
    stack
}
