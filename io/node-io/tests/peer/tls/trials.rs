//! The trials of changed certificates, between nodes that run over TCP.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use harness::certificates::{Authority, new_year};
use node_io::peer::{Alarm, Greeting, Handler, Peers, Security, Settings, tcp};
use node_io::tls::{Files, Tls};
use node_io::{Folder, NodeId};

use crate::peer::sockets::eventually;
use crate::peer::{id, identity};

/// The address of the only other node, and the number of its hellos.
#[derive(Clone, Default)]
struct Other(Arc<Mutex<Option<SocketAddr>>>, Arc<AtomicUsize>);

impl Handler for Other {
    fn address(&mut self, _: NodeId) -> Option<String> {
        self.0.lock().unwrap().map(|address| address.to_string())
    }

    fn handle_hello(&mut self, _: &Greeting, _: SocketAddr) -> Result<(), String> {
        self.1.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn handle_frame(&mut self, _: NodeId, _: &[u8]) {}

    fn handle_stop(&mut self, stop: node_io::peer::Stop) {
        panic!("{stop}");
    }
}

fn install(root: &Path, node: u64, signer: &Authority, trusted: &[&Authority]) {
    signer.install(root, &format!("node-{node}.test"), trusted);
}

/// Replaces the certificate and the key of node 1.
fn renew(root: &Path, signer: &Authority, expiry: SystemTime) {
    let files = signer.issue("renewed", &["node-1.test"], expiry);
    fs::copy(files.certificate, root.join("node-1.test.pem")).unwrap();
    fs::copy(files.key, root.join("node-1.test.key")).unwrap();
}

struct Node {
    transport: Option<tcp::Transport>,
    peers: Peers,
    tls: Tls,
    address: SocketAddr,
    other: Other,
}

impl Node {
    fn start(root: &Path, node: u64) -> Self {
        Self::start_at(root, node, harness::ports::free_address())
    }

    fn start_at(root: &Path, node: u64, address: SocketAddr) -> Self {
        let [certificate, key, authority] =
            &["pem", "key", "ca"].map(|it| root.join(format!("node-{node}.test.{it}")));
        let files = Files {
            certificate,
            key,
            authority,
        };
        let tls = Tls::load(files, "test", id(node)).unwrap();
        let listener = TcpListener::bind(address).unwrap();
        let mut settings = Settings::new(&address.to_string());
        settings.security = Security::Tls(tls.clone());

        let folder = Folder::open(root.join(node.to_string())).unwrap();
        let peers = Peers::open(folder, identity(1, node), settings).unwrap();
        peers.set_members([id(1), id(2)]);
        let other = Other::default();
        let transport = tcp::Transport::start(&peers, listener, |_| other.clone()).unwrap();
        Self {
            transport: Some(transport),
            peers,
            tls,
            address,
            other,
        }
    }

    fn hellos(&self) -> usize {
        self.other.1.load(Ordering::Relaxed)
    }

    fn await_alarms(&self, expected: &[Alarm]) {
        eventually(|| self.peers.alarms() == expected);
    }
}

/// Nodes 1 and 2, once each has recorded the other's answer.
fn connected(root: &Path) -> [Node; 2] {
    let [first, second] = [1, 2].map(|node| Node::start(root, node));
    *first.other.0.lock().unwrap() = Some(second.address);
    *second.other.0.lock().unwrap() = Some(first.address);
    let has_met = |node: &Node, other| node.peers.history().address_of(id(other)).is_some();
    eventually(|| has_met(&first, 2) && has_met(&second, 1));
    [first, second]
}

#[slow]
#[test]
fn a_refused_certificate_raises_an_alarm_at_both_nodes_until_it_is_accepted() {
    // In the first case, node 1 completes its own handshake before node 2 refuses it.
    for trusts_old in [true, false] {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let [old, new] = &["old", "new"].map(|name| Authority::new(root, name));
        (1..=2).for_each(|node| install(root, node, old, &[old]));
        let [first, second] = connected(root);

        let trusted: &[_] = if trusts_old { &[old, new] } else { &[new] };
        install(root, 1, new, trusted);
        first.await_alarms(&[Alarm::CertificateRefused(id(2))]);
        second.await_alarms(&[Alarm::CertificateRefused(id(1))]);

        install(root, 2, new, &[old, new]);
        first.await_alarms(&[]);
        second.await_alarms(&[]);
        assert_eq!([first.hellos(), second.hellos()], [1, 1]);
    }
}

/// Renews the certificate of node 1, and checks for four rounds of trials that it has no alarm.
fn renew_without_alarm(root: &Path, authority: &Authority, first: &Node, year: i32) {
    renew(root, authority, new_year(year));
    eventually(|| first.tls.expiry() == new_year(year));
    for _ in 0..40 {
        assert_eq!(first.peers.alarms(), []);
        std::thread::sleep(first.peers.settings().redial_time_max() / 10);
    }
}

#[slow]
#[test]
fn a_sound_renewal_disturbs_no_peer_and_a_peer_that_is_down_or_silent_raises_no_alarm() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let ours = &Authority::new(root, "ours");
    (1..=2).for_each(|node| install(root, node, ours, &[ours]));
    let [first, mut second] = connected(root);
    renew_without_alarm(root, ours, &first, 3001);
    assert_eq!((second.hellos(), second.peers.refusals()), (1, 0));

    second.transport = None;
    renew_without_alarm(root, ours, &first, 3002);
    let _silent = TcpListener::bind(second.address).unwrap();
    renew_without_alarm(root, ours, &first, 3003);
}

#[slow]
#[test]
fn a_stranger_at_the_address_of_a_member_that_is_down_raises_no_alarm() {
    let [directory, elsewhere] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let root = directory.path();
    let ours = &Authority::new(root, "ours");
    (1..=2).for_each(|node| install(root, node, ours, &[ours]));
    let [first, mut second] = connected(root);
    second.transport = None;
    // Only the trials reach the stranger.
    *first.other.0.lock().unwrap() = None;

    let theirs = &Authority::new(elsewhere.path(), "theirs");
    install(elsewhere.path(), 2, theirs, &[theirs]);
    let stranger = Node::start_at(elsewhere.path(), 2, second.address);
    renew_without_alarm(root, ours, &first, 3001);
    eventually(|| stranger.peers.refusals() > 0);
    assert_eq!(first.peers.alarms(), []);
}

#[slow]
#[test]
fn an_expired_certificate_raises_an_alarm_until_it_is_renewed() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let ours = &Authority::new(root, "ours");
    (1..=2).for_each(|node| install(root, node, ours, &[ours]));
    let [first, second] = connected(root);

    // A certificate that has expired before it is read is not taken up, so try again then.
    eventually(|| {
        let end = SystemTime::now() + Duration::from_secs(3);
        renew(root, ours, end);
        first.tls.reload();
        std::thread::sleep(Duration::from_secs(1));
        first.tls.expiry() < new_year(3000)
    });
    first.await_alarms(&[Alarm::CertificateExpired, Alarm::CertificateRefused(id(2))]);
    second.await_alarms(&[Alarm::CertificateRefused(id(1))]);

    renew(root, ours, new_year(3000));
    first.await_alarms(&[]);
    second.await_alarms(&[]);
}

#[slow]
#[test]
fn files_with_which_a_node_would_not_start_forbid_a_stop_until_they_are_corrected() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let ours = &Authority::new(root, "ours");
    (1..=2).for_each(|node| install(root, node, ours, &[ours]));
    let [first, second] = connected(root);
    let key = root.join("node-1.test.key");
    let spoil = || {
        fs::copy(root.join("node-2.test.key"), &key).unwrap();
        first.await_alarms(&[Alarm::CertificateUnusable]);
    };

    let original = fs::read(&key).unwrap();
    spoil();
    assert!(first.peers.alarms()[0].forbids_stop());
    assert_eq!(second.peers.alarms(), []);
    fs::write(&key, original).unwrap();
    first.await_alarms(&[]);

    // An editor has saved the key as UTF-16.
    fs::write(&key, b"\xff\xfe-\0-\0").unwrap();
    first.await_alarms(&[Alarm::CertificateUnusable]);
    renew(root, ours, new_year(3000));
    first.await_alarms(&[]);

    // A supervisor may provide the files only for a start.
    spoil();
    fs::remove_file(&key).unwrap();
    first.await_alarms(&[]);
}
