//! Servers whose wall clocks are wrong.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use files::metadata::{Ages, Change, Command};
use loopback::WallClocks;
use raft_driver::server::{Context, InMemory as _};

use crate::metadata;
use crate::support::*;

const YEAR_SECONDS: i64 = 365 * 86_400;

#[tokio::test]
async fn a_start_with_wrong_clocks_keeps_the_trash_and_the_uploads() -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let mut clocks = WallClocks::new(PROGRAM, scratch.path())?;
    let mut cluster = start_program(&clocks.program(), 2, "").await?;
    let server = &cluster.servers[&1];
    put(server, "deleted", "bytes").await?;
    call(&server.client, "DELETE /bucket/deleted", &[], "").await?;
    let begun = call(&server.client, "POST /bucket/a?uploads", &[], "").await?;

    for seconds in [-YEAR_SECONDS, YEAR_SECONDS] {
        clocks.start_ahead(seconds)?;
        for id in [1, 2] {
            cluster.kill(id).await?;
            cluster.serve(id)?;
        }
        let server = &cluster.servers[&1];
        refused(get(server, "deleted").await, "RequestTimeTooSkewed");
        cluster
            .until(async || holds(monitor(server, "/readyz").await?.contains("200 OK")))
            .await?;
        // Most commands of an idle cluster are the leader's, which expire what is old.
        let applied = metric(server, "raft_applied_index").await?;
        await_metric(&cluster, server, "raft_applied_index", applied + 3..).await?;
        clocks.correct()?;
    }

    let server = &cluster.servers[&1];
    let part = format!(
        "PUT /bucket/a?uploadId={}&partNumber=1",
        texts(&begun, "UploadId")[0]
    );
    call(&server.client, &part, &[], "part").await?;
    cluster.run("undelete bucket deleted").await?;
    assert_eq!(get(server, "deleted").await?, "bytes");
    Ok(())
}

#[test]
fn a_write_session_ages_by_elapsed_time_and_not_by_its_leaders_wall_clock() {
    let [minute, hour, day] = [60, 3600, 86_400].map(Duration::from_secs);
    for (elapsed, wall, stays_open) in [(minute, day, true), (day, minute, false)] {
        let mut state = metadata::founded(3);
        let number = state.view.index;
        let mut context = Context::new(number + 2, elapsed);
        context.time = UNIX_EPOCH + wall;
        let change = Change::Expire(Ages {
            session: hour,
            ..metadata::NEVER
        });
        // The sender's own session counts as renewed, so another one sends the change.
        metadata::apply(&mut state, Command::Open(2)).unwrap();
        let command = Command::Change {
            session: 2,
            number,
            settled: number,
            change,
        };
        state.apply(command, &context).unwrap();
        assert_eq!(metadata::put(&mut state, "a", &[1]).is_ok(), stays_open);
    }
}
