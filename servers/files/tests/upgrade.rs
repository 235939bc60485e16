//! A rolling upgrade from a release. `cargo xtask upgrade` builds each one and runs this.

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

/// The servers 1 to 3 hold the metadata.
async fn upgrade(order: [u64; 4]) -> Result<()> {
    let released = std::env::var_os("FILES_RELEASED").context("FILES_RELEASED is not set")?;
    let has_tags = std::env::var_os("UPGRADE_ADDS_TAGS").is_none();
    let mut cluster = start_program(released.as_ref(), 4, "").await?;
    let mut keys = Vec::new();
    write_and_read(&cluster, &mut keys).await?;
    cluster.run("backup released").await?;

    cluster.program = PROGRAM.into();
    for (done, id) in order.into_iter().enumerate() {
        cluster.kill(id).await?;
        cluster.serve(id)?;
        write_and_read(&cluster, &mut keys).await?;
        await_sweeps(&cluster).await?;
        let client = &cluster.servers[&id].client;
        let untag = async || call(client, "DELETE /bucket/object-0?tagging", &[], "").await;
        if has_tags || order[done + 1..].iter().all(|it| *it == 4) {
            cluster.until(untag).await?;
        } else if id != 4 {
            refused(untag().await, "first upgrade every server");
        }
    }
    cluster.run("check").await?;

    stop_all(&mut cluster).await?;
    cluster.run("recover --dir 1 --from released").await?;
    for id in [2, 3] {
        cluster.run(&format!("restore --dir {id} --follow")).await?;
    }
    order.into_iter().try_for_each(|id| cluster.serve(id))?;
    keys.truncate(4);
    write_and_read(&cluster, &mut keys).await
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask upgrade"]
async fn the_servers_with_the_metadata_go_first() -> Result<()> {
    upgrade([2, 3, 1, 4]).await
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask upgrade"]
async fn a_chunk_server_goes_first() -> Result<()> {
    upgrade([4, 1, 2, 3]).await
}
