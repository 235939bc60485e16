//! TCP transport: starts a node for commands of up to 64,000 bytes, with host names whose addresses
//! may change.
//!
//! Each member dials each other one, and sends on what it has dialled. A connection begins with the sender's number (8 bytes, little
//! endian) and the address at which it listens (a length of 4 bytes and the text). Then come frames, each after its length (4 bytes).
//!
//! After a cut the system tries again ever more seldom, so a connection would stay dead for seconds when the cut has healed. So one over
//! which nothing was heard for a second is replaced.

use std::boxed::Box;
use std::collections::BTreeMap;
use std::io::{BufReader, BufWriter, Error, ErrorKind, Read, Result, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, ToSocketAddrs as _};
use std::path::Path;
use std::string::{String, ToString};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::vec::Vec;

use quorum::NodeId;

use crate::State;
use crate::book::{Addresses, Arrived, Book};
use crate::member::{Inbox, Member, Post, Start, unlisted};

const FRAME_BYTES_MAX: usize = 1 << 16;
/// So many frames wait for a slow connection. More would only grow old there.
const QUEUE: usize = 64;
/// So long a live member is never silent, and so long a dial may take.
const SILENCE: Duration = Duration::from_secs(1);
/// After a dial that failed.
const PAUSE: Duration = Duration::from_millis(100);
/// An incoming connection without a frame for so long was given up by the other side.
const GIVEN_UP: Duration = Duration::from_secs(10);

/// Starts the member `id` with what is in the directory `path`. If that is empty it founds the group together with the other first
/// `members`, or joins it. All of them are told the same addresses, `"host:port"`.
///
/// # Errors
///
/// What the system says, or what is wrong with the directory.
pub fn start<S>(
    id: u64,
    members: &[(u64, impl ToString)],
    path: impl AsRef<Path>,
) -> Result<Member<S>>
where
    S: State + Clone + Send + 'static,
    S::Answer: Send + 'static,
{
    let book = read(members);
    let me = book.get(&NodeId::new(id));
    let address = me.ok_or_else(|| unlisted(id))?.clone();
    open(id, address, book, path.as_ref())
}

/// Starts a member that comes later: it brings its own `address`, and knows some `members` of the group.
///
/// # Errors
///
/// As [`start`].
pub fn join<S>(
    id: u64,
    address: impl ToString,
    members: &[(u64, impl ToString)],
    path: impl AsRef<Path>,
) -> Result<Member<S>>
where
    S: State + Clone + Send + 'static,
    S::Answer: Send + 'static,
{
    let mut book = read(members);
    book.remove(&NodeId::new(id));
    open(id, address.to_string(), book, path.as_ref())
}

fn read(members: &[(u64, impl ToString)]) -> Addresses<String> {
    let known = |(id, address): &(u64, _)| (NodeId::new(*id), ToString::to_string(address));
    members.iter().map(known).collect()
}

fn open<S>(id: u64, address: String, members: Addresses<String>, path: &Path) -> Result<Member<S>>
where
    S: State + Clone + Send + 'static,
    S::Answer: Send + 'static,
{
    let (id, seeds) = (NodeId::new(id), members.keys().copied().collect::<Vec<_>>());
    let seeds = &seeds;
    Member::start::<Sender, FRAME_BYTES_MAX>(&Start { id, seeds, path }, |inbox| {
        let listener = TcpListener::bind(&address)?;
        let here = listener.local_addr()?;
        let network = Arc::new(Network {
            book: Book::new(id, members, path),
            address,
            links: Mutex::default(),
            heard: Mutex::default(),
            is_over: AtomicBool::new(false),
        });
        let inbox = Arc::new(inbox);
        let receiver = Arc::clone(&network);
        let thread = thread::spawn(move || {
            for stream in listener.incoming() {
                if receiver.is_over.load(Ordering::Relaxed) {
                    return;
                }
                let (network, inbox) = (Arc::clone(&receiver), Arc::clone(&inbox));
                // A connection that fails is dialled again.
                if let Ok(stream) = stream {
                    thread::spawn(move || network.receive(stream, &inbox));
                }
            }
        });
        let stop = Stop {
            network: Arc::clone(&network),
            here,
            thread: Some(thread),
        };
        Ok((Sender(network), Box::new(stop)))
    })
}

struct Network {
    book: Book<String>,
    /// Where this member listens.
    address: String,
    links: Mutex<BTreeMap<NodeId, Link>>,
    /// When something came from each last.
    heard: Mutex<BTreeMap<NodeId, Instant>>,
    is_over: AtomicBool,
}

/// The way to a member: a queue, and a thread that empties it.
struct Link {
    queue: SyncSender<Vec<u8>>,
    waiting: Arc<AtomicUsize>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Network {
    fn post(self: &Arc<Self>, to: NodeId, bytes: &[u8]) {
        let mut links = lock(&self.links);
        let link = links.entry(to).or_insert_with(|| {
            let (queue, frames) = sync_channel(QUEUE);
            let waiting = Arc::new(AtomicUsize::new(0));
            let (network, left) = (Arc::clone(self), Arc::clone(&waiting));
            thread::spawn(move || network.transmit(to, &frames, &left));
            Link { queue, waiting }
        });
        // If there is no place it is lost, as on the way.
        link.waiting.fetch_add(1, Ordering::Relaxed);
        if link.queue.try_send(bytes.to_vec()).is_err() {
            link.waiting.fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn is_silent(&self, node: NodeId) -> bool {
        let heard = lock(&self.heard).get(&node).copied();
        heard.is_none_or(|at| at.elapsed() > SILENCE)
    }

    /// Sends what is queued for a member, over one connection after the other.
    fn transmit(&self, to: NodeId, frames: &Receiver<Vec<u8>>, waiting: &AtomicUsize) {
        let mut connection = None::<(BufWriter<TcpStream>, Instant)>;
        let mut dialled = None::<Instant>;
        for frame in frames {
            let left = waiting.fetch_sub(1, Ordering::Relaxed).saturating_sub(1);
            connection.take_if(|(_, since)| since.elapsed() > SILENCE && self.is_silent(to));
            if connection.is_none() {
                if dialled.is_some_and(|at| at.elapsed() < PAUSE) {
                    continue; // It was refused just now: what is lost is sent again.
                }
                connection = self.dial(to).ok().map(|stream| (stream, Instant::now()));
                dialled = Some(Instant::now());
            }
            let Some((stream, _)) = &mut connection else {
                continue;
            };
            let sent = write(stream, &frame);
            let sent = sent.and_then(|()| if left == 0 { stream.flush() } else { Ok(()) });
            if sent.is_err() {
                connection = None;
            }
        }
    }

    fn dial(&self, to: NodeId) -> Result<BufWriter<TcpStream>> {
        let unknown = || Error::from(ErrorKind::NotFound);
        let address = self.book.address(to).ok_or_else(unknown)?;
        // Names are looked up each time: a member may have moved.
        let address = address.to_socket_addrs()?.next().ok_or_else(unknown)?;
        let stream = TcpStream::connect_timeout(&address, SILENCE)?;
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(SILENCE))?;
        let mut stream = BufWriter::new(stream);
        stream.write_all(&self.book.id.value().to_le_bytes())?;
        write(&mut stream, self.address.as_bytes())?;
        Ok(stream)
    }

    fn receive(self: &Arc<Self>, stream: TcpStream, inbox: &Inbox) -> Option<()> {
        stream.set_read_timeout(Some(GIVEN_UP)).ok()?;
        let mut stream = BufReader::new(stream);
        let mut from = [0; 8];
        stream.read_exact(&mut from).ok()?;
        let from = NodeId::new(u64::from_le_bytes(from));
        let address = read_frame(&mut stream)?;
        self.book.note(from, String::from_utf8(address).ok()?);
        loop {
            let letter = read_frame(&mut stream)?;
            lock(&self.heard).insert(from, Instant::now());
            match self.book.take(&letter) {
                Arrived::Letter if !inbox(from, &letter) => return None,
                Arrived::Letter | Arrived::Noted => {}
                Arrived::Answer(answer) => self.post(from, &answer),
            }
        }
    }
}

fn write(stream: &mut BufWriter<TcpStream>, frame: &[u8]) -> Result<()> {
    let len = u32::try_from(frame.len()).map_err(Error::other)?;
    stream.write_all(&len.to_le_bytes())?;
    stream.write_all(frame)
}

/// The next frame; `None` where the connection ends, or speaks another language.
fn read_frame(stream: &mut BufReader<TcpStream>) -> Option<Vec<u8>> {
    let mut len = [0; 4];
    stream.read_exact(&mut len).ok()?;
    let len = usize::try_from(u32::from_le_bytes(len)).ok()?;
    let mut frame = std::vec![0; Some(len).filter(|len| *len <= FRAME_BYTES_MAX)?];
    stream.read_exact(&mut frame).ok()?;
    Some(frame)
}

struct Sender(Arc<Network>);

impl Post for Sender {
    fn send(&mut self, to: NodeId, bytes: &[u8]) {
        self.look_for(to);
        self.0.post(to, bytes);
    }

    fn look_for(&mut self, member: NodeId) {
        if let Some((question, known)) = self.0.book.question(member) {
            let known = known.into_iter();
            known.for_each(|node| self.0.post(node, &question));
        }
    }

    fn busy(&self) -> Vec<NodeId> {
        let links = lock(&self.0.links);
        let is_busy = |link: &Link| link.waiting.load(Ordering::Relaxed) >= QUEUE / 2;
        let busy = links.iter().filter(|(_, link)| is_busy(link));
        busy.map(|(node, _)| *node).collect()
    }
}

/// Ends all connections when it is dropped.
struct Stop {
    network: Arc<Network>,
    here: SocketAddr,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Stop {
    fn drop(&mut self) {
        self.network.is_over.store(true, Ordering::Relaxed);
        lock(&self.network.links).clear();
        // The listener waits for one more connection.
        let mut here = self.here;
        if here.ip().is_unspecified() {
            here.set_ip(match here {
                SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
                SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
            });
        }
        let is_woken = TcpStream::connect_timeout(&here, SILENCE).is_ok();
        if let Some(thread) = self.thread.take().filter(|_| is_woken) {
            let _ = thread.join();
        }
    }
}
