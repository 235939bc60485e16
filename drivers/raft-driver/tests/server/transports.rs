//! TLS, listen addresses, cluster names on the wire, and custom transports.

use std::net::TcpStream;
use std::time::Duration;

use harness::certificates::{Authority, new_year};
use raft_driver::server::{Builder, Context, Error, InMemory, Settings, Waiting};
use serde::{Deserialize, Serialize};

use super::cluster::{Client, Cluster, NAME, PREFIX, Site, assert_says, ids, push, status_when};
use super::ledger::{Command, Hook, Ledger};
use crate::log::{capture, wait_for_line};

#[test]
fn the_expiry_of_the_certificate_is_a_metric_that_follows_a_renewal() {
    let (root, site) = (tempfile::tempdir().unwrap(), Site::tcp());
    let ours = Authority::new(root.path(), "ours");
    let name = format!("node-1.{PREFIX}-{NAME}");
    let files = ours.issue(&name, &[&name], new_year(3000));
    let builder = site
        .builder(1)
        .tls(files.certificate, files.key, files.authority);
    let node = (builder.bootstrap(&site.all[..1], Ledger::default())).unwrap();
    let line = |seconds: u64| format!("\nraft_certificate_expiry_timestamp_seconds {seconds}\n");
    assert_says(node.status().to_prometheus(), &line(32_503_680_000));
    ours.issue(&name, &[&name], new_year(3001));
    status_when(&node, |it| {
        it.to_prometheus().contains(&line(32_535_216_000))
    });
}

#[test]
fn with_tls_only_nodes_with_a_certificate_of_the_cluster_join() {
    capture();
    let root = tempfile::tempdir().unwrap();
    let [ours, theirs] = ["ours", "theirs"].map(|name| Authority::new(root.path(), name));
    let (site, state) = (Site::tcp(), Ledger::default);
    let secured = |id, authority: &Authority, name: &str| {
        let files = authority.issue(name, &[name], new_year(4000));
        site.builder(id)
            .tls(files.certificate, files.key, files.authority)
    };
    let own = |id| secured(id, &ours, &format!("node-{id}.{PREFIX}-{NAME}"));
    let [first, second] = [1, 2].map(|id| own(id).bootstrap(&site.all[..2], state()).unwrap());
    push(&second, 1..=1);
    let added = first.add(3, site.address(3));

    let join = |builder: Builder, seed: usize| builder.join(&site.all[seed..=seed], state());
    for name in [
        format!("node-2.{PREFIX}-test"),
        format!("node-3.{PREFIX}-other"),
    ] {
        assert_says(
            join(secured(3, &ours, &name), 0).unwrap_err(),
            "node 3 cannot use",
        );
    }
    let third_name = format!("node-3.{PREFIX}-test");
    let files = ours.issue(&third_name, &[&third_name], new_year(4000));
    let missing = site
        .builder(3)
        .tls(site.path("missing.pem"), files.key, files.authority);
    assert_says(join(missing, 0).unwrap_err(), "missing.pem");
    for (builder, seed) in [(site.builder(3), 0), (secured(3, &theirs, &third_name), 1)] {
        let stranger = join(builder, seed).unwrap();
        wait_for_line(&[&site.all[seed].1, "refuse"]);
        assert!(stranger.status().cluster.is_none() && !added.is_finished());
    }
    let third = join(own(3), 0).unwrap();
    added.wait().unwrap();
    assert_eq!(third.execute(&Command::Push(2)).wait().unwrap().position, 1);
}

#[test]
fn outside_loopback_a_node_needs_tls_or_an_opt_out() {
    let site = Site::tcp();
    let wildcard = site.address(2).replace("127.0.0.1", "0.0.0.0");
    let start = |builder: Builder| builder.bootstrap(&site.all[..1], Ledger::default());
    assert_says(
        start(site.builder(1).listen(&wildcard)).unwrap_err(),
        "configure TLS",
    );
    let _node = start(site.builder(1).listen(&wildcard).insecure()).unwrap();
    TcpStream::connect(site.address(2)).expect("it listens there, and not where it announces");
}

#[test]
fn a_node_of_a_cluster_with_another_name_is_refused_and_logged() {
    capture();
    for (site, part) in [(Site::tcp(), "staging"), (Site::switched(), "another name")] {
        let cluster: Cluster = Cluster::on(site, 1);
        let (site, added) = (&cluster.site, cluster[1].add(2, cluster.site.address(2)));
        let stranger = site
            .named("staging", 2)
            .join(&site.all[..1], Ledger::default());
        let stranger = stranger.unwrap();
        wait_for_line(&[part]);
        let waiting = Waiting::Discovery { silent: ids(&[1]) };
        assert_eq!(stranger.status().waiting, Some(waiting));
        push(&cluster[1], 1..=1);
        assert!(!added.is_finished());
    }
}

/// A checksum of all commands, in their order.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Checksum(u32);

impl InMemory for Checksum {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, text: String, _: &Context) {
        let mut hasher = crc32fast::Hasher::new_with_initial(self.0);
        hasher.update(text.as_bytes());
        self.0 = hasher.finalize();
    }
}

/// Long entries are sent from the log window, whose end they wrap around here several times.
#[slow]
#[test]
fn long_and_short_commands_reach_every_member_unchanged() {
    let settings = Settings::new()
        .command_bytes_max(256 << 10)
        .window_bytes(2 << 20)
        .call_timeout(Duration::from_secs(600));
    for site in [Site::tcp(), Site::switched()] {
        let site = site.with(settings.clone());
        let start = |id| (site.builder(id)).bootstrap(&site.all[..3], Checksum::default());
        let nodes = [1, 2, 3].map(|id| start(id).unwrap());
        let mut expected = crc32fast::Hasher::new();
        for round in 0..12 {
            for len in [200_000, 70_000, 150_000, 10] {
                let text = format!("{round:>6},").repeat(len / 7);
                expected.update(text.as_bytes());
                nodes[round % 3].execute(&text).wait().unwrap();
            }
        }
        let expected = expected.finalize();
        for node in &nodes {
            assert_eq!(node.read(|checksum| checksum.0).wait(), Ok(expected));
        }
    }
}

#[test]
fn a_transport_may_lose_frames() {
    let cluster = Cluster::switched(3);
    let mut count = 0;
    cluster.site.switch().filter(move |_, _, _| {
        count += 1;
        count % 11 != 0
    });
    let client = Client::start(&cluster[cluster.roles()[1]], 1);
    (0..3).for_each(|_| _ = client.advance());
    cluster.assert_holds(client.finish());
}

#[test]
fn a_transport_with_the_shortest_frames_carries_commands_and_snapshots() {
    let mut cluster = Cluster::<Ledger>::planned(Site::switched(), 0);
    let narrow = |site: &Site, id| {
        let mut port = site.switch().port(id, site.address(id));
        port.frame_bytes_max = 1024;
        site.builder(id).transport(port)
    };
    let first = narrow(&cluster.site, 1).start(Ledger::default());
    cluster.adopt(first.unwrap());
    cluster[1].create_cluster().wait().unwrap();
    cluster[1].execute(&Command::Resize(20_000)).wait().unwrap();
    push(&cluster[1], 1..=70);
    cluster[1].snapshot().wait().unwrap();
    status_when(&cluster[1], |status| status.log_bytes < 32 << 10);
    let second = narrow(&cluster.site, 2).join(&cluster.site.all[..1], cluster.state(2));
    cluster.adopt(second.unwrap());
    cluster.add(1, 2);
    for id in [1, 2] {
        let pad = |len| cluster[id].execute(&Command::Pad("x".repeat(len))).wait();
        let Err(Error::TooLarge { bytes_max }) = pad(1024) else {
            panic!("a frame cannot hold this command");
        };
        // The variant and the length take eight bytes.
        pad(bytes_max - 8).unwrap();
    }
    cluster.assert_holds(1..=70);
    assert!(cluster.probe(2).calls(Hook::Restore) > 0);
}
