//! Servers whose metadata differs without a majority.

use std::io::Read as _;
use std::path::Path;

use anyhow::{Result, ensure};
use node_io::snapshot::{Reader, Writer};
use node_io::{Directory as _, Folder};

use crate::recovery::stop_all;
use crate::support::*;

/// Changes a counter in the snapshots of the metadata, as a faulty release could.
fn falsify(directory: &Path, count: u8) -> Result<()> {
    const FIELD: &[u8] = b"bad_copies";
    let mut folder = Folder::unlocked(directory.join("names"));
    let mut names = folder.names()?;
    names.retain(|name| name.starts_with("snapshot-"));
    ensure!(!names.is_empty(), "there is no snapshot");
    for name in names {
        let mut bytes = Vec::new();
        Reader::open(&mut folder, &name)?
            .stream(&mut folder)
            .read_to_end(&mut bytes)?;
        let at = bytes.windows(FIELD.len()).position(|it| it == FIELD);
        bytes[at.unwrap() + FIELD.len()] = count;
        let mut writer = Writer::new("falsified");
        writer.write(&mut folder, &bytes)?;
        writer.finish(&mut folder, &name)?;
    }
    Ok(())
}

#[tokio::test]
async fn disputed_metadata_is_not_served_and_can_be_backed_up_and_recovered() -> Result<()> {
    let mut cluster = start(2, "--snapshot-log-bytes 1").await?;
    put(&cluster.servers[&1], "key", "value").await?;
    stop_all(&mut cluster).await?;
    for id in [1, 2] {
        falsify(&cluster.servers[&id].directory, id as u8)?;
        cluster.serve(id)?;
    }
    let has_found = |id| cluster.servers[&id].log().contains("none has a majority");
    cluster
        .until(async || holds(has_found(1) && has_found(2)))
        .await?;

    // After this restart, no server has the access keys in its cache.
    stop_all(&mut cluster).await?;
    [1, 2].into_iter().try_for_each(|id| cluster.serve(id))?;
    cluster
        .until(async || cluster.run("backup saved").await)
        .await?;
    cluster.run("status --json").await?;
    assert!(get(&cluster.servers[&1], "key").await.is_err());

    for source in ["", " --from saved"] {
        stop_all(&mut cluster).await?;
        let recover = format!("recover --dir 1 --as successor{source}");
        cluster.run(&recover).await?;
        cluster.serve(1)?;
        let read = cluster.until(async || get(&cluster.servers[&1], "key").await);
        assert_eq!(read.await?, "value");
    }
    Ok(())
}
