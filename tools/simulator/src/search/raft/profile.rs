//! Profiles: the bounds of each exploration, chosen to expose particular behaviour.

/// The liveness property that a profile checks, if any.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ending {
    /// None.
    None,
    /// Faults may stop at any moment. From then on no node crashes, every frame arrives before
    /// anything else happens, and time passes for all nodes. A leader must eventually emerge.
    Calm,
    /// Whenever a leader and a follower form a majority, they may stay connected from then on.
    /// Their timers never expire, while the third node's do and its frames may be lost. The leader
    /// must stay.
    Majority,
}

/// Which changes of the membership are tried.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Menu {
    /// Replacing the last member with a new one in a single change.
    Exchange,
    /// Single changes: adding a voter or a learner, promoting it, and removing a node.
    Each,
}

/// How time passes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Time {
    /// Independently for each node, to its next deadline or past all of them. Durations are not
    /// modelled.
    Abstract,
    /// With leases, and discrete clocks that are 20 % slow or fast. A non-leader with a deadline
    /// wakes at that deadline.
    Clocks,
    /// Like `Clocks`, but any node may wake late.
    LateClocks,
}

/// The bounds of an exploration. Terms and entries are relative to the initial state, a formed
/// cluster that has just restarted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Profile {
    /// Its name.
    pub name: &'static str,
    /// The behaviour that it targets.
    pub purpose: &'static str,
    /// Members at the beginning.
    pub members: usize,
    /// The number of nodes waiting to be added.
    pub joiners: usize,
    /// Whether it begins with two leaders: one that leads the second member alone, and one that the
    /// others follow.
    pub is_divided: bool,
    /// Elections: no step goes beyond this many terms.
    pub terms: u32,
    /// Proposals.
    pub proposals: u8,
    /// Changes of the membership.
    pub changes: u8,
    /// Which changes are tried.
    pub menu: Menu,
    /// Compactions.
    pub compactions: u8,
    /// The number of chunks in a snapshot.
    pub pieces: u8,
    /// Crashes, each followed by a restart.
    pub crashes: u8,
    /// The heartbeat rounds that a leader may start in a term, including the one at its election.
    pub rounds: u8,
    /// The maximum number of frames in flight. Beyond it, the network drops any of them.
    pub frames: usize,
    /// Whether a delivered frame may arrive again.
    pub repeats: bool,
    /// Whether a frame carries at most one entry.
    pub single_entries: bool,
    /// Whether election messages arrive immediately or never, and do not count as in flight. This
    /// leaves fewer interleavings, so higher terms can be reached.
    pub swift_elections: bool,
    /// Whether leader stickiness expires immediately.
    pub impatient: bool,
    /// Whether writes take time: what is not stored yet can be lost in any part.
    pub slow_disks: bool,
    /// The number of reads, at any node that knows a leader.
    pub reads: u8,
    /// The number of leadership transfers.
    pub transfers: u8,
    /// The number of forced campaigns.
    pub campaigns: u8,
    /// Whether heartbeats and vote requests are repeated. Otherwise only reads start new rounds.
    pub heartbeats: bool,
    /// How time passes.
    pub time: Time,
    /// The units of time that pass on discrete clocks.
    pub units: u8,
    /// The liveness property to check.
    pub ending: Ending,
    /// The number of failed writes, with slow disks.
    pub failures: u8,
    /// The state-space reductions.
    pub reduction: Reduction,
    /// Whether states that are permutations of each other count once. Liveness cannot be checked
    /// then, because fairness refers to particular nodes.
    pub is_symmetric: bool,
}

/// Which state-space reductions apply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reduction {
    /// Nothing.
    None,
    /// Those that erase only unobservable details.
    Sound,
    /// Injected fault: votes are always erased.
    Rash,
}

const BASE: Profile = Profile {
    name: "",
    purpose: "",
    members: 3,
    joiners: 0,
    is_divided: false,
    terms: 2,
    proposals: 0,
    changes: 0,
    menu: Menu::Exchange,
    compactions: 0,
    pieces: 1,
    crashes: 0,
    rounds: 1,
    frames: 2,
    repeats: false,
    single_entries: false,
    swift_elections: false,
    impatient: false,
    slow_disks: false,
    reads: 0,
    transfers: 0,
    campaigns: 0,
    heartbeats: true,
    time: Time::Abstract,
    units: 0,
    ending: Ending::None,
    failures: 0,
    reduction: Reduction::Sound,
    is_symmetric: true,
};

/// The profiles for a scale. Scale 1 takes seconds to minutes, and higher ones are for soak tests.
pub fn profiles(scale: u8) -> Vec<Profile> {
    let is_large = scale >= 2;
    let pick = |small, large| if is_large { large } else { small };
    vec![
        Profile {
            name: "elections",
            purpose: "votes and terms over restarts: which node may lead",
            terms: pick(1, 3),
            frames: 1,
            crashes: 1,
            ..BASE
        },
        Profile {
            name: "replication",
            purpose: "entries, refusals and repeated frames under changing leaders",
            terms: pick(2, 3),
            proposals: pick(1, 2) as u8,
            crashes: pick(0, 1) as u8,
            frames: 1,
            repeats: is_large,
            swift_elections: true,
            impatient: true,
            ..BASE
        },
        Profile {
            name: "figure-8",
            purpose: "old entries on a majority that are not committed, [Ongaro14 §3.6.2]",
            terms: pick(4, 6),
            frames: 1,
            single_entries: true,
            swift_elections: true,
            impatient: true,
            ..BASE
        },
        Profile {
            name: "joining-and-leaving",
            purpose: "one joint change of the voters, the newcomer fed with a snapshot",
            joiners: 1,
            terms: pick(1, 3),
            changes: 1,
            frames: 1,
            swift_elections: true,
            impatient: true,
            ..BASE
        },
        Profile {
            name: "snapshots",
            purpose: "log compaction while a follower lags",
            terms: pick(1, 2),
            compactions: 1,
            frames: 1,
            rounds: 2,
            ..BASE
        },
        Profile {
            name: "reads",
            purpose: "a read is answered as of a commit at least as late as any before it",
            terms: 2,
            reads: pick(1, 2) as u8,
            rounds: 2,
            frames: 2,
            swift_elections: true,
            impatient: true,
            heartbeats: false,
            ..BASE
        },
        Profile {
            name: "relayed-reads",
            purpose: "no answer of a leader that a majority of five has replaced",
            members: 5,
            is_divided: true,
            terms: pick(2, 3),
            reads: pick(1, 2) as u8,
            rounds: 2,
            frames: 2,
            swift_elections: true,
            impatient: true,
            heartbeats: false,
            is_symmetric: false,
            ..BASE
        },
        Profile {
            name: "earlier-lives",
            purpose: "answers to what a node asked before it crashed",
            terms: 1,
            proposals: 1,
            reads: 2,
            crashes: 1,
            rounds: 2,
            frames: pick(1, 2) as usize,
            heartbeats: false,
            swift_elections: true,
            impatient: true,
            ..BASE
        },
        Profile {
            name: "transfer",
            purpose: "leadership is transferred only to a successor that has caught up",
            terms: 2,
            transfers: 1,
            proposals: 1,
            frames: 1,
            swift_elections: true,
            impatient: !is_large,
            ..BASE
        },
        Profile {
            name: "membership",
            purpose: "learners, newcomers and leavers, one change after the other",
            joiners: 1,
            terms: 2,
            changes: 2,
            proposals: pick(0, 1) as u8,
            menu: Menu::Each,
            frames: 1,
            swift_elections: true,
            impatient: true,
            ..BASE
        },
        Profile {
            name: "compacted-changes",
            purpose: "snapshots that stand for configurations, one change of the membership",
            joiners: 1,
            terms: pick(1, 2),
            changes: 1,
            compactions: 1,
            menu: Menu::Each,
            frames: 1,
            swift_elections: true,
            impatient: true,
            is_symmetric: false,
            ..BASE
        },
        Profile {
            name: "pieces",
            purpose: "snapshots in two chunks, and two snapshots in flight at once",
            terms: 1,
            proposals: pick(0, 1) as u8,
            compactions: pick(1, 2) as u8,
            pieces: 2,
            rounds: 2,
            frames: pick(1, 2) as usize,
            swift_elections: true,
            impatient: true,
            ..BASE
        },
        Profile {
            name: "leases",
            purpose: "no lease read while another node leads, on clocks that drift",
            terms: 2,
            reads: 1,
            transfers: pick(0, 1) as u8,
            campaigns: pick(0, 1) as u8,
            frames: 1,
            swift_elections: true,
            time: Time::Clocks,
            units: pick(6, 12) as u8,
            ..BASE
        },
        Profile {
            name: "calm",
            purpose: "pre-votes, votes and check-quorum lead to a leader, no lasso without one",
            terms: pick(2, 3),
            frames: 1,
            swift_elections: true,
            ending: Ending::Calm,
            is_symmetric: false,
            ..BASE
        },
        Profile {
            name: "undisturbed",
            purpose: "pre-votes protect a healthy majority from a faulty node",
            terms: pick(2, 3),
            frames: 2,
            swift_elections: true,
            ending: Ending::Majority,
            ..BASE
        },
        Profile {
            name: "unsynced",
            purpose: "writes in flight that a crash cuts anywhere, messages that wait for them",
            terms: 1,
            crashes: 1,
            frames: 1,
            slow_disks: true,
            failures: pick(0, 1) as u8,
            ..BASE
        },
    ]
}

/// The profile of this name.
pub fn profile(name: &str, scale: u8) -> Option<Profile> {
    let mut all = profiles(scale).into_iter();
    all.find(|profile| profile.name == name)
}

impl Profile {
    /// Whether anything is left out.
    #[inline]
    pub(super) fn is_reduced(&self) -> bool {
        self.reduction != Reduction::None
    }

    /// Whether clocks run step by step.
    pub(super) fn has_clocks(&self) -> bool {
        matches!(self.time, Time::Clocks | Time::LateClocks)
    }

    /// Whether a leader makes contact again, and who asks for votes asks again.
    pub(super) fn asks_again(&self) -> bool {
        self.rounds > 1 && self.heartbeats
    }

    /// The same profile with one bound changed, named as in [`bounds`](Profile::bounds).
    pub fn with(mut self, bound: &str, value: u8) -> Option<Profile> {
        match bound {
            "members" => self.members = usize::from(value),
            "joiners" => self.joiners = usize::from(value),
            "terms" => self.terms = u32::from(value),
            "proposals" => self.proposals = value,
            "changes" => self.changes = value,
            "compactions" => self.compactions = value,
            "pieces" => self.pieces = value,
            "repeats" => self.repeats = value > 0,
            "impatient" => self.impatient = value > 0,
            "crashes" => self.crashes = value,
            "rounds" => self.rounds = value,
            "frames" => self.frames = usize::from(value),
            "failures" => self.failures = value,
            "reads" => self.reads = value,
            "transfers" => self.transfers = value,
            "units" => self.units = value,
            "campaigns" => self.campaigns = value,
            "time" => {
                let all = [Time::Abstract, Time::Clocks, Time::LateClocks];
                self.time = *all.get(usize::from(value))?;
            }
            "reduced" => {
                let all = [Reduction::None, Reduction::Sound, Reduction::Rash];
                self.reduction = *all.get(usize::from(value))?;
            }
            "symmetric" => self.is_symmetric = value > 0,
            _ => return None,
        }
        Some(self)
    }

    /// The bounds in words.
    pub fn bounds(&self) -> String {
        let mut words = format!(
            "{} members, {} joiners, terms +{}, proposals {}, changes {}, compactions {}, \
             crashes {}, rounds {}, frames {}",
            self.members,
            self.joiners,
            self.terms,
            self.proposals,
            self.changes,
            self.compactions,
            self.crashes,
            self.rounds,
            self.frames,
        );
        if self.is_divided {
            words.push_str(", begins with two leaders");
        }
        let wishes = [
            ("reads", self.reads),
            ("transfers", self.transfers),
            ("campaigns", self.campaigns),
        ];
        for (what, count) in wishes {
            if count > 0 {
                words.push_str(&format!(", {what} {count}"));
            }
        }
        if self.has_clocks() {
            words.push_str(&format!(", clocks 20 % slow or fast, units {}", self.units));
        }
        if self.time == Time::LateClocks {
            words.push_str(", looked at late");
        }
        if self.menu == Menu::Each {
            words.push_str(", one change at a time");
        }
        if self.pieces > 1 {
            words.push_str(&format!(", snapshots in {} chunks", self.pieces));
        }
        if self.rounds > 1 && !self.heartbeats {
            words.push_str(", no heartbeats");
        }
        if self.repeats {
            words.push_str(", frames repeat");
        }
        if self.single_entries {
            words.push_str(", one entry in a frame");
        }
        if self.swift_elections {
            words.push_str(", swift elections");
        }
        if self.impatient {
            words.push_str(", impatient");
        }
        match self.ending {
            Ending::None => {}
            Ending::Calm => words.push_str(", then no faults"),
            Ending::Majority => words.push_str(", then a healthy majority"),
        }
        if self.slow_disks {
            words.push_str(&format!(", writes take time, failures {}", self.failures));
        }
        if self.reduction != Reduction::Sound {
            words.push_str(&format!(", reduced: {:?}", self.reduction));
        }
        if !self.is_symmetric {
            words.push_str(", names count");
        }
        words
    }
}
