//! Upgrades of a released mesh: one node at a time from the previous release, and with a full stop
//! from any.
//!
//! The steps `upgrade` and `full-stop` of xtask build the released program and run these tests.

use std::collections::BTreeMap;
use std::path::Path;
use std::{env, fs};

use super::{Cluster, Connection, PROGRAM, comes_true, talk};

const NODES: usize = 3;

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_else(|_| panic!("xtask sets {name}"))
}

/// Starts a mesh of the released program.
async fn start_released(count: usize) -> Cluster {
    let released = variable("MESH_RELEASED");
    let mut cluster = Cluster::start(Path::new(&released), 0).await.unwrap();
    // Releases up to 8 have no `init`. Their first node founds the mesh by joining itself.
    if let Err(error) = cluster.init() {
        assert!(
            error.to_string().contains("unrecognized subcommand"),
            "{error}"
        );
    }
    cluster.grow(count).await.unwrap();
    cluster
}

/// Writes a string, a counter and a set at one node, and deletes a key. Returns the script that
/// reads them back.
async fn write(cluster: &Cluster, index: usize, name: &str) -> String {
    let writes = format!(
        "MSET {name}.text {name} {name}.gone {name} -> +OK
        DECRBY {name}.count 7 -> :-7
        SADD {name}.set a b -> :2
        SREM {name}.set a -> :1
        DEL {name}.gone -> :1"
    );
    talk(cluster, index, &writes).await;
    format!(
        "GET {name}.text -> {name}
        GET {name}.count -> -7
        SMEMBERS {name}.set -> b
        EXISTS {name}.gone -> :0\n"
    )
}

/// Writes the same keys at two nodes that cannot reach each other. Returns the script that reads
/// the merged values.
async fn write_conflicts(cluster: &Cluster, mut sides: [usize; 2], name: &str) -> String {
    for index in sides {
        let writes = format!(
            "SET {name}.text {index} -> +OK
            INCRBY {name}.count 5 -> :5
            SADD {name}.set {index} -> :1"
        );
        talk(cluster, index, &writes).await;
    }
    sides.sort_unstable();
    let [low, high] = sides;
    format!(
        "MESH.SIBLINGS {name}.text -> {low} {high}
        GET {name}.count -> 10
        SMEMBERS {name}.set -> {low} {high}\n"
    )
}

/// Kills a node while increments of a key are in flight. Returns how many it acknowledged.
async fn kill_under_writes(cluster: &mut Cluster, index: usize, key: &str) -> u64 {
    let mut connection = Connection::open(cluster.address(index)).await.unwrap();
    (0..5_000).for_each(|_| connection.push([b"INCR", key.as_bytes()].into_iter()));
    connection.send().await.unwrap();
    let mut last = connection.receive(|it| it.to_string()).await.unwrap();
    cluster.kill(index).await.unwrap();
    while let Ok(answer) = connection.receive(|it| it.to_string()).await {
        last = answer;
    }
    last[1..].parse().unwrap()
}

/// Restarts a node with the cluster's current program. `reads` is the script that reads all that
/// was acknowledged so far; this adds to it.
async fn replace(cluster: &mut Cluster, index: usize, name: &str, reads: &mut String) {
    cluster.wait_until_caught_up().await.unwrap();
    // While the node is partitioned, repair cannot make up for a journal that it misreads.
    cluster.cut(&[index]);
    let other = (index + 1) % NODES;
    *reads += &write(cluster, index, &format!("{name}.alone")).await;
    let merged = write_conflicts(cluster, [index, other], &format!("{name}.both")).await;
    let key = format!("{name}.in-flight");
    let acknowledged = kill_under_writes(cluster, index, &key).await;
    let missed = write(cluster, other, &format!("{name}.missed")).await;

    cluster.restart(index).await.unwrap();
    talk(cluster, index, reads).await;
    let stored = cluster.ask(index, &["GET", &key]).await.unwrap();
    assert!(
        stored.parse().is_ok_and(|count: u64| count >= acknowledged),
        "node {index} has {stored} of {acknowledged} increments"
    );
    cluster.cut(&[]);
    *reads += &format!("{merged}{missed}GET {key} -> {stored}\n");
}

/// Writes at each of the first `count` nodes, and waits until each reads all that was written.
async fn converge(cluster: &Cluster, count: usize, name: &str, reads: &mut String) {
    for index in 0..count {
        *reads += &write(cluster, index, &format!("{name}.at{index}")).await;
    }
    for index in 0..count {
        comes_true(cluster, index, reads).await;
    }
}

/// Adds a fourth node. Each key has three owners, so every node now forwards some requests, and
/// the releases have to agree on the owners.
async fn add_and_forward(cluster: &mut Cluster, reads: &mut String) {
    cluster.add().await.unwrap();
    cluster.wait_until_caught_up().await.unwrap();
    for round in 0..3 {
        converge(cluster, NODES + 1, &format!("added{round}"), reads).await;
    }
}

#[tokio::test]
#[ignore = "cargo xtask upgrade"]
async fn mixed_releases_join_and_forward_to_each_other() {
    let released = variable("MESH_RELEASED");
    let (released, today) = (Path::new(&released), Path::new(PROGRAM));
    let (mut cluster, mut reads) = (start_released(2).await, String::new());
    converge(&cluster, 2, "before", &mut reads).await;
    cluster.program = today.into();
    cluster.add().await.unwrap();
    cluster.program = released.into();
    add_and_forward(&mut cluster, &mut reads).await;
}

#[tokio::test]
#[ignore = "cargo xtask upgrade"]
async fn mixed_clusters_converge_and_lose_no_acknowledged_write() {
    for order in variable("UPGRADE_ORDERS").split_whitespace() {
        let mut cluster = start_released(NODES).await;
        let mut reads = String::new();
        for digit in order.bytes() {
            let (index, name) = (
                usize::from(digit - b'1'),
                format!("upgrade{}", char::from(digit)),
            );
            cluster.program = PROGRAM.into();
            replace(&mut cluster, index, &name, &mut reads).await;
            converge(&cluster, NODES, &name, &mut reads).await;
        }
        add_and_forward(&mut cluster, &mut reads).await;
        // Only now can tombstones go.
        for index in 0..=NODES {
            let is_clean = |info: &str| info.contains("tombstones:0") && info.contains("strays:0");
            cluster.wait(index, &["INFO"], is_clean).await.unwrap();
        }
        converge(&cluster, NODES + 1, "collected", &mut reads).await;
        println!("mesh, order {order}: {} keys", reads.lines().count());
    }
}

#[tokio::test]
#[ignore = "cargo xtask full-stop"]
async fn full_stop_loses_no_acknowledged_write() {
    let mut cluster = start_released(NODES).await;
    let mut reads = String::new();
    converge(&cluster, NODES, "before", &mut reads).await;
    // Each side of the partition gets writes that only its own directories have.
    cluster.cut(&[0]);
    let alone = write(&cluster, 0, "alone").await;
    let missed = write(&cluster, 1, "missed").await;
    let merged = write_conflicts(&cluster, [0, 1], "both").await;
    for index in 0..NODES {
        cluster.kill(index).await.unwrap();
    }

    cluster.program = PROGRAM.into();
    for (index, own) in [(0, &alone), (1, &missed), (2, &String::new())] {
        cluster.restart(index).await.unwrap();
        comes_true(&cluster, index, &format!("{reads}{own}")).await;
    }
    cluster.cut(&[]);
    reads += &format!("{alone}{missed}{merged}");
    cluster.wait_until_caught_up().await.unwrap();
    converge(&cluster, NODES, "after", &mut reads).await;
}

#[tokio::test]
#[ignore = "cargo xtask full-stop"]
async fn converted_directory_is_refused_by_the_release_and_stays_unchanged() {
    let released = variable("MESH_RELEASED");
    let mut cluster = start_released(1).await;
    let reads = write(&cluster, 0, "before").await;
    cluster.kill(0).await.unwrap();
    cluster.program = PROGRAM.into();
    cluster.restart(0).await.unwrap();
    cluster.kill(0).await.unwrap();

    let directory = cluster.directory(0);
    let files = || -> BTreeMap<_, _> {
        let paths = fs::read_dir(&directory).unwrap();
        let paths = paths.map(|entry| entry.unwrap().path());
        paths
            .map(|path| (path.clone(), fs::read(path).unwrap()))
            .collect()
    };
    let before = files();
    cluster.program = released.into();
    let refused = cluster.restart(0).await.unwrap_err().to_string();
    assert!(refused.contains("no journal of this version"), "{refused}");
    assert!(files() == before, "the directory has changed");

    cluster.program = PROGRAM.into();
    cluster.restart(0).await.unwrap();
    talk(&cluster, 0, &reads).await;
}
