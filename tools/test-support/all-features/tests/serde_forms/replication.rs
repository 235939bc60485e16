//! `replication-core`.

use std::fmt::Debug;

use clocks::hybrid::{Stamp, Time};
use replication_core::crdt::{
    AddWins, Counter, Crdt, DisableWins, EnableWins, Escrow, Field, GrowCounter, LastWriter,
    ManyValues, Map, RemoveWins,
};
use replication_core::{Member, causal, chain, quorum_register, reconcile};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Fixture, check_types};

const FIRST: Member = Member::FIRST;
const THIRD: Member = Member::new(2).unwrap();

/// The state after two changes, and the delta of the second one.
fn check_crdt<T>(fixture: &mut Fixture, name: &str, first: fn(&mut T), second: fn(&mut T))
where
    T: Crdt + Default + Clone + Serialize + DeserializeOwned + PartialEq + Debug,
    T::Delta: Serialize + DeserializeOwned + PartialEq + Debug,
{
    let mut state = T::default();
    fixture.check_value(&format!("empty {name}"), &state);
    first(&mut state);
    let before = state.clone();
    second(&mut state);
    fixture.check_value(name, &state);
    fixture.check_value(&format!("delta of {name}"), &state.since(&before));
}

fn check_counters(fixture: &mut Fixture) {
    check_crdt::<GrowCounter<4>>(
        fixture,
        "GrowCounter",
        |it| it.increment(FIRST, 5).unwrap(),
        |it| it.increment(THIRD, 300).unwrap(),
    );
    check_crdt::<Counter<4>>(
        fixture,
        "Counter",
        |it| it.add(FIRST, 5).unwrap(),
        |it| it.add(THIRD, -300).unwrap(),
    );
    check_crdt::<Escrow<4>>(
        fixture,
        "Escrow",
        |it| it.increment(FIRST, 300).unwrap(),
        |it| {
            it.transfer(FIRST, THIRD, 20).unwrap();
            it.decrement(THIRD, 7).unwrap();
        },
    );
}

fn check_flags_and_registers(fixture: &mut Fixture) {
    check_crdt::<EnableWins<4>>(
        fixture,
        "EnableWins",
        |it| it.enable(FIRST).unwrap(),
        |it| it.enable(THIRD).unwrap(),
    );
    check_crdt::<DisableWins<4>>(
        fixture,
        "DisableWins",
        |it| it.enable(FIRST).unwrap(),
        |it| it.disable(THIRD).unwrap(),
    );
    fn stamp(bits: u64) -> Stamp<u8> {
        let time = Time::from_bits(bits);
        Stamp { time, id: 9 }
    }
    check_crdt::<LastWriter<u16, u8>>(
        fixture,
        "LastWriter",
        |it| it.write(stamp(1 << 40), &5).unwrap(),
        |it| it.write(stamp(1 << 41), &300).unwrap(),
    );
    check_crdt::<ManyValues<u16, 4>>(
        fixture,
        "ManyValues",
        |it| it.write(FIRST, &5).unwrap(),
        |it| {
            let mut concurrent = ManyValues::new();
            concurrent.write(THIRD, &300).unwrap();
            it.join(&concurrent);
        },
    );
}

fn check_collections(fixture: &mut Fixture) {
    check_crdt::<AddWins<u16, 4, 4>>(
        fixture,
        "AddWins",
        |it| (5..8).for_each(|element| it.insert(FIRST, &element).unwrap()),
        |it| {
            it.remove(THIRD, &6).unwrap();
            it.insert(THIRD, &300).unwrap();
        },
    );
    check_crdt::<RemoveWins<u16, 4, 4>>(
        fixture,
        "RemoveWins",
        |it| (5..8).for_each(|element| it.insert(FIRST, &element).unwrap()),
        |it| it.remove(THIRD, &6).unwrap(),
    );
    check_crdt::<Map<u8, u16, 4, 4>>(
        fixture,
        "Map",
        |it| {
            it.add(FIRST, &1, -300).unwrap();
            it.write(FIRST, &2, &5).unwrap();
            it.write(FIRST, &9, &6).unwrap();
        },
        |it| {
            it.remove(THIRD, &9).unwrap();
            it.write_at(THIRD, &3, Time::from_bits(1 << 40), &7)
                .unwrap();
            it.enable(THIRD, &4).unwrap();
            it.insert(THIRD, &5, &300).unwrap();
        },
    );
}

#[test]
fn replication_core_keeps_its_forms() {
    let mut fixture = Fixture::open("replication-core");
    check_types!(fixture;
        causal::Stamped<u16, 3>, causal::Message<u16, 3>, causal::Session<3>,
        chain::Body<u16>, chain::Message<u16>, chain::Record<Vec<u16>, 3>, chain::Snapshot,
        chain::Step, chain::Change, chain::View<3>,
        quorum_register::Writer, quorum_register::Tag, quorum_register::Version<u16>,
        quorum_register::Round, quorum_register::Message<u16>, quorum_register::sloppy::Hint<u16>,
        reconcile::Side, reconcile::Summary,
        Field<u16>,
    );
    let guarantees = [
        causal::Guarantees::READ_YOUR_WRITES,
        causal::Guarantees::MONOTONIC_READS,
        causal::Guarantees::WRITES_FOLLOW_READS,
        causal::Guarantees::MONOTONIC_WRITES,
    ];
    fixture.check_value("causal::Guarantees", &guarantees);
    check_counters(&mut fixture);
    check_flags_and_registers(&mut fixture);
    check_collections(&mut fixture);
    fixture.finish();
}
