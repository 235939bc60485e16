//! Certificates that are replaced while their nodes run, and secrets in the log.

use std::time::{SystemTime, UNIX_EPOCH};

use harness::secrets::assert_hidden;

use super::*;
use crate::support::{Signal, signal};

fn expiry_metric(address: SocketAddr, authority: &Authority) -> Option<u64> {
    let connector = client(&authority.certificate()).unwrap();
    let tls = Some(connector.config().clone());
    let text = harness::http::get(address, tls, "/metrics").ok()?.body;
    let mut lines = text.lines();
    let value = lines.find_map(|it| it.strip_prefix("kv_certificate_expiry_timestamp_seconds "));
    Some(value.expect("the gauge").parse().unwrap())
}

#[slow]
#[test]
fn a_bad_renewal_keeps_the_old_certificate_and_no_secret_reaches_the_log() {
    let root = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| Authority::new(root.path(), name));
    let soon = SystemTime::now() + Duration::from_hours(5 * 24 + 12);
    let used = old.issue("node-1.kv", &["node-1.kv", "127.0.0.1"], soon);
    let renewed = new.sign("node-1.kv");
    let (mut node, [metrics]) = (node(root.path(), 1, &used), free_addresses());
    prepare("init", &node, &[]);
    node.skip_wait();
    let mut verbose = Command::new(&node.program);
    verbose.env("RUST_LOG", "trace");
    node.start_as(verbose, &["--metrics", &metrics.to_string()]);
    wait_for_line(&node, "node-1.kv.pem expires in 5 days; replace the file");
    let seconds = soon.duration_since(UNIX_EPOCH).unwrap().as_secs();
    assert_eq!(
        wait_for("metrics", || expiry_metric(metrics, &old)),
        seconds
    );
    signal(&node, Signal::HUP);
    wait_for_line(&node, "read the certificates again");

    let trusted = fs::read_to_string(&used.authority).unwrap();
    let trusted = trusted + &fs::read_to_string(&renewed.authority).unwrap();
    fs::write(&used.authority, trusted).unwrap();
    let keys = [&used.key, &renewed.key].map(|path| fs::read_to_string(path).unwrap());
    fs::copy(&renewed.certificate, &used.certificate).unwrap();
    wait_for_line(&node, "is not the key of");
    fs::write(&used.key, keys[1].replace('\n', " ")).unwrap();
    wait_for_line(&node, "its line breaks are missing");
    assert_eq!(expiry_metric(metrics, &old), Some(seconds));
    assert!(call(node.client, &new, &["PING"]).is_err());

    fs::write(&used.key, &keys[1]).unwrap();
    let later = wait_for("the new certificate", || expiry_metric(metrics, &new));
    assert!(later > seconds);
    assert_eq!(call(node.client, &new, &["PING"]).unwrap(), "+PONG");
    node.end();
    let log = node.log();
    assert_hidden(&log, PASSWORD.as_bytes());
    for line in keys.iter().map(|key| key.lines().nth(2).unwrap()) {
        assert_hidden(&log, line.as_bytes());
    }
}

#[slow]
#[test]
fn a_new_authority_is_taken_up_by_peers_and_by_forwarding() {
    let root = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| Authority::new(root.path(), name));
    let names = ["node-1.kv", "node-2.kv"];
    let used = names.map(|name| old.sign(name));
    let [mut first, mut second] = [1, 2].map(|id| node(root.path(), id, &used[id as usize - 1]));
    found(&mut first);
    prepare("join", &second, &["--member", &first.client.to_string()]);
    second.options.push("--forward".into());
    second.start();
    wait_for_line(&second, "node 1 leads");

    fs::copy(new.certificate(), old.certificate()).unwrap();
    for (used, renewed) in used.iter().zip(names.map(|name| new.sign(name))) {
        fs::copy(renewed.certificate, &used.certificate).unwrap();
        fs::copy(renewed.key, &used.key).unwrap();
    }
    for _ in 0..2 {
        wait_for("a forwarded write", || {
            let said = call(second.client, &new, &["SET", "a", "1"]).ok()?;
            (said == "+OK").then_some(())
        });
        // The second time, the peer connections are new too.
        first.kill();
        first.start();
    }
}

/// Node 1 changes to an authority that node 2, which runs `program`, lacks at first.
pub(super) fn change_the_authority_too_early(program: &Path) {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let [old, new] = &["old", "new"].map(|name| Authority::new(root, name));
    let mut first = node(root, 1, &old.install(root, "node-1.kv", &[old, new]));
    let mut second = node(root, 2, &old.install(root, "node-2.kv", &[old]));
    second.program = program.into();
    found(&mut first);
    join(&mut second, &first);
    let ask = |words: &[&str]| {
        let mut command = Command::new(&first.program);
        command
            .args(words)
            .args(["--member", &first.client.to_string()]);
        command.arg("--tls-ca").arg(root.join("node-1.kv.ca"));
        command.arg("--password-file").arg(root.join("secret"));
        command.output().unwrap()
    };
    let may_stop = || ask(&["ok-to-stop", "--allow-outage"]);
    wait_for("both votes", || {
        let status = call(first.client, old, &["RAFT.STATUS"]).ok()?;
        (status.matches(" Voter ").count() == 2 && may_stop().status.success()).then_some(())
    });

    old.install(root, "node-1.kv", &[old, new]);
    wait_for_line(&first, "node 2 accept each other's certificates");
    assert!(!second.log().contains("refused 127."), "{}", second.log());

    new.install(root, "node-1.kv", &[old, new]);
    let alarm = "node 2 do not accept each other's certificates";
    wait_for_line(&first, alarm);
    let refused = may_stop();
    assert!(!refused.status.success());
    assert_says(String::from_utf8_lossy(&refused.stderr), alarm);
    assert_says(String::from_utf8_lossy(&ask(&["status"]).stdout), alarm);

    old.install(root, "node-2.kv", &[old, new]);
    wait_for("the permission", || {
        may_stop().status.success().then_some(())
    });
}

#[slow]
#[test]
fn no_node_may_stop_while_a_peer_refuses_new_certificates() {
    change_the_authority_too_early(&crate::upgrade::Program::Today.path());
}
