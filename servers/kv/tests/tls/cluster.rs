//! `kv cluster` with TLS and a password.

use std::process::Command;

use super::{Authority, call, found, node};
use crate::support::{PROGRAM, wait_for};

#[slow]
#[test]
fn cluster_commands_use_the_password_and_the_authority() {
    let root = tempfile::tempdir().unwrap();
    let ours = Authority::new(root.path(), "ours");
    let [a, b] = [1, 2].map(|id| {
        let mut node = node(root.path(), id, &ours.sign(&format!("node-{id}.kv")));
        found(&mut node);
        wait_for("a leader", || {
            call(node.client, &ours, &["DEL", "x"])
                .ok()
                .filter(|it| it == ":0")
        });
        node
    });
    assert_eq!(call(a.client, &ours, &["SET", "foo", "1"]).unwrap(), "+OK");
    let cluster = |line: &str| {
        let line = format!("cluster {line} --member {} --tls-ca ours/ca.pem", a.client);
        Command::new(PROGRAM)
            .args(line.split(' '))
            .current_dir(&root)
            .output()
            .unwrap()
    };
    assert!(String::from_utf8_lossy(&cluster("create").stderr).contains("give --password-file"));
    let add = format!("add --group {}", b.client);
    for line in [
        "create",
        &add,
        "move --slots 12182 --to 2",
        "backup --to saved",
        "status",
    ] {
        let output = cluster(&format!("{line} --password-file secret"));
        assert!(output.status.success(), "{line}: {output:?}");
    }
    assert_eq!(call(b.client, &ours, &["GET", "foo"]).unwrap(), "1");
}
