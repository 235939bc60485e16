//! The socket's file, its protocol, and ends that misbehave or are of another release.

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{Output, Stdio};

use raft_driver::server::socket::NAME;
use serde_json::{Value, json};
use tempfile::tempdir;

use crate::support::*;

fn send(stream: &mut UnixStream, message: &Value) {
    let bytes = rmp_serde::to_vec(message).unwrap();
    let len = u32::try_from(bytes.len()).unwrap().to_le_bytes();
    stream.write_all(&[&len, &bytes[..]].concat()).unwrap();
}

fn receive(stream: &mut UnixStream) -> Value {
    let mut len = [0; 4];
    stream.read_exact(&mut len).unwrap();
    let mut bytes = vec![0; u32::from_le_bytes(len) as usize];
    stream.read_exact(&mut bytes).unwrap();
    rmp_serde::from_slice(&bytes).unwrap()
}

/// A connection whose greeting has been read.
fn connect(directory: &Path) -> UnixStream {
    let mut stream = UnixStream::connect(directory.join(NAME)).unwrap();
    assert_eq!(receive(&mut stream)["protocol"], 1);
    stream
}

/// Runs the program against a node that has this protocol, and sends these replies.
fn against_mock(arguments: &str, protocol: u16, replies: &[Value]) -> Output {
    let greeting = json!({"protocol": protocol, "release": 99});
    with_mock(arguments, &greeting, |stream| {
        if !replies.is_empty() {
            receive(stream);
        }
        replies.iter().for_each(|reply| send(stream, reply));
    })
}

/// Runs the program against a node that sends this greeting, and then does what `act` does.
fn with_mock(arguments: &str, greeting: &Value, act: impl FnOnce(&mut UnixStream)) -> Output {
    let root = tempdir().unwrap();
    let listener = UnixListener::bind(root.path().join(NAME)).unwrap();
    let mut command = command(root.path(), arguments);
    let program = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let (mut stream, _) = listener.accept().unwrap();
    send(&mut stream, greeting);
    act(&mut stream);
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    program.unwrap().wait_with_output().unwrap()
}

fn send_file(stream: &mut UnixStream, name: Option<&str>, bytes: &[u8]) {
    send(
        stream,
        &json!({"File": {"name": name, "bytes": bytes.len()}}),
    );
    stream.write_all(bytes).unwrap();
}

#[test]
fn the_socket_is_private_and_lasts_as_long_as_its_node_also_under_a_long_path() {
    let root = tempdir().unwrap();
    for directory in [
        root.path().join("short"),
        root.path().join("long".repeat(50)),
    ] {
        let node = waiting_node(&directory);
        let socket = fs::metadata(directory.join(NAME)).unwrap();
        assert!(socket.file_type().is_socket());
        assert_eq!(socket.permissions().mode() & 0o777, 0o600);
        assert_eq!(json(&directory, "status --json")["id"], 1);

        // A second process fails at the lock, and leaves the socket alone.
        let second = builder(1, &directory).listen("127.0.0.1:0");
        assert!(second.start(Counter::default()).is_err());
        succeeds(&directory, "status");

        node.shutdown().wait().unwrap();
        assert!(!directory.join(NAME).exists());
    }
    fails(&root.path().join("other"), "ready", 3, "no such directory");
}

#[test]
fn a_node_runs_without_a_socket_that_is_turned_off_or_cannot_be_made() {
    let root = tempdir().unwrap();
    let without = builder(1, root.path()).settings(settings().without_socket());
    let node = without.listen("127.0.0.1:0").start(Counter::default());
    fails(root.path(), "status", 3, "turned its socket off");
    drop(node.unwrap());

    fs::write(root.path().join(NAME), "not a socket").unwrap();
    let node = waiting_node(root.path());
    node.create_cluster().wait().unwrap();
    drop(node);
    assert_eq!(fs::read(root.path().join(NAME)).unwrap(), b"not a socket");
}

#[test]
fn a_node_whose_directory_was_moved_leaves_the_socket_of_the_next_one() {
    let root = tempdir().unwrap();
    let data = &root.path().join("data");
    let moved = waiting_node(data);
    fs::rename(data, root.path().join("moved")).unwrap();
    let _next = waiting_node(data);
    drop(moved);
    succeeds(data, "status");
}

#[test]
fn a_copy_of_a_running_nodes_directory_has_no_socket() {
    let root = tempdir().unwrap();
    let (data, copy) = (&root.path().join("data"), &root.path().join("copy"));
    let _node = waiting_node(data);
    loopback::copy_directory(data, copy).unwrap();
    assert!(copy.join("identity").exists() && !copy.join(NAME).exists());
}

#[test]
fn silent_and_senseless_clients_shut_nobody_out() {
    let root = tempdir().unwrap();
    let node = waiting_node(root.path());
    let silent = Vec::from_iter((0..40).map(|_| connect(root.path())));
    for nonsense in [
        &b"GET / HTTP/1.1\r\n\r\n"[..],
        b"\x02\0\0\0\xc1\xc1",
        b"\0\0\0\0",
    ] {
        let mut stream = connect(root.path());
        stream.write_all(nonsense).unwrap();
        assert!(receive(&mut stream)["End"]["Err"]["Refused"].is_string());
    }
    succeeds(root.path(), "status");

    node.shutdown().wait().unwrap();
    for mut stream in silent {
        stream.read_to_end(&mut Vec::new()).unwrap();
    }
}

#[test]
fn the_calls_that_wait_are_bounded_and_end_with_their_clients() {
    let root = tempdir().unwrap();
    let _node = single_node(root.path(), 1);
    let follow = |_| {
        let mut stream = connect(root.path());
        send(
            &mut stream,
            &json!({"operation": {"Events": {"follows": true}}}),
        );
        assert!(receive(&mut stream)["Line"].is_string());
        stream
    };
    let followers = Vec::from_iter((0..32).map(follow));
    fails(root.path(), "status", 1, "too many calls");
    drop(followers);
    eventually(root.path(), "status", "node 1");
}

#[test]
fn a_node_refuses_an_operation_or_an_option_of_a_later_release() {
    let root = tempdir().unwrap();
    let _node = waiting_node(root.path());
    for request in [
        json!({"operation": "Defragment"}),
        json!({"operation": "Snapshot", "is_dry_run": true}),
        json!({"operation": {"Events": {"follows": false, "since": 1}}}),
    ] {
        let mut stream = connect(root.path());
        send(&mut stream, &request);
        let reply = receive(&mut stream);
        let why = reply["End"]["Err"]["Refused"].as_str().unwrap();
        assert!(why.contains("use the `quorate` of that release"), "{why}");
    }
}

#[test]
fn the_program_shows_the_status_of_another_release_or_names_that_release() {
    let status = json!({"id": 4, "new_field": 1});
    let replies = [json!("Value"), status, json!({"End": {"Ok": null}})];
    assert_eq!(
        success(against_mock("status", 1, &replies)),
        b"node 4: ready\n"
    );
    assert_failure(&against_mock("status", 2, &[]), 3, "release 99");
    assert_failure(
        &against_mock("status", 1, &[json!("Later")]),
        4,
        "release 99",
    );
}

#[test]
fn a_stream_that_ends_early_fails() {
    let replies = [
        json!({"File": {"name": null, "bytes": 1000}}),
        json!("some"),
    ];
    assert_failure(&against_mock("backup -", 1, &replies), 1, "incomplete");
}

#[test]
fn only_the_plain_names_of_a_backup_are_taken_from_a_node() {
    let root = tempdir().unwrap();
    let to_folder = format!("backup {}/saved", root.path().display());
    let absolute = format!("{}/a.b.backup", root.path().display());
    let offer = |name: &str| [json!({"File": {"name": name, "bytes": 0}})];
    for name in ["../a.b.backup", &absolute, ".a.b.backup", ""] {
        for arguments in [&to_folder, "backup -"] {
            let output = against_mock(arguments, 1, &offer(name));
            assert_failure(&output, 1, "no plain file name");
            assert!(output.stdout.is_empty());
        }
    }
    let output = against_mock(&to_folder, 1, &offer("notes"));
    assert_failure(&output, 1, "no part of a backup");
    assert!(names(root.path()).is_empty());
}

#[test]
fn a_backup_that_arrives_cut_off_or_damaged_leaves_the_earlier_file() {
    let root = tempdir().unwrap();
    let saved = root.path().join("saved");
    fs::write(&saved, "earlier").unwrap();
    let whole = fs::read(specimen("floor.backup")).unwrap();
    let (arguments, new) = (
        format!("backup {}", saved.display()),
        json!({"protocol": 1, "release": 10}),
    );
    let cut_off = with_mock(&arguments, &new, |stream| {
        send(
            stream,
            &json!({"File": {"name": null, "bytes": whole.len() + 1}}),
        );
        stream.write_all(&whole).unwrap();
    });
    assert_failure(&cut_off, 1, "ended the connection");
    let damaged = with_mock(&arguments, &new, |stream| {
        send_file(stream, None, &whole[..60])
    });
    assert_failure(&damaged, 1, "damaged");
    assert_eq!(fs::read(&saved).unwrap(), b"earlier");
    assert_eq!(names(root.path()), ["saved"]);
}

#[test]
fn a_node_of_release_9_gets_only_the_requests_that_it_knows() {
    let root = tempdir().unwrap();
    let (saved, backup) = (root.path().join("saved"), specimen("floor.backup"));
    let (old, end) = (
        json!({"protocol": 1, "release": 9}),
        json!({"End": {"Ok": null}}),
    );
    let ask = |arguments: &str| {
        let mut request = Value::Null;
        let output = with_mock(arguments, &old, |stream| {
            request = receive(stream);
            send(stream, &json!({"Line": "done"}));
            send(stream, &end);
        });
        assert_eq!(request.get("takes_values"), None);
        (request["operation"]["Disaster"].take(), output)
    };
    assert_eq!(success(ask("events").1), b"done\n");
    let (restore, output) = ask(&format!("restore {} --as copy", backup.display()));
    assert_eq!(restore["Restore"].get("is_offered"), None);
    assert_eq!(
        (&restore["Restore"]["backup"], success(output)),
        (&json!(backup), b"done\n".into())
    );
    // The mock writes nothing, like a node that has a folder of its own at that path.
    let (salvage, output) = ask(&format!("salvage {}", saved.display()));
    assert_eq!(salvage["Salvage"], json!(saved));
    assert_failure(&output, 1, "does not see the backup");

    // Its list of groups may come first, and must not confirm a stream that then breaks.
    let broken = with_mock(&format!("backup {}", saved.display()), &old, |stream| {
        let list = fs::read(specimen("host/manifest/host-2.groups")).unwrap();
        send_file(stream, Some("host-2.groups"), &list);
        send_file(stream, Some("a.memory.backup"), &fs::read(&backup).unwrap());
    });
    assert_failure(&broken, 4, "before it answered");
    assert_eq!(names(&saved), ["a.memory.backup"]);
}

#[test]
fn text_from_a_node_cannot_control_the_terminal() {
    const TEXT: &str = "é\x1b[2J\u{9b}\r\n\u{202e}\x7f";
    const ESCAPED: &str = r"é\u001b[2J\u009b\u000d\u000a\u202e\u007f";
    let status = json!({"waiting": TEXT, "members": [{"address": TEXT}]});
    let end = json!({"End": {"Err": {"Refused": TEXT}}});
    let replies = [json!({"Line": TEXT}), json!("Value"), status.clone(), end];

    let output = against_mock("status", 1, &replies);
    assert_failure(&output, 1, ESCAPED);
    assert_eq!(
        String::from_utf8(output.stdout).unwrap(),
        format!("{ESCAPED}\n")
    );
    let accepted = [json!("Value"), status.clone(), json!({"End": {"Ok": null}})];
    let shown = String::from_utf8(success(against_mock("status", 1, &accepted))).unwrap();
    assert_eq!(shown.matches(ESCAPED).count(), 2);

    let printed = against_mock("status --json", 1, &replies[1..]).stdout;
    let printed = String::from_utf8(printed).unwrap();
    assert!(
        printed
            .chars()
            .all(|it| "é\n".contains(it) || (' '..='~').contains(&it))
    );
    assert_eq!(serde_json::from_str::<Value>(&printed).unwrap(), status);
}
