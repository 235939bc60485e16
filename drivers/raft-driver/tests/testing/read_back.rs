//! States that serde writes, and cannot read back as they were.

use std::assert_matches;
use std::net::IpAddr;

use raft_driver::server::{Alarm, Context, Digest, Error, Frozen, InMemory, Settings};
use raft_driver::testing::Cluster;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::SECOND;
use crate::common::assert_says;

#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Rule {
    Block { address: IpAddr },
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged)]
enum Limit {
    Percent(u8),
    Bytes(u64),
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct State {
    padding: String,
    rule: Option<Rule>,
    latest: Option<Value>,
    limit: Option<Limit>,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Pad(usize),
    Block(Option<IpAddr>),
    Set(Value),
    /// Sets `latest`, unless it is `None`.
    Patch {
        latest: Option<Value>,
    },
    Limit(u64),
    /// Sets `latest` to arrays that are nested this deeply.
    Nest(usize),
}

impl InMemory for State {
    type Command = Command;
    type Answer = ();

    fn apply(&mut self, command: Command, _: &Context) {
        match command {
            Command::Pad(bytes) => self.padding = "x".repeat(bytes),
            Command::Block(address) => self.rule = address.map(|address| Rule::Block { address }),
            Command::Set(value) => self.latest = Some(value),
            Command::Patch { latest } => self.latest = latest.or(self.latest.take()),
            Command::Limit(bytes) => self.limit = Some(Limit::Bytes(bytes)),
            Command::Nest(depth) => {
                let nest = |inner, _| Value::Array(vec![inner]);
                self.latest = Some((0..depth).fold(Value::Null, nest));
            }
        }
    }
}

const BLOCK: Command = Command::Block(Some(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST)));

/// Executes a command, and returns the result of a snapshot and the alarms after it.
fn save(cluster: &mut Cluster<State>, command: &Command) -> (Result<(), Error>, Vec<Alarm>) {
    let node = cluster.handle(1);
    cluster.block_on(node.execute(command)).unwrap();
    let saved = cluster.block_on(node.snapshot());
    cluster.run_for(SECOND / 5);
    (saved, node.status().alarms)
}

fn assert_keeps_the_log_for_an_unreadable_snapshot(padding: usize) {
    let mut cluster = Cluster::new(1, |_| State::default());
    assert_eq!(save(&mut cluster, &Command::Pad(padding)), (Ok(()), vec![]));
    let (saved, alarms) = save(&mut cluster, &BLOCK);
    let text = saved.unwrap_err().to_string();
    assert_says(&text, "serde cannot read some values that it writes");
    assert!(!text.contains("VERSION"), "{text}");
    assert_eq!(alarms, [Alarm::SnapshotUnreadable]);

    cluster.restart(1);
    let read = cluster.handle(1).read(|state| state.rule.is_some());
    assert_eq!(cluster.block_on(read), Ok(true));
    assert_eq!(save(&mut cluster, &BLOCK).1, [Alarm::SnapshotUnreadable]);
    assert_eq!(save(&mut cluster, &Command::Block(None)), (Ok(()), vec![]));
}

#[test]
fn a_snapshot_that_cannot_be_read_back_raises_an_alarm_with_its_cause() {
    assert_keeps_the_log_for_an_unreadable_snapshot(0);
}

#[slow]
#[test]
fn every_snapshot_of_a_large_state_is_read_back() {
    assert_keeps_the_log_for_an_unreadable_snapshot(65 << 20);
}

#[test]
fn only_a_snapshot_above_the_limit_is_not_read_back() {
    let settings = Settings::new().read_back_bytes_max(1000);
    let mut cluster = Cluster::with_settings(1, settings, 0, |_| State::default());
    assert!(save(&mut cluster, &BLOCK).0.is_err());
    assert_eq!(save(&mut cluster, &Command::Pad(1000)), (Ok(()), vec![]));
}

#[test]
fn the_log_is_kept_for_a_state_that_would_come_back_changed() {
    let root = tempfile::tempdir().unwrap();
    for (command, field, cure) in [
        (
            Command::Set(Value::Null),
            "`latest`",
            Command::Set(1.into()),
        ),
        (Command::Limit(100), "`limit`", Command::Limit(1000)),
    ] {
        let mut cluster = Cluster::new(1, |_| State::default());
        let (saved, alarms) = save(&mut cluster, &command);
        let text = format!("the field {field} of `State` would be read back changed");
        assert_says(saved.unwrap_err(), &text);
        assert_eq!(alarms, [Alarm::SnapshotUnreadable]);
        let backup = cluster.handle(1).backup(root.path().join("backup"));
        assert_says(cluster.block_on(backup).unwrap_err(), &text);

        cluster.restart(1);
        let is_kept = |it: &State| it.latest.is_some() || matches!(it.limit, Some(Limit::Bytes(_)));
        assert_eq!(cluster.block_on(cluster.handle(1).read(is_kept)), Ok(true));
        assert_eq!(save(&mut cluster, &cure), (Ok(()), vec![]));
    }
}

#[test]
fn a_command_that_would_be_read_back_changed_is_refused_without_an_effect() {
    let mut cluster = Cluster::new(1, |_| State::default());
    let node = cluster.handle(1);
    let patch = |value| Command::Patch {
        latest: Some(value),
    };
    cluster.block_on(node.execute(&patch(1.into()))).unwrap();
    let applied_index = node.status().applied_index;

    let null = patch(Value::Null);
    for call in [node.execute(&null), node.execute_once("key", &null)] {
        let error = cluster.block_on(call).unwrap_err();
        assert_matches!(error, Error::Invalid(_));
        assert_says(&error, "the field `latest` of `Command`");
        assert_says(&error, "a type of your own");
    }
    assert_eq!(node.status().applied_index, applied_index);
}

#[test]
fn an_answer_that_would_come_back_changed_is_reported_as_lost() {
    #[derive(Clone, Serialize, Deserialize)]
    struct Paid(u8);

    impl InMemory for Paid {
        type Command = u8;
        type Answer = Option<()>;

        fn apply(&mut self, amount: u8, _: &Context) -> Option<()> {
            self.0 = self.0.checked_add(amount)?;
            Some(())
        }
    }

    let mut cluster = Cluster::new(3, |_| Paid(0));
    let mut pay = |id, key| cluster.block_on(cluster.handle(id).execute_once(key, &200));
    assert_eq!(
        [pay(1, "a"), pay(2, "a")],
        [Ok(Some(())), Err(Error::AnswerLost)]
    );
    assert_eq!([pay(1, "b"), pay(2, "b")], [Ok(None), Ok(None)]);
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Nullable {
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "some"
    )]
    latest: Option<Value>,
}

fn some<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}

impl InMemory for Nullable {
    type Command = Value;
    type Answer = ();
    const DIGEST: Option<Digest<Self>> = Some(Frozen::write);

    fn apply(&mut self, value: Value, _: &Context) {
        self.latest = Some(value);
    }
}

#[test]
fn a_some_of_nil_that_is_read_back_as_it_was_raises_no_alarm() {
    let mut cluster = Cluster::new(1, |_| Nullable::default());
    let node = cluster.handle(1);
    cluster.block_on(node.execute(&Value::Null)).unwrap();
    assert!(cluster.block_on(node.verify()).unwrap().is_unanimous());
    cluster.assert_no_alarm();
    cluster.block_on(node.snapshot()).unwrap();
    cluster.run_for(SECOND / 5);
    cluster.assert_no_alarm();

    cluster.restart(1);
    let read = cluster.handle(1).read(|state| state.latest.clone());
    assert_eq!(cluster.block_on(read), Ok(Some(Value::Null)));
}

#[derive(Serialize, Deserialize)]
enum Chain {
    End,
    Link(Box<Chain>),
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Chains;

impl InMemory for Chains {
    type Command = Chain;
    type Answer = ();

    fn apply(&mut self, _: Chain, _: &Context) {}
}

#[test]
fn a_command_that_is_nested_too_deeply_in_enums_is_refused_when_it_is_submitted() {
    let mut cluster = Cluster::new(1, |_| Chains);
    let mut execute = |depth| {
        let chain = (0..depth).fold(Chain::End, |inner, _| Chain::Link(Box::new(inner)));
        cluster.block_on(cluster.handle(1).execute(&chain))
    };
    assert_eq!(execute(512), Ok(()));
    assert_matches!(execute(513), Err(Error::Invalid(why)) if why.contains("512 levels"));
}

#[test]
fn a_state_that_is_nested_as_deeply_as_a_snapshot_allows_is_verified() {
    // A real node has a stack of this size.
    let thread = std::thread::Builder::new().stack_size(32 << 20);
    let test = thread.spawn(|| {
        let mut cluster = Cluster::new(1, |_| State::default());
        let node = cluster.handle(1);
        assert_eq!(save(&mut cluster, &Command::Nest(1022)), (Ok(()), vec![]));
        assert!(cluster.block_on(node.verify()).unwrap().is_unanimous());
        assert!(save(&mut cluster, &Command::Nest(1023)).0.is_err());

        cluster
            .block_on(node.execute(&Command::Nest(2047)))
            .unwrap();
        assert!(cluster.block_on(node.verify()).unwrap().is_unanimous());
    });
    test.unwrap().join().unwrap();
}
