//! The name, statement and injected faults of each oracle. The tests, mutation testing and
//! tools/simulator/docs/invariants.md all use this list.

use core::fmt;

use crate::world::sabotage::Sabotage;

macro_rules! oracles {
    ($($(#[doc = $says:literal])+ $variant:ident = $name:literal, [$($fault:ident),+];)*) => {
        /// The invariants that the simulator checks.
        #[doc(alias = "Invariant")]
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Oracle { $($(#[doc = $says])+ $variant,)* }

        impl Oracle {
            /// All of them.
            pub const ALL: [Oracle; [$($name),*].len()] = [$(Oracle::$variant,)*];

            /// Its name on the command line.
            pub const fn name(self) -> &'static str {
                match self { $(Oracle::$variant => $name,)* }
            }

            /// What must hold, in a sentence.
            pub const fn says(self) -> &'static str {
                match self { $(Oracle::$variant => concat!($($says),+).trim_ascii_start(),)* }
            }

            /// The injected faults that this oracle detects on its own.
            pub const fn seeded(self) -> &'static [Sabotage] {
                match self { $(Oracle::$variant => &[$(Sabotage::$fault),+],)* }
            }
        }
    };
}

oracles! {
    /// At most one leader in a term, `[Ongaro14 fig 3.2]`.
    ElectionSafety = "election-safety", [ForgesGrants];
    /// At most one vote of a node in a term, across its restarts, as seen in what it sent.
    OneVote = "one-vote", [ForgetsRecord];
    /// A leader has the votes of every majority that it needs, as they were sent; a candidate has the pre-votes of its latest
    /// attempt.
    VoteQuorum = "vote-quorum", [ForgesGrants, EchoesPreVotes];
    /// A vote goes only to a candidate whose log is at least as up to date.
    UpToDateVote = "up-to-date-vote", [RaisesClaims];
    /// Being asked for a pre-vote changes nothing that lasts, and no term.
    PreVoteInert = "pre-vote-inert", [HardensPreVotes, DeposesByPreVotes];
    /// During its term, a leader only appends to its log.
    LeaderAppendOnly = "leader-append-only", [Rewinds];
    /// Index and term identify an entry and everything before it, on all nodes and for ever.
    LogMatching = "log-matching", [ChangesCommands];
    /// The leader of a term has all that was committed in earlier terms.
    LeaderCompleteness = "leader-completeness", [ForgesGrants];
    /// All nodes commit and apply the same commands in the same order, none twice.
    StateMachineSafety = "state-machine-safety", [SkipsCommands, RepeatsCommands];
    /// What is committed is on the disks of every majority that the configuration asks for, and with its payload on one that is no
    /// witness.
    QuorumDurability = "quorum-durability", [ReportsEarly, OneReportsEarly];
    /// Ever after, each majority that could elect a leader has a disk with all that is committed.
    QuorumLog = "quorum-log", [LosesRecord];
    /// What a leader counts as stored by a member is stored there, and does not fall in a term.
    MatchIndex = "match-index", [LosesRecord, RaisesAcks];
    /// Leaders commit by entries of their own term, followers what the leader's message covers.
    CommitRule = "commit-rule", [RaisesCommits];
    /// No frame promises what is not on the sender's disk; a witness is told of nothing that is not on the leader's.
    PersistBeforeSend = "persist-before-send", [ReportsEarly];
    /// Between two restarts, term, vote, commit, base and delivery only grow.
    Monotonic = "monotonic", [Rewinds];
    /// Base, delivery, commit and end of a log stand in this order; what is delivered is on disk; terms never fall along a log.
    Order = "order", [ReportsEarly];
    /// Members change one step at a time, after an entry of the leader's own term; the last configuration of a log is in force and
    /// means the same everywhere; the quorums of all possible leaders intersect.
    Reconfiguration = "reconfiguration", [ChangesMembers];
    /// A snapshot is the state after its last entry; installing it loses nothing that is committed; chunks continue what is stored.
    Snapshot = "snapshot", [SpoilsSnapshots];
    /// A restart comes back with exactly what its disk holds.
    Recovery = "recovery", [ForgetsRecord, TrustsRecords];
    /// The machine's own invariants hold, it has not stopped, and it takes every honest message.
    Invariants = "invariants", [RotsMemory, TrustsFrames];
    /// Every step is one that the papers allow: the naive model in lock step.
    Reference = "reference", [RaisesAcks];
    /// A copy of a machine that is given the same does the same.
    Purity = "purity", [MisreadsClock];
    /// An input makes no more frames than the log and the members account for.
    BoundedOutput = "bounded-output", [ForgetsSending];
    /// What a client was told is done is in the log, once, and the log has only what clients requested.
    ExactlyOnce = "exactly-once", [AnswersEarly, ProposesTwice];
    /// What clients were told agrees with one order of all commands, in real time.
    Linearizability = "linearizability", [ReadsLocally];
    /// A witness keeps no payload, is sent none and never leads; no other member lacks a payload.
    Witness = "witness", [ForgetsWitnesses];
    /// When the faults stop, a leader is elected.
    Liveness = "liveness", [LosesVotes];
    /// Then what a leader takes is committed.
    Progress = "progress", [LosesCommands];
    /// Then every live member catches up.
    CatchUp = "catch-up", [LosesChunks];
    /// Then a change of members comes to its end, and a member that was removed does not lead.
    JointLeft = "joint-left", [LosesConfigurations];
    /// Then no node disturbs a leader that has a healthy majority.
    StableLeader = "stable-leader", [HurriesTime];
    /// A leader steps down one longest timeout, with its backoff, after it opened the latest round that a majority answered, or left quiescence.
    DeafLeader = "deaf-leader", [EchoesAppends];
    /// A leader whose disk does not finish a write steps down in time.
    HungDisk = "hung-disk", [ReportsEarly];
    /// No node votes, or grants a pre-vote, within a timeout after a leader was heard or after a restart; none campaigns before its
    /// time, or while its own vote is written. Only fast failover ends that wait early.
    Patience = "patience", [HurriesTime];
    /// With every link cut nothing new is committed, and terms do not grow.
    NoMajority = "no-majority", [EchoesPreVotes];
}

impl Oracle {
    /// The oracle with this name.
    pub fn by_name(name: &str) -> Option<Oracle> {
        Oracle::ALL.into_iter().find(|oracle| oracle.name() == name)
    }
}

impl fmt::Display for Oracle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
