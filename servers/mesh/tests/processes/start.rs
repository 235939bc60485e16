//! Nodes that are started with the wrong directory, and nodes that are stopped.

use std::assert_matches;
use std::fs;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use mesh::node::{Node, Start};
use node_io::Folder;
use node_io::peer::{Dialer, History, Peers, Settings};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::sleep;

use super::{PROGRAM, Process, run};

async fn set(node: &Process, value: &str) {
    assert_eq!(node.ask(&["SET", "key", value]).await, "+OK");
}

#[tokio::test]
async fn only_init_founds_a_mesh() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    for options in ["", "--join 127.0.0.1:1 --peer-announce 127.0.0.1:1"] {
        let served = Process::serve(root, &format!("--dir 1 --id 1 {options}")).await;
        let refusal = served.unwrap_err();
        assert!(
            refusal.contains("holds no node") && refusal.contains("`mesh init`"),
            "{refusal}"
        );
    }

    let node = Process::found(root, "1", "").await;
    set(&node, "value").await;
    node.terminate();
    let refusal = run(root, "init --dir 1 --id 1").unwrap_err();
    assert!(refusal.contains("holds a node already"), "{refusal}");
    let node = Process::serve(root, "--dir 1 --id 1").await.unwrap();
    assert_eq!(node.ask(&["GET", "key"]).await, "value");
}

#[tokio::test]
async fn a_wiped_first_node_stops_although_init_is_repeated() {
    let mut cluster = super::start(2).await;
    super::talk(&cluster, 1, "SET key value -> +OK").await;
    cluster.kill(0).await.unwrap();
    fs::remove_dir_all(cluster.directory(0)).unwrap();
    cluster.init().unwrap();
    let log = match cluster.restart(0).await {
        Err(refused) => refused.to_string(),
        // On a loaded machine its peer may dial later.
        Ok(()) => cluster.ended(0).await.unwrap(),
    };
    assert!(log.contains("wiped") && log.contains("new --id"), "{log}");
}

#[tokio::test]
async fn the_directory_of_another_mesh_is_not_served_beside_the_contact() {
    let root = tempfile::tempdir().unwrap();
    let serve = async |options: String| Process::serve(root.path(), &options).await;
    let (ours, theirs) = tokio::join!(
        Process::found(root.path(), "a", ""),
        Process::found(root.path(), "b", "")
    );
    let join = |node: &Process| format!("--dir c --id 2 --join {}", node.peers);
    let member = serve(join(&theirs)).await.unwrap();
    set(&member, "theirs").await;
    member.terminate();
    let refused = serve(join(&ours)).await.unwrap_err();
    assert!(
        refused.contains("another mesh") && refused.contains("own directory"),
        "{refused}"
    );
}

#[tokio::test]
async fn after_sigterm_the_journal_is_closed() {
    let root = tempfile::tempdir().unwrap();
    let node = Process::found(root.path(), "1", "").await;
    set(&node, "value").await;
    node.terminate();
    let folder = node_io::Folder::open(root.path().join("1")).unwrap();
    let (_, found) = node_io::Journal::open(folder, Default::default(), |_, _| {}).unwrap();
    assert_eq!(found, node_io::journal::Recovery::Closed);
}

#[tokio::test]
async fn a_node_without_its_directory_reads_but_takes_no_write() {
    let root = tempfile::tempdir().unwrap();
    let node = Process::found(root.path(), "1", "").await;
    set(&node, "value").await;
    for (from, to, answer) in [
        ("1", "moved", "-ERR the data directory"),
        ("moved", "1", "+OK"),
    ] {
        fs::rename(root.path().join(from), root.path().join(to)).unwrap();
        while !node.ask(&["SET", "other", "1"]).await.starts_with(answer) {
            sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(node.ask(&["GET", "key"]).await, "value");
    }
}

/// Starts a new node, and returns its first warning that mentions `--join`.
fn warning_about_join(options: &str) -> String {
    let root = tempfile::tempdir().unwrap();
    let words =
        format!("serve --dir 1 --id 1 --listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 {options}");
    let mut command = Command::new(PROGRAM);
    command.args(words.split(' ')).current_dir(root.path());
    let process = loopback::Process::spawn_piped(command.stderr(Stdio::piped())).unwrap();
    let line = process.await_log(&["WARN", "--join"], Duration::from_secs(120));
    line.unwrap()
}

#[tokio::test]
async fn a_join_at_a_wrong_address_named_no_cure() {
    // The port is reserved, and nothing listens there.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap();
    let said = warning_about_join(&format!("--join {address}"));
    assert!(
        said.contains("must be the --peer-listen of another node"),
        "{said}"
    );
}

#[tokio::test]
async fn a_removed_id_was_dialled_at_the_address_of_its_successor() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    let first = Process::found(root, "1", "").await;
    let join = |id: u8| format!("--dir {id} --id {id} --join {}", first.peers);
    let old = Process::serve(root, &join(2)).await.unwrap();
    let address = old.peers.to_string();
    old.terminate();
    assert_eq!(first.ask(&["MESH.REMOVE", "2"]).await, "+OK");
    let new = Process::serve_at(root, &address, &join(3)).await.unwrap();
    let refusals = async || {
        let info = new.ask(&["INFO"]).await;
        info.lines()
            .find(|it| it.contains("peer_refusals"))
            .unwrap()
            .to_owned()
    };
    // An attempt from before the join may still be in flight.
    let pause = node_io::peer::Settings::new(&address).redial_time_max() * 2;
    for attempt in 1.. {
        let before = refusals().await;
        sleep(pause).await;
        if refusals().await == before {
            break;
        }
        assert!(attempt < 5, "{before}");
    }

    // The removed node is reached again when it returns at another address.
    let _returned = Process::serve(root, &join(2)).await.unwrap();
    for attempt in 1.. {
        let nodes = first.ask(&["MESH.NODES"]).await;
        if nodes.matches("level").count() == 2 {
            break;
        }
        assert!(attempt < 1200, "{nodes}");
        sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn the_handshake_of_release_2_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let process = Process::found(root.path(), "a", "").await;
    // That release begins with the bare frame of its hello.
    let hello = crate::node::open(root.path(), 2).hello(None);
    let mut stream = TcpStream::connect(process.peers).await.unwrap();
    stream.write_all(&hello).await.unwrap();
    assert_matches!(stream.read(&mut [0]).await, Ok(0) | Err(_));
    while !fs::read_to_string(&process.log)
        .unwrap()
        .contains("full stop")
    {
        sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn a_newcomer_of_an_outdated_release_does_not_enter_the_roster() {
    let root = tempfile::tempdir().unwrap();
    let member = Process::found(root.path(), "1", "").await;
    let before = member.ask(&["MESH.NODES"]).await;

    let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let folder = Folder::open(root.path().join("2")).unwrap();
    let newcomer = Node::open(folder, "2".parse().unwrap(), &address, Start::Join).unwrap();
    let identity = mesh::storage::identity(&newcomer.meta);
    let peers = Peers::new(identity, Settings::new(&address), History::default(), 1).unwrap();
    let mut dialer = Dialer::new(&peers, None);
    let connection = dialer.connect(Instant::now(), member.peers, &newcomer.hello(None));
    // A greeting ends with the number of its release.
    let release = node_io::RELEASE.to_le_bytes();
    let greeting = connection.poll_output().strip_suffix(&release).unwrap();
    let greeting = [greeting, &(node_io::RELEASE - 2).to_le_bytes()].concat();

    let mut stream = TcpStream::connect(member.peers).await.unwrap();
    stream.write_all(&greeting).await.unwrap();
    let mut answer = Vec::new();
    while !String::from_utf8_lossy(&answer).contains("full stop") {
        assert_ne!(stream.read_buf(&mut answer).await.unwrap(), 0, "{answer:?}");
    }
    assert_eq!(member.ask(&["MESH.NODES"]).await, before);
}
