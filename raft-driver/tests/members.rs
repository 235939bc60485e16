//! Members over UDP and TCP on this machine, with files.

mod calls;
mod cluster;
mod large_states;
mod membership;

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read as _};
use std::net::TcpListener;

use raft_driver::{Change, Entry, Member, NodeId, Outcome, Sink, Source, State, Why, tcp, udp};

use crate::common::addresses;

#[derive(Clone, Default)]
struct Map(BTreeMap<Vec<u8>, u32>);

impl State for Map {
    type Answer = u32;

    /// Returns how often this command has been applied.
    fn apply(&mut self, command: &Entry<'_>) -> u32 {
        let count = self.0.entry(command.payload.to_vec()).or_default();
        *count += 1;
        *count
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.value(&self.0);
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        from.value().map(Map)
    }
}

/// The group continues without one member, which then restarts from its storage and finds a member
/// that it did not know.
fn live(
    start: impl Fn(u64, &[(u64, String)], &str) -> Member<Map>,
    join: impl Fn(u64, &str, &[(u64, String)], &str) -> Member<Map>,
) {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |id: u64| folder.path().join(id.to_string()).display().to_string();
    let mut all = addresses(5);
    let (fifth, fourth) = (all.pop().expect("five"), all.pop().expect("four"));
    let mut members: Vec<_> = (1..=3).map(|id| Some(start(id, &all, &path(id)))).collect();
    let mut count = 0;
    let mut say = |member: &Option<Member<Map>>| loop {
        match member.as_ref().expect("it runs").execute(b"word") {
            Outcome::Done(now) => {
                assert!(now > count, "nothing that was acknowledged is lost");
                count = now;
                return;
            }
            // The leader died with the command in flight.
            Outcome::Unknown => {}
            // A loaded machine may cause temporary refusals.
            Outcome::Not(why) => assert!(why.is_temporary(), "{why}"),
        }
    };
    members.iter().for_each(&mut say);

    members[0] = None;
    say(&members[1]);
    members[0] = Some(start(1, &all, &path(1)));
    say(&members[0]);

    // Each knows different members, and learns the other addresses from them.
    members.push(Some(join(4, &fourth.1, &all[..1], &path(4))));
    say(&members[3]);
    members.push(Some(join(5, &fifth.1, &all[1..], &path(5))));
    say(&members[4]);
    let is_voter = |member: &Option<Member<Map>>| {
        let member = member.as_ref().expect("it runs");
        member.operate(|raft, _| raft.is_voter() && !raft.is_joint()) == Some(true)
    };
    while !members.iter().all(is_voter) {
        std::thread::yield_now();
    }
    members[0] = None;
    members[1] = None;
    say(&members[3]);
    let count = members[4]
        .as_ref()
        .expect("it runs")
        .read(|map| map.0[b"word".as_slice()]);
    assert_eq!(count, Some(8));
}

#[test]
fn members_over_tcp_come_and_go() {
    live(
        |id, members, path| tcp::start(id, members, path).expect("a free port"),
        |id, address, members, path| tcp::join(id, address, members, path).expect("a free port"),
    );
}

#[test]
fn members_over_udp_come_and_go() {
    live(
        |id, members, path| udp::start(id, members, path).expect("a free port"),
        |id, address, members, path| udp::join(id, address, members, path).expect("a free port"),
    );
}

/// The operating system would keep retrying for seconds after a partition has healed.
#[test]
fn connection_without_an_answer_is_replaced() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut all = addresses(1);
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    all.push((2, silent.local_addr().expect("it listens").to_string()));
    let _member = tcp::start::<Map>(1, &all, folder.path()).expect("a free port");
    let accept = || silent.accept().expect("it dials").0;
    let (mut first, _second) = (accept(), accept());
    let sent = first.read_to_end(&mut Vec::new());
    assert!(sent.expect("it was closed") > 0, "it has said who it is");
}

#[test]
fn errors_name_the_mistake() {
    let folder = tempfile::tempdir().expect("a folder");
    let all = addresses(1);
    let member = tcp::start::<Map>(1, &all, folder.path()).expect("a free port");
    let again = tcp::start::<Map>(1, &addresses(1), folder.path())
        .err()
        .expect("it is taken");
    assert_eq!(again.kind(), ErrorKind::ResourceBusy, "{again}");
    let stranger = tcp::start::<Map>(2, &all, folder.path())
        .err()
        .expect("not listed");
    assert_eq!(stranger.kind(), ErrorKind::InvalidInput, "{stranger}");

    let long = vec![0; 1 << 16];
    assert!(matches!(
        member.execute(&long),
        Outcome::Not(Why::TooLarge { .. })
    ));
    assert_eq!(member.execute(&long[..64_000]), Outcome::Done(1));
    let alone = member.operate(|raft, now| raft.change(now, &[Change::Remove(NodeId::new(1))]));
    assert!(alone.expect("it runs").is_err());
    assert!(member.failure().is_none());
}

#[slow]
#[test]
fn an_operation_behind_a_blocked_loop_ends_and_never_runs() {
    let folder = tempfile::tempdir().unwrap();
    let member = tcp::start::<Map>(1, &addresses(1), folder.path()).expect("a free port");
    crate::common::wait_for(|| member.operate(|_, _| ()));

    let (begin, begun) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        let (release, released) = std::sync::mpsc::channel();
        let blocking = scope.spawn(|| {
            member.operate(move |_, _| {
                begin.send(()).unwrap();
                released.recv()
            })
        });
        begun.recv().unwrap();
        let late: Option<()> = member.operate(|_, _| panic!("its caller was told that it failed"));
        assert_eq!(late, None);
        release.send(7).unwrap();
        assert_eq!(blocking.join().unwrap(), Some(Ok(7)));
    });
    assert_eq!(member.operate(|_, _| 8), Some(8));
}
