//! The invariants, checked on what members show through their public interface.

use std::collections::{BTreeMap, BTreeSet};

use paxos_core::egalitarian::{Instance, Outcome};

use super::machine::{Machine, Op, PARTS, Register, instance};

/// A number for each owner.
pub(super) type Vector = [u64; 7];
/// `None` is the no-op.
pub(super) type Value = Option<(Op, Vector)>;
/// The name of an invariant, and what contradicts it.
pub(super) type Violation = (&'static str, String);

#[derive(Clone, PartialEq, Hash, Debug)]
pub(super) enum Fact {
    Proposed(Instance, Op),
    Committed(Instance, Value),
    Executed(Vector, [Register; PARTS]),
    Ended(Instance, Outcome<Op, u32>),
}

fn vector(numbers: &[u64]) -> Vector {
    std::array::from_fn(|owner| numbers.get(owner).copied().unwrap_or(0))
}

fn covers(vector: &Vector, instance: Instance) -> bool {
    vector[instance.owner.index()] >= instance.number
}

/// Turns the changes of one incarnation of a member into facts.
#[derive(Clone, Default)]
pub(super) struct Watch {
    executed: Vector,
    committed: BTreeSet<Instance>,
}

impl Watch {
    pub(super) fn look(
        &mut self,
        machine: &mut dyn Machine,
        window: u64,
        mut tell: impl FnMut(Fact),
    ) {
        let executed = vector(machine.executed());
        for (owner, &last) in machine.executed().iter().enumerate() {
            for number in self.executed[owner].max(last.saturating_sub(window)) + 1..=last + window
            {
                let instance = instance(owner, number);
                if let Some(decision) = machine.decision(instance)
                    && self.committed.insert(instance)
                {
                    let deps = vector(decision.dependencies);
                    let value = decision.command.map(|op| (*op, deps));
                    tell(Fact::Committed(instance, value));
                }
            }
        }
        if executed != self.executed {
            self.executed = executed;
            self.committed.retain(|it| !covers(&executed, *it));
            tell(Fact::Executed(executed, machine.parts()));
        }
        while let Some((instance, outcome)) = machine.poll_outcome() {
            tell(Fact::Ended(instance, outcome));
        }
    }
}

/// A summary of one owner's instances up to some number.
#[derive(Clone, Copy, Hash, Default, Debug)]
struct Prefix {
    deps: Vector,
    writes: [u32; PARTS],
}

#[derive(Clone, Hash, Default, Debug)]
pub(super) struct Oracle {
    /// A number is used again if its first command was lost before it was stored.
    proposed: BTreeMap<Instance, Vec<Op>>,
    pub committed: BTreeMap<Instance, Value>,
    /// As far as any member has executed.
    prefixes: [Vec<Prefix>; 7],
    /// Each register after each number of writes.
    versions: BTreeMap<(usize, u32), Register>,
}

fn must(invariant: &'static str, holds: bool, what: impl Fn() -> String) -> Result<(), Violation> {
    holds.then_some(()).ok_or_else(|| (invariant, what()))
}

impl Oracle {
    /// For each owner, the highest number that any member has executed.
    pub(super) fn executed(&self) -> Vector {
        self.prefixes.each_ref().map(|list| list.len() as u64)
    }

    pub(super) fn check(&mut self, fact: &Fact, window: u64) -> Result<(), Violation> {
        match *fact {
            Fact::Proposed(instance, op) => {
                self.proposed.entry(instance).or_default().push(op);
                let limit = self.executed()[instance.owner.index()] + window;
                must("window", instance.number <= limit, || format!("{fact:?}"))
            }
            Fact::Committed(instance, value) => self.check_commit(instance, value),
            Fact::Executed(executed, parts) => self.check_state(executed, parts),
            Fact::Ended(instance, outcome) => {
                let op = self.proposed.get(&instance).and_then(|ops| ops.last());
                let value = self.committed.get(&instance);
                let is_true = match outcome {
                    Outcome::Executed(_) => {
                        value.is_some_and(|it| it.map(|it| it.0) == op.copied())
                    }
                    Outcome::Dropped(dropped) => value == Some(&None) && op == Some(&dropped),
                    Outcome::Unknown => value.is_some(),
                };
                must("outcome", is_true, || format!("{fact:?}, but {value:?}"))
            }
        }
    }

    fn check_commit(&mut self, id: Instance, value: Value) -> Result<(), Violation> {
        if let Some(first) = self.committed.get(&id) {
            return must("agreement", *first == value, || {
                format!("{id:?} is {first:?} and {value:?}")
            });
        }
        self.committed.insert(id, value);
        let Some((op, deps)) = value else {
            return Ok(());
        };
        let is_proposed = self.proposed.get(&id).is_some_and(|ops| ops.contains(&op));
        must("validity", is_proposed, || format!("{op:?} in {id:?}"))?;
        for (owner, covered) in deps.iter().enumerate() {
            let uncovered = instance(owner, covered.saturating_add(1))..=instance(owner, u64::MAX);
            for (other, value) in self.committed.range(uncovered) {
                let is_blind = value.is_some_and(|(other_op, other_deps)| {
                    *other != id && other_op.conflicts_with(op) && !covers(&other_deps, id)
                });
                must("visibility", !is_blind, || {
                    format!("neither of {id:?} and {other:?} depends on the other")
                })?;
            }
        }
        Ok(())
    }

    fn check_state(&mut self, executed: Vector, parts: [Register; PARTS]) -> Result<(), Violation> {
        let mut writes = [0; PARTS];
        for (owner, prefixes) in self.prefixes.iter_mut().enumerate() {
            for number in prefixes.len() as u64 + 1..=executed[owner] {
                let mut prefix = prefixes.last().copied().unwrap_or_default();
                let value = self.committed.get(&instance(owner, number));
                must("dependencies-first", value.is_some(), || {
                    format!("instance {number} of {owner} is executed, and not committed")
                })?;
                if let Some(Some((op, deps))) = value {
                    prefix.deps = std::array::from_fn(|it| prefix.deps[it].max(deps[it]));
                    (0..PARTS).for_each(|it| prefix.writes[it] += u32::from(op.writes >> it & 1));
                }
                prefixes.push(prefix);
            }
            if let Some(prefix) = prefixes[..executed[owner] as usize].last() {
                let is_closed = prefix.deps.iter().zip(executed).all(|(dep, it)| *dep <= it);
                must("dependencies-first", is_closed, || {
                    format!("{executed:?} is executed, and depends on {:?}", prefix.deps)
                })?;
                (0..PARTS).for_each(|part| writes[part] += prefix.writes[part]);
            }
        }
        for (part, register) in parts.iter().enumerate() {
            let first = self
                .versions
                .entry((part, writes[part]))
                .or_insert(*register);
            let is_right = first == register && register.writes == writes[part];
            must("one-order", is_right, || {
                format!(
                    "after {} writes, part {part} is {first:?} and {register:?}",
                    writes[part]
                )
            })?;
        }
        Ok(())
    }
}
