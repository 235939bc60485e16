//! Rules as trees, evaluated by recursion.

use proptest::prelude::*;
use quorum::expression::{Builder, Expression};
use quorum::{Member, MemberSet};

use crate::model::{indexes, member};

/// Room for every rule that [`rules`] makes.
pub(crate) const STEPS: usize = 160;

/// At least `needed`, counting members by weight and each group once.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub(crate) needed: u32,
    pub(crate) members: Vec<(Member, u32)>,
    pub(crate) groups: Vec<Rule>,
}

impl Rule {
    /// The value and the weight of each part of this rule.
    fn parts<T>(
        &self,
        of_member: &dyn Fn(Member) -> T,
        of_group: &dyn Fn(&Rule) -> T,
    ) -> Vec<(T, u32)> {
        let members = self
            .members
            .iter()
            .map(|(member, weight)| (of_member(*member), *weight));
        let groups = self.groups.iter().map(|group| (of_group(group), 1));
        members.chain(groups).collect()
    }

    pub(crate) fn is_quorum(&self, agreeing: MemberSet) -> bool {
        let agreed = self.parts(&|member| agreeing.contains(member), &|group| {
            group.is_quorum(agreeing)
        });
        let agreed = agreed.iter().filter(|(agreed, _)| *agreed);
        agreed.map(|(_, weight)| weight).sum::<u32>() >= self.needed
    }

    /// The largest value of a part that enough weight reaches: the smallest for "and", the largest
    /// for "or", the `k`-th largest for "choose `k`".
    pub(crate) fn value(&self, values: &[u64]) -> u64 {
        let mut parts = self.parts(&|member| values[member.index()], &|group| {
            group.value(values)
        });
        parts.sort();
        let mut weight = 0;
        for (value, added) in parts.into_iter().rev() {
            weight += added;
            if weight >= self.needed {
                return value;
            }
        }
        unreachable!("an unsatisfiable rule");
    }

    pub(crate) fn members(&self) -> MemberSet {
        let members: MemberSet = self.members.iter().map(|(member, _)| *member).collect();
        self.groups
            .iter()
            .fold(members, |all, group| all | group.members())
    }

    pub(crate) fn build(&self) -> Expression<STEPS> {
        self.write(Builder::new())
            .build()
            .expect("a rule that makes sense")
    }

    fn write(&self, builder: Builder<STEPS>) -> Builder<STEPS> {
        let builder = self
            .groups
            .iter()
            .fold(builder, |builder, group| group.write(builder));
        if self.groups.is_empty() {
            return builder.weighted(self.needed, &self.members);
        }
        let members = self.members.iter().map(|(member, _)| *member).collect();
        builder.choose_with(self.needed, members, self.groups.len() as u8)
    }
}

/// Some of the first `count` members, with weights up to `weight_max`, in any order.
fn weights(count: usize, weight_max: u32) -> impl Strategy<Value = Vec<(Member, u32)>> {
    let members = any::<u64>().prop_map(move |bits| {
        let members = indexes(MemberSet::from_bits(bits) & MemberSet::first(count));
        members.into_iter().map(member).collect::<Vec<_>>()
    });
    (members, prop::collection::vec(1..=weight_max, count))
        .prop_map(|(members, weights)| members.into_iter().zip(weights).collect::<Vec<_>>())
        .prop_shuffle()
}

/// Any rule over the first `count` members, up to four gates deep.
pub(crate) fn rules(count: usize) -> impl Strategy<Value = Rule> {
    let needed =
        |(members, groups, needed): (Vec<(Member, u32)>, Vec<Rule>, prop::sample::Index)| {
            let total = members.iter().map(|(_, weight)| weight).sum::<u32>() + groups.len() as u32;
            let needed = needed.index(total.max(1) as usize) as u32 + 1;
            Rule {
                needed,
                members,
                groups,
            }
        };
    let leaf = (
        prop_oneof![weights(count, 1), weights(count, 5)],
        Just(Vec::new()),
        any::<prop::sample::Index>(),
    )
        .prop_filter("empty", |(members, ..)| !members.is_empty())
        .prop_map(needed);
    leaf.prop_recursive(3, 16, 3, move |inner| {
        let members = prop_oneof![Just(Vec::new()), weights(count, 1)];
        (
            members,
            prop::collection::vec(inner, 1..=3),
            any::<prop::sample::Index>(),
        )
            .prop_map(needed)
    })
}
