//! Further operations on a scripted cluster.

use clocks::Duration;
use raft_core::Change;

use crate::oracle::Violation;
use crate::stage::Stage;
use crate::world::host::node;
use crate::world::sabotage::Sabotage;
use crate::world::stats::Count;

impl Stage {
    /// Restores the link from `from` to `to`.
    pub fn mend(&mut self, from: usize, to: usize) {
        let hosts = self.world.hosts.len();
        let links = (0..hosts).flat_map(|from| (0..hosts).map(move |to| (from, to)));
        let cut = links.filter(|link| *link != (from, to) && !self.reaches(link.0, link.1));
        let cut: Vec<_> = cut.collect();
        self.heal();
        for (from, to) in cut {
            self.cut(from, to);
        }
    }

    /// Pauses a host without its knowledge, like a long garbage collection or a suspended laptop.
    pub fn pause(&mut self, host: usize, time: Duration) {
        self.world.hosts[host].paused_until = self.now().plus(time);
    }

    /// A host's clock is set forward, or back, by this many microseconds.
    pub fn step_clock(&mut self, host: usize, micros: i64) {
        self.world.step_clock(host, micros);
    }

    /// Injects a harness fault from now on.
    pub fn sabotage(&mut self, sabotage: Sabotage) {
        self.world.sabotage = sabotage;
    }

    /// Starts a linearizable read at a host. Returns its number for [`asked`](Stage::asked), or
    /// `None` if the host is down.
    ///
    /// # Errors
    ///
    /// A violation of an invariant.
    pub fn read(&mut self, host: usize) -> Result<Option<u64>, Violation> {
        if self.machine(host).is_none() {
            return Ok(None);
        }
        let asked = self.world.read_at(host, 1);
        // Numbers are passed over until one stands for a read.
        while self.asked(self.reads + 1).is_some() {
            self.reads += 1;
        }
        asked.map(|()| Some(self.reads))
    }

    /// Snapshots a host's applied state and compacts its log. Returns whether it did.
    ///
    /// # Errors
    ///
    /// A violation of an invariant.
    pub fn compact(&mut self, host: usize) -> Result<bool, Violation> {
        let Some(before) = self.machine(host).map(|raft| raft.base()) else {
            return Ok(false);
        };
        self.world.hosts[host].needs_room = true;
        self.world.drain(host)?;
        Ok(self.machine(host).is_some_and(|raft| raft.base() != before))
    }

    /// Asks a leader to transfer leadership to another host. Returns whether the transfer started.
    ///
    /// # Errors
    ///
    /// A violation of an invariant.
    pub fn transfer(&mut self, leader: usize, to: usize) -> Result<bool, Violation> {
        let before = self.stats().count(Count::Transfer);
        self.world.transfer_at(leader, to)?;
        Ok(self.stats().count(Count::Transfer) > before)
    }

    /// Asks the leader to remove a host. Returns whether the change started.
    ///
    /// # Errors
    ///
    /// A violation of an invariant.
    pub fn remove(&mut self, host: usize) -> Result<bool, Violation> {
        self.change(Change::Remove(node(host)))
    }

    /// Asks the leader to add a host as a voter. Returns whether the change started.
    ///
    /// # Errors
    ///
    /// A violation of an invariant.
    pub fn admit(&mut self, host: usize) -> Result<bool, Violation> {
        match self.world.hosts[host].identity {
            Some(identity) => self.change(Change::AddVoter(identity)),
            None => Ok(false),
        }
    }

    fn change(&mut self, change: Change) -> Result<bool, Violation> {
        let Some(leader) = self.leader() else {
            return Ok(false);
        };
        let index = |stage: &Stage| stage.machine(leader).map(|raft| raft.configuration_index());
        let before = index(self);
        self.world.reconfigure_at(leader, &[change])?;
        Ok(index(self) != before)
    }
}

#[cfg(test)]
mod tests {
    use core::assert_matches;

    use super::*;
    use crate::stage::tests::SETTING;
    use crate::world::clients::Outcome;

    const LONG: Duration = Duration::from_millis(1000);

    fn settled(seed: u64) -> (Stage, usize) {
        let stage = Stage::settled(SETTING, seed).unwrap();
        let leader = stage.leader().unwrap();
        (stage, leader)
    }

    #[test]
    fn one_link_is_mended_and_the_others_stay_cut() {
        let (mut stage, _) = settled(1);
        stage.split(&[0]);
        stage.mend(0, 2);
        let reached = [(0, 1), (1, 0), (0, 2), (2, 0)].map(|(from, to)| stage.reaches(from, to));
        assert_eq!(reached, [false, false, true, false]);
    }

    #[test]
    fn a_leader_that_stands_still_is_replaced() {
        let (mut stage, old) = settled(2);
        stage.pause(old, LONG);
        stage.advance(Duration::from_millis(900)).unwrap();
        assert!(stage.leader().is_some_and(|new| new != old));
        stage.advance(LONG).unwrap();
        assert!(!stage.machine(old).unwrap().is_leader());
    }

    #[test]
    fn a_read_is_answered_with_what_was_written() {
        let (mut stage, leader) = settled(3);
        let id = stage.propose(leader, b"command").unwrap().unwrap();
        stage.advance(LONG).unwrap();
        let number = stage.read((leader + 1) % 3).unwrap().unwrap();
        stage.advance(LONG).unwrap();
        let outcome = stage.asked(number).unwrap().outcome;
        assert_matches!(outcome, Outcome::Answered(answer) if answer.at == id.index);
    }

    #[test]
    fn a_host_leaves_and_comes_back() {
        let (mut stage, leader) = settled(5);
        let other = (leader + 1) % 3;
        assert!(stage.remove(other).unwrap());
        stage.advance(LONG).unwrap();
        assert!(!stage.is_member(other));
        assert!(stage.admit(other).unwrap());
        stage.advance(LONG).unwrap();
        assert!(stage.is_member(other) && stage.machine(other).unwrap().is_voter());
    }

    #[test]
    fn leadership_is_transferred() {
        let (mut stage, leader) = settled(6);
        let other = (leader + 1) % 3;
        assert!(stage.transfer(leader, other).unwrap());
        stage.advance(Duration::from_millis(50)).unwrap();
        assert_eq!(stage.leader(), Some(other));
    }

    #[test]
    fn a_snapshot_takes_the_place_of_entries() {
        let (mut stage, leader) = settled(7);
        let id = stage.propose(leader, b"command").unwrap().unwrap();
        stage.advance(LONG).unwrap();
        assert!(stage.compact(leader).unwrap());
        assert_eq!(stage.machine(leader).unwrap().base(), id);
        assert!(!stage.compact(leader).unwrap());
    }
}
