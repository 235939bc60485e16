//! The page's interface to a Paxos group.

use clocks::Instant;
use paxos_core::multi::{Entry, ReadState, Role as PaxosRole};

use super::PaxosGroup;
use crate::group::{Answer, Broken, Cell, Flight, Group, Look, Place, Role, View};

impl Group for PaxosGroup {
    fn next(&self) -> Option<u64> {
        let first = self.due.first_key_value();
        first.map(|((at, _), _)| self.ticks(*at))
    }

    fn step(&mut self) -> Result<(), Broken> {
        let Some(((time, _), (node, due))) = self.due.pop_first() else {
            return Ok(());
        };
        self.now = time;
        let later = self.nodes[node].paused_until;
        if later > time {
            self.add(later, node, due);
            return Ok(());
        }
        self.handle(node, due)
    }

    fn pass(&mut self, to: u64) {
        self.now = self.now.max(self.begins + to * 100);
    }

    fn take_flights(&mut self, flights: &mut Vec<Flight>) {
        flights.append(&mut self.flights);
    }

    fn look(&self, node: usize) -> Look {
        let Some(machine) = &self.nodes[node].machine else {
            return Look::default();
        };
        let role = match machine.role() {
            PaxosRole::Follower => Role::Follows,
            PaxosRole::Candidate => Role::Stands,
            PaxosRole::Leader => Role::Leads,
        };
        let term = machine.ballot().map_or(0, |ballot| ballot.round() as u32);
        Look { role, term }
    }

    fn view(&self, node: usize) -> Option<View> {
        let machine = self.nodes[node].machine.as_ref()?;
        Some(View {
            commit: machine.chosen().number(),
            base: 0,
            last: self.stored(node),
            votes: 0,
            deadline: Some(self.ticks(machine.poll_timeout().as_micros())),
        })
    }

    fn cells(&self, node: usize) -> Vec<(u64, Cell)> {
        let state = self.nodes[node].state.iter();
        state.map(|(slot, cell)| (*slot, cell.clone())).collect()
    }

    fn stored(&self, node: usize) -> u64 {
        let last = self.nodes[node].state.last_key_value();
        last.map_or(0, |(slot, _)| *slot)
    }

    fn leader(&self) -> Option<usize> {
        let leads = |node: &usize| self.look(*node).role == Role::Leads;
        let leaders = (0..self.nodes.len()).filter(leads);
        leaders.max_by_key(|node| self.look(*node).term)
    }

    fn fate(&self, place: Place) -> Option<bool> {
        let chosen = self.chosen.get(&(place.index - 1))?;
        Some(*chosen == Entry::Command(place.term))
    }

    /// A vote outlives its ballot. Any later leader that finds it chooses it, until another command
    /// is chosen for its slot.
    fn suspense(&self, place: Place, label: &str) -> Option<String> {
        let leader = self.nodes[self.leader()?].machine.as_ref()?;
        let slot = place.index;
        (leader.window().end.number() < slot).then(|| {
            format!(
                "{label} is undecided: the new leader does not have it, \
                 and has not filled its slot {slot} with another write."
            )
        })
    }

    fn propose(&mut self, node: usize, label: &str) -> Result<Option<Place>, Broken> {
        let number = self.labels.len() as u32;
        self.labels.push(label.into());
        let machine = self.nodes[node].machine.as_mut();
        let slot = machine.and_then(|machine| machine.propose(number).ok());
        self.serve(node)?;
        // Another leader may choose the same command there, in a later ballot. So the command tells it apart.
        Ok(slot.map(|slot| Place {
            index: slot.number() + 1,
            term: number,
        }))
    }

    fn read(&mut self, node: usize) -> Result<Option<u64>, Broken> {
        let machine = self.nodes[node].machine.as_mut();
        let Some(Ok(ticket)) = machine.map(|machine| machine.read()) else {
            return Ok(None);
        };
        self.reads.push((node, ticket));
        self.serve(node)?;
        Ok(Some(self.reads.len() as u64 - 1))
    }

    fn answer(&self, number: u64) -> Answer {
        let Some((node, ticket)) = self.reads.get(number as usize) else {
            return Answer::Failed;
        };
        let Some(machine) = &self.nodes[*node].machine else {
            return Answer::Failed;
        };
        match machine.read_state(ticket) {
            ReadState::Pending => Answer::Waits,
            ReadState::Ready => Answer::UpTo(machine.applied().number()),
            ReadState::Lost => Answer::Failed,
        }
    }

    fn crash(&mut self, node: usize) {
        self.nodes[node].machine = None;
    }

    fn start(&mut self, node: usize) {
        self.begin(node);
    }

    fn join(&mut self, from: usize, to: usize, is_joined: bool) {
        self.cut[from][to] = !is_joined;
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        !self.cut[from][to]
    }

    fn pause(&mut self, node: usize, until: u64) {
        self.nodes[node].paused_until = self.begins + until * 100;
    }

    fn is_paused(&self, node: usize) -> bool {
        self.nodes[node].machine.is_some() && self.nodes[node].paused_until > self.now
    }

    fn hand_over(&mut self, to: usize) -> Result<bool, Broken> {
        let now = Instant::from_micros(self.now);
        let Some(leader) = self.leader().filter(|leader| *leader != to) else {
            return Ok(false);
        };
        let Some(heir) = &mut self.nodes[to].machine else {
            return Ok(false);
        };
        let may = heir.campaign(now);
        if let Some(machine) = &mut self.nodes[leader].machine {
            machine.resign();
        }
        self.serve(leader)?;
        self.serve(to)?;
        Ok(may)
    }

    fn judged(&self) -> u64 {
        self.judged
    }
}
