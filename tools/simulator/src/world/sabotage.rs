//! Faults injected into the harness itself. Each breaks an assumption of Raft, to show that an
//! oracle detects it.

use clocks::Instant;
use raft_core::message::{Body, Vote, VoteReply};
use raft_core::{EntryId, EntryKind, LogIndex, Message, Term, wire};

use crate::world::app::App;
use crate::world::tamper::{Tampered, tamper};

macro_rules! faults {
    ($($(#[doc = $says:literal])+ $variant:ident = $name:literal,)*) => {
        /// A fault injected into the harness, which an oracle must detect.
        #[doc(alias = "InjectedFault")]
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
        pub enum Sabotage {
            /// Nothing.
            #[default]
            None,
            $($(#[doc = $says])+ $variant,)*
        }

        impl Sabotage {
            /// All values, with their command-line names.
            pub const ALL: [(&'static str, Sabotage); 1 + [$($name),*].len()] =
                [("none", Sabotage::None), $(($name, Sabotage::$variant),)*];

            /// What it breaks, in a sentence.
            pub const fn says(self) -> &'static str {
                match self {
                    Sabotage::None => "Nothing.",
                    $(Sabotage::$variant => concat!($($says),+).trim_ascii_start(),)*
                }
            }
        }
    };
}

faults! {
    /// The driver reports a record as stored when the write begins.
    ReportsEarly = "reports-early",
    /// The same, but on one host only, and while it follows: there is always another copy.
    OneReportsEarly = "one-reports-early",
    /// A restart finds the journal without its latest record.
    ForgetsRecord = "forgets-record",
    /// Refused votes arrive as granted.
    ForgesGrants = "forges-grants",
    /// The network changes commands on their way.
    ChangesCommands = "changes-commands",
    /// Vote requests arrive with a longer log than the candidate has.
    RaisesClaims = "raises-claims",
    /// The driver sometimes skips a command.
    SkipsCommands = "skips-commands",
    /// The driver sometimes applies a command twice.
    RepeatsCommands = "repeats-commands",
    /// A host falls back to an earlier image of its memory.
    Rewinds = "rewinds",
    /// The memory of the log window is damaged.
    RotsMemory = "rots-memory",
    /// A disk loses a record that it had stored for good, and says so.
    LosesRecord = "loses-record",
    /// Acknowledgements arrive as if for one entry more.
    RaisesAcks = "raises-acks",
    /// Appends arrive as if all that they carry were committed.
    RaisesCommits = "raises-commits",
    /// Pre-votes arrive as requests for the vote of the next term.
    HardensPreVotes = "hardens-pre-votes",
    /// Pre-votes arrive now and then as news of later and later terms.
    DeposesByPreVotes = "deposes-by-pre-votes",
    /// Configurations arrive with another role for the last member.
    ChangesMembers = "changes-members",
    /// Snapshots are made of another state than the application's.
    SpoilsSnapshots = "spoils-snapshots",
    /// A machine that is run twice reads the clock twice.
    MisreadsClock = "misreads-clock",
    /// A machine does not remember what it has sent.
    ForgetsSending = "forgets-sending",
    /// Clients are told that a command is done when it is proposed.
    AnswersEarly = "answers-early",
    /// A command is proposed twice.
    ProposesTwice = "proposes-twice",
    /// Reads are answered from whatever the host has applied.
    ReadsLocally = "reads-locally",
    /// Appends with commands never arrive, but for those with a leader's first entry.
    LosesCommands = "loses-commands",
    /// Snapshot chunks never arrive.
    LosesChunks = "loses-chunks",
    /// Appends with configurations never arrive, but for the first.
    LosesConfigurations = "loses-configurations",
    /// Appends that meet a partition are answered all the same.
    EchoesAppends = "echoes-appends",
    /// Pre-votes that meet a partition are granted all the same.
    EchoesPreVotes = "echoes-pre-votes",
    /// Drivers take damaged frames for what was sent.
    TrustsFrames = "trusts-frames",
    /// Drivers read a damaged journal as if it were sound.
    TrustsRecords = "trusts-records",
    /// A node that wakes is given a time in the future.
    HurriesTime = "hurries-time",
    /// Votes never arrive, not even after the faults stop.
    LosesVotes = "loses-votes",
    /// The harness does not record which members are witnesses.
    ForgetsWitnesses = "forgets-witnesses",
}

impl Sabotage {
    /// The name on the command line.
    pub fn name(self) -> &'static str {
        let mut all = Sabotage::ALL.into_iter();
        all.find(|(_, sabotage)| *sabotage == self)
            .map_or("none", |(name, _)| name)
    }

    /// The fault with this name.
    pub fn by_name(name: &str) -> Option<Sabotage> {
        let mut all = Sabotage::ALL.into_iter();
        all.find(|(other, _)| *other == name)
            .map(|(_, sabotage)| sabotage)
    }

    /// Tampers with an arriving frame. Returns whether it is still delivered.
    #[inline]
    pub fn tamper(self, bytes: &mut Vec<u8>) -> bool {
        self == Sabotage::None || self.change(bytes)
    }

    #[cold]
    fn change(self, bytes: &mut Vec<u8>) -> bool {
        let len = bytes.len();
        let Ok(message) = wire::decode(bytes) else {
            return true;
        };
        match (self, message.body) {
            (Sabotage::LosesVotes, Body::VoteReply(_)) => return false,
            (Sabotage::ForgesGrants, Body::VoteReply(_)) => {
                let body = Body::VoteReply(VoteReply { is_granted: true });
                *bytes = encode(&Message { body, ..message }, len);
            }
            (Sabotage::RaisesClaims, Body::Vote(_)) => {
                let term = Term::new(message.term.value().saturating_sub(1));
                let last = EntryId::new(LogIndex::new(1 << 20), term);
                let body = Body::Vote(Vote {
                    last,
                    is_transfer: false,
                });
                *bytes = encode(&Message { body, ..message }, len);
            }
            (Sabotage::ChangesCommands, Body::Append(append)) => {
                let last = append.entries.iter(LogIndex::ZERO).last();
                let is_command = last.is_some_and(|entry| {
                    entry.kind == EntryKind::Command && !entry.payload.is_empty()
                });
                if is_command
                    && len.is_multiple_of(3)
                    && let Some(byte) = bytes.last_mut()
                {
                    *byte ^= 1;
                }
            }
            _ => match tamper(self, &message, bytes) {
                Tampered::Kept => {}
                Tampered::Lost => return false,
                Tampered::Changed(changed) => *bytes = changed,
            },
        }
        true
    }

    /// The time as seen by a node that reads the clock itself.
    pub fn misread(self, now: Instant) -> Instant {
        let later = clocks::Duration::from_millis(1);
        match self {
            Sabotage::MisreadsClock => now.saturating_add(later),
            _ => now,
        }
    }

    /// The time that is passed to a node when it wakes.
    #[inline]
    pub fn hurry(self, now: Instant) -> Instant {
        match self {
            Sabotage::HurriesTime => now.saturating_add(clocks::Duration::from_secs(10)),
            _ => now,
        }
    }

    /// The state to snapshot, corrupted if this fault does that.
    pub fn spoil(self, app: App) -> App {
        match self {
            Sabotage::SpoilsSnapshots => App {
                state: app.state ^ 1,
                ..app
            },
            _ => app,
        }
    }
}

fn encode(message: &Message<'_>, len: usize) -> Vec<u8> {
    let mut frame = vec![0; len];
    let len = wire::encode(message, &mut frame).map_or(0, <[u8]>::len);
    frame.truncate(len);
    frame
}
