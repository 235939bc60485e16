//! The firmware `meter` over UDP: boards on a network agree without a server.
//!
//! The argument `address` identifies the board, and `group` is the group to join. Without `group`
//! it bootstraps one, and prints its id and the readings. It exits when every member has read at
//! least `until`.
//!
//! All messages are broadcast, and boards drop those for other addresses. A unicast to an absent
//! board would wait for address resolution, and block the messages behind it.
#![no_std]
#![no_main]

use board::ethernet::Ethernet;
use board::flash::Flash;
use board::{ConstStaticCell, argument, entry, exit, println};
use clocks::Duration;
use device::member::{ALL, LETTER_BYTES_MAX, MEMBERS_MAX, MEMORY_BYTES, Member};
use device::{GroupId, Origin};
use smoltcp::iface::{Config, Interface, SocketSet, SocketStorage};
use smoltcp::socket::udp::{PacketBuffer, PacketMetadata, Socket};
use smoltcp::time::Instant;
use smoltcp::wire::{EthernetAddress, IpAddress, IpCidr};

const PORT: u16 = 7000;
const EVERYBODY: (IpAddress, u16) = (IpAddress::v4(255, 255, 255, 255), PORT);
const SECOND: Duration = Duration::from_millis(1_000);
/// The capacity of the receive and send queues, in messages.
const WAITING_MAX: usize = 16;
const WAITING_BYTES: usize = WAITING_MAX * (2 + LETTER_BYTES_MAX);
/// The number of members that the bootstrap node waits for before it exits.
const BOARDS: usize = 3;

static WINDOW: ConstStaticCell<[u8; MEMORY_BYTES[0]]> = ConstStaticCell::new([0; MEMORY_BYTES[0]]);
static RECORD: ConstStaticCell<[u8; MEMORY_BYTES[1]]> = ConstStaticCell::new([0; MEMORY_BYTES[1]]);

#[entry]
fn main() -> ! {
    let (Some(address), Ok(flash)) = (argument("address"), Flash::start()) else {
        println!("no identity: pass the argument address=2, and a flash");
        exit(false)
    };
    let address = address as u8;
    let (group, until) = (argument("group"), argument("until").unwrap_or(u64::MAX));
    let origin = group.map_or(Origin::Found, |group| Origin::Join(GroupId::new(group)));
    // A real board takes this from its source of noise: it has to differ at every start.
    let seed = argument("seed").unwrap_or(0) ^ u64::from(address);

    let name = [2, 0, 0, 0, 0, address];
    let mut port = Ethernet::start(name);
    let config = Config::new(EthernetAddress(name).into());
    let mut interface = Interface::new(config, &mut port, Instant::ZERO);
    interface.update_ip_addrs(|addresses| {
        // The list is empty, so there is room.
        let _ = addresses.push(IpCidr::new(IpAddress::v4(10, 0, 0, address), 24));
    });
    let [mut heard, mut said] = [[0; WAITING_BYTES]; 2];
    let [mut heard_marks, mut said_marks] = [[PacketMetadata::EMPTY; WAITING_MAX]; 2];
    let mut socket = Socket::new(
        PacketBuffer::new(&mut heard_marks[..], &mut heard[..]),
        PacketBuffer::new(&mut said_marks[..], &mut said[..]),
    );
    socket.bind(PORT).unwrap_or_else(stop);
    let mut places = [SocketStorage::EMPTY];
    let mut sockets = SocketSet::new(&mut places[..]);
    let handle = sockets.add(socket);

    let memory: [&'static mut [u8]; 2] = [WINDOW.take(), RECORD.take()];
    let started = Member::start(address, origin, flash, memory, seed, port.now());
    let Ok(mut member) = started else {
        println!("the flash holds no whole journal");
        exit(false)
    };
    if group.is_none() {
        println!("group {}", member.group().value());
    }
    let (mut next_second, mut shown) = (port.now(), [0; MEMBERS_MAX]);
    loop {
        let now = port.now();
        let time = Instant::from_micros(now.as_micros() as i64);
        interface.poll(time, &mut port, &mut sockets);
        let socket = sockets.get_mut::<Socket<'_>>(handle);
        while let Ok((datagram, _)) = socket.recv() {
            if let [to, from, message @ ..] = datagram
                && [address, ALL].contains(to)
                && *from != address
            {
                member
                    .handle_letter(now, *from, message)
                    .unwrap_or_else(stop);
            }
        }
        let mut send = |to: u8, [kind, rest]: [&[u8]; 2]| {
            // One without room is lost, as on any network.
            if let Ok(place) = socket.send(2 + kind.len() + rest.len(), EVERYBODY) {
                let message = [to, address];
                let bytes = message.iter().chain(kind).chain(rest);
                place
                    .iter_mut()
                    .zip(bytes)
                    .for_each(|(to, from)| *to = *from);
            }
        };
        if now >= next_second {
            next_second = now.saturating_add(SECOND);
            let counted = member.readings().of(address).unwrap_or(0);
            member.measure(counted + 1, &mut send);
        }
        member.serve(now, &mut send).unwrap_or_else(stop);
        interface.poll_egress(time, &mut port, &mut sockets);

        for (address, shown) in (1..).zip(&mut shown) {
            let value = member.readings().of(address).unwrap_or(0);
            if group.is_none() && value != *shown {
                println!("meter {address}: {value}");
            }
            *shown = value;
        }
        if shown
            .iter()
            .take(BOARDS)
            .all(|value| u64::from(*value) >= until)
        {
            exit(true);
        }
        let wake = member
            .poll_timeout()
            .map_or(next_second, |at| at.min(next_second));
        port.sleep_until(wake);
    }
}

/// What the flash holds is what counts: start again.
fn stop<T, E: core::fmt::Debug>(failure: E) -> T {
    println!("{failure:?}");
    exit(false)
}
