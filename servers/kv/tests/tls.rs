//! Which clients and peers a node with certificates accepts, and the errors that the others get.

mod cluster;
mod files;
mod import;
mod ports;
mod renewal;
mod shards;
mod upgrade;

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use harness::certificates::{Authority, Files};
use kv::access::Access;
use kv::protection::{Password, Protection};
use kv::stream::Stream;
use kv::tls::client;
use kv::transport::handshake::{Hello, Welcome};
use node_io::ClusterId;
use node_io::peer::tokio::{Listener, dial};
use node_io::peer::{Dialer, Greeting, History, Peers, Settings};
use quorum::NodeId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::support::{Node, assert_says, block_on, free_addresses, refusal, run, wait_for};

const PASSWORD: &str = "open sesame";

/// A node that uses these files, and the password in a file beside.
fn node(root: &Path, id: u64, files: &Files) -> Node {
    let secret = root.join("secret");
    fs::write(&secret, PASSWORD).unwrap();
    let mut node = Node::new(root, id);
    node.options = files.flags();
    let more = ["--password-file", secret.to_str().unwrap()];
    node.options.extend(more.map(str::to_owned));
    node
}

fn make(word: &str, node: &Node, more: &[&str]) -> std::process::Output {
    let options: Vec<&str> = node.options.iter().map(String::as_str).collect();
    // The bootstrap node needs no password.
    let options = match word {
        "init" => &options[..6],
        _ => &options[..],
    };
    let words = node.words(word, &[options, more].concat());
    Command::new(&node.program).args(words).output().unwrap()
}

/// Like `make`, which has to succeed.
#[track_caller]
fn prepare(word: &str, node: &Node, more: &[&str]) {
    let output = make(word, node, more);
    assert!(output.status.success(), "{output:?}");
}

#[track_caller]
fn found(node: &mut Node) {
    prepare("init", node, &[]);
    node.skip_wait();
    node.start();
}

#[track_caller]
fn join(node: &mut Node, member: &Node) {
    prepare("join", node, &["--member", &member.client.to_string()]);
    node.start();
}

/// What a client that trusts this authority is answered.
fn call(address: SocketAddr, authority: &Authority, words: &[&str]) -> Result<String, String> {
    let access = Access {
        password: Some(Password::new(PASSWORD)),
        tls: Some(client(&authority.certificate()).unwrap()),
        ..Access::default()
    };
    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    block_on(async {
        let opened = access.open(&address.into()).await;
        let mut connection = opened.map_err(|error| error.to_string())?;
        let said = connection.call(&words, |reply| reply.to_string()).await;
        said.map_err(|error| error.to_string())
    })
}

#[track_caller]
fn wait_for_line(node: &Node, expected: &str) {
    let wait = loopback::Wait::new(Duration::from_secs(60), Duration::from_millis(50));
    wait.expect(expected, || node.log().contains(expected).then_some(()));
}

#[slow]
#[test]
fn nodes_of_one_authority_agree_and_clients_see_who_they_are() {
    let root = tempfile::tempdir().unwrap();
    let ours = Authority::new(root.path(), "ours");
    let theirs = Authority::new(root.path(), "theirs");
    let mut nodes: Vec<Node> = (1..=3)
        .map(|id| node(root.path(), id, &ours.sign(&format!("node-{id}.kv"))))
        .collect();
    let [metrics] = free_addresses();
    nodes[0]
        .options
        .extend(["--metrics".into(), metrics.to_string()]);
    let (first, others) = nodes.split_at_mut(1);
    let first = &mut first[0];
    found(first);
    wait_for("a leader", || {
        let said = call(first.client, &ours, &["SET", "a", "1"]).ok()?;
        (said == "+OK").then_some(())
    });
    others.iter_mut().for_each(|node| join(node, first));
    for node in others.iter() {
        wait_for("the value", || {
            // Large, so that it takes many records.
            let value = "v".repeat(300_000);
            let stored = call(first.client, &ours, &["SET", "b", &value]).ok()?;
            let there = call(node.client, &ours, &["DBSIZE"]).ok()?;
            (stored == "+OK" && there == ":2").then_some(())
        });
    }
    // And back in many records, to a client that takes its time.
    read_slowly(first.client, &ours, 40, 40 * 300_011 + 10);
    // Without one of the three the others are a majority: each hears what the other sends.
    others[0].kill();
    wait_for("an answer of a majority", || {
        let said = call(first.client, &ours, &["SET", "a", "2"]).ok()?;
        (said == "+OK").then_some(())
    });

    let secret = root.path().join("secret");
    let address = first.client.to_string();
    let status = |authority: &Authority| {
        let certificate = authority.certificate();
        run(&[
            "status",
            "--member",
            &address,
            "--tls-ca",
            certificate.to_str().unwrap(),
            "--password-file",
            secret.to_str().unwrap(),
        ])
    };
    let table = String::from_utf8(status(&ours).stdout).unwrap();
    assert_says(&table, ", led by node 1 in term");
    assert_says(&table, "node 2 does not answer");
    assert_says(
        String::from_utf8(status(&theirs).stderr).unwrap(),
        "UnknownIssuer",
    );

    // A client sees that somebody else's server is none of its authority.
    assert_says(
        call(first.client, &theirs, &["PING"]).unwrap_err(),
        "UnknownIssuer",
    );
    let told = tell(first.client, b"*1\r\n$4\r\nPING\r\n");
    assert!(told.starts_with("-ERR this port takes only TLS"), "{told}");
    let told = tell(metrics, b"GET /livez HTTP/1.1\r\n\r\n");
    assert_says(&told, "\r\n\r\nthis port takes only TLS");
    let live = block_on(async {
        let connector = client(&ours.certificate()).unwrap();
        let name = metrics.ip().into();
        let secure = Some((&connector, name));
        let mut stream = Stream::connect(&metrics.to_string(), secure).await.unwrap();
        let request = b"GET /livez HTTP/1.1\r\nHost: kv\r\n\r\n";
        stream.write_all(request).await.unwrap();
        stream.flush().await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    });
    assert!(live.ends_with("ok\n"), "{live}");
}

/// Checks that a slow client receives `expected` bytes when it requests `b` `times` times.
fn read_slowly(address: SocketAddr, authority: &Authority, times: usize, expected: usize) {
    let connector = client(&authority.certificate()).unwrap();
    let auth = format!("AUTH \"{PASSWORD}\"\r\n");
    let request = format!("MGET{}\r\n", " b".repeat(times));
    block_on(async {
        let secure = Some((&connector, address.ip().into()));
        let mut stream = Stream::connect(&address.to_string(), secure).await.unwrap();
        let requests = [auth, request].concat();
        stream.write_all(requests.as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        let (mut all, mut some) = (0, vec![0; 16 * 1024]);
        while all < expected {
            let reading = timeout(Duration::from_secs(120), stream.read(&mut some)).await;
            let len = reading.expect("the end of the reply is held back").unwrap();
            assert!(len > 0, "closed after {all} bytes");
            all += len;
            sleep(Duration::from_micros(200));
        }
        assert_eq!(all, expected);
    });
}

fn tell(address: SocketAddr, bytes: &[u8]) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(bytes).unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    String::from_utf8_lossy_owned(answer)
}

#[slow]
#[test]
fn certificates_that_are_of_no_use_are_refused_at_the_start() {
    let root = tempfile::tempdir().unwrap();
    let ours = Authority::new(root.path(), "ours");
    let theirs = Authority::new(root.path(), "theirs");
    let right = ours.sign("node-1.kv");
    let foreign = Files {
        authority: ours.certificate(),
        ..theirs.sign("node-1.kv")
    };
    let mismatched = Files {
        key: ours.sign("node-2.kv").key,
        ..right.clone()
    };
    let told = |files: &Files| {
        let output = make("init", &node(root.path(), 1, files), &[]);
        assert_eq!(output.status.code(), Some(1));
        String::from_utf8(output.stderr).unwrap()
    };
    for (files, expected) in [
        (ours.sign("node-2.kv"), "node 1 cannot use"),
        (foreign, "UnknownIssuer"),
        (mismatched, "is not the key of"),
        (
            Files {
                certificate: root.path().join("none"),
                ..right.clone()
            },
            "none: No such file",
        ),
        (
            Files {
                key: right.authority.clone(),
                ..right.clone()
            },
            "no private key in",
        ),
    ] {
        assert_says(told(&files), expected);
        assert!(!root.path().join("n1").exists());
    }

    // Addresses that others reach want certificates, and a password.
    let mut node = node(root.path(), 1, &right);
    node.client = "192.0.2.1:7000".parse().unwrap();
    prepare("init", &node, &[]);
    let directory = node.directory.to_str().unwrap();
    let told = refusal(&["serve", "--dir", directory]);
    assert_says(&told, "--listen 192.0.2.1:7000 is not");
    assert_says(&told, "give --tls-cert");
    let here = Node::new(root.path(), 2);
    here.init();
    let mut plain = here;
    plain.start_and_lead();
    let told = call(plain.client, &ours, &["PING"]).unwrap_err();
    assert_says(&told, "it does not speak TLS");
    plain.end();
    let here = plain.directory.to_str().unwrap();
    let told = refusal(&["serve", "--dir", here, "--metrics", "192.0.2.1:9"]);
    assert_says(&told, "--metrics 192.0.2.1:9 is not");
    let words = right.flags();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let told = refusal(&[&["serve", "--dir", directory], &words[..]].concat());
    assert_says(&told, "give --password-file");
}

/// A stand-in that has the certificate of node `owner`, and claims to be node `id`.
fn stand_in(files: &Files, owner: u64, id: u64, group: Option<ClusterId>) -> Peers {
    let protection = Protection {
        files: Some(kv::tls::Files {
            certificate: files.certificate.clone(),
            key: files.key.clone(),
            authority: files.authority.clone(),
        }),
        ..Protection::default()
    };
    let mut settings = Settings::new("127.0.0.1:1");
    settings.security = protection.security(protection.load(owner).unwrap());
    let identity = Greeting::new("kv", group, NodeId::new(id), 1).identity;
    Peers::new(identity, settings, History::default(), 1).unwrap()
}

/// The answer of a node to a stand-in, or why there is none.
fn greet(node: &Node, stand_in: &Peers) -> Result<Welcome, String> {
    let mut dialer = Dialer::new(stand_in, Some(NodeId::new(node.id)));
    let hello = Hello::encode("127.0.0.1:2", false);
    block_on(async {
        let dialled = dial(&mut dialer, &node.peer.to_string(), &hello).await;
        let link = dialled.map_err(|closed| closed.to_string())?;
        Ok(Welcome::decode(&link.peer().application).unwrap())
    })
}

/// Why a TLS client gets no byte from the peer port.
fn failure(node: &Node, connector: &TlsConnector) -> String {
    let secure = Some((connector, node.peer.ip().into()));
    let read = block_on(async {
        let mut stream = Stream::connect(&node.peer.to_string(), secure).await?;
        stream.read_u8().await
    });
    read.unwrap_err().to_string()
}

#[slow]
#[test]
fn a_peer_has_to_prove_by_certificate_which_node_it_is() {
    let root = tempfile::tempdir().unwrap();
    let ours = Authority::new(root.path(), "ours");
    let theirs = Authority::new(root.path(), "theirs");
    let [one, two, three] = [1, 2, 3].map(|id| ours.sign(&format!("node-{id}.kv")));
    let mut first = node(root.path(), 1, &one);
    found(&mut first);
    let group = wait_for("the group", || {
        let status = call(first.client, &ours, &["RAFT.STATUS"]).ok()?;
        let digits = status.lines().nth(1)?;
        u64::from_str_radix(digits, 16).ok()
    });
    let group = Some(ClusterId::new(group));

    // Node 3 is node 3, and not node 2.
    assert_eq!(
        greet(&first, &stand_in(&three, 3, 3, group)),
        Ok(Welcome::OWN)
    );
    let told = greet(&first, &stand_in(&three, 3, 2, group)).unwrap_err();
    assert_says(&told, "its certificate is not that of node 2");
    wait_for_line(
        &first,
        "it says that it is node 2, but its certificate is not that of node 2",
    );
    // Another authority, and none.
    let foreign = theirs.sign("node-2.kv");
    let config = foreign_dialer(&foreign, &ours);
    assert_says(failure(&first, &config), "alert");
    wait_for_line(
        &first,
        "check the addresses and the authority: invalid peer certificate: UnknownIssuer",
    );
    let anonymous = client(&ours.certificate()).unwrap();
    assert_says(failure(&first, &anonymous), "alert");
    wait_for_line(&first, "it shows no certificate");
    // A node without TLS is told so.
    let identity = Greeting::new("kv", group, NodeId::new(3), 1).identity;
    let plain = Peers::new(
        identity,
        Settings::new("127.0.0.1:1"),
        History::default(),
        1,
    );
    let told = greet(&first, &plain.unwrap()).unwrap_err();
    assert_says(&told, "only one of the two speaks TLS");
    wait_for_line(&first, "it does not speak TLS");

    // Where node 2 should be, node 3 answers.
    let mut second = node(root.path(), 2, &two);
    join(&mut second, &first);
    wait_for_line(&second, "node 1 leads");
    second.kill();
    block_on(async {
        let listener = TcpListener::bind(second.peer).await.unwrap();
        let mut listener = Listener::new(&stand_in(&three, 3, 2, group), listener).unwrap();
        while !first.log().contains("not valid for name \"node-2.kv\"") {
            let next = timeout(Duration::from_millis(50), listener.next()).await;
            assert!(next.is_err(), "node 1 has sent its hello");
        }
    });
    wait_for_line(
        &first,
        &format!("node 2 at {}: the peer is refused", second.peer),
    );
}

/// Trusts our authority and is signed by another, which no node would start with.
fn foreign_dialer(files: &Files, ours: &Authority) -> TlsConnector {
    use std::sync::Arc;
    use tokio_rustls::rustls::pki_types::pem::PemObject;
    use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
    use tokio_rustls::rustls::{ClientConfig, RootCertStore};
    let read = |path: &Path| CertificateDer::from_pem_file(path).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(read(&ours.certificate())).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(node_io::tls::provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(
            vec![read(&files.certificate)],
            PrivateKeyDer::from_pem_file(&files.key).unwrap(),
        );
    Arc::new(config.unwrap()).into()
}
