//! Ordinary mistakes with serde and with shared pointers, and ordinary programs beside them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use raft_driver::server::{Alarm, Context, InMemory, Settings};
use raft_driver::testing::Cluster;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::SECOND;
use crate::common::assert_says;

/// Declares a state in memory without answers.
macro_rules! state {
    ($name:ident = $version:literal { $($fields:tt)* } $command:ty, |$state:ident, $input:ident| $apply:expr) => {
        #[derive(Clone, Default, Serialize, Deserialize)]
        struct $name { $($fields)* }

        impl InMemory for $name {
            type Command = $command;
            type Answer = ();
            const VERSION: u8 = $version;

            fn apply(&mut self, $input: $command, _: &Context) {
                let $state = self;
                $apply;
            }
        }
    };
}

/// Tells a null from a missing field.
fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(from: D) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

#[test]
fn a_patch_whose_none_would_be_applied_as_some_is_refused() {
    #[derive(Serialize, Deserialize)]
    struct Patch {
        #[serde(default, deserialize_with = "present")]
        mail: Option<Option<u8>>,
    }
    state!(Profile = 0 { mail: Option<u8> } Patch, |it, patch| it.mail = patch.mail.unwrap_or(it.mail));

    let mut cluster = Cluster::new(1, |_| Profile { mail: Some(1) });
    let refusal = cluster.block_on(cluster.handle(1).execute(&Patch { mail: None }));
    assert_says(refusal.unwrap_err(), "skip_serializing_if");
}

#[test]
fn a_restart_with_a_cure_for_a_json_null_brings_snapshots_back_and_loses_nothing() {
    state!(Before = 0 { result: Option<Value> } Value, |it, result| it.result = Some(result));
    state!(After = 0 {
        #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
        result: Option<Value>
    } Value, |it, result| it.result = Some(result));

    let mut cluster = Cluster::new(1, |_| Before::default());
    let node = cluster.handle(1);
    cluster.block_on(node.execute(&Value::Null)).unwrap();
    let refusal = cluster.block_on(node.snapshot()).unwrap_err();
    for cure in ["a plain `Value`", "deserialize_with", "skip_serializing_if"] {
        assert_says(&refusal, cure);
    }

    for _ in 0..2 {
        cluster.restart_as(1, |_| After::default());
        let node = cluster.handle_as::<After>(1);
        let result = cluster.block_on(node.read(|it| it.result.clone()));
        assert_eq!(result, Ok(Some(Value::Null)));
        cluster.block_on(node.snapshot()).unwrap();
    }
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Item {
    Book { text: String, price: Option<u32> },
}
state!(Library = 1 { items: Vec<Item> } usize, |it, len| {
    let (text, price) = ("x".repeat(len), Some(12));
    it.items.push(Item::Book { text, price })
});

macro_rules! next_library {
    ($name:ident, $item:ident { $($price:tt)* }) => {
        #[derive(Clone, Serialize, Deserialize)]
        #[serde(tag = "type")]
        enum $item {
            Book { text: String, $($price)* },
        }
        state!($name = 2 { items: Vec<$item> } usize, |it, len| it.items.truncate(len));
    };
}

fn assert_finds_a_renamed_field(bytes: usize) -> Cluster<Library> {
    next_library!(Renamed, RenamedItem { cents: Option<u32> });
    next_library!(Aliased, AliasedItem { #[serde(alias = "price")] cents: Option<u32> });
    next_library!(
        Dropped,
        DroppedItem {
            #[serde(rename = "price", default, skip_serializing)]
            _price: IgnoredAny
        }
    );

    let mut cluster = Cluster::new(1, |_| Library::default());
    cluster.block_on(cluster.handle(1).execute(&bytes)).unwrap();
    cluster.block_on(cluster.handle(1).snapshot()).unwrap();
    let refusal = cluster.try_restart_as(1, |_| Renamed::default());
    assert_says(refusal.unwrap_err(), "the field `price`");
    cluster.restart_as(1, |_| Aliased::default());
    cluster.restart_as(1, |_| Dropped::default());
    cluster.set_settings(Settings::new().read_back_bytes_max(1));
    let is_exempt = cluster.try_restart_as(1, |_| Renamed::default()).is_ok();
    assert_eq!(is_exempt, bytes > 8 << 20);
    cluster
}

#[test]
fn a_new_version_finds_a_renamed_field_under_a_tag() {
    assert_finds_a_renamed_field(1);
}

#[slow]
#[test]
fn a_new_version_finds_it_in_a_large_snapshot_too_unless_that_is_exempt() {
    assert_finds_a_renamed_field(9 << 20);
}

/// Writes a number as a decimal type does. It drops the sign of a zero when it reads that.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "String")]
struct Decimal(String);

impl From<String> for Decimal {
    fn from(text: String) -> Self {
        Decimal(text.replace("-0.00", "0.00"))
    }
}

#[test]
fn a_member_that_has_read_a_negative_zero_from_its_snapshot_is_not_outvoted() {
    state!(Ledger = 0 { last: Decimal } String, |it, amount| it.last = Decimal(amount));
    let mut cluster = Cluster::new(3, |_| Ledger::default());
    let node = cluster.handle(3);
    cluster.block_on(node.execute(&"-0.00".into())).unwrap();
    cluster.block_on(node.snapshot()).unwrap();
    cluster.restart(3);
    let found = cluster.block_on(cluster.handle(3).verify());
    assert!(found.unwrap().is_unanimous());
}

#[test]
fn old_members_skip_a_new_field_that_is_a_decimal_zero_and_no_other_amount() {
    #[derive(Serialize, Deserialize)]
    struct Pay {}
    #[derive(Serialize, Deserialize)]
    struct NextPay {
        tip: Decimal,
    }
    state!(Old = 1 { count: u8 } Pay, |it, _pay| it.count += 1);
    state!(Next = 2 { count: u8 } NextPay, |it, _pay| it.count += 1);

    let mut cluster = Cluster::new(3, |_| Old::default());
    cluster.restart_as(3, |_| Next::default());
    for (tip, running) in [("0", 3), ("0.00", 3), ("0.01", 1)] {
        let tip = Decimal(tip.into());
        let _call = cluster.handle_as::<Next>(3).execute(&NextPay { tip });
        cluster.run_for(3 * SECOND);
        assert_eq!(cluster.running().len(), running);
    }
}

#[test]
fn a_state_behind_a_shared_lock_is_refused_unless_serde_skips_that() {
    state!(Shared = 0 { sum: Arc<Mutex<u64>> } u64, |it, amount| *it.sum.lock().unwrap() += amount);
    state!(Owned = 0 { #[serde(skip)] _log: Arc<Mutex<u64>>, sum: Arc<u64> } u64, |it, amount| {
        *Arc::make_mut(&mut it.sum) += amount
    });

    let mut cluster = Cluster::new(1, |_| Owned::default());
    cluster.block_on(cluster.handle(1).execute(&1)).unwrap();
    cluster.block_on(cluster.handle(1).snapshot()).unwrap();
    let refusal = cluster.try_restart_as(1, |_| Shared::default());
    assert_says(refusal.unwrap_err(), "`Handle::read`");
}

#[test]
fn a_shared_lock_that_only_a_command_brings_in_keeps_the_log() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Account {
        sum: Arc<Mutex<u64>>,
    }
    state!(Bank = 0 { accounts: BTreeMap<u8, Account> } u8, |it, id| it.accounts.entry(id).or_default());

    let mut cluster = Cluster::new(1, |_| Bank::default());
    let node = cluster.handle(1);
    cluster.block_on(node.execute(&1)).unwrap();
    assert_says(
        cluster.block_on(node.snapshot()).unwrap_err(),
        "`Handle::read`",
    );
    cluster.run_for(SECOND);
    assert_eq!(node.status().alarms, [Alarm::SnapshotUnreadable]);
}
