//! A rolling upgrade from the previous release, whose program is in the variable `CACHE_RELEASED`.

use std::os::unix::fs::symlink;
use std::{env, fs};

use cache::demo::cluster::Cluster;

use super::{KEYS, count_held, fill, start};

#[tokio::test]
#[ignore = "cargo xtask upgrade"]
async fn rolling_upgrade_keeps_every_value_and_both_releases_serve_it() {
    // The cluster starts each node through this link.
    let scratch = tempfile::tempdir().unwrap();
    let program = scratch.path().join("cache");
    symlink(env::var("CACHE_RELEASED").unwrap(), &program).unwrap();
    let mut cluster = Cluster::new(program.clone(), "4MiB");
    start(&mut cluster, &[1, 2, 3]).await;
    fs::remove_file(&program).unwrap();
    symlink(env!("CARGO_BIN_EXE_cache"), &program).unwrap();

    let today = u64::from(server_kit::RELEASE);
    for (id, value) in [(2, "a"), (3, "b"), (1, "c")] {
        assert_eq!(release_of(&cluster, id).await, today - 1);
        // Node 2 writes first as a released node, and then as an upgraded one.
        fill(&cluster, 2, value).await;
        cluster.kill(id).await.unwrap();
        cluster.settle(2).await.unwrap();
        cluster.start(id).await.unwrap();
        cluster.settle(3).await.unwrap();
        assert_eq!(release_of(&cluster, id).await, today);
        for reader in 1..=3 {
            assert_eq!(count_held(&cluster, reader, value).await, KEYS);
        }
    }
}

async fn release_of(cluster: &Cluster, id: u16) -> u64 {
    cluster.facts().await.unwrap()[&id].number("cache_release")
}
