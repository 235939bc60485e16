//! Determinism test for a state machine: replicas that apply the same commands must reach the same
//! state and return the same results.
//!
//! Three replicas apply the same commands. One never restarts. One restarts from its own snapshot
//! every few commands. One is sometimes offline and then installs the first one's snapshot. A field
//! that `save` omits therefore shows up in a later result or snapshot, as does any dependence on
//! randomness, time or `HashMap` order.

use core::fmt;

use raft_core::{Entry, EntryId, EntryKind, LogIndex, Term};
use raft_driver::{State, load, save};

use crate::world::random::{Random, Stream};

/// A divergence between two replicas, with the commands that caused it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// The applied commands, in order. The last one revealed the divergence.
    pub commands: Vec<Vec<u8>>,
    /// The kind of divergence.
    pub kind: Kind,
}

/// How two replicas diverged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Kind {
    /// The results of the last command differ: first that of a replica that never restarted, then
    /// that of one that loaded a snapshot.
    Answers(String, String),
    /// The snapshots differ after the same commands. Look for `HashMap` order, randomness, time,
    /// and fields that `save` omits.
    Saved,
    /// A saved snapshot cannot be loaded.
    Unloadable,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            Kind::Answers(kept, loaded) => write!(
                f,
                "a member answers {kept}, and one that was saved and loaded answers {loaded}"
            )?,
            Kind::Saved => {
                f.write_str("two members that applied the same commands save different bytes")?
            }
            Kind::Unloadable => f.write_str("what was saved cannot be loaded")?,
        }
        f.write_str(", after")?;
        let commands = self.commands.iter();
        commands
            .map(|command| String::from_utf8_lossy(command))
            .try_for_each(|command| write!(f, " {command:?}"))
    }
}

impl core::error::Error for Difference {}

/// Histories that are tried, and the commands of the longest.
const HISTORIES: u64 = 300;
const COMMANDS_MAX: u64 = 40;

/// The determinism test for a state machine: three replicas apply the same commands, drawn from
/// `samples`, in many orders. The samples should include each kind of command, and some that touch
/// the same data. It takes a few milliseconds.
///
/// ```
/// use raft_driver::{Entry, Sink, Source, State};
/// use simulator::contract::examine_state;
///
/// #[derive(Default)]
/// struct Mean { sum: u32, count: u32 }
///
/// impl State for Mean {
///     type Answer = u32;
///     fn apply(&mut self, command: &Entry<'_>) -> u32 {
///         (self.sum, self.count) = (self.sum + u32::from(command.payload[0]), self.count + 1);
///         self.sum / self.count
///     }
///     fn save(&self, out: &mut Sink<'_>) {
///         out.put(&self.sum.to_le_bytes()); // and the count?
///     }
///     fn load(from: &mut Source<'_>) -> Option<Self> {
///         let sum = u32::from_le_bytes(from.array()?);
///         Some(Mean { sum, ..Mean::default() })
///     }
/// }
///
/// let difference = examine_state::<Mean>(&["a", "b", "c"]).unwrap_err();
/// println!("{difference}");
/// assert!(difference.commands.len() <= 3);
/// ```
///
/// # Errors
///
/// The shortest [`Difference`] that was found.
#[doc(alias = "determinism_test")]
pub fn examine_state<S: State<Answer: fmt::Debug>>(
    samples: &[impl AsRef<[u8]>],
) -> Result<(), Difference> {
    let histories = (1..=HISTORIES).filter_map(|seed| history::<S>(samples, seed).err());
    let shortest = histories.min_by_key(|difference| difference.commands.len());
    shortest.map_or(Ok(()), Err)
}

fn history<S: State<Answer: fmt::Debug>>(
    samples: &[impl AsRef<[u8]>],
    seed: u64,
) -> Result<(), Difference> {
    let mut random = Random::new(seed, Stream::Workload);
    let (mut kept, mut restarted, mut away) = (S::default(), S::default(), S::default());
    let mut commands = Vec::new();
    for index in 1..=COMMANDS_MAX {
        let Some(sample) = samples.get(random.index(samples.len())) else {
            return Ok(());
        };
        commands.push(sample.as_ref().to_vec());
        let id = EntryId::new(LogIndex::new(index), Term::new(1));
        let entry = Entry {
            id,
            kind: EntryKind::Command,
            payload: sample.as_ref(),
        };
        let differ = |kind| Difference {
            commands: commands.clone(),
            kind,
        };
        let answer = format!("{:?}", kept.apply(&entry));
        for other in [&mut restarted, &mut away] {
            let its = format!("{:?}", other.apply(&entry));
            if its != answer {
                return Err(differ(Kind::Answers(answer, its)));
            }
        }
        let saved = bytes(&kept, id);
        if [&restarted, &away]
            .iter()
            .any(|other| bytes(*other, id) != saved)
        {
            return Err(differ(Kind::Saved));
        }
        let load = |bytes: &[u8]| match bytes {
            // A state without bytes is a new one.
            [] => Ok(S::default()),
            _ => load(bytes).ok_or_else(|| differ(Kind::Unloadable)),
        };
        if random.below(3) == 0 {
            restarted = load(&bytes(&restarted, id))?;
        }
        if random.below(5) == 0 {
            away = load(&saved)?;
        }
    }
    Ok(())
}

fn bytes<S: State>(state: &S, last: EntryId) -> Vec<u8> {
    let mut bytes = Vec::new();
    save(state, last, |part| bytes.extend_from_slice(part));
    bytes
}
