//! Parses `SHARD`, the command with which `kv cluster` controls a node.
//!
//! A *shard* is a replication group that owns some of the cluster's hash slots. The command table
//! calls `shard` with `Words`, a cursor over the arguments after the command's name, and
//! `run::shard::operate` carries the command out.

use hashring::handoff::Slots;
use hashring::interop::redis::SLOTS;

use super::{Command, CommandError, Parsed, Words, help_or_unknown};

/// The reply to Redis Cluster's own administration commands.
pub(super) const USE_KV_CLUSTER: CommandError =
    CommandError::Other("shards and slots are managed with `kv cluster`; see `kv cluster --help`");

const NO_SLOT: CommandError = CommandError::Other("Invalid slot");

/// A command for operators of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shard<'a> {
    /// `SHARD STATUS`: reports the shard's slots and moves, and the other shards.
    Status,
    /// `SHARD SIZES`: the keys and bytes of each slot.
    Sizes,
    /// `SHARD CREATE [FORCE]`: makes this group the first shard of a new cluster.
    Create {
        /// Create the cluster even if a recent request had keys in different slots.
        is_forced: bool,
    },
    /// `SHARD JOIN cluster id@peer-address`: makes this empty group a shard of the cluster with
    /// that hexadecimal id, through one of its nodes.
    Join(u64, (u64, &'a str)),
    /// `SHARD MEET id@peer-address`: exchanges knowledge of the cluster with that node's shard.
    Meet((u64, &'a str)),
    /// `SHARD MOVE target slots rate [LARGE]`: plans to move slots to another shard.
    Move {
        /// The shard that gets the slots.
        target: u16,
        /// The slots to move. Slots that this shard does not own are ignored.
        slots: SlotList<'a>,
        /// Bytes per second; 0 for no limit.
        rate: u64,
        /// Whether large slots move too.
        allows_large: bool,
    },
    /// `SHARD STOP`: cancels all planned moves.
    Stop,
    /// `SHARD PAUSE milliseconds`: lets no move begin for that long.
    Pause(u64),
    /// `SHARD LEAVE`: removes this shard, which must be empty, from its cluster.
    Leave,
    /// `SHARD FORGET shard`: removes another shard that is lost for good.
    Forget(u16),
    /// `SHARD ADOPT slots`: makes this shard the owner of slots whose data is lost.
    Adopt(SlotList<'a>),
    /// `SHARD HOLD step`: for tests, makes this node hold its moves after the named step.
    #[cfg(feature = "trial")]
    Hold(&'a str),
}

/// A validated list of slot ranges, such as `0-99,200`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotList<'a>(&'a str);

impl<'a> SlotList<'a> {
    /// Validates a list. It may have at most as many ranges as there are slots.
    fn new(text: &'a str) -> Result<Self, CommandError> {
        let is_valid_part = |(index, part)| index < usize::from(SLOTS) && range(part).is_some();
        let is_valid = text.split_terminator(',').enumerate().all(is_valid_part);
        is_valid.then_some(Self(text)).ok_or(NO_SLOT)
    }

    /// Its slots in ascending order, each once.
    pub fn slots(self) -> impl Iterator<Item = u16> + use<> {
        let mut ranges: Vec<_> = self.0.split(',').filter_map(range).collect();
        ranges.sort_unstable_by_key(|range| range.first);
        // Ranges may overlap, so each continues after the highest slot returned so far.
        let mut next = 0;
        ranges.into_iter().flat_map(move |range| {
            let first = range.first.max(next);
            next = next.max(range.last + 1);
            first..next
        })
    }
}

/// Parses one slot, or an inclusive range such as `0-99`.
fn range(text: &str) -> Option<Slots> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let first = first.parse().ok()?;
    let last = last.parse().ok()?;
    (first <= last && last < SLOTS).then_some(Slots { first, last })
}

/// Parses the number of one hash slot.
pub(super) fn slot(words: &mut Words<'_>) -> Result<u16, CommandError> {
    u16::try_from(words.integer()?)
        .ok()
        .filter(|slot| *slot < SLOTS)
        .ok_or(NO_SLOT)
}

/// Parses a shard's id.
fn shard_id(words: &mut Words<'_>) -> Result<u16, CommandError> {
    u16::try_from(words.unsigned()?).map_err(|_| CommandError::NotAnInteger)
}

/// Parses `id@peer-address`.
fn node<'a>(words: &mut Words<'a>) -> Result<(u64, &'a str), CommandError> {
    let parts = words.text()?.split_once('@');
    let parts =
        parts.filter(|(_, address)| address.parse::<crate::base::endpoint::Endpoint>().is_ok());
    let node = parts.and_then(|(id, address)| Some((id.parse().ok()?, address)));
    node.ok_or(CommandError::Other("a node is named as ID@HOST:PEER-PORT"))
}

pub(super) fn shard(mut words: Words<'_>) -> Parsed<'_> {
    let words = &mut words;
    let word = words.word()?;
    let command = match word.to_ascii_uppercase().as_slice() {
        b"STATUS" => Shard::Status,
        b"SIZES" => Shard::Sizes,
        b"CREATE" => Shard::Create {
            is_forced: words.flag("FORCE")?,
        },
        b"JOIN" => {
            let cluster = u64::from_str_radix(words.text()?, 16);
            Shard::Join(cluster.map_err(|_| CommandError::Syntax)?, node(words)?)
        }
        b"MEET" => Shard::Meet(node(words)?),
        b"MOVE" => Shard::Move {
            target: shard_id(words)?,
            slots: SlotList::new(words.text()?)?,
            rate: words.unsigned()?,
            allows_large: words.flag("LARGE")?,
        },
        b"STOP" => Shard::Stop,
        b"PAUSE" => Shard::Pause(words.unsigned()?),
        b"LEAVE" => Shard::Leave,
        b"FORGET" => Shard::Forget(shard_id(words)?),
        b"ADOPT" => Shard::Adopt(SlotList::new(words.text()?)?),
        #[cfg(feature = "trial")]
        b"HOLD" => Shard::Hold(words.text()?),
        _ => return help_or_unknown("SHARD", word),
    };
    words.end()?;
    Ok(Command::Shard(command))
}
