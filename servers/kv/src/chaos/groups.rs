//! Starts and cleans up groups of server processes on loopback, and joins them into a sharded
//! cluster.
//!
//! `kv demo`, `kv cluster demo` and `kv storm` share these helpers. A [`Group`] is three processes
//! of this same program, with their data in a temporary directory.

use core::net::SocketAddr;

use anyhow::Context;
use server_kit::process::unless_interrupted;

use crate::admin::cluster::{self, Cluster, Report, moves::Limits};
use crate::admin::recover::Consent;
use crate::base::protocol::Protocol;
use crate::chaos::demo::group::Group;
use crate::io::access::Access;

/// Moves slots without a rate limit.
pub(super) const FULL_SPEED: Limits = Limits {
    rate: 0,
    large: false,
};

/// Runs `work` with `count` groups that have not started yet. Then removes their processes and
/// data, even if `work` has failed or was interrupted.
pub(super) async fn with<T>(
    count: usize,
    work: impl AsyncFnOnce(&mut [Group]) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let program = std::env::current_exe().context("cannot find this program")?;
    let groups = (0..count).map(|_| Group::prepare(program.clone()));
    let mut groups = groups.collect::<anyhow::Result<Vec<_>>>()?;
    let mut outcome = unless_interrupted(work(&mut groups)).await;

    // Clean up every group even after a failure, and report the first error.
    for group in groups {
        let cleaned_up = group.clean_up();
        outcome = outcome.and_then(|outcome| cleaned_up.map(|()| outcome));
    }
    outcome
}

/// Bootstraps all groups at the same time.
pub(super) async fn bootstrap(groups: &mut [Group], protocol: Protocol) -> anyhow::Result<()> {
    // `try_join!` takes a fixed number of futures, so recurse over the list.
    if let [first, rest @ ..] = groups {
        tokio::try_join!(
            first.bootstrap(protocol),
            Box::pin(bootstrap(rest, protocol))
        )?;
    }
    Ok(())
}

/// The client addresses of all nodes, group by group.
pub(super) fn addresses(groups: &[Group]) -> Vec<SocketAddr> {
    groups.iter().flat_map(Group::addresses).collect()
}

/// Makes running groups the shards of a cluster, numbered in their order. The first owns all slots.
pub(super) async fn form_cluster<'a>(
    groups: &[Group],
    report: Report<'a>,
) -> anyhow::Result<Cluster<'a>> {
    let mut members = groups.iter().map(|group| group.addresses()[0].into());
    let first = members.next().context("there is no group")?;
    let access = Access::default();
    cluster::create(&first, &access, Consent::Withheld, &|_| ()).await?;

    let mut cluster = Cluster::connect(&first, &access, report).await?;
    for member in members {
        cluster.add(&member).await?;
    }
    Ok(cluster)
}
