//! The thread with which a successor's node dials the addresses of its predecessor, to find old
//! members and other successors.
//!
//! They have no members in common, so no ordinary connection may bring them together. A *probe* is
//! a handshake that only exchanges greetings, from which the losing node learns that it has to
//! stop. `Peers::open` starts the thread. It has its own sockets, so that every transport has the
//! same behaviour, and it looks each name up afresh.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, ToSocketAddrs};
use std::thread;
use std::time::{Duration, Instant};

use super::{Closed, Connection, Peers};
use crate::descriptors::{is_shortage, wait_for_socket};
use crate::sorted::SortedMap;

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
    let mut paused: SortedMap<String, Instant> = SortedMap::new();
    while peers.state().is_open() {
        paused.retain(|_, since| since.elapsed() < FOREIGN_INTERVAL);
        let mut addresses = peers.state().addresses_to_probe();
        addresses.retain(|address| !paused.contains_key(address));

        let find_foreign = |name: &String| is_foreign(peers, name).then(|| name.clone());
        let foreign = in_parallel(&addresses, find_foreign).into_iter().flatten();
        paused.extend(foreign.map(|address| (address, Instant::now())));
        thread::sleep(INTERVAL);
    }
}

/// Runs `work` for each address, so that a machine that is down does not delay the others.
pub(super) fn in_parallel<A: Sync, T: Send>(
    addresses: &[A],
    work: impl Fn(&A) -> T + Sync,
) -> Vec<T> {
    let work = &work;
    let mut results = Vec::new();
    for addresses in addresses.chunks(PARALLEL_PROBES_MAX) {
        thread::scope(|scope| {
            let spawn = |address| thread::Builder::new().spawn_scoped(scope, move || work(address));
            let threads: Vec<_> = addresses.iter().map(spawn).collect();
            for (thread, address) in threads.into_iter().zip(addresses) {
                // A lack of threads must not make a running node look absent.
                let result = thread.ok().and_then(|thread| thread.join().ok());
                results.push(result.unwrap_or_else(|| work(address)));
            }
        });
    }
    results
}

/// Probes all addresses of `name`, so that another listener cannot hide a node. Returns whether
/// only other programs or earlier releases listen there.
fn is_foreign(peers: &Peers, name: impl ToSocketAddrs) -> bool {
    let mut is_refused = false;
    let mut is_answered = false;
    for remote in name.to_socket_addrs().into_iter().flatten() {
        // The connection itself acts on the answer. A node that has been dropped must not stop
        // another node.
        let mut probe = Connection::probe(Instant::now(), peers, remote);
        match exchange(&mut probe, remote, || peers.state().is_open()) {
            Some(Closed::Replaced | Closed::Stop(_)) => is_answered = true,
            Some(Closed::Unanswered | Closed::Refused(_)) => is_refused = true,
            _ => {}
        }
    }
    is_refused && !is_answered
}

/// Runs a handshake while `is_wanted`, and returns how it ended, or `None` if nothing listens.
/// It waits while this machine cannot open a socket.
pub(super) fn exchange(
    connection: &mut Connection,
    remote: SocketAddr,
    is_wanted: impl Fn() -> bool,
) -> Option<Closed> {
    let connect = || crate::net::connect_blocking(remote, TIMEOUT);
    let mut stream = wait_for_socket(connect, &is_wanted).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    stream.set_write_timeout(Some(TIMEOUT)).ok()?;

    let began = Instant::now();
    let mut buffer = [0; 4096];
    while connection.closed().is_none() && is_wanted() && began.elapsed() < 2 * TIMEOUT {
        let output = connection.poll_output();
        let written = stream.write_all(output);
        connection.handle_sent(output.len());
        let read = written.and_then(|()| stream.read(&mut buffer));
        if read.as_ref().is_err_and(is_shortage) {
            // Something listens, and has not hung up.
            return Some(Closed::Silent);
        }
        match read.map_err(|error| error.kind()) {
            Ok(0) => connection.handle_lost(Instant::now(), ErrorKind::UnexpectedEof),
            Ok(len) => connection.handle_input(Instant::now(), &buffer[..len]),
            Err(ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted) => {}
            Err(kind) => connection.handle_lost(Instant::now(), kind),
        }
    }
    Some(connection.closed().cloned().unwrap_or(Closed::Silent))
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
