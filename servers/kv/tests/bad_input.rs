//! Bad input and a bad environment cause a one-line error, and lose no data.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::time::Instant;

use kv::transport::handshake::Hello;
use node_io::ClusterId;
use node_io::peer::{Dialer, Greeting, History, Peers, Settings};
use quorum::NodeId;

use crate::support::{
    Client, Node, PROGRAM, assert_says, free_addresses, in_shell, refusal, succeed, wait_for,
    wait_until,
};

fn serve(node: &Node) -> String {
    refusal(&["serve", "--dir", node.directory.to_str().unwrap()])
}

#[test]
fn directories_that_cannot_be_served_are_refused_with_the_reason() {
    let mut node = Node::temporary(1);
    assert_says(serve(&node), "there is no directory");
    fs::create_dir(&node.directory).unwrap();
    assert_says(serve(&node), "is empty: make one with `kv init`");
    let notes = node.directory.join("notes.txt");
    fs::write(&notes, "mine").unwrap();
    assert_says(serve(&node), "is not the data directory of a node");
    let init = node.words("init", &[]);
    assert_says(refusal(&init), "is not empty");
    fs::remove_file(notes).unwrap();

    node.init();
    assert_says(refusal(&init), "has the data of a node already");
    node.start_and_lead();
    assert_says(serve(&node), "is in use by another process");
    assert_eq!(node.call(&["SET", "a", &"1".repeat(100_000)]), "+OK");
    node.end();

    let name = "segment-0000000001";
    let journal = node.directory.join(name);
    let whole = fs::read(&journal).unwrap();
    fs::write(&journal, &whole[..whole.len() / 2]).unwrap();
    assert_says(serve(&node), &format!("{name} is damaged at byte "));
    fs::write(&journal, []).unwrap();
    assert_says(serve(&node), "it is cut off");
    // It is in the last batch, which a node that has ended cleanly does not take for a torn one.
    let mut damaged = whole.clone();
    damaged[whole.iter().rposition(|byte| *byte != 0).unwrap()] ^= 1;
    fs::write(&journal, &damaged).unwrap();
    assert_says(serve(&node), "a batch that was durable is wrong");

    // Nothing of that has changed the directory for good.
    fs::write(&journal, &whole).unwrap();
    node.start_and_lead();
    assert_eq!(node.call(&["STRLEN", "a"]), ":100000");
}

#[test]
fn ports_in_use_and_addresses_that_expose_a_node_are_refused() {
    let node = Node::temporary(1);
    node.init();
    for (address, whom) in [(node.client, "clients"), (node.peer, "other nodes")] {
        let _taken = TcpListener::bind(address).unwrap();
        assert_says(
            serve(&node),
            &format!("cannot listen at {address} for {whom}"),
        );
    }

    let mut open = Node::temporary(2);
    open.client = "192.0.2.1:7000".parse().unwrap();
    assert_says(
        refusal(&open.words("init", &[])),
        "give --tls-cert, --tls-key and --tls-ca, or --insecure",
    );
    open.client = "0.0.0.0:7000".parse().unwrap();
    let insecure = open.words("init", &["--insecure"]);
    assert_says(refusal(&insecure), "name the address");
    assert!(!open.directory.exists());
}

#[slow]
#[test]
fn a_group_that_cannot_be_joined_leaves_no_directory_behind() {
    let node = Node::temporary(1);
    let [nobody] = free_addresses::<1>();
    let join =
        |member: SocketAddr| refusal(&node.words("join", &["--member", &member.to_string()]));
    assert_says(join(nobody), &nobody.to_string());
    assert!(!node.directory.exists());

    // Something else listens there.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = [0; 100];
        let _ = stream.read(&mut request).unwrap();
        stream
            .write_all(b"-ERR unknown command 'RAFT.STATUS'\r\n")
            .unwrap();
    });
    assert_says(
        join(address),
        "does not tell its group: ERR unknown command",
    );
    server.join().unwrap();
    assert!(!node.directory.exists());
}

#[test]
fn input_that_cannot_be_read_is_refused_by_the_demonstration() {
    assert_says(
        refusal(&["demo", "--input", "/does/not/exist"]),
        "/does/not/exist: ",
    );
    assert_says(refusal(&["demo", "--input", "/"]), "/: ");
}

/// What the peer port answers to these bytes before it closes the connection.
fn tell_peer_port(node: &Node, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(node.peer).unwrap();
    stream.write_all(bytes).unwrap();
    let mut answer = Vec::new();
    // A reset is as good an end as any.
    let _ = stream.read_to_end(&mut answer);
    answer
}

/// The bytes of a hello.
fn hello(node: &Node, group: u64, (from, to): (u64, u64), own_part: &[u8]) -> Vec<u8> {
    let identity = Greeting::new("kv", Some(ClusterId::new(group)), NodeId::new(from), 1).identity;
    let settings = Settings::new("127.0.0.1:1");
    let peers = Peers::new(identity, settings, History::default(), 1).unwrap();
    let mut dialer = Dialer::new(&peers, Some(NodeId::new(to)));
    let connection = dialer.connect(Instant::now(), node.peer, own_part);
    connection.poll_output().to_vec()
}

#[test]
fn strangers_on_either_port_are_sent_away_and_the_node_goes_on() {
    let mut node = Node::temporary(1);
    node.init();
    node.start_and_lead();

    // Lengths that nobody should believe.
    for (bytes, expected) in [
        (&b"*1000000000\r\n"[..], "invalid multibulk length"),
        (b"*2\r\n$3\r\nGET\r\n$1000000000\r\n", "invalid bulk length"),
        (b"*2\r\n$3\r\nGET\r\n$-5\r\n", "invalid bulk length"),
        (b"*1\r\n:5\r\n", "expected '$'"),
    ] {
        let mut client = node.connect();
        client.send(bytes);
        assert_says(client.answer(), expected);
        assert_eq!(client.answer(), "", "the connection stays open");
    }
    let mut client = node.connect();
    let value = "x".repeat(9_000_000);
    let refused = client.call(&["MSET", "a", &value, "b", &value]);
    assert_says(&refused, "the write is too large");
    assert_eq!(client.call(&["PING"]), "+PONG");

    // Garbage, another group, another node, and a frame without end.
    assert_eq!(tell_peer_port(&node, b"GET / HTTP/1.1\r\n\r\n"), b"");
    let group = node.field("raft_group").unwrap();
    let group = u64::from_str_radix(&group, 16).unwrap();
    let own_part = Hello::encode("127.0.0.1:2", false);
    let told = |hello: &[u8], more: &[u8]| {
        String::from_utf8_lossy_owned(tell_peer_port(&node, &[hello, more].concat()))
    };
    for (group, nodes, expected) in [
        (group ^ 1, (9, 1), "it belongs to another cluster"),
        (group, (9, 2), "node 2 was dialled, and node 1 is there"),
        (group, (1, 1), "the same id"),
    ] {
        assert_says(told(&hello(&node, group, nodes, &own_part), &[]), expected);
    }
    let odd = hello(&node, group, (8, 1), &[]);
    assert_says(told(&odd, &[]), "its handshake is not valid for kv");
    let valid = hello(&node, group, (9, 1), &own_part);
    let answer = &node.peer.to_string();
    assert_says(told(&valid, &[0xff; 64]), answer);
    // A frame of the right length that is none, and then one without end.
    let noise = [&[3, 0, 0, 0, 1, 2, 3][..], &[0xff; 4]].concat();
    assert_says(told(&valid, &noise), answer);

    // Many that say nothing keep no node out.
    let silent = |_| TcpStream::connect(node.peer).unwrap();
    let silent: Vec<TcpStream> = (0..300).map(silent).collect();
    assert_says(told(&valid, &[0xff; 64]), answer);
    drop(silent);

    let log = wait_for("the log", || {
        let log = node.log();
        log.contains("longer than this node's limit for frames")
            .then_some(log)
    });
    for expected in ["it is not a peer", "another cluster", "is damaged"] {
        assert_says(&log, expected);
    }
    assert_eq!(node.call(&["SET", "still", "here"]), "+OK");
}

#[slow]
#[test]
fn a_password_keeps_strangers_out_and_lets_nodes_join() {
    let root = tempfile::tempdir().unwrap();
    let secret = root.path().join("secret");
    let secret = secret.to_str().unwrap();
    let mut founder = Node::new(root.path(), 1);
    founder.init();
    let serve_with = |secret: &str| {
        let directory = founder.directory.to_str().unwrap().to_owned();
        refusal(&["serve", "--dir", &directory, "--password-file", secret])
    };
    assert_says(serve_with(secret), "cannot read the password");
    fs::write(secret, "\n").unwrap();
    assert_says(serve_with(secret), "there is no password");
    fs::write(secret, "open sesame\n").unwrap();
    let program = Command::new(PROGRAM);
    founder.start_as(program, &["--password-file", secret]);

    let mut silent = founder.connect();
    let mut client = founder.connect();
    assert_says(client.call(&["GET", "a"]), "-NOAUTH");
    assert_says(client.call(&["AUTH", "guess"]), "-WRONGPASS");
    assert_eq!(client.call(&["AUTH", "open sesame"]), "+OK");
    wait_until("a leader", || client.call(&["SET", "a", "1"]) == "+OK");

    let newcomer = Node::new(root.path(), 2);
    let member = founder.client.to_string();
    let join = newcomer.words("join", &["--member", &member]);
    assert_says(refusal(&join), "NOAUTH");
    let join = newcomer.words("join", &["--member", &member, "--password-file", secret]);
    succeed(&join);
    assert_says(client.call(&["RAFT.STATUS"]), "2 Learner");

    // It is not said in clear to other machines.
    let words = ["status", "--password-file", secret, "--member"];
    let told = refusal(&[&words[..], &["192.0.2.1:7000"]].concat());
    assert_says(&told, "could read the password: give --tls-ca");
    succeed(&[&words[..], &[&member, "--insecure"]].concat());

    // Who never gives it is cut off; who has given it stays.
    assert_eq!(silent.answer(), "");
    assert_eq!(client.call(&["PING"]), "+PONG");
}

#[test]
fn the_body_of_an_http_request_is_not_executed() {
    let mut node = Node::temporary(1);
    node.init();
    node.start_and_lead();
    for method in ["POST", "PUT"] {
        let mut stream = TcpStream::connect(node.client).unwrap();
        let request = format!("{method} / HTTP/1.1\r\nHost: localhost\r\n\r\nSET a 1\r\nQUIT\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        let mut answer = String::new();
        // A reset closes the connection too.
        let _ = stream.read_to_string(&mut answer);
        assert!(!answer.contains("+OK"), "{answer}");
    }
    assert_eq!(node.call(&["EXISTS", "a"]), ":0");
}

/// The program, limited to `files` open files.
fn limited(files: usize) -> Command {
    in_shell(&format!("ulimit -n {files} &&"))
}

#[test]
fn clients_get_no_more_files_than_others_leave_them() {
    let mut node = Node::temporary(1);
    node.init();
    let served = limited(64)
        .args(["serve", "--dir", node.directory.to_str().unwrap()])
        .output();
    let said = String::from_utf8(served.unwrap().stderr).unwrap();
    assert_says(&said, "at most 64 files may be open, which is too few");

    node.start_as(limited(500), &[]);
    node.wait_to_lead();
    assert_says(node.log(), "at most 500 files may be open: room for ");
    let mut clients: Vec<Client> = (0..200)
        .map_while(|_| Client::connect(node.client))
        .collect();
    let refused = clients
        .iter_mut()
        .position(|client| client.call(&["PING"]) != "+PONG");
    assert!(refused.is_some_and(|index| index > 50), "{refused:?}");
    // There is room for nodes all the same.
    assert_eq!(tell_peer_port(&node, b"GET / HTTP/1.1\r\n\r\n"), b"");
    drop(clients);
    assert_eq!(node.call(&["SET", "still", "here"]), "+OK");
}
