//! Which threads allocate copies of the state. An allocator such as glibc's keeps freed memory for
//! the thread that has allocated it, so each of them adds a whole state to the process.

use std::collections::HashSet;
use std::sync::Mutex;
use std::thread::{self, ThreadId};

use raft_driver::server::{Context, Handle, InMemory};
use serde::{Deserialize, Serialize};

use super::cluster::Site;

/// The name of each state that was cloned or loaded, and the thread that did so.
static COPIES: Mutex<Vec<(String, ThreadId)>> = Mutex::new(Vec::new());

/// A state that is only a name, which its commands set.
#[derive(Default, Serialize, Deserialize)]
#[serde(from = "String")]
struct Named(String);

impl From<String> for Named {
    fn from(name: String) -> Self {
        let copy = (name.clone(), thread::current().id());
        COPIES.lock().unwrap().push(copy);
        Named(name)
    }
}

impl Clone for Named {
    fn clone(&self) -> Self {
        Named::from(self.0.clone())
    }
}

impl InMemory for Named {
    type Command = String;
    type Answer = ();
    fn apply(&mut self, name: String, _: &Context) {
        self.0 = name;
    }
}

/// How many threads have copied a state with this name.
fn threads_that_copied(name: &str) -> usize {
    let copies = COPIES.lock().unwrap();
    let threads = copies.iter().filter(|it| it.0 == name).map(|it| it.1);
    threads.collect::<HashSet<_>>().len()
}

fn save_as(node: &Handle<Named>, name: &str) {
    node.execute(&name.to_owned()).wait().unwrap();
    node.snapshot().wait().unwrap();
}

#[test]
fn each_node_allocates_all_copies_of_its_state_on_one_thread() {
    let (site, name) = (Site::switched(), "nodes");
    let first = site.founder(Named::default()).start(Named::default());
    let first = first.unwrap();
    save_as(&first, name);
    save_as(&first, name);
    first.verify().wait().unwrap();
    assert_eq!(threads_that_copied(name), 1);

    let second = site.builder(2).join(&site.all[..1], Named::default());
    let second = second.unwrap();
    first.add_learner(2, site.address(2)).wait().unwrap();
    second.read(|_| ()).wait().unwrap();
    save_as(&second, name);
    assert!(second.status().counters.snapshots_installed > 0);
    second.backup(site.path("backup")).wait().unwrap();
    assert_eq!(threads_that_copied(name), 2);
}

#[test]
fn a_restart_loads_the_state_on_the_thread_that_later_copies_it() {
    let site = Site::switched();
    let start = || site.builder(1).bootstrap(&site.all[..1], Named::default());
    let node = start().unwrap();
    save_as(&node, "restart");
    node.shutdown().wait().unwrap();
    assert_eq!(threads_that_copied("restart"), 1);
    save_as(&start().unwrap(), "restart");
    assert_eq!(threads_that_copied("restart"), 2);
}

raft_only! {
    use std::sync::Arc;

    use raft_driver::server::host::{Host, Placement};

    use super::cluster::SETTINGS;
    use super::ledger::{Command, Fault, Hook, Ledger, Probe, Subject as _};

    fn group<S: raft_driver::server::StateMachine>(host: &Host, name: &str) -> Handle<S> {
        host.create::<S>(name, Placement::any(1)).wait().unwrap();
        host.group(name).unwrap()
    }

    #[test]
    fn a_host_copies_states_on_one_thread_unless_that_is_busy() {
        let (site, probe) = (Site::tcp(), Arc::<Probe>::default());
        let shared = Arc::clone(&probe);
        let host = Host::builder("test", 1, site.path(1))
            .settings(SETTINGS)
            .kind("named", |_| Ok(Named::default()))
            .kind("ledger", move |_| Ok(Ledger::open("".as_ref(), Arc::clone(&shared))))
            .bootstrap(&site.all[..1])
            .unwrap();
        let (named, ledger) = (group(&host, "named"), group::<Ledger>(&host, "ledger"));
        save_as(&named, "host");
        save_as(&named, "host");
        assert_eq!(threads_that_copied("host"), 1);

        ledger.execute(&Command::Push(1)).wait().unwrap();
        probe.set(Hook::Write, Fault::Block);
        let blocked = ledger.snapshot();
        assert_eq!(probe.blocked_thread(), "raft-snapshot");
        save_as(&named, "host");
        probe.clear();
        blocked.wait().unwrap();
    }
}
