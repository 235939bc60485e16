//! The thread with which a restored or recovered node looks for rivals: other clusters that have
//! replaced the same predecessor, and run at its addresses.
//!
//! Two such clusters have no members in common, so no ordinary connection would bring them
//! together. A *probe* is a handshake that only exchanges greetings, from which the losing node
//! learns that it has to stop. `Peers::open` starts the thread. It has its own sockets, so that
//! every transport has the same behaviour.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, ToSocketAddrs};
use std::thread;
use std::time::{Duration, Instant};

use super::{Closed, Connection, Peers};

/// The pause between two rounds of probes.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause after an answer from another program or an earlier release, which logs each probe.
const FOREIGN_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout for each connect, read and write.
const TIMEOUT: Duration = Duration::from_secs(2);
const PARALLEL_PROBES_MAX: usize = 16;

/// Probes in rounds, until the node is dropped.
pub(super) fn run(peers: &Peers) {
    // The addresses of other programs and earlier releases, each with the time of its last probe.
    let mut paused: BTreeMap<String, Instant> = BTreeMap::new();
    while peers.state().is_open() {
        paused.retain(|_, since| since.elapsed() < FOREIGN_INTERVAL);
        let mut addresses = peers.state().addresses_to_probe();
        addresses.retain(|address| !paused.contains_key(address));

        for addresses in addresses.chunks(PARALLEL_PROBES_MAX) {
            let foreign = find_foreign(peers, addresses);
            paused.extend(foreign.into_iter().map(|address| (address, Instant::now())));
        }
        thread::sleep(INTERVAL);
    }
}

/// Probes these addresses in parallel, and returns those whose answer was missing or refused, which
/// indicates another program or an earlier release.
fn find_foreign(peers: &Peers, addresses: &[String]) -> Vec<String> {
    thread::scope(|scope| {
        let spawn = |address: &'_ String| {
            let address = address.clone();
            let run = move || is_foreign(peers, &address).then_some(address);
            thread::Builder::new().spawn_scoped(scope, run).ok()
        };
        let probes: Vec<_> = addresses.iter().filter_map(spawn).collect();
        let ended = probes.into_iter().filter_map(|probe| probe.join().ok());
        ended.flatten().collect()
    })
}

/// Probes the addresses of `name` until a node answers, so that another listener cannot hide it.
///
/// It goes no further, because a rival's answers are counted as one for each round.
fn is_foreign(peers: &Peers, name: impl ToSocketAddrs) -> bool {
    let mut is_refused = false;
    for remote in name.to_socket_addrs().into_iter().flatten() {
        match probe(peers, remote) {
            Ok(Closed::Replaced | Closed::Stop(_)) => return false,
            Ok(Closed::Unanswered | Closed::Refused(_)) => is_refused = true,
            _ => {}
        }
    }
    is_refused
}

/// Runs one probe's handshake, and returns how it ended. The `Connection` itself acts on the
/// answer, and stops this node if it has to.
fn probe(peers: &Peers, remote: SocketAddr) -> io::Result<Closed> {
    let mut stream = crate::net::connect_blocking(remote, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;

    let began = Instant::now();
    let mut buffer = [0; 4096];
    let mut connection = Connection::probe(began, peers, remote);
    // A node that has been dropped must not stop another node.
    while peers.state().is_open() && began.elapsed() < 2 * TIMEOUT {
        if let Some(closed) = connection.closed() {
            return Ok(closed.clone());
        }

        let output = connection.poll_output();
        stream.write_all(output)?;
        connection.handle_sent(output.len());
        match stream.read(&mut buffer) {
            Ok(0) => connection.handle_lost(Instant::now(), io::ErrorKind::UnexpectedEof),
            Ok(len) => connection.handle_input(Instant::now(), &buffer[..len]),
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {
                connection.handle_lost(Instant::now(), error.kind());
            }
            Err(error) => return Err(error),
        }
    }
    Ok(Closed::Silent)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::{History, Settings};
    use crate::{Identity, NodeId};

    #[test]
    fn an_unrelated_listener_hides_no_address_of_a_name() {
        let listen = || std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (unrelated, rival) = (listen(), listen());
        let name = [&unrelated, &rival].map(|it| it.local_addr().unwrap());
        thread::spawn(move || drop(unrelated.accept()));

        let identity = Identity::new("test", NodeId::new(1)).unwrap();
        let peers = Peers::new(
            identity,
            Settings::new("127.0.0.1:1"),
            History::default(),
            1,
        );
        is_foreign(&peers.unwrap(), &name[..]);
        rival.set_nonblocking(true).unwrap();
        assert!(rival.accept().is_ok());
    }
}
