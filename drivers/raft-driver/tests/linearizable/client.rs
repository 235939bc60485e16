//! The clients, and the history of what they saw.
//!
//! Each node has a writer and a reader. The reader does not wait behind a write, so it keeps asking
//! a leader that is cut off.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize};
use std::thread::{self, Scope};
use std::time::Duration;

use proof_kit::linear::{Action, Operation};

use super::cluster::{Cluster, IDS};
use super::node::REFUSED;

/// A client gives up on a paused node after this time.
const REPLY_TIMEOUT: Duration = Duration::from_millis(600);
const THINK_TIME: Duration = Duration::from_millis(3);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reply {
    Done(u64),
    Refused,
    Unknown,
}

/// A connection to a node, which is opened again after an error.
pub(super) struct Connection {
    address: SocketAddr,
    stream: Option<TcpStream>,
}

impl Connection {
    pub(super) fn to(address: SocketAddr) -> Self {
        let stream = None;
        Connection { address, stream }
    }

    pub(super) fn request(&mut self, line: &str) -> Reply {
        let connect = || TcpStream::connect_timeout(&self.address, REPLY_TIMEOUT).ok();
        let Some(stream) = self.stream.take().or_else(connect) else {
            return Reply::Refused;
        };
        let exchange = || -> io::Result<String> {
            stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
            (&stream).write_all(format!("{line}\n").as_bytes())?;
            let mut answer = String::new();
            BufReader::new(&stream).read_line(&mut answer)?;
            Ok(answer)
        };
        let answer = exchange().unwrap_or_default();
        let Some(answer) = answer.strip_suffix('\n') else {
            return Reply::Unknown;
        };
        self.stream = Some(stream);
        match answer.parse() {
            Ok(number) => Reply::Done(number),
            Err(_) if answer == REFUSED => Reply::Refused,
            Err(_) => Reply::Unknown,
        }
    }
}

#[derive(Default)]
pub(super) struct Clients {
    /// The register of the current round.
    pub(super) register: AtomicU32,
    /// A counter that orders all calls and returns. The time of a write's call is also its value.
    clock: AtomicU64,
    history: Mutex<Vec<Operation>>,
    writes: AtomicUsize,
    reads: [AtomicUsize; 3],
    is_stopped: AtomicBool,
}

/// Stops the clients when it is dropped, also by a panic.
pub(super) struct Running<'a>(&'a Clients);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, SeqCst);
    }
}

impl Clients {
    pub(super) fn spawn<'a>(&'a self, scope: &'a Scope<'a, '_>, cluster: &Cluster) -> Running<'a> {
        for (id, reads) in IDS.into_iter().zip(&self.reads) {
            let (writer, reader) = (cluster.connection(id), cluster.connection(id));
            scope.spawn(|| self.repeat(writer, Self::write, &self.writes));
            scope.spawn(|| self.repeat(reader, Self::read, reads));
        }
        Running(self)
    }

    fn repeat(
        &self,
        mut connection: Connection,
        operation: fn(&Self, &mut Connection, u32) -> bool,
        successes: &AtomicUsize,
    ) {
        while !self.is_stopped.load(SeqCst) {
            let is_done = operation(self, &mut connection, self.register.load(SeqCst));
            successes.fetch_add(is_done.into(), SeqCst);
            thread::sleep(THINK_TIME);
        }
    }

    fn now(&self) -> u64 {
        self.clock.fetch_add(1, SeqCst) + 1
    }

    fn record(&self, key: u32, action: Action, call: u64, end: Option<u64>) {
        let operation = Operation {
            key,
            action,
            call,
            end,
        };
        self.history.lock().unwrap().push(operation);
    }

    /// A refused write is left out of the history, so the check fails if its value is ever seen.
    fn write(&self, connection: &mut Connection, register: u32) -> bool {
        let call = self.now();
        let reply = connection.request(&format!("exchange {register} {call}"));
        match reply {
            Reply::Done(from) => {
                let action = Action::Swap { from, to: call };
                self.record(register, action, call, Some(self.now()));
            }
            Reply::Unknown => self.record(register, Action::Write(call), call, None),
            Reply::Refused => {}
        }
        matches!(reply, Reply::Done(_))
    }

    fn read(&self, connection: &mut Connection, register: u32) -> bool {
        let call = self.now();
        let Reply::Done(value) = connection.request(&format!("read {register}")) else {
            return false;
        };
        self.record(register, Action::Read(value), call, Some(self.now()));
        true
    }

    pub(super) fn read_at(&self, cluster: &Cluster, id: u64) {
        self.read(&mut cluster.connection(id), self.register.load(SeqCst));
    }

    pub(super) fn await_writes(&self, cluster: &Cluster, count: usize) {
        await_successes(cluster, "acknowledged writes", &self.writes, count);
    }

    pub(super) fn await_read_at_each_node(&self, cluster: &Cluster) {
        for reads in &self.reads {
            await_successes(cluster, "a read at each node", reads, 1);
        }
    }

    pub(super) fn read_all_registers(&self, cluster: &Cluster) {
        for id in IDS {
            let mut connection = cluster.connection(id);
            for register in 0..=self.register.load(SeqCst) {
                cluster.wait("a last read", || {
                    self.read(&mut connection, register).then_some(())
                });
            }
        }
    }

    pub(super) fn into_history(self) -> Vec<Operation> {
        self.history.into_inner().unwrap()
    }
}

fn await_successes(cluster: &Cluster, what: &str, successes: &AtomicUsize, count: usize) {
    let goal = successes.load(SeqCst) + count;
    cluster.wait(what, || (successes.load(SeqCst) >= goal).then_some(()));
}
