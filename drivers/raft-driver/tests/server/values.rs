//! What serde can and cannot carry in commands, answers and states.

use std::assert_matches;
use std::time::{Duration, SystemTime};

use raft_driver::server::{Context, Error, InMemory, Settings};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::cluster::{Site, assert_says, wait_for};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Document(Value);

#[derive(Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Edit {
    Replace {
        value: Value,
    },
    #[serde(skip_deserializing)]
    WriteOnly,
    #[serde(skip_serializing)]
    ReadOnly,
}

impl InMemory for Document {
    type Command = Edit;
    /// The earlier value.
    type Answer = Value;

    fn apply(&mut self, edit: Edit, _: &Context) -> Value {
        let Edit::Replace { value } = edit else {
            unreachable!("it cannot be encoded and decoded");
        };
        std::mem::replace(&mut self.0, value)
    }
}

#[test]
fn json_values_pass_through_commands_answers_and_snapshots() {
    let site = Site::switched();
    let start = || {
        (site
            .builder(1)
            .bootstrap(&site.all[..1], Document::default()))
        .unwrap()
    };
    let value = json!({"a": [1, -2, 0.5, null, u64::MAX, "ü"], "b": {"": true}, "c": {}});
    let (node, edit) = (
        start(),
        Edit::Replace {
            value: value.clone(),
        },
    );
    assert_eq!(node.execute(&edit).wait(), Ok(Value::Null));
    assert_eq!(node.execute_once("key", &edit).wait().as_ref(), Ok(&value));
    wait_for(|| {
        node.execute(&edit).wait().unwrap();
        (node.status().counters.snapshots_saved > 1).then_some(())
    });
    drop(node);
    let node = start();
    assert_eq!(
        node.read_local(|it| it.0.clone()).wait().as_ref(),
        Ok(&value)
    );
    let other = Edit::Replace { value: json!(1) };
    node.execute(&other).wait().unwrap();
    assert_eq!(node.execute_once("key", &other).wait(), Ok(value));
}

#[test]
fn a_command_with_bytes_may_be_nearly_as_long_as_the_limit() {
    #[derive(Clone, Serialize, Deserialize)]
    struct Echo;

    impl InMemory for Echo {
        type Command = Vec<u8>;
        type Answer = Vec<u8>;

        fn apply(&mut self, bytes: Vec<u8>, _: &Context) -> Vec<u8> {
            bytes
        }
    }

    let bytes_max = 4096;
    let settings = Settings::new().command_bytes_max(bytes_max);
    let mut cluster = raft_driver::testing::Cluster::with_settings(3, settings, 0, |_| Echo);
    let mut echo = |bytes: &Vec<u8>| cluster.block_on(cluster.handle(1).execute(bytes));
    let bytes = vec![200; bytes_max - 3];
    assert_eq!(echo(&bytes), Ok(bytes));
    assert_eq!(
        echo(&vec![200; bytes_max - 2]),
        Err(Error::TooLarge { bytes_max })
    );
}

#[test]
fn a_command_that_cannot_be_read_back_never_enters_the_log() {
    let site = Site::switched();
    let node = (site
        .builder(1)
        .bootstrap(&site.all[..1], Document::default()))
    .unwrap();
    let value = (0..300).fold(Value::Null, |inner, _| Value::Array(vec![inner]));
    for edit in [Edit::WriteOnly, Edit::ReadOnly, Edit::Replace { value }] {
        let error = node.execute(&edit).wait().unwrap_err();
        assert_matches!(error, Error::Invalid(_));
        assert!(!error.may_have_applied());
        assert_says(error, "values::Edit");
    }
    let edit = Edit::Replace { value: json!(1) };
    assert_eq!(node.execute(&edit).wait(), Ok(Value::Null));
}

#[test]
fn a_context_is_made_for_a_unit_test() {
    let elapsed = Duration::from_secs(7);
    let context = Context::new(3, elapsed);
    assert_eq!(
        (context.index, context.term, context.elapsed),
        (3, 1, elapsed)
    );
    assert_eq!(context.time, SystemTime::UNIX_EPOCH + elapsed);
}
