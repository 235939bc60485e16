//! The port for monitoring, as Prometheus and an orchestrator use it.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use harness::monitoring::{Server, missing};
use loopback::proxy::{Link, Proxy};

use crate::disasters::wait_for_latest_version;
use crate::support::{
    Node, assert_says, expect, form_group, free_addresses, leader, refusal, remove, run,
    set_at_leader, wait_for, wait_until, with_one_leader,
};

/// Sends bytes and returns everything that comes back.
fn tell(address: SocketAddr, bytes: &[u8]) -> Option<String> {
    let mut stream = TcpStream::connect(address).ok()?;
    let _ = stream.write_all(bytes);
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    Some(String::from_utf8_lossy_owned(answer))
}

fn ask(address: SocketAddr, method: &str, path: &str) -> Option<String> {
    let request = format!("{method} {path} HTTP/1.1\r\nHost: kv\r\n\r\n");
    tell(address, request.as_bytes())
}

/// The status and the text of the answer to a `GET`.
fn fetch(address: SocketAddr, path: &str) -> Option<(u16, String)> {
    let response = harness::http::get(address, None, path).ok()?;
    Some((response.status, response.body))
}

pub(crate) fn sample(address: SocketAddr, name: &str) -> Option<f64> {
    let (_, text) = fetch(address, "/metrics")?;
    value(&text, name)
}

fn value(scrape: &str, name: &str) -> Option<f64> {
    let mut lines = scrape.lines();
    lines.find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

/// By the exit code of today's `kv ok-to-stop`.
pub(crate) fn is_ok_to_stop(member: &Node, id: u64) -> bool {
    let (member, id) = (member.client.to_string(), id.to_string());
    run(&["ok-to-stop", "--member", &member, &id])
        .status
        .success()
}

fn node(id: u64) -> (Node, SocketAddr) {
    let mut node = Node::temporary(id);
    let [metrics] = free_addresses();
    node.options = ["--metrics", &metrics.to_string(), "--max-memory", "1gb"]
        .map(str::to_owned)
        .into();
    (node, metrics)
}

#[slow]
#[test]
fn three_nodes_are_ready_once_they_have_caught_up_and_not_without_a_leader() {
    let (mut nodes, metrics): (Vec<Node>, Vec<SocketAddr>) = (1..=3).map(node).unzip();
    for index in 0..3 {
        match index {
            0 => nodes[index].init(),
            _ => nodes[index].join(&nodes[0]),
        }
        nodes[index].start();
        wait_for("readiness", || {
            let (status, text) = fetch(metrics[index], "/readyz")?;
            assert!(status == 200 || status == 503, "{status} {text}");
            assert_eq!(text.lines().count(), 1, "{text}");
            (status == 200).then_some(())
        });
    }
    wait_for_latest_version(&nodes);
    let (first, (before, scrape)) = with_one_leader(&nodes, |first| {
        let before = sample(metrics[first], "kv_commit_seconds_count").unwrap();
        let mut client = nodes[first].connect();
        for _ in 0..50 {
            expect(&client.call(&["SET", "key", "x"]), "+OK")?;
        }
        let scrape = wait_for("no lag", || {
            let (_, scrape) = fetch(metrics[first], "/metrics")?;
            let lags = |line: &str| line.starts_with("raft_peer_lag") && !line.ends_with(" 0");
            (!scrape.lines().any(lags)).then_some(scrape)
        });
        Some((before, scrape))
    });
    let seen = |name: &str| value(&scrape, name);
    assert_eq!(seen("raft_role{role=\"leader\"}"), Some(1.0));
    assert_eq!(seen("kv_commit_seconds_count"), Some(before + 50.0));
    assert!(seen("kv_commands_total").unwrap() >= 50.0);
    assert!(seen("kv_sync_seconds_count").unwrap() > 0.0);
    assert!(seen("raft_window_used_bytes").unwrap() > 0.0);
    assert!(seen("kv_clients").unwrap() >= 1.0);
    for node in &nodes {
        let (id, is_first) = (node.id, node.id == nodes[first].id);
        let lag = format!("raft_peer_lag_entries{{peer=\"{id}\"}}");
        assert_eq!(seen(&lag), (!is_first).then_some(0.0));
        let contact = format!("raft_peer_contact_seconds{{peer=\"{id}\"}}");
        assert_eq!(seen(&contact).is_some(), !is_first);
    }

    // The dashboard and the alerts name nothing else, and a renamed metric or label is noticed.
    let with_tls = ["kv_certificate_expiry_timestamp_seconds"];
    assert_eq!(missing(Server::Kv, &scrape, &with_tls), [""; 0]);
    for name in ["kv_write_error", "peer=", "member=", "{le="] {
        let renamed = scrape.replace(name, "{other");
        assert_ne!(missing(Server::Kv, &renamed, &with_tls), [""; 0], "{name}");
    }

    // A restarted follower is ready again when it has what was written meanwhile.
    let other = (first + 1) % 3;
    wait_for("leave to stop", || {
        (fetch(metrics[first], "/ok-to-stop")?.0 == 200).then_some(())
    });
    nodes[other].kill();
    assert!(!is_ok_to_stop(&nodes[first], nodes[first].id));
    set_at_leader(&nodes, "meanwhile", "y");
    wait_until("leave to stop the dead node", || {
        is_ok_to_stop(&nodes[first], nodes[other].id)
    });
    nodes[other].start();
    wait_for("readiness again", || {
        let (status, _) = fetch(metrics[other], "/readyz")?;
        (status == 200).then_some(())
    });
    let mut reader = nodes[other].connect();
    assert_eq!(reader.call(&["READONLY"]), "+OK");
    assert_eq!(reader.call(&["GET", "meanwhile"]), "y");

    // A removed node is not ready, and then it ends.
    let third = (first + 2) % 3;
    remove(&nodes, nodes[third].id);
    wait_until("the end of a removed node's readiness", || {
        let answer = fetch(metrics[third], "/readyz");
        answer.is_none_or(|(status, _)| status == 503)
    });

    // A node without a majority is alive and not ready.
    nodes[(first + 1) % 3].kill();
    nodes[(first + 2) % 3].kill();
    let here = metrics[first];
    wait_for("the end of readiness", || {
        (fetch(here, "/readyz")? == (503, "no leader is known\n".into())).then_some(())
    });
    assert_eq!(fetch(here, "/livez").unwrap(), (200, "ok\n".into()));
    assert_eq!(sample(here, "raft_has_leader"), Some(0.0));
}

#[test]
fn requests_that_make_no_sense_are_answered_and_do_no_harm() {
    let (mut node, metrics) = node(1);
    node.init();
    node.start();
    wait_for("the port", || fetch(metrics, "/livez"));
    let starts = |answer: Option<String>, expected: &str| {
        let answer = answer.unwrap();
        assert!(answer.starts_with(expected), "{answer}");
        answer
    };
    starts(ask(metrics, "POST", "/metrics"), "HTTP/1.1 405 ");
    starts(ask(metrics, "GET", "/"), "HTTP/1.1 404 ");
    starts(ask(metrics, "GET", "/metrics/"), "HTTP/1.1 404 ");
    starts(tell(metrics, b"*1\r\n$4\r\nPING\r\n"), "HTTP/1.1 400 ");
    let long = format!("GET /{} HTTP/1.1\r\n\r\n", "x".repeat(20_000));
    let answer = tell(metrics, long.as_bytes()).unwrap();
    assert!(!answer.contains(" 200 "), "{answer}");
    let head = starts(ask(metrics, "HEAD", "/metrics"), "HTTP/1.1 200 ");
    assert!(head.ends_with("\r\n\r\n"), "{head}");
    let kind = "content-type: text/plain; version=0.0.4";
    assert_says(&head, kind);
    assert!(
        ask(metrics, "GET", "/livez?verbose")
            .unwrap()
            .ends_with("ok\n")
    );

    // Silent connections keep nobody else out for longer than they may last.
    let silent: Vec<TcpStream> = (0..70)
        .map(|_| TcpStream::connect(metrics).unwrap())
        .collect();
    wait_for("an answer", || fetch(metrics, "/livez"));
    drop(silent);
    assert_eq!(node.call(&["PING"]), "+PONG");
    node.end();
}

#[slow]
#[test]
fn silent_connections_make_room_for_a_scrape_and_time_out() {
    let (mut node, metrics) = node(1);
    node.init();
    node.start();
    wait_for("the port", || fetch(metrics, "/livez"));
    let mut silent = [(); 64].map(|()| crate::support::Client::connect(metrics).unwrap());
    assert_eq!(fetch(metrics, "/livez").unwrap().0, 200);
    assert_eq!([silent[0].answer(), silent[63].answer()], ["", ""]);
}

/// Waits until the answer of `/readyz` contains `part`.
fn await_readiness(metrics: SocketAddr, part: &str) {
    wait_for(part, || {
        fetch(metrics, "/readyz").filter(|(_, text)| text.contains(part))
    });
}

#[slow]
#[test]
fn a_node_is_not_sound_while_its_directory_is_gone() {
    let (mut node, metrics) = node(1);
    node.init();
    node.start();
    await_readiness(metrics, "ok\n");
    let (lock, moved) = (node.directory.join("lock"), node.directory.join("moved"));
    std::fs::rename(&lock, &moved).unwrap();
    await_readiness(metrics, "deleted or moved");
    wait_until("no health", || {
        sample(metrics, "raft_can_commit") == Some(0.0)
    });
    std::fs::rename(&moved, &lock).unwrap();
    await_readiness(metrics, "ok\n");
}

#[test]
fn a_backup_without_the_directory_is_refused_with_advice_that_works() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("backup").display().to_string();
    let node = Node::alone("raft");
    set_at_leader(std::slice::from_ref(&node), "key", "the only copy");
    std::fs::rename(&node.directory, root.path().join("gone")).unwrap();

    let member = node.client.to_string();
    let refused = refusal(&["backup", "--member", &member, "--to", &file]);
    assert_says(refused, "create it again");
    std::fs::create_dir(&node.directory).unwrap();
    node.back_up(&file);
    let saved = std::fs::read(&file).unwrap();
    assert_says(String::from_utf8_lossy(&saved), "the only copy");
}

#[slow]
#[test]
fn a_follower_is_not_ready_while_it_cannot_forward() {
    let (mut nodes, metrics): (Vec<Node>, Vec<SocketAddr>) = (1..=3).map(node).unzip();
    form_group("raft", &mut nodes);
    // Nothing listens at the announced addresses yet.
    let announced: [SocketAddr; 3] = free_addresses();
    for (node, address) in nodes.iter_mut().zip(announced) {
        node.kill();
        let options = ["--forward", "--announce", &address.to_string()];
        node.options.extend(options.map(str::to_owned));
        node.start();
    }
    wait_for("a follower that gives up", || {
        let follower = (leader(&nodes)? + 1) % 3;
        let mut client = nodes[follower].connect();
        client.send(b"SET key value\r\n");
        client.is_answered_within(Duration::from_secs(1));
        fetch(metrics[follower], "/readyz").filter(|(_, text)| text.contains("cannot forward"))
    });

    let proxy = |(node, at): (&Node, _)| Proxy::start(at, node.client, &Link::default()).unwrap();
    let _proxies: Vec<_> = nodes.iter().zip(announced).map(proxy).collect();
    for metrics in metrics {
        await_readiness(metrics, "ok\n");
    }
}
