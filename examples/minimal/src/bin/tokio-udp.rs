//! One Raft node over UDP, as a task of tokio: one loop, one `select!`. Lines from standard input
//! are agreed on and printed by every node.
//!
//! Start it in three terminals, with 1, 2 and 3. The same command brings a node back after a crash.
//!
//! ```text
//! cargo run --bin tokio-udp -- 1
//! ```

use std::hash::{BuildHasher as _, RandomState};
use std::{env, error::Error, sync::Arc, time::Duration};

use minimal::{Arguments, Lines, address};
use raft_driver::node_io::net::send_datagram;
use raft_driver::{Config, Files, Instant, Node, NodeId, Origin, Outcome, Output, Place, Threaded};
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};
use tokio::{net::UdpSocket, sync::Notify, time};

/// A frame with the id before it fits into one Ethernet packet.
const FRAME_BYTES_MAX: usize = 1392;

/// A client is its command, and waits in one of the places.
type Member =
    Node<Lines, Threaded<Lines, Files>, String, Vec<u8>, [Place<String>; 64], 7, FRAME_BYTES_MAX>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let me = Arguments::read(env::args().skip(1))?;
    let (id, began) = (NodeId::new(me.id), time::Instant::now());
    let now = || Instant::ZERO.saturating_add(began.elapsed().into());
    // When something is stored the node wants to be served.
    let bell = Arc::new(Notify::new());
    let ring = Arc::clone(&bell);
    let disk = Threaded::new(Files::open(&me.path)?, move || ring.notify_one());
    let memory = (vec![0; 1 << 20], std::array::from_fn(|_| Place::default()));
    let seeds: Vec<_> = me.members.iter().copied().map(NodeId::new).collect();
    // Each installation that shares a network with another needs a name of its own.
    let (name, seeds) = ("lines", &seeds);
    let (settings, origin) = (Config::builder(id), Origin::Seeds { name, seeds });
    let noise = RandomState::new().hash_one(me.id);
    let mut node = Member::start(settings, origin, disk, memory, noise, now())?;

    let socket = UdpSocket::bind(address(me.id)).await?;
    let mut out = |output: Output<'_, Lines, String>| match output {
        Output::Send { to, bytes } => {
            let datagram = [&me.id.to_le_bytes(), bytes].concat();
            let to = address(to.value()).parse().expect("it is an address");
            // Unlike `try_send_to`, this goes on sending while a peer's machine is switched off.
            let _ = send_datagram(&socket, &datagram, to);
        }
        Output::Answer { client, outcome } => match outcome {
            Outcome::Done(()) | Outcome::Unknown => {}
            Outcome::Not(why) => eprintln!("{client}: {why}"),
        },
        Output::Read { .. } | Output::Event(_) | Output::Overgrown => {}
    };
    let (mut lines, mut is_typing) = (BufReader::new(stdin()).lines(), true);
    let mut datagram = [0; FRAME_BYTES_MAX + 8];
    loop {
        let wake = node.poll_timeout().map(|at| at.saturating_since(now()));
        tokio::select! {
            Ok(len) = socket.recv(&mut datagram) => {
                if let Some((from, frame)) = datagram[..len].split_first_chunk::<8>() {
                    let from = NodeId::new(u64::from_le_bytes(*from));
                    node.handle(now(), from, frame, &mut out)?;
                }
            }
            line = lines.next_line(), if is_typing => match line? {
                Some(line) if node.is_outvoted() => eprintln!("{line}: use another node"),
                Some(line) => node.execute(now(), line, &mut out),
                None => is_typing = false,
            },
            () = bell.notified() => {}
            () = time::sleep(wake.map_or(Duration::from_secs(60), Duration::from)) => {}
        }
        node.serve(now(), &mut out)?;
        if let Some(notice) = node.poll_notice() {
            eprintln!("{notice}");
        }
    }
}
