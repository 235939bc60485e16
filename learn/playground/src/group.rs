//! The protocol-independent interface through which the page observes and controls a group.

use simulator::scenario::Scenario;

/// What a node is.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) enum Role {
    /// It has no power.
    #[default]
    Off,
    Follows,
    /// A pre-candidate.
    Asks,
    /// A candidate.
    Stands,
    Leads,
}

/// What is shown of a node in the history.
#[derive(Clone, Copy, Debug, PartialEq, Default)]
pub(crate) struct Look {
    pub(crate) role: Role,
    /// Its term, or the round of its ballot.
    pub(crate) term: u32,
}

/// What else is shown of a node that is up.
#[derive(Debug)]
pub(crate) struct View {
    pub(crate) commit: u64,
    /// What its snapshot covers.
    pub(crate) base: u64,
    /// The last index of its log.
    pub(crate) last: u64,
    pub(crate) votes: usize,
    /// When its timeout expires, in ticks.
    pub(crate) deadline: Option<u64>,
}

/// An entry as it is shown.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Cell {
    pub(crate) term: u32,
    pub(crate) label: String,
}

/// A message. Times are ticks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flight {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) sent: u64,
    /// Never, if it met a cut.
    pub(crate) arrives: Option<u64>,
    /// `beat`, `append`, `ack`, `chunk`, `pre-vote`, `vote`, with `-reply` behind answers.
    pub(crate) kind: &'static str,
    pub(crate) term: u32,
    pub(crate) is_refusal: bool,
}

/// The index and term of an entry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Place {
    pub(crate) index: u64,
    pub(crate) term: u32,
}

/// A write that a trace has proposed.
#[derive(Clone, Debug)]
pub(crate) struct Written {
    pub(crate) node: usize,
    pub(crate) label: String,
    pub(crate) place: Place,
}

/// What became of a read.
#[derive(Debug)]
pub(crate) enum Answer {
    Waits,
    /// The read has failed.
    Failed,
    /// From a state that has everything up to this entry.
    UpTo(u64),
}

/// Which rule was broken, and what was found.
#[derive(Clone, Debug)]
pub(crate) struct Broken {
    pub(crate) rule: String,
    pub(crate) what: String,
}

/// A cluster and its network. Time is in ticks of 100 microseconds since it first became healthy.
///
/// [`Story::obstacle`](crate::scenario::Story::obstacle) keeps out what a group cannot do.
pub(crate) trait Group {
    /// When the next thing happens.
    fn next(&self) -> Option<u64>;
    /// Lets it happen.
    fn step(&mut self) -> Result<(), Broken>;
    /// Lets time pass in which nothing happens.
    fn pass(&mut self, _to: u64) {}
    /// Messages that were sent since the last call.
    fn take_flights(&mut self, flights: &mut Vec<Flight>);

    /// What else there is to say since the last call.
    fn take_news(&mut self) -> Vec<String> {
        Vec::new()
    }
    /// The writes that the group has made by itself since the last call.
    fn take_writes(&mut self) -> Vec<Written> {
        Vec::new()
    }
    /// When all has happened, if it ends.
    fn end(&self) -> Option<u64> {
        None
    }
    /// The whole run as a simulator scenario, if it was recorded.
    fn scenario(&self) -> Option<Scenario> {
        None
    }

    fn look(&self, node: usize) -> Look;
    /// None while it is down.
    fn view(&self, node: usize) -> Option<View>;
    /// What is in the log of a node, by index; while it is down, what is on its disk.
    fn cells(&self, node: usize) -> Vec<(u64, Cell)>;
    /// The last entry on the disk of a node.
    fn stored(&self, node: usize) -> u64;
    /// The leader of the latest term.
    fn leader(&self) -> Option<usize>;
    /// The members, one bit each. None if no node can tell now.
    fn members(&self) -> Option<u8> {
        None
    }
    /// Whether the proposal is committed or lost; `None` while it is undecided.
    fn fate(&self, place: Place) -> Option<bool>;
    /// Why an undecided proposal of an earlier leader stays so, if that is worth saying.
    fn suspense(&self, _place: Place, _label: &str) -> Option<String> {
        None
    }
    /// Whether the disk of a node has this entry.
    fn has_stored(&self, node: usize, place: Place) -> bool {
        let is_it = |(index, cell): &(u64, Cell)| *index == place.index && cell.term == place.term;
        self.stored(node) >= place.index && self.cells(node).iter().any(is_it)
    }

    fn propose(&mut self, _node: usize, _label: &str) -> Result<Option<Place>, Broken> {
        Ok(None)
    }
    /// A number for [`answer`](Group::answer), if the node can be asked.
    fn read(&mut self, _node: usize) -> Result<Option<u64>, Broken> {
        Ok(None)
    }
    fn answer(&self, _number: u64) -> Answer {
        Answer::Failed
    }
    fn crash(&mut self, _node: usize) {}
    fn start(&mut self, _node: usize) {}
    /// What `from` sends reaches `to`, or does not.
    fn join(&mut self, _from: usize, _to: usize, _is_joined: bool) {}
    fn reaches(&self, from: usize, to: usize) -> bool;
    /// Pauses a node until this time.
    fn pause(&mut self, _node: usize, _until: u64) {}
    fn is_paused(&self, _node: usize) -> bool {
        false
    }
    /// Transfers leadership to this node.
    fn hand_over(&mut self, _to: usize) -> Result<bool, Broken> {
        Ok(false)
    }
    /// The node to which the leader is transferring leadership.
    fn transfer_target(&self) -> Option<usize> {
        None
    }
    fn step_clock(&mut self, _node: usize, _micros: i64) {}
    fn compact(&mut self, _node: usize) -> Result<bool, Broken> {
        Ok(false)
    }
    /// Removes a node from the cluster, or adds it.
    fn change(&mut self, _node: usize, _is_member: bool) -> Result<bool, Broken> {
        Ok(false)
    }
    /// Injects the fault with this number in [`BROKEN`](crate::action::BROKEN).
    fn sabotage(&mut self, _number: usize) {}
    /// How often rules were checked.
    fn judged(&self) -> u64 {
        0
    }
}
