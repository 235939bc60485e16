//! Upgrades: one server at a time from the previous release, and with a full stop from any.
//!
//! The steps `upgrade` and `full-stop` of xtask build the released program and run these tests.

use anyhow::{Context as _, Result};
use files::local::Cluster;

use crate::recovery::stop_all;
use crate::support::*;

/// Writes at each server, and reads all that was ever written at each.
async fn write_and_read(cluster: &Cluster, keys: &mut Vec<String>) -> Result<()> {
    cluster.settle().await?;
    for server in cluster.running() {
        let key = format!("object-{}", keys.len());
        put(server, &key, key.clone()).await?;
        keys.push(key);
    }
    for server in cluster.running() {
        for key in &*keys {
            assert_eq!(get(server, key).await?, key);
        }
    }
    Ok(())
}

/// Four servers of the release, of which 1 to 3 hold the metadata, and the keys of their objects.
/// Those are also in the backup `released`. A server that restarts runs today's program.
async fn start_released() -> Result<(Cluster, Vec<String>)> {
    let released = std::env::var_os("FILES_RELEASED").context("FILES_RELEASED is not set")?;
    let mut cluster = start_program(released.as_ref(), 4, "").await?;
    let mut keys = Vec::new();
    write_and_read(&cluster, &mut keys).await?;
    cluster.run("backup released").await?;
    cluster.program = PROGRAM.into();
    Ok((cluster, keys))
}

/// Checks the upgraded cluster, and then recovers it from the backup that the release has made.
async fn check_and_recover(mut cluster: Cluster, mut keys: Vec<String>) -> Result<()> {
    cluster.run("check").await?;
    stop_all(&mut cluster).await?;
    cluster
        .run("recover --dir 1 --as successor --from released")
        .await?;
    for id in [2, 3] {
        cluster.run(&format!("restore --dir {id} --follow")).await?;
    }
    (1..=4).try_for_each(|id| cluster.serve(id))?;
    keys.truncate(4);
    write_and_read(&cluster, &mut keys).await
}

async fn untag(cluster: &Cluster, id: u64) -> Result<()> {
    let client = &cluster.servers[&id].client;
    call(client, "DELETE /bucket/object-0?tagging", &[], "").await?;
    Ok(())
}

async fn roll(order: [u64; 4]) -> Result<()> {
    let (mut cluster, mut keys) = start_released().await?;
    for id in order {
        cluster.kill(id).await?;
        cluster.serve(id)?;
        write_and_read(&cluster, &mut keys).await?;
        await_sweeps(&cluster).await?;
        cluster.until(async || untag(&cluster, id).await).await?;
    }
    check_and_recover(cluster, keys).await
}

#[tokio::test]
#[ignore = "cargo xtask upgrade"]
async fn rolling_upgrade_begins_with_the_metadata() -> Result<()> {
    roll([2, 3, 1, 4]).await
}

#[tokio::test]
#[ignore = "cargo xtask upgrade"]
async fn rolling_upgrade_begins_with_a_chunk_server() -> Result<()> {
    roll([4, 1, 2, 3]).await
}

#[tokio::test]
#[ignore = "cargo xtask full-stop"]
async fn full_stop_of_files_loses_no_object() -> Result<()> {
    let (mut cluster, mut keys) = start_released().await?;
    // These objects are newer than the backup.
    write_and_read(&cluster, &mut keys).await?;
    stop_all(&mut cluster).await?;
    (1..=4).try_for_each(|id| cluster.serve(id))?;
    write_and_read(&cluster, &mut keys).await?;
    // A sweep would delete any chunk that today's program takes for garbage.
    await_sweeps(&cluster).await?;
    write_and_read(&cluster, &mut keys).await?;
    check_and_recover(cluster, keys).await
}
