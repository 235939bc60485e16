//! What clients of a node see: their own writes, scans, the password, TLS, and the limits of the
//! port.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use harness::certificates::Authority;
use loopback::process::Signal;
use mesh::demo::cluster::WAIT;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{Cluster, Connection, PROGRAM, Process, comes_true, run, start, talk};

async fn start_with(count: usize, options: &[&str]) -> Cluster {
    Cluster::start_with(Path::new(PROGRAM), count, options)
        .await
        .unwrap()
}

/// Sends bytes, and returns all that comes back until the node closes the connection.
async fn exchange(cluster: &Cluster, bytes: &[u8]) -> String {
    let (mut stream, mut reply) = (
        TcpStream::connect(cluster.address(0)).await.unwrap(),
        Vec::new(),
    );
    stream.write_all(bytes).await.unwrap();
    // A node that closes with unread input resets the connection.
    let _ = stream.read_to_end(&mut reply).await;
    String::from_utf8(reply).unwrap()
}

/// One step of a scan. It is repeated after `TRYAGAIN`, because on a loaded machine a running node
/// may be suspected while it is asked.
async fn scan_step(cluster: &Cluster, index: usize, words: &[&str]) -> String {
    let step = async || {
        let answer = cluster.ask(index, words).await.unwrap();
        ensure!(!answer.starts_with("-TRYAGAIN"), "{answer}");
        Ok(answer)
    };
    WAIT.retry(step).await.unwrap()
}

/// The keys of a whole scan, and the number of its steps.
async fn scan(cluster: &Cluster, index: usize, options: &str) -> (Vec<String>, usize) {
    let (mut cursor, mut keys) = ("0".to_owned(), Vec::new());
    for steps in 1.. {
        let words = ["SCAN", &cursor]
            .into_iter()
            .chain(options.split_whitespace());
        let answer = scan_step(cluster, index, &Vec::from_iter(words)).await;
        let mut lines = answer.lines().map(String::from);
        cursor = lines.next().unwrap();
        assert!(cursor.parse::<u64>().is_ok(), "{answer}");
        keys.extend(lines);
        if cursor == "0" {
            keys.sort();
            return (keys, steps);
        }
    }
    unreachable!()
}

#[tokio::test]
async fn a_second_write_at_another_node_did_not_replace_the_first() {
    // On a loaded machine a peer may be slow without being stalled.
    let cluster = start_with(4, &["--peer-wait", "60000"]).await;
    for key in 0..40 {
        let script = format!(
            "SET t{key} old -> +OK
            SET t{key} new -> +OK
            MESH.SIBLINGS t{key} -> new
            DEL t{key} -> :1
            EXISTS t{key} -> :0
            SADD s{key} a b -> :2
            SREM s{key} a -> :1
            SMEMBERS s{key} -> b
            INCR n{key} -> :1
            INCR n{key} -> :2"
        );
        for (turn, line) in script.lines().enumerate() {
            talk(&cluster, (key + turn) % 4, line).await;
        }
    }
}

#[tokio::test]
async fn a_restarted_node_got_no_answers_until_it_was_dialled() {
    let mut cluster = start(5).await;
    for run in 0..3 {
        cluster.kill(4).await.unwrap();
        cluster.restart(4).await.unwrap();
        let script = (0..30).map(|key| format!("INCR n{run}.{key} -> :1\n"));
        talk(&cluster, 4, &String::from_iter(script)).await;
    }
}

#[tokio::test]
async fn a_scan_returns_each_key_of_the_whole_mesh_once() {
    // A node that was left out as slow could still list the deleted key.
    let mut cluster = start_with(5, &["--peer-wait", "60000"]).await;
    let pairs = String::from_iter((0..300).map(|key| format!("k{key} v ")));
    let script =
        format!("MSET {pairs} gone v -> +OK\nDEL gone -> :1\nSADD set a -> :1\nINCR n -> :1");
    talk(&cluster, 0, &script).await;
    let all = (0..300)
        .map(|key| format!("k{key}"))
        .chain(["set".into(), "n".into()]);
    let all = Vec::from_iter(BTreeSet::from_iter(all));
    let (keys, steps) = scan(&cluster, 1, "COUNT 20").await;
    assert_eq!(keys, all);
    assert!(steps > 8, "{steps}");
    assert_eq!(
        scan(&cluster, 2, "match k29[1-2]").await.0,
        ["k291", "k292"]
    );
    assert_eq!(
        scan(&cluster, 3, "TYPE set COUNT 99999999999").await.0,
        ["set"]
    );
    let refusals = "
        SCAN -> -ERR wrong number
        SCAN x -> -ERR invalid cursor
        SCAN 0 COUNT 0 -> -ERR syntax error
        SCAN 0 MATCH -> -ERR syntax error";
    talk(&cluster, 0, refusals).await;
    let last = scan_step(&cluster, 0, &["SCAN", "18446744073709551615"]).await;
    assert_eq!(last.trim(), "0");
    for index in 0..5 {
        cluster
            .wait(index, &["INFO"], |it| it.contains("mesh_caught_up:1"))
            .await
            .unwrap();
    }
    let info = cluster.ask(0, &["INFO"]).await.unwrap();
    assert!(info.contains(&format!("mesh_release:{}", server_kit::RELEASE)));
    for (index, count) in [(4, 1), (3, 2), (2, 3)] {
        if count == 3 {
            assert_eq!(scan(&cluster, 0, "").await.0, all);
        }
        cluster.kill(index).await.unwrap();
        let is_gone = |nodes: &str| nodes.matches("unreachable").count() == count;
        cluster.wait(0, &["MESH.NODES"], is_gone).await.unwrap();
    }
    talk(&cluster, 0, "SCAN 0 -> -TRYAGAIN all owners").await;
}

/// Sends the lines of a script on one connection. Each is a request, an arrow, and the beginning of
/// its reply.
async fn converse(cluster: &Cluster, script: &str) {
    let mut connection = Connection::open(cluster.address(0)).await.unwrap();
    for line in script.trim().lines() {
        let (request, expected) = line.split_once("->").unwrap();
        let words = Vec::from_iter(request.split_whitespace());
        let answer = connection.ask(&words).await.unwrap();
        assert!(answer.starts_with(expected.trim()), "{request}: {answer}");
    }
}

#[tokio::test]
async fn after_a_refused_select_no_command_reaches_database_0() {
    let script = "
        SET key zero -> +OK
        SELECT 1 -> -ERR DB index
        SET key one -> -ERR this connection's SELECT was refused
        GET key -> -ERR this connection's
        DBSIZE -> -ERR this connection's
        PING -> +PONG
        SELECT 0 -> +OK
        GET key -> zero
        SELECT one -> -ERR
        DEL key -> -ERR this connection's";
    converse(&start(1).await, script).await;
}

#[tokio::test]
async fn no_command_of_a_refused_transaction_is_executed() {
    let script = "
        MULTI -> -ERR mesh has no transactions
        INCR count -> -ERR mesh has no transactions
        EXEC -> -EXECABORT
        multi -> -ERR mesh has no transactions
        INCR count -> -ERR mesh has no transactions
        DISCARD -> +OK
        INCR count -> :1";
    converse(&start(1).await, script).await;
}

#[tokio::test]
async fn the_body_of_an_http_request_was_carried_out() {
    let cluster = start(1).await;
    for head in [
        "POST / HTTP/1.1\r\n",
        "PUT / HTTP/1.1\r\nHost: localhost\r\n",
    ] {
        exchange(&cluster, format!("{head}\r\nSET web yes\r\n").as_bytes()).await;
    }
    talk(
        &cluster,
        0,
        "EXISTS web -> :0\nHELLO 2 AUTH user wrong -> -WRONGPASS\nAUTH x -> -ERR AUTH",
    )
    .await;
}

#[tokio::test]
async fn a_request_whose_client_had_given_up_was_carried_out_later() {
    let cluster = start_with(2, &["--peer-wait", "60000"]).await;
    cluster.cut(&[1]);
    let mut stream = TcpStream::connect(cluster.address(0)).await.unwrap();
    stream.write_all(b"SET key late\r\n").await.unwrap();
    stream.shutdown().await.unwrap();
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply).await.unwrap();
    assert_eq!(reply, b"");
    talk(&cluster, 0, "EXISTS key -> :0").await;
}

/// Two clients increment a counter while a barrier waits for a silent node. Returns whether the
/// later request has gone first. `others` is repeated while they wait.
async fn is_newest_first(others: impl AsyncFn(&Cluster)) -> bool {
    let cluster = start_with(2, &["--peer-wait", "1500"]).await;
    cluster.cut(&[1]);
    let increment = async || {
        let mut stream = TcpStream::connect(cluster.address(0)).await.unwrap();
        // After this answer, the node has also read the earlier client's request.
        stream.write_all(b"PING\r\n").await.unwrap();
        stream.read_exact(&mut [0; 7]).await.unwrap();
        stream.write_all(b"INCR n\r\n").await.unwrap();
        stream
    };
    let (_older, mut newer) = (increment().await, increment().await);
    let mut answer = [0; 4];
    tokio::select! {
        read = newer.read_exact(&mut answer) => read.unwrap(),
        never = async { loop { others(&cluster).await } } => never,
    };
    answer == *b":1\r\n"
}

#[tokio::test]
async fn the_newest_request_goes_first_only_while_clients_give_up() {
    assert!(!is_newest_first(async |_| std::future::pending().await).await);
    let give_up = async |cluster: &Cluster| {
        let mut stream = TcpStream::connect(cluster.address(0)).await.unwrap();
        stream.write_all(b"GET n\r\n").await.unwrap();
        stream.shutdown().await.unwrap();
        stream.read_to_end(&mut Vec::new()).await.unwrap();
    };
    // On a loaded machine, the barrier may end before a client has given up.
    for _ in 0..10 {
        if is_newest_first(give_up).await {
            return;
        }
    }
    panic!("the oldest request always goes first");
}

#[tokio::test]
async fn only_clients_with_the_password_are_served_and_idle_ones_make_room() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("password");
    fs::write(&file, "\u{feff}secret\r\n").unwrap();
    let mut cluster = start_with(
        0,
        &[
            "--max-clients",
            "4",
            "--password-file",
            file.to_str().unwrap(),
        ],
    )
    .await;
    cluster.init().unwrap();
    cluster.add().await.unwrap();
    let mut trusted = Connection::open(cluster.address(0)).await.unwrap();
    assert_eq!(
        trusted
            .call(&[b"AUTH", b"secret"], |it| it.to_string())
            .await
            .unwrap(),
        "+OK"
    );
    let mut idle = Vec::new();
    for _ in 0..20 {
        idle.push(TcpStream::connect(cluster.address(0)).await.unwrap());
    }
    assert!(!matches!(idle[0].read(&mut [0]).await, Ok(1..)));
    let requests = "SET a 1\r\nHELLO 3\r\nAUTH secre\r\nHELLO 2 AUTH default wrong\r\nAUTH user secret\r\n\
                    MESH.DUMP 0\r\nHELLO 2 AUTH default secret SETNAME x\r\nEXISTS a\r\nQUIT\r\n";
    let replies = exchange(&cluster, requests.as_bytes()).await;
    let codes = replies
        .lines()
        .filter(|it| it.starts_with('-'))
        .map(|it| it.split(' ').next().unwrap());
    let expected = [
        "-NOAUTH",
        "-NOAUTH",
        "-WRONGPASS",
        "-WRONGPASS",
        "-WRONGPASS",
        "-NOAUTH",
    ];
    assert_eq!(Vec::from_iter(codes), expected);
    assert!(replies.ends_with(":0\r\n+OK\r\n"), "{replies}");
    assert!(
        exchange(&cluster, b"*2\r\n$4\r\nAUTH\r\n$100000\r\n")
            .await
            .starts_with("-ERR")
    );
    let large = vec![b'v'; 100_000];
    assert_eq!(
        trusted
            .call(&[b"SET", b"a", &large], |it| it.to_string())
            .await
            .unwrap(),
        "+OK"
    );
}

/// Makes an authority, and certificates for nodes 1 and 2, in the directory `name`.
fn certify(root: &Path, name: &str) {
    let authority = Authority::new(root, name);
    authority.sign("node-1.mesh");
    authority.sign("node-2.mesh");
}

#[tokio::test]
async fn with_certificates_only_nodes_of_the_authority_join_and_clients_speak_tls() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    ["ours", "theirs"]
        .into_iter()
        .for_each(|name| certify(root, name));
    fs::write(root.join("password"), "secret").unwrap();
    let tls = |name: &str, id: u8| {
        let stem = format!("{name}/node-{id}.mesh");
        format!(
            "--tls-cert {stem}.pem --tls-key {stem}.key --tls-ca {name}/ca.pem --password-file password"
        )
    };
    let mut cluster = start(1).await;
    talk(&cluster, 0, "SET key value -> +OK").await;
    comes_true(&cluster, 0, "DBSIZE -> :1").await;
    cluster.kill(0).await.unwrap();
    fs::rename(cluster.directory(0), root.join("1")).unwrap();
    let one = Process::serve(root, &format!("--dir 1 --id 1 {}", tls("ours", 1)))
        .await
        .unwrap();
    let join = |directory, options: &str| {
        format!("--dir {directory} --id 2 --join {} {options}", one.peers)
    };
    for (directory, options) in [
        ("plain", ""),
        ("theirs", &tls("theirs", 2)),
        ("other", &tls("ours", 1)),
    ] {
        let refused = Process::serve(root, &join(directory, options))
            .await
            .unwrap_err();
        assert!(
            refused.contains("TLS") || refused.contains("certificate"),
            "{refused}"
        );
    }
    let two = Process::serve(root, &join("2", &tls("ours", 2)))
        .await
        .unwrap();
    let backup = |options: &str| {
        run(
            root,
            &format!("backup --member {} --to backup {options}", two.clients),
        )
    };
    assert!(backup("").unwrap_err().contains("needs TLS"));
    assert!(
        backup("--tls-ca ours/ca.pem")
            .unwrap_err()
            .contains("NOAUTH")
    );
    assert_eq!(
        backup("--tls-ca ours/ca.pem --password-file password").unwrap(),
        "backup has 1 keys\n"
    );

    // A new authority signs new certificates in the same files.
    certify(root, "ours");
    two.node.signal(Signal::HUP).unwrap();
    let mut tries = 0..600;
    let info = loop {
        match info(two.clients, &root.join("ours/ca.pem")).await {
            Ok(info) => break info,
            Err(error) => assert!(tries.next().is_some(), "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    // The certificates last until the year 4096.
    let expiry = "mesh_certificate_expiry_timestamp_seconds:67090118400\r\n";
    assert!(info.contains(expiry), "{info}");
    two.terminate();
}

/// What `INFO` answers to a client that trusts this authority.
async fn info(address: SocketAddr, authority: &Path) -> std::io::Result<String> {
    let config = node_io::tls::client(node_io::tls::authority(authority)?)?;
    let connector = TlsConnector::from(config);
    let stream = TcpStream::connect(address).await?;
    let mut stream = connector.connect(address.ip().into(), stream).await?;
    stream.write_all(b"AUTH secret\r\nINFO\r\nQUIT\r\n").await?;
    let mut replies = Vec::new();
    // It closes without a TLS alert.
    let _ = stream.read_to_end(&mut replies).await;
    Ok(String::from_utf8(replies).unwrap())
}

#[tokio::test]
async fn a_client_that_sends_too_much_can_finish_and_is_told_the_limit() {
    let cluster = start(1).await;
    // The sockets' buffers cannot hold the rest, so the client is still sending when it is refused.
    let rest = "x".repeat(8 << 20);
    for (start, limit) in [
        ("*16385\r\n", "at most 16384 arguments"),
        ("*3\r\n$1048577\r\n", "at most 1048576 bytes in an argument"),
    ] {
        let reply = exchange(&cluster, format!("{start}{rest}").as_bytes()).await;
        assert!(reply.contains(limit), "{reply}");
    }
}

#[tokio::test]
async fn after_clients_have_given_up_the_patient_ones_are_all_answered() {
    let cluster = start_with(2, &["--peer-wait", "60000"]).await;
    cluster.cut(&[1]);
    // The barrier waits for the silent node, so these make the node limit its batches.
    for _ in 0..3 {
        let mut stream = TcpStream::connect(cluster.address(0)).await.unwrap();
        stream.write_all(b"GET n\r\n").await.unwrap();
        stream.shutdown().await.unwrap();
        stream.read_to_end(&mut Vec::new()).await.unwrap();
    }
    let mut clients = Vec::new();
    for _ in 0..20 {
        let mut client = Connection::open(cluster.address(0)).await.unwrap();
        client.push([&b"INCR"[..], b"n"].into_iter());
        client.send().await.unwrap();
        clients.push(client);
    }
    for client in &mut clients {
        let answer = client.receive(|it| it.to_string()).await.unwrap();
        assert!(answer.starts_with(':'), "{answer}");
    }
    talk(&cluster, 0, "GET n -> 20").await;
}
