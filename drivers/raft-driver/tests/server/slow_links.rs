//! Commands that take longer to cross a link than an election timeout lasts.

use std::time::Duration;

use harness::ports::free_address;
use loopback::proxy::{Link, Proxy};
use raft_driver::server::Settings;

use super::cluster::{Cluster, Site, lines, status_when};
use super::ledger::Command;

const BYTES_PER_SECOND: u32 = 400_000;
/// The default timeouts.
const SETTINGS: Settings = Settings::new()
    .call_timeout(Duration::from_secs(60))
    .command_bytes_max(1 << 20)
    .window_bytes(8 << 20);

struct Trial {
    cluster: Cluster,
    /// The inbound links of the nodes 1 to 3.
    links: [Link; 3],
    _proxies: [Proxy; 3],
    listen: Vec<String>,
}

impl Trial {
    fn new() -> Self {
        let site = Site::tcp().with(SETTINGS);
        let listen = [(); 3].map(|()| free_address());
        let links = [(); 3].map(|()| Link::default());
        let proxy = |index: usize| {
            let announced = site.address(index as u64 + 1).parse().unwrap();
            Proxy::start(announced, listen[index], &links[index]).unwrap()
        };
        let mut trial = Trial {
            _proxies: [0, 1, 2].map(proxy),
            links,
            listen: listen.map(|it| it.to_string()).into(),
            cluster: Cluster::planned(site, 3),
        };
        (1..=3).for_each(|id| trial.start(id));
        trial.cluster.settle(&[1, 2, 3], &[]);
        trial
    }

    fn start(&mut self, id: u64) {
        let (site, state) = (&self.cluster.site, self.cluster.state(id));
        let builder = site.builder(id).listen(&self.listen[id as usize - 1]);
        (self.cluster).adopt(builder.bootstrap(&site.all[..3], state).unwrap());
    }

    fn execute(&self, at: u64, count: usize, len: usize) {
        let command = Command::Pad("x".repeat(len));
        let calls: Vec<_> = (0..count)
            .map(|_| self.cluster[at].execute(&command))
            .collect();
        for call in calls {
            call.wait().unwrap();
        }
    }

    /// Slows the links down for a step that is given the leader and the followers. Then no node may
    /// have seen an election, and no link much more than the payload. A loaded machine can cause an
    /// election at any time, so one of three attempts has to succeed.
    fn check(payload_bytes: usize, step: impl Fn(&mut Self, [u64; 3], &dyn Fn(&Self))) {
        let mut outcomes = Vec::new();
        for _ in 0..3 {
            let mut trial = Self::new();
            let roles = trial.cluster.roles();
            let term = trial.cluster[roles[0]].status().term;
            let slow_down = |it: &Self| it.links.iter().for_each(|it| it.limit(BYTES_PER_SECOND));
            step(&mut trial, roles, &slow_down);
            let commit = trial.cluster[trial.cluster.leader()].status().commit_index;
            let applied = |id| status_when(&trial.cluster[id], |it| it.applied_index >= commit);
            let elections = roles.map(|id| applied(id).term - term);
            // The answer to this command arrives after everything that is still in flight.
            trial.execute(roles[1], 1, 1);
            trial.execute(roles[2], 1, 1);
            let bytes = trial.links.iter().map(Link::bytes).max().unwrap();
            if elections == [0; 3] && (payload_bytes..=payload_bytes * 13 / 10).contains(&bytes) {
                return;
            }
            outcomes.push((elections, bytes));
        }
        panic!("new terms, and bytes for a payload of {payload_bytes}: {outcomes:?}");
    }
}

#[test]
fn long_commands_on_a_slow_link_cause_no_election() {
    Trial::check(1_200_000, |trial, [leader, ..], slow_down| {
        slow_down(trial);
        trial.execute(leader, 2, 600_000);
    });
}

#[test]
fn forwarded_commands_are_not_repeated_while_in_flight() {
    Trial::check(800_000, |trial, [_, follower, _], slow_down| {
        slow_down(trial);
        trial.execute(follower, 4, 200_000);
    });
}

#[slow]
#[test]
fn a_member_catches_up_over_a_slow_link_with_one_copy_of_the_log() {
    Trial::check(900_000, |trial, [leader, follower, _], slow_down| {
        trial.cluster.stop(follower);
        trial.execute(leader, 1, 900_000);
        slow_down(trial);
        trial.start(follower);
        lines(&trial.cluster[follower]);
    });
}
