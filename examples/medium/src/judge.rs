//! Checks the invariants that must hold under any fault.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};

/// What a device applied at an index: the term of the command, and a digest of all up to it.
type Applied = (u32, u64);

/// All that devices said they did, compared.
#[derive(Default)]
pub(crate) struct Judge {
    leaders: BTreeMap<u32, usize>,
    applied: BTreeMap<u64, Applied>,
    /// Index and term of what a device took from a user, who waits for it.
    taken: BTreeSet<(usize, u64, u32)>,
    /// What users were told to be done.
    acknowledged: BTreeSet<(u64, u32)>,
}

impl Judge {
    pub(crate) fn leads(&mut self, who: usize, term: u32) -> Result<()> {
        let leader = *self.leaders.entry(term).or_insert(who);
        ensure!(leader == who, "two devices lead in term {term}");
        Ok(())
    }

    pub(crate) fn took(&mut self, who: usize, index: u64, term: u32) {
        self.taken.insert((who, index, term));
    }

    pub(crate) fn applied(&mut self, who: usize, index: u64, applied: Applied) -> Result<()> {
        let first = *self.applied.entry(index).or_insert(applied);
        ensure!(
            first == applied,
            "devices disagree about entry {index}: {first:?}, {applied:?}"
        );
        if self.taken.remove(&(who, index, applied.0)) {
            self.acknowledged.insert((index, applied.0));
        }
        Ok(())
    }

    /// Forgets the pending commands of a device that has lost power, since they get no answer.
    pub(crate) fn power_failed(&mut self, who: usize) {
        self.taken.retain(|(taker, ..)| *taker != who);
    }

    /// How many commands were acknowledged.
    pub(crate) fn acknowledged(&self) -> usize {
        self.acknowledged.len()
    }

    /// In the end, `last` is what each device applied last.
    pub(crate) fn end(&self, last: &[Option<(u64, Applied)>]) -> Result<()> {
        let newest = self.applied.last_key_value();
        let newest = newest.map(|(index, applied)| (*index, *applied));
        for (who, last) in last.iter().enumerate() {
            ensure!(
                *last == newest,
                "device {} ends with {last:?}, others with {newest:?}",
                who + 1
            );
        }
        for (index, term) in &self.acknowledged {
            let is_there = self
                .applied
                .get(index)
                .is_some_and(|applied| applied.0 == *term);
            ensure!(
                is_there,
                "entry {index} of term {term} was acknowledged and is lost"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Applied = (1, 0xabc);

    #[test]
    fn two_leaders_of_one_term_are_noticed() {
        let mut judge = Judge::default();
        judge.leads(0, 1).unwrap();
        judge.leads(1, 2).unwrap();
        judge.leads(0, 1).unwrap();
        assert!(judge.leads(1, 1).is_err());
    }

    #[test]
    fn two_states_after_one_entry_are_noticed() {
        let mut judge = Judge::default();
        judge.applied(0, 5, FIRST).unwrap();
        judge.applied(1, 5, FIRST).unwrap();
        assert!(judge.applied(2, 5, (1, 0xabd)).is_err());
    }

    #[test]
    fn whoever_lags_in_the_end_is_noticed() {
        let mut judge = Judge::default();
        judge.applied(0, 5, FIRST).unwrap();
        judge.end(&[Some((5, FIRST)); 2]).unwrap();
        assert!(judge.end(&[Some((5, FIRST)), None]).is_err());
    }

    #[test]
    fn a_command_counts_as_acknowledged_when_its_taker_applies_it() {
        let mut judge = Judge::default();
        judge.took(0, 5, 1);
        judge.took(1, 6, 1);
        judge.power_failed(1);
        judge.applied(1, 6, FIRST).unwrap();
        assert_eq!(judge.acknowledged(), 0);
        judge.applied(1, 5, FIRST).unwrap();
        judge.applied(0, 5, FIRST).unwrap();
        assert_eq!(judge.acknowledged(), 1);
    }
}
