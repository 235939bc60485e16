//! A SWIM group over UDP. Run these in separate terminals:
//!
//! ```text
//! cargo run -p quorate-membership-core --example udp -- 127.0.0.1:7001
//! cargo run -p quorate-membership-core --example udp -- 127.0.0.1:7002 127.0.0.1:7001
//! cargo run -p quorate-membership-core --example udp -- 127.0.0.1:7003 127.0.0.1:7001
//! ```
//!
//! Stop one with Ctrl-C, or suspend it with Ctrl-Z and resume it with `fg`. It suspects no peer
//! because of its own pause.

use std::error::Error;
use std::net::{SocketAddrV4, UdpSocket};
use std::time::{self, SystemTime};

use membership_core::swim::{Config, Swim};
use membership_core::{Duration, Instant};

fn main() -> Result<(), Box<dyn Error>> {
    let addresses: Result<Vec<SocketAddrV4>, _> =
        std::env::args().skip(1).map(|it| it.parse()).collect();
    let addresses = addresses?;
    let [me, contacts @ ..] = &addresses[..] else {
        return Err("say the own address, and that of a member".into());
    };
    let socket = UdpSocket::bind(me)?;
    let start = time::Instant::now();
    let now = || Instant::ZERO.saturating_add(start.elapsed().into());
    // The seed must differ at each start.
    let seed = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)?
        .as_micros() as u64;
    let mut swim = Swim::<SocketAddrV4, 100>::new(now(), *me, [], Config::new(7), seed);
    for contact in contacts {
        swim.join(now(), *contact)?;
    }

    let mut packet = [0; 1_400];
    loop {
        swim.handle_timeout(now());
        while let Some((to, frame)) = swim.poll_transmit(&mut packet) {
            // A failed send is treated like network loss.
            let _ = socket.send_to(frame, to);
        }
        while let Some(event) = swim.poll_event() {
            println!("{event:?}, {} others are present", swim.members().count());
        }
        let wait = swim.poll_timeout().map(|at| at.saturating_since(now()));
        let wait = wait.map(|wait| wait.max(Duration::from_millis(1)).into());
        socket.set_read_timeout(wait)?;
        if let Ok((len, _)) = socket.recv_from(&mut packet)
            && let Err(refused) = swim.handle_frame(now(), &packet[..len])
        {
            eprintln!("{refused}");
        }
    }
}
