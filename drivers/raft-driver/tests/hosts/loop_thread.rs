//! Commands that a host applies on the thread of its event loop, and what a fault in one costs.

use std::assert_matches;
use std::net::TcpStream;
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use raft_driver::server::host::{Host, Placement};
use raft_driver::server::{Call, Context, Handle, InMemory, Stop};
use serde::{Deserialize, Serialize};

use super::threads::builder;
use crate::common::{addresses, wait_for};

fn is_loop_thread() -> bool {
    thread::current().name() == Some("raft-host")
}

/// What the next `apply` on the loop's thread does.
type Fault = Arc<Mutex<Option<Box<dyn FnOnce() + Send>>>>;

/// Answers each command with whether the loop's thread has applied it.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Probe {
    #[serde(skip)]
    fault: Fault,
}

impl InMemory for Probe {
    type Command = ();
    type Answer = bool;
    fn apply(&mut self, (): (), _: &Context) -> bool {
        let fault = self.fault.lock().unwrap().take_if(|_| is_loop_thread());
        if let Some(fault) = fault {
            fault();
        }
        is_loop_thread()
    }
}

fn start(root: &Path, id: u64, all: &[(u64, String)]) -> Host {
    let builder = builder(root, id).apply_threads(1);
    let builder = builder.kind("probe", |_| Ok(Probe::default()));
    builder.bootstrap(all).unwrap()
}

fn create(host: &Host, name: &str, hosts: usize) -> Handle<Probe> {
    let created = host.create::<Probe>(name, Placement::any(hosts));
    created.wait().unwrap();
    host.group(name).unwrap()
}

/// Enough commands for many probations, which the pauses of a loaded machine cause too.
const COMMANDS_MAX: usize = 100_000;

/// Executes commands until `fault` has begun in one on the loop's thread. Returns that call.
fn inject(group: &Handle<Probe>, fault: impl FnOnce() + Send + 'static) -> Call<bool> {
    let (entered, inside) = mpsc::channel();
    let set = group.read(move |probe| {
        *probe.fault.lock().unwrap() = Some(Box::new(move || {
            entered.send(()).unwrap();
            fault();
        }));
    });
    set.wait().unwrap();
    for _ in 0..COMMANDS_MAX {
        let call = group.execute(&());
        loop {
            let is_finished = call.is_finished();
            if inside.recv_timeout(Duration::from_micros(50)).is_ok() {
                return call;
            } else if is_finished {
                break;
            }
        }
    }
    panic!("the loop's thread applies no command");
}

/// Blocks the loop's thread in a command, until the sender is dropped.
fn hang(group: &Handle<Probe>) -> (mpsc::Sender<()>, Call<bool>) {
    let (release, released) = mpsc::channel();
    let call = inject(group, move || assert!(released.recv().is_err()));
    (release, call)
}

#[test]
fn groups_that_hang_on_the_loop_thread_and_after_it_block_no_other() {
    let root = tempfile::tempdir().unwrap();
    let host = start(root.path(), 1, &addresses(1));
    let [first, second, third, healthy] = ["a", "b", "c", "d"].map(|name| create(&host, name, 1));
    // Each of them has earned its place on the loop's thread.
    for group in [&second, &third, &healthy] {
        inject(group, || {}).wait().unwrap();
    }

    let (release, call) = hang(&first);
    let hung = [second, third].map(|group| {
        let ((release, released), (entered, inside)) = (mpsc::channel::<()>(), mpsc::channel());
        let read = group.read(move |_| entered.send(()).map(|()| released.recv()));
        wait_for(|| inside.try_recv().ok());
        assert_eq!(healthy.execute(&()).wait(), Ok(false));
        (release, read)
    });
    assert!(!call.is_finished());
    drop((release, hung));
    assert_eq!(call.wait(), Ok(true));

    // The loop's thread resumes, but is not trusted to the group that has hung.
    inject(&healthy, || {}).wait().unwrap();
    for _ in 0..20 {
        assert_eq!(first.execute(&()).wait(), Ok(false));
    }
}

#[test]
fn a_panic_on_the_loop_thread_stops_only_its_own_member() {
    let root = tempfile::tempdir().unwrap();
    let host = start(root.path(), 1, &addresses(1));
    let [broken, healthy] = ["a", "b"].map(|name| create(&host, name, 1));
    let call = inject(&broken, || panic!("the test has broken it"));
    assert!(call.wait().is_err());
    assert_matches!(wait_for(|| broken.status().stop), Stop::Panicked(_));
    inject(&healthy, || {}).wait().unwrap();
}

#[test]
fn a_host_whose_loop_thread_hangs_serves_its_peer_and_frees_its_port_at_a_shutdown() {
    let (root, all) = (tempfile::tempdir().unwrap(), addresses(2));
    let [host, peer] = [1, 2].map(|id| start(root.path(), id, &all));
    let (release, _call) = hang(&create(&host, "a", 2));
    // Each majority includes the host that hangs.
    create(&peer, "b", 2).execute(&()).wait().unwrap();

    let shutdown = host.shutdown();
    wait_for(|| TcpStream::connect(&all[0].1).err());
    assert!(!shutdown.is_finished(), "a state is still in use");
    drop(release);
    shutdown.wait().unwrap();
}
