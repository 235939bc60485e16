//! Forwarding and timeouts on encrypted ports.

use super::*;

#[slow]
#[test]
fn a_follower_forwards_with_tls_and_its_password() {
    let root = tempfile::tempdir().unwrap();
    let ours = Authority::new(root.path(), "ours");
    let [mut first, mut second] =
        [1, 2].map(|id| node(root.path(), id, &ours.sign(&format!("node-{id}.kv"))));
    found(&mut first);
    let value = "v".repeat(300_000);
    let set = |node: &Node, key| {
        wait_for("a write", || {
            (call(node.client, &ours, &["SET", key, &value]).ok()? == "+OK").then_some(())
        })
    };
    set(&first, "a");
    prepare("join", &second, &["--member", &first.client.to_string()]);
    second.options.push("--forward".into());
    second.start();
    set(&second, "b");
    read_slowly(second.client, &ours, 10, 10 * 300_011 + 10);
    let stranger = Access {
        tls: Some(client(&ours.certificate()).unwrap()),
        ..Access::default()
    };
    let address = second.client.into();
    let told = wait_for("an answer", || {
        block_on(stranger.ask(&address, &[b"GET", b"a"], |it| it.to_string())).ok()
    });
    assert!(told.starts_with("-NOAUTH "), "{told}");
    // A handshake that never comes is given up.
    assert_eq!(second.connect().answer(), "");
}
