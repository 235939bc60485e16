//! HTTP requests, other clusters, and connections that send nothing or too much.

use super::*;

#[test]
fn the_body_of_an_http_request_is_not_executed() {
    run(async |mut cluster| {
        start(&mut cluster, &[1]).await;
        for method in ["POST", "PUT"] {
            let mut stream = TcpStream::connect(cluster.addresses(None)[0]).unwrap();
            let request = format!("{method} / HTTP/1.1\r\nHost: a\r\n\r\nSET a 1\r\nQUIT\r\n");
            stream.write_all(request.as_bytes()).unwrap();
            let mut answer = String::new();
            // A reset closes the connection too.
            let _ = stream.read_to_string(&mut answer);
            assert!(!answer.contains("+OK"), "{answer}");
        }
        assert_eq!(cluster.ask(1, &["GET", "a"]).await.unwrap(), "Null");
    });
}

/// The first line of the reply to an inline command; empty if the connection is closed instead.
fn call(stream: &TcpStream, command: &str) -> String {
    write!(&*stream, "{command}\r\n").unwrap();
    let mut line = String::new();
    let _ = BufReader::new(stream).read_line(&mut line);
    line.trim_end().to_owned()
}

fn ask(address: SocketAddr, command: &str) -> String {
    call(&TcpStream::connect(address).unwrap(), command)
}

/// Waits until a node logs a line with this text.
fn await_log(node: &Process, text: &str) {
    node.await_log(&[text], Duration::MAX).unwrap();
}

#[test]
fn a_node_without_a_cluster_name_has_no_peers() {
    let mut alone = serve("1", "127.0.0.1:0", &[]);
    let address = address_of(&alone);
    let (seed, known) = (address.to_string(), format!("1={address}"));
    for flags in [["--join", &seed], ["--node", &known]] {
        let mut node = serve("2", "127.0.0.1:0", &flags);
        await_log(&node, "--cluster <NAME>");
        assert_eq!(node.wait().unwrap().code(), Some(2));
    }
    let refusal = ask(address, &format!("CACHE.JOIN {seed}"));
    assert!(refusal.contains("without --cluster"), "{refusal}");

    // A cluster without a name, as release 8 allows, had a member at this address.
    let theirs = format!("\"0 0\\n1 1 in {address} 4\\n\"");
    let refusal = ask(address, &format!("CACHE.MEET \"\" {theirs}"));
    assert!(refusal.starts_with("-WRONGCLUSTER"), "{refusal}");
    assert_eq!(ask(address, &format!("CACHE.BEAT 2 1 {theirs}")), "");
    await_log(&alone, "another cluster");
    assert!(alone.wait().unwrap().success());
}

#[test]
fn the_second_of_two_nodes_is_no_other_cluster_when_it_comes_back_at_another_address() {
    let mut first = serve("1", "127.0.0.1:0", &["--cluster", "a"]);
    let seed = address_of(&first).to_string();
    for _ in 0..3 {
        let mut second = serve("2", "127.0.0.1:0", &["--cluster", "a", "--join", &seed]);
        let address = address_of(&second).to_string();
        let knows = || {
            let mut stream = TcpStream::connect(&seed).unwrap();
            stream.write_all(b"CACHE.NODES\r\nQUIT\r\n").unwrap();
            std::io::read_to_string(stream).unwrap().contains(&address)
        };
        while !knows() {
            std::thread::sleep(Duration::from_millis(20));
        }
        assert!(second.wait().unwrap().success());
    }
    first.wait().unwrap();
    assert_eq!(first.log.recv().ok(), None);
}

#[test]
fn nodes_with_different_cluster_names_refuse_each_other() {
    let production = serve("1", "127.0.0.1:0", &["--cluster", "production"]);
    let address = address_of(&production);
    let (seed, known) = (address.to_string(), format!("1={address}"));
    let said = serve(
        "2",
        "127.0.0.1:0",
        &["--cluster", "staging", "--join", &seed],
    )
    .expect_failure();
    assert!(
        said.contains("another cluster: its --cluster differs"),
        "{said}"
    );
    let staging = serve(
        "2",
        "127.0.0.1:0",
        &["--cluster", "staging", "--node", &known],
    );
    assert_eq!(ask(address_of(&staging), "SET key staging"), "+OK");
    await_log(&staging, "another cluster");
    assert_eq!(ask(address, "CACHE.DO SET key staging"), "");
    assert_eq!(ask(address, "EXISTS key"), ":0");
    let joined = serve(
        "2",
        "127.0.0.1:0",
        &["--cluster", "production", "--join", &seed],
    );
    assert_eq!(ask(address_of(&joined), "SET key production"), "+OK");
    assert_eq!(ask(address, "EXISTS key"), ":1");
    for mut node in [production, staging, joined] {
        assert!(node.wait().unwrap().success());
    }
}

#[test]
fn a_node_with_another_number_of_replicas_does_not_join() {
    let mut first = serve("1", "127.0.0.1:0", &["--cluster", "a", "--replicas", "3"]);
    let seed = address_of(&first).to_string();
    let said = serve("2", "127.0.0.1:0", &["--cluster", "a", "--join", &seed]).expect_failure();
    assert!(said.contains("its --replicas differs"), "{said}");
    assert!(first.wait().unwrap().success());
}

#[test]
fn a_node_before_release_9_is_refused_with_the_advice_of_a_full_stop() {
    let old = TcpListener::bind("127.0.0.1:0").unwrap();
    let seed = old.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut stream in old.incoming().flatten() {
            // The node dials again whenever it is too slow for its own timeouts.
            let _ = stream.write_all(b"+OK\r\n");
            let _ = std::io::copy(&mut stream, &mut std::io::sink());
        }
    });
    let said = serve("2", "127.0.0.1:0", &["--cluster", "a", "--join", &seed]).expect_failure();
    let advice = "runs a release before 9; upgrade the cluster with a full stop";
    assert!(said.contains(advice), "{said}");
}

#[test]
fn the_handshake_keeps_its_bytes() {
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let known = format!("1={}", other.local_addr().unwrap());
    let mut node = serve("2", "127.0.0.1:0", &["--cluster", "a", "--node", &known]);
    let handshake = "*3\r\n$10\r\nCACHE.MEET\r\n$1\r\na\r\n$4\r\n0 0\n\r\n";
    // The node dials again whenever it is too slow for its own timeouts.
    let sent = other.incoming().find_map(|stream| {
        let mut bytes = vec![0; handshake.len()];
        stream.unwrap().read_exact(&mut bytes).ok().map(|()| bytes)
    });
    assert_eq!(sent.unwrap(), handshake.as_bytes());
    assert!(node.wait().unwrap().success());
}

#[test]
fn idle_connections_leave_descriptors_for_clients() {
    let mut command = Command::new("sh");
    command.args([
        "-c",
        "ulimit -n 64 && exec \"$0\" \"$@\"",
        env!("CARGO_BIN_EXE_cache"),
    ]);
    command.args(["serve", "--exit-with-stdin", "--memory", "4MiB"]);
    command.args(["--id", "1", "--listen", "127.0.0.1:0"]);
    let mut node = Process::spawn_piped(&mut command).unwrap();
    let address = address_of(&node);
    let client = TcpStream::connect(address).unwrap();
    assert_eq!(call(&client, "PING"), "+PONG");
    let idle = Vec::from_iter((0..120).map(|_| TcpStream::connect(address).unwrap()));
    assert_eq!(ask(address, "PING"), "+PONG");
    assert_eq!(call(&client, "PING"), "+PONG");
    assert_eq!((&idle[0]).read(&mut [0]).unwrap(), 0);
    assert!(node.wait().unwrap().success());
}

#[test]
fn requests_that_never_end_share_a_budget_of_memory() {
    let mut node = serve("1", "127.0.0.1:0", &[]);
    let address = address_of(&node);
    let client = TcpStream::connect(address).unwrap();
    assert_eq!(call(&client, "PING"), "+PONG");
    let value = "x".repeat(1_000_000);
    let request = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1000000\r\n{value}");
    let strangers = (0..100).map(|_| {
        let mut stream = TcpStream::connect(address).unwrap();
        // It fails if the node has closed the connection already.
        let _ = stream.write_all(request.as_bytes());
        stream.set_nonblocking(true).unwrap();
        stream
    });
    let strangers = Vec::from_iter(strangers);
    let is_open = |stream: &&TcpStream| {
        let peeked = stream.peek(&mut [0]);
        peeked.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    };
    while strangers.iter().filter(is_open).count() > 70 {
        assert_eq!(call(&client, "PING"), "+PONG");
    }
    assert_eq!(call(&client, &request), "+OK");
    assert!(node.wait().unwrap().success());
}

#[test]
fn a_client_that_sends_too_much_can_finish_and_is_told_the_limit() {
    let mut node = serve("1", "127.0.0.1:0", &[]);
    let address = address_of(&node);
    // The sockets' buffers cannot hold the rest, so the client is still sending when it is refused.
    let rest = "x".repeat(8 << 20);
    let long_words = format!("$1048576\r\n{}\r\n", "x".repeat(1 << 20)).repeat(4);
    for (start, limit) in [
        ("*16385\r\n", "at most 16384 arguments"),
        ("*3\r\n$1048577\r\n", "at most 1048576 bytes in an argument"),
        (&format!("*4\r\n{long_words}"), "at most 4194304 bytes"),
        ("GET ", "at most 65536 bytes"),
    ] {
        let reply = ask(address, &format!("{start}{rest}"));
        assert!(reply.contains(limit), "{reply}");
    }
    let reply = ask(address, &format!("GET {}", "k".repeat(4097)));
    assert!(reply.contains("at most 4096 bytes"), "{reply}");
    assert!(node.wait().unwrap().success());
}

#[test]
fn open_batches_share_a_budget_of_memory() {
    let mut node = serve("1", "127.0.0.1:0", &[]);
    let address = address_of(&node);
    let set = format!(
        "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1000000\r\n{}",
        "x".repeat(1_000_000)
    );
    // Queues 15 MB, and returns the first reply that is an error.
    let fill = |client: &TcpStream| {
        assert_eq!(call(client, "MULTI"), "+OK");
        (0..15)
            .map(|_| call(client, &set))
            .find(|reply| reply != "+QUEUED")
    };
    let clients = [(); 5].map(|()| TcpStream::connect(address).unwrap());
    let [idle @ .., last] = &clients;
    for client in idle {
        assert_eq!(fill(client), None);
    }
    let refusal = fill(last).expect("the fifth batch exceeds the budget");
    assert!(refusal.contains("all clients share 64 MiB"), "{refusal}");
    assert_eq!(call(last, "SET k small"), "+QUEUED");
    assert!(call(last, "EXEC").starts_with("-EXECABORT"));
    assert_eq!(call(last, "EXISTS k"), ":0");

    assert_eq!(call(&idle[3], "DISCARD"), "+OK");
    assert_eq!(fill(last), None);
    assert!(node.wait().unwrap().success());
}
