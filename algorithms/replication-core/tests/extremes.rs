//! The messages and comparisons with one replica, with 64, and with large quotas, on a test's
//! default stack.

use harness::work::{Counted, within};
use quorum::systems::Sizes;
use replication_core::causal::Broadcast;
use replication_core::crdt::{AddWins, Crdt, RemoveWins};
use replication_core::quorum_register::{Client, Outcome, Replica, Writer};
use replication_core::{Duration, Instant, MemberSet, chain};

use crate::support::{TIMEOUT, at, member};

#[test]
fn sets_join_with_one_comparison_per_entry() {
    fn check<const N: usize, const Q: usize>() {
        let mut all = AddWins::<Counted, N, Q>::new();
        for replica in 0..N {
            let mut own = AddWins::new();
            for element in 0..Q as u16 {
                own.insert(member(replica), &Counted(element)).unwrap();
            }
            all.join(&own);
        }
        let mut later = all.clone();
        later.remove(member(0), &Counted(0)).unwrap();
        let delta = within((N * Q) as u64, || later.since(&all));
        assert_eq!(all.clone().apply(&delta), Ok(true));
        assert!(within((N * Q) as u64, || all.join(&later)));
        assert_eq!(all, later);
    }
    check::<1, 640>();
    check::<64, 80>();
}

#[test]
fn forget_examines_each_tombstone_once() {
    const QUOTA: u16 = 100;
    let [mut here, there] = [0, 1].map(|replica| {
        let mut set = RemoveWins::<Counted, 2, { QUOTA as usize }>::new();
        for element in replica * QUOTA..(replica + 1) * QUOTA {
            set.remove(member(replica.into()), &Counted(element))
                .unwrap();
        }
        set
    });
    // The tombstones of replica 0 come first, and must stay because replica 1 has not seen them.
    here.join(&there);
    let contexts = [here.context(), there.context()];
    let entries = 2 * u64::from(QUOTA);
    let freed = within(2 * entries * entries, || here.forget(member(0), &contexts));
    assert_eq!(freed, Ok(QUOTA.into()));
}

#[test]
fn register_write_takes_two_requests_per_replica() {
    for count in [1, 64] {
        let sizes = Sizes {
            read: 1,
            write: count,
        };
        let mut client = Client::new(
            Writer(1),
            sizes.among(MemberSet::first(count)).unwrap(),
            TIMEOUT,
        );
        let mut replicas = vec![Replica::<u32, 64>::new(); count];
        client.write(at(0), 7, Instant::MAX).unwrap();
        for _ in 0..2 * count {
            let Some(request) = client.poll_transmit() else {
                break;
            };
            let replica = &mut replicas[request.to.index()];
            replica.handle_message(member(0), &request.message);
            if let Some(tag) = replica.poll_persist().map(|version| version.tag) {
                replica.handle_persisted(tag);
            }
            while let Some(answer) = replica.poll_transmit() {
                client.handle_message(at(0), request.to, &answer.message);
            }
        }
        assert_eq!(client.poll_outcome(), Some(Outcome::Written));
    }
}

#[test]
fn causal_broadcast_takes_two_messages_per_peer() {
    fn check<const N: usize, const WINDOW: usize>() {
        let mut nodes = Vec::new();
        for me in 0..N {
            nodes.push(Broadcast::<u64, N, WINDOW>::new(member(me), TIMEOUT).unwrap());
        }
        nodes[0].broadcast(7).unwrap();
        let mut messages = 0;
        for me in 0..N {
            assert_eq!(nodes[me].poll_deliver().unwrap().payload, 7);
            let delivered = nodes[me].delivered().clone();
            nodes[me].handle_persisted(at(0), &delivered);
            while let Some(sent) = nodes[me].poll_transmit() {
                messages += 1;
                assert!(messages <= 2 * (N - 1));
                nodes[sent.to.index()]
                    .handle_message(member(me), &sent.message)
                    .unwrap();
            }
        }
        assert_eq!(nodes[0].stable().get(0), Some(1));
    }
    check::<1, 1_000>();
    check::<64, 4>();
}

#[test]
fn chain_takes_two_messages_per_command_and_link() {
    const WINDOW: usize = 160;
    for count in [1, 64] {
        let members: Vec<_> = (0..count).map(member).collect();
        let view = chain::View::new(&members).unwrap();
        let start = |&me| {
            let config = chain::Config {
                me,
                lease: Duration::from_secs(1),
                drift: 200,
                life: 1,
            };
            chain::Node::<usize, 64, WINDOW>::found(config, 1, view.clone(), at(0))
        };
        let mut nodes: Vec<_> = members.iter().map(start).collect();
        for command in 0..WINDOW {
            nodes[0].propose(command).unwrap();
        }

        let mut messages = 0;
        let down_and_up = (0..count).chain((0..count).rev());
        for me in down_and_up.cycle().take(6 * count) {
            nodes[me].handle_timeout(at(0));
            if let Some(ticket) = nodes[me].poll_persist().map(|record| record.ticket()) {
                nodes[me].handle_persisted(ticket);
            }
            while let Some(sent) = nodes[me].poll_transmit() {
                messages += 1;
                assert!(messages <= 2 * WINDOW * (count - 1));
                nodes[sent.to.index()].handle_message(at(0), member(me), &sent.message);
            }
        }
        for node in &mut nodes {
            assert!(std::iter::from_fn(|| Some(*node.poll_committed()?.1)).eq(0..WINDOW));
        }
    }
}
