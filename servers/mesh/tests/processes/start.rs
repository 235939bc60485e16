//! Nodes that are started with the wrong directory, and nodes that are stopped.

use std::fs;

use super::{Connection, Process};

async fn set(node: &Process, value: &str) {
    let mut connection = Connection::open(node.clients).await.unwrap();
    let words = [b"SET", &b"key"[..], value.as_bytes()];
    assert_eq!(
        connection.call(&words, |it| it.to_string()).await.unwrap(),
        "+OK"
    );
}

#[tokio::test]
async fn a_wiped_first_node_bootstrapped_a_second_mesh() {
    let mut cluster = super::start(2).await;
    super::talk(&cluster, 1, "SET key value -> +OK").await;
    cluster.kill(0).await.unwrap();
    fs::remove_dir_all(cluster.directory(0)).unwrap();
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
        serve("--dir a --id 1 --bootstrap".into()),
        serve("--dir b --id 1".into())
    );
    let (ours, theirs) = (ours.unwrap(), theirs.unwrap());
    let join = |node: &Process| format!("--dir c --id 2 --join {}", node.peers);
    let member = serve(join(&theirs)).await.unwrap();
    set(&member, "theirs").await;
    member.terminate().await;
    let refused = serve(join(&ours)).await.unwrap_err();
    assert!(
        refused.contains("another mesh") && refused.contains("own directory"),
        "{refused}"
    );
}

#[tokio::test]
async fn after_sigterm_the_journal_is_closed() {
    let root = tempfile::tempdir().unwrap();
    let serve = async || {
        Process::serve(root.path(), "--dir 1 --id 1 --bootstrap")
            .await
            .unwrap()
    };
    let node = serve().await;
    set(&node, "value").await;
    node.terminate().await;
    let folder = node_io::Folder::open(root.path().join("1")).unwrap();
    let (_, found) = node_io::Journal::open(folder, Default::default(), |_, _| {}).unwrap();
    assert_eq!(found, node_io::journal::Recovery::Closed);
}
