//! The rows about day-to-day operation: changed settings, a slow link, an expired certificate, and
//! what monitoring shows.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use harness::certificates::Authority;
use loopback::proxy::{Link, Proxy};
use rustix::process::Signal;

use crate::cause::Cause;
use crate::cell::{Cell, Outcome};
use crate::cluster::{Cluster, PRODUCTION, ensure_running};
use crate::columns::{LARGE_PADDING, Port, Signs};
use crate::node::{Entry, Node};
use crate::observe::{CarryOn, Watch};
use crate::shim::Field;

/// How long one large write takes on each link: several times any election timeout.
const CROSSING_SECONDS: usize = 3;
const DATAGRAM_BYTES_PER_SECOND: i64 = 10_000;
const HOUR: Duration = Duration::from_hours(1);

/// The nodes restart one by one. Each then lists only itself, as the first node of a new cluster.
pub(super) fn changed_settings(cell: &Cell) -> Result<Outcome> {
    let mut cluster = Cluster::plan(cell, PRODUCTION)?;
    if cluster.program.other_settings().is_none() {
        return Ok(Outcome::Impossible);
    }
    cluster = cluster.bootstrap()?;
    for index in (0..cluster.nodes.len()).rev() {
        cluster.shut_down(&cluster.nodes[index])?;
        let other = &cluster.nodes[(index + 1) % cluster.nodes.len()];
        cluster.write_large(other)?;
        let node = &mut cluster.nodes[index];
        (node.entry, node.has_other_settings) = (Entry::Alone, true);
        cluster.program.start(&cluster.nodes[index])?;
        cluster.verify_whole()?;
    }
    Ok(Outcome::Works)
}

/// The preloaded library leads connections through a proxy, and drops datagrams above a rate.
pub(super) fn slow_link(cell: &Cell) -> Result<Outcome> {
    let cluster = Cluster::plan(cell, PRODUCTION)?.with_shims()?;
    if cell.column.has_datagrams {
        return slow_datagrams(&cluster.bootstrap()?);
    }
    let (mut links, mut proxies, mut port_max) = (Vec::new(), Vec::new(), 0);
    for node in &cluster.nodes {
        let link = Link::default();
        for address in cluster.program.ports(node)?.into_iter().map(Port::address) {
            proxies.push(Proxy::start(proxy_address(address)?, address, &link)?);
            port_max = port_max.max(address.port());
        }
        links.push(link);
    }
    for node in &cluster.nodes {
        node.shim()?.set(Field::ProxiedPortMax, port_max.into())?;
    }
    let cluster = cluster.bootstrap()?;
    for link in &links {
        link.limit((LARGE_PADDING / CROSSING_SECONDS).try_into()?);
    }
    for node in &cluster.nodes[..2] {
        cluster.write_large(node)?;
    }
    cluster.verify(&cluster.nodes)?;
    for link in &links {
        ensure!(link.bytes() > 0, "the nodes do not use the slow links");
        cell.note(&format!("a link carried {} bytes", link.bytes()));
        link.limit(u32::MAX);
    }
    cluster.verify_whole().context("after the cure")?;
    Ok(Outcome::Works)
}

/// The address at which `shim.c` expects the proxy for `address`.
fn proxy_address(address: SocketAddr) -> Result<SocketAddr> {
    let SocketAddr::V4(node) = address else {
        bail!("{address} is no IPv4 address");
    };
    let proxy = *node.ip() | Ipv4Addr::new(0, 0x80, 0, 0);
    Ok((proxy, node.port()).into())
}

fn slow_datagrams(cluster: &Cluster<'_>) -> Result<Outcome> {
    let shim = cluster.last_node().shim()?;
    shim.set(Field::DatagramBytesPerSecond, DATAGRAM_BYTES_PER_SECOND)?;
    cluster.cell.until_true("the link drops a datagram", || {
        cluster.write_many(cluster.last_node(), 10)?;
        Ok(shim.value(Field::DroppedDatagrams)? > 0)
    })?;
    cluster.verify_whole()?;
    Ok(Outcome::Works)
}

/// The last node's certificate lasts for an hour, and the wall clocks go two hours ahead.
pub(super) fn expired_certificate(cell: &Cell) -> Result<Outcome> {
    let mut cluster = Cluster::plan(cell, PRODUCTION)?.with_shims()?;
    let Some(domain) = cluster.program.certificate_domain() else {
        return Ok(Outcome::Impossible);
    };
    let authority = Authority::new(&cell.scratch, "ca");
    let last = cluster.nodes.len() - 1;
    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        let lifetime = if index == last { HOUR } else { 1000 * HOUR };
        node.identity = Some(node.certify(&authority, domain, lifetime));
        for address in cluster.program.tls_ports(node) {
            mishaps::tls::expect_at(address, &authority)?;
        }
    }
    let cluster = cluster.bootstrap()?;
    let (node, members) = (cluster.last_node(), cluster.members(cluster.last_node())?);
    for node in &cluster.nodes {
        node.shim()?.set(Field::ClockOffsetSeconds, 2 * 60 * 60)?;
    }
    cell.until_true("the running node warns of its certificate", || {
        ensure_running(node)?;
        Ok(Cause::EXPIRED.explanation(&node.log()).is_some())
    })?;
    cluster.shut_down(node)?;
    cluster.program.start(node)?;
    let watch = Watch {
        node,
        healthy: &cluster.nodes[0],
        causes: &[Cause::EXPIRED],
        carry_on: CarryOn::Never,
        members: &members,
    };
    let outcome = watch.outcome(&cluster)?;
    cluster.verify_without(last)?;
    node.certify(&authority, domain, 1000 * HOUR);
    cluster.program.start(node)?;
    cluster.verify_whole().context("after the cure")?;
    Ok(outcome)
}

/// The last node's disk hangs, then its process is suspended, and then it is killed.
pub(super) fn stuck_or_dead(cell: &Cell) -> Result<Outcome> {
    if !cell.column.has_monitoring {
        return Ok(Outcome::Impossible);
    }
    let cluster = Cluster::plan(cell, PRODUCTION)?.with_shims()?.bootstrap()?;
    let node = cluster.last_node();
    await_no_sign(&cluster, node)?;
    node.shim()?.set(Field::IsHung, 1)?;
    await_signs(&cluster, node).context("while its disk hangs")?;
    node.shim()?.set(Field::IsHung, 0)?;
    await_no_sign(&cluster, node)?;
    node.signal(Signal::STOP)?;
    await_signs(&cluster, node).context("while it is suspended")?;
    node.signal(Signal::CONT)?;
    await_no_sign(&cluster, node)?;
    node.kill();
    await_signs(&cluster, node).context("while it is dead")?;
    cluster.program.start(node)?;
    await_no_sign(&cluster, node)?;
    cluster.verify_whole()?;
    Ok(Outcome::Works)
}

/// What the other nodes show of `node`. Some programs know that only at their leader.
fn signs(cluster: &Cluster<'_>, node: &Node) -> Result<Signs> {
    let mut all = Signs::default();
    let id = node.contact.id;
    for other in cluster.nodes.iter().filter(|it| it.contact.id != id) {
        let signs = cluster.program.signs(other, id)?;
        all.in_status |= signs.in_status;
        all.in_metrics |= signs.in_metrics;
    }
    Ok(all)
}

fn await_signs(cluster: &Cluster<'_>, node: &Node) -> Result<()> {
    cluster.cell.until("status and metrics show the node", || {
        cluster.write(&cluster.nodes[0])?;
        let shown = signs(cluster, node).and_then(|signs| {
            ensure!(signs.in_status && signs.in_metrics, "{signs:?}");
            Ok(())
        });
        Ok(shown.into())
    })
}

fn await_no_sign(cluster: &Cluster<'_>, node: &Node) -> Result<()> {
    cluster.verify(&cluster.nodes)?;
    cluster.cell.until("all is shown as healthy", || {
        let healthy = signs(cluster, node).and_then(|signs| {
            ensure!(!signs.in_status && !signs.in_metrics, "{signs:?}");
            Ok(())
        });
        Ok(healthy.into())
    })
}
