//! UDP transport: starts a node for commands of up to 1,300 bytes. It is faster than TCP.
//!
//! A datagram is the sender's number (8 bytes, little endian) and what it has to say.

use std::boxed::Box;
use std::io::{Error, ErrorKind, Result};
use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::vec::Vec;

use quorum::NodeId;

use crate::State;
use crate::book::{Addresses, Arrived, Book};
use crate::member::{Inbox, Member, Post, Start, unlisted};

const FRAME_BYTES_MAX: usize = 1392;
const HEADER_BYTES: usize = 8;

/// Starts the member `id` with what is in the directory `path`. If that is empty it founds the group together with the other first
/// `members`, or joins it. All of them are told the same addresses.
///
/// # Errors
///
/// What the system says, or what is wrong with the directory.
pub fn start<S>(
    id: u64,
    members: &[(u64, impl ToSocketAddrs)],
    path: impl AsRef<Path>,
) -> Result<Member<S>>
where
    S: State + Clone + Send + 'static,
    S::Answer: Send + 'static,
{
    let members = resolve(members)?;
    let me = members.get(&NodeId::new(id));
    let address = *me.ok_or_else(|| unlisted(id))?;
    open(id, address, members, path.as_ref())
}

/// Starts a member that comes later: it brings its own `address`, and knows some `members` of the group.
///
/// # Errors
///
/// As [`start`].
pub fn join<S>(
    id: u64,
    address: impl ToSocketAddrs,
    members: &[(u64, impl ToSocketAddrs)],
    path: impl AsRef<Path>,
) -> Result<Member<S>>
where
    S: State + Clone + Send + 'static,
    S::Answer: Send + 'static,
{
    let mut members = resolve(members)?;
    members.remove(&NodeId::new(id));
    open(id, first(address)?, members, path.as_ref())
}

fn first(address: impl ToSocketAddrs) -> Result<SocketAddr> {
    let found = address.to_socket_addrs()?.next();
    found.ok_or_else(|| Error::new(ErrorKind::NotFound, "a member has no address"))
}

fn resolve(members: &[(u64, impl ToSocketAddrs)]) -> Result<Addresses<SocketAddr>> {
    let known = |(id, address): &(u64, _)| Ok((NodeId::new(*id), first(address)?));
    members.iter().map(known).collect()
}

fn open<S>(
    id: u64,
    address: SocketAddr,
    members: Addresses<SocketAddr>,
    path: &Path,
) -> Result<Member<S>>
where
    S: State + Clone + Send + 'static,
    S::Answer: Send + 'static,
{
    let (id, seeds) = (NodeId::new(id), members.keys().copied().collect::<Vec<_>>());
    let seeds = &seeds;
    Member::start::<Sender, FRAME_BYTES_MAX>(&Start { id, seeds, path }, |inbox| {
        let socket = UdpSocket::bind(address)?;
        // A receiver that misses its last datagram sees all the same that it is to stop.
        socket.set_read_timeout(Some(Duration::from_millis(200)))?;
        let network = Arc::new(Network {
            book: Book::new(id, members, path),
            socket,
            is_over: AtomicBool::new(false),
        });
        let receiver = Arc::clone(&network);
        let thread = thread::spawn(move || receiver.receive(&inbox));
        let stop = Stop(Arc::clone(&network), Some(thread));
        Ok((Sender(network), Box::new(stop)))
    })
}

struct Network {
    book: Book<SocketAddr>,
    socket: UdpSocket,
    is_over: AtomicBool,
}

impl Network {
    fn post(&self, to: SocketAddr, bytes: &[u8]) {
        let mut datagram = Vec::with_capacity(HEADER_BYTES + bytes.len());
        datagram.extend_from_slice(&self.book.id.value().to_le_bytes());
        datagram.extend_from_slice(bytes);
        // What does not leave is lost, as on the way.
        let _ = self.socket.send_to(&datagram, to);
    }

    fn receive(&self, inbox: &Inbox) {
        let mut buffer = std::vec![0; 1 << 16];
        while !self.is_over.load(Ordering::Relaxed) {
            // An error is a timeout, or comes from something that was sent.
            let Ok((len, source)) = self.socket.recv_from(&mut buffer) else {
                continue;
            };
            let datagram = buffer.get(..len).unwrap_or_default();
            let Some((sender, letter)) = datagram.split_first_chunk::<HEADER_BYTES>() else {
                continue;
            };
            let from = NodeId::new(u64::from_le_bytes(*sender));
            self.book.note(from, source);
            match self.book.take(letter) {
                Arrived::Letter if !inbox(from, letter) => return,
                Arrived::Letter | Arrived::Noted => {}
                Arrived::Answer(answer) => self.post(source, &answer),
            }
        }
    }
}

struct Sender(Arc<Network>);

impl Post for Sender {
    fn send(&mut self, to: NodeId, bytes: &[u8]) {
        match self.0.book.address(to) {
            Some(address) => self.0.post(address, bytes),
            None => self.look_for(to),
        }
    }

    fn look_for(&mut self, member: NodeId) {
        let book = &self.0.book;
        if let Some((question, known)) = book.question(member) {
            let addresses = known.into_iter().filter_map(|node| book.address(node));
            addresses.for_each(|address| self.0.post(address, &question));
        }
    }
}

/// Ends the receiver when it is dropped.
struct Stop(Arc<Network>, Option<JoinHandle<()>>);

impl Drop for Stop {
    fn drop(&mut self) {
        let Stop(network, thread) = self;
        network.is_over.store(true, Ordering::Relaxed);
        if let Ok(address) = network.socket.local_addr() {
            let _ = network.socket.send_to(&[], address);
        }
        if let Some(thread) = thread.take() {
            let _ = thread.join();
        }
    }
}
