//! The structs and constants of `quorate.h`, and their conversions to and from the runner's types.
//!
//! The header documents each field, and a test checks that the layouts match. The *runner* is the
//! async Raft node of `raft-driver` that this crate wraps. Flags are integers, with 0 for false.

use core::ffi::{CStr, c_int, c_void};
use core::mem::offset_of;

use raft_driver::raft_core::{self, Role};
use raft_driver::runner::{self, Handle, Preset, Settings};
use raft_driver::{Duration, NodeId, Notice};

use crate::State;
use crate::error::Error;
use crate::sizes::{HAS_ROTATION, MEMBERS};

/// Defines each constant, and lists them for the test that compares them with the header.
macro_rules! constants {
    ($($name:ident: $type:ty = $value:literal;)*) => {
        $(pub(crate) const $name: $type = $value;)*

        #[cfg(test)]
        pub(crate) const CONSTANTS: &[(&str, u32)] = &[$((stringify!($name), $value)),*];
    };
}

constants! {
    LINK_ETHERNET: u32 = 0;
    LINK_CAN: u32 = 1;
    LINK_IEEE802154: u32 = 2;
    LINK_LORA: u32 = 3;
    ON_BATTERY: u32 = 256;
    FOLLOWER: u8 = 0;
    CANDIDATE: u8 = 1;
    LEADER: u8 = 2;
    NOBODY: u8 = 255;
    EVENT_LEADER_CHANGED: u32 = 1;
    EVENT_MEMBERS_CHANGED: u32 = 2;
    EVENT_REMOVED: u32 = 3;
    EVENT_WAITING_FOR_SEED: u32 = 4;
    EVENT_UNAUTHENTIC: u32 = 5;
    EVENT_ADMISSION_REFUSED: u32 = 6;
    EVENT_SNAPSHOT_REFUSED: u32 = 7;
    EVENT_LINK_FAILED: u32 = 8;
    EVENT_FLASH_FAILED: u32 = 9;
    EVENT_FLASH_WORN: u32 = 10;
    EVENT_MAJORITY_LOST: u32 = 11;
    EVENT_CANNOT_REVERT: u32 = 12;
    EVENT_RANGE_TOO_SMALL: u32 = 13;
    EVENT_NOT_CURRENT: u32 = 14;
    EVENT_DIVERGED: u32 = 15;
    EVENT_OUTVOTED: u32 = 16;
}

/// The text that `quorate_event_text` returns for a kind of event.
pub(crate) fn event_text(kind: u32) -> &'static CStr {
    match kind {
        EVENT_LEADER_CHANGED => c"the leader has changed",
        EVENT_MEMBERS_CHANGED => c"the members have changed",
        EVENT_REMOVED => c"this board was removed; call quorate_forget to join again",
        EVENT_WAITING_FOR_SEED => c"waiting for a seed; the first start needs every seed",
        EVENT_UNAUTHENTIC => c"a frame fails authentication; check the keys and the ids",
        EVENT_ADMISSION_REFUSED => c"a board cannot join; remove a dead member first",
        EVENT_SNAPSHOT_REFUSED => c"the leader's snapshot is refused; update the firmware",
        EVENT_LINK_FAILED => c"the link has lost a message",
        EVENT_FLASH_FAILED => c"the flash callbacks keep failing; the node restarts",
        EVENT_FLASH_WORN => c"the flash has a bad page; plan to replace the board",
        EVENT_MAJORITY_LOST => c"most boards are off, cut off or erased",
        EVENT_CANNOT_REVERT => c"the previous firmware can no longer read the journal",
        EVENT_RANGE_TOO_SMALL => c"the range of the flash is too small",
        EVENT_NOT_CURRENT => {
            c"the state may be out of date; if that lasts, check the link both ways"
        }
        EVENT_DIVERGED => c"the state differs from another board's; check quorate_app_apply",
        EVENT_OUTVOTED => {
            c"a majority has another state; remove the cause, and call quorate_forget"
        }
        _ => c"not an event of Quorate",
    }
}

// The header asserts the same of its own types.
const _: () = {
    assert!(size_of::<Timers>() == 24);
    assert!(offset_of!(Config, seeds) == 80 + 7 * size_of::<usize>());
    assert!(offset_of!(Info, is_outvoted) == 32);
    assert!(size_of::<Event>() == 12);
};

/// A [`Preset`] as numbers, so that a program that sets them itself links no preset.
#[derive(Clone, Copy, Default)]
#[repr(C)]
pub(crate) struct Timers {
    pub(crate) election_min_ms: u32,
    pub(crate) election_max_ms: u32,
    pub(crate) heartbeat_ms: u32,
    pub(crate) quiet_ms: u32,
    pub(crate) has_long_backoff: u32,
    pub(crate) call_timeout_ms: u32,
}

impl Timers {
    /// The timers for a kind of link, which may have the flag `ON_BATTERY`. Returns `None` if the
    /// link is unknown or its rate is out of range.
    pub(crate) fn preset(link: u32, rate: u32, boards: usize) -> Option<Self> {
        let preset = match link & !ON_BATTERY {
            LINK_ETHERNET => Preset::ethernet(),
            LINK_CAN => Preset::can(rate, boards)?,
            LINK_IEEE802154 => Preset::ieee802154(boards),
            // For LoRa, the rate is the airtime of 64 bytes in microseconds.
            LINK_LORA if rate >= 1000 => Preset::lora(Duration::from_micros(rate.into()), boards),
            _ => return None,
        };

        let millis = |time: Duration| u32::try_from(time.as_millis()).ok();
        let (min, max) = preset.election_timeout();
        let is_quiet = link & ON_BATTERY != 0;
        Some(Self {
            call_timeout_ms: millis(preset.call_timeout())?,
            election_min_ms: millis(min)?,
            election_max_ms: millis(max)?,
            heartbeat_ms: millis(preset.heartbeat_interval())?,
            // Two election timeouts on battery, and otherwise 0, which means never.
            quiet_ms: millis(min)?.checked_mul(2 * u32::from(is_quiet))?,
            has_long_backoff: (is_quiet || link == LINK_LORA).into(),
        })
    }

    /// Puts these timers into the runner's settings. Timers that are all zero keep the defaults.
    // As a function of its own it absorbs the calls below, which saves flash.
    #[inline(never)]
    pub(crate) fn apply<'a>(&self, mut settings: Settings<'a>) -> Settings<'a> {
        if self.heartbeat_ms == 0 {
            return settings;
        }

        // The backoff can be set only through a preset. The preset's timers are replaced below.
        settings = settings.preset(match self.has_long_backoff {
            0 => const { Preset::ethernet() },
            _ => const { Preset::lora(Duration::ZERO, 0) },
        });
        let time = |millis: u32| Duration::from_millis(millis.into());
        settings.raft(|raft| {
            let min = time(self.election_min_ms);
            let max = time(self.election_max_ms);
            let raft = raft.election_timeout(min, max);
            let raft = raft.heartbeat_interval(time(self.heartbeat_ms));
            match self.quiet_ms {
                0 => raft,
                idle => raft.quiet_after(time(idle)),
            }
        })
    }
}

// The callbacks of `quorate_config`. The first argument of each is the program's context.
pub(crate) type Read = unsafe extern "C" fn(*mut c_void, u32, *mut c_void, usize) -> c_int;
pub(crate) type Write = unsafe extern "C" fn(*mut c_void, u32, *const c_void, usize) -> c_int;
pub(crate) type Erase = unsafe extern "C" fn(*mut c_void, u32, usize) -> c_int;
pub(crate) type Send = unsafe extern "C" fn(*mut c_void, u8, *const c_void, usize) -> c_int;
pub(crate) type Done = unsafe extern "C" fn(*mut c_void, u32, c_int, u32);

/// The header's `quorate_config`.
///
/// Every bit pattern is valid. New fields go beyond its present size, and `quorate_init` must then
/// take them as zero if its caller passes this size. [`Info`] grows in the same way.
#[derive(Clone, Copy)]
#[repr(C)]
pub(crate) struct Config {
    pub(crate) sizes: u32,
    pub(crate) flash_start: u32,
    pub(crate) flash_end: u32,
    pub(crate) timers: Timers,
    pub(crate) id: u8,
    pub(crate) seed_count: u8,
    pub(crate) is_on_trial: u8,
    pub(crate) previous_version: u8,
    pub(crate) entropy: u64,
    pub(crate) key: [u8; 32],
    pub(crate) old_key: *const [u8; 32],
    pub(crate) context: *mut c_void,
    pub(crate) read: Option<Read>,
    pub(crate) write: Option<Write>,
    pub(crate) erase: Option<Erase>,
    pub(crate) send: Option<Send>,
    pub(crate) done: Option<Done>,
    pub(crate) seeds: [u8; MEMBERS],
}

impl Config {
    /// Validates the ids, the timers and the secrets. `old_key` is the target of `self.old_key`.
    pub(crate) fn check(&self, old_key: Option<&[u8; 32]>) -> Result<(), Error> {
        let mut seeds = self.seeds.get(..self.seed_count.into()).unwrap_or_default();
        // The seeds are the members that bootstrap the group. A sole seed cannot tell its first
        // start from that of a replacement, so it forms a group of one that no other node joins.
        let has_sole_seed = matches!(seeds, [seed] if *seed != self.id);
        if self.id == NOBODY || seeds.is_empty() || has_sole_seed {
            return Err(Error::Ids);
        }
        while let [seed, later @ ..] = seeds {
            if *seed == NOBODY || later.iter().any(|other| other == seed) {
                return Err(Error::Ids);
            }
            seeds = later;
        }

        let timers = &self.timers;
        let min = timers.election_min_ms;
        let max = timers.election_max_ms;
        // Timers that are all zero select the defaults. Others need 0 < heartbeat < min < max.
        let is_default = timers.heartbeat_ms | min | max | timers.quiet_ms == 0;
        if !(is_default || (1..min).contains(&timers.heartbeat_ms) && min < max) {
            return Err(Error::Timers);
        }

        // Refuse secrets that were never set: a forgotten field holds zeros, and a page that was
        // never programmed holds 0xff.
        let is_blank =
            |key: &[u8; 32]| matches!(key[0], 0 | 0xff) && key.iter().all(|byte| *byte == key[0]);
        let is_old_key_wrong = old_key.is_some_and(|key| !HAS_ROTATION || is_blank(key));
        if matches!(self.entropy, 0 | u64::MAX) || is_blank(&self.key) || is_old_key_wrong {
            return Err(Error::Secrets);
        }
        Ok(())
    }
}

/// The header's `quorate_info`, which `quorate_status` fills in.
#[derive(Clone, Copy, Default)]
#[repr(C)]
pub(crate) struct Info {
    pub(crate) term: u64,
    pub(crate) commit: u64,
    pub(crate) erases: u32,
    pub(crate) bad_pages: u32,
    pub(crate) role: u8,
    pub(crate) leader: u8,
    pub(crate) is_voter: u8,
    pub(crate) is_current: u8,
    pub(crate) is_group_updated: u8,
    pub(crate) is_old_key_retired: u8,
    pub(crate) is_removed: u8,
    pub(crate) is_majority_lost: u8,
    pub(crate) is_outvoted: u8,
}

impl Info {
    pub(crate) fn of(handle: &Handle<'_, State>) -> Self {
        let status = handle.status().unwrap_or_default();
        let wear = handle.wear();
        Self {
            term: status.term.value().into(),
            commit: status.commit.value(),
            erases: wear.map_or(0, |wear| wear.erases),
            bad_pages: wear.map_or(0, |wear| wear.bad_pages),
            role: match status.role {
                Role::Follower => FOLLOWER,
                Role::PreCandidate | Role::Candidate => CANDIDATE,
                Role::Leader => LEADER,
            },
            leader: short_id(status.leader),
            is_voter: handle.is_voter().into(),
            is_current: handle.is_current().into(),
            is_group_updated: handle.is_group_updated().into(),
            is_old_key_retired: handle.is_old_key_retired().into(),
            is_removed: handle.is_removed().into(),
            is_majority_lost: handle.is_majority_lost().into(),
            is_outvoted: handle.is_outvoted().into(),
        }
    }
}

/// The header's `quorate_event`.
#[derive(Clone, Copy, Default)]
#[repr(C)]
pub(crate) struct Event {
    pub(crate) kind: u32,
    pub(crate) node: u32,
    pub(crate) detail: u32,
}

impl Event {
    pub(crate) fn new(kind: u32, node: Option<NodeId>, detail: u32) -> Self {
        let node = short_id(node).into();
        Self { kind, node, detail }
    }

    /// Converts an event of the runner. Returns `None` for those that a program need not act on.
    pub(crate) fn of(event: runner::Event) -> Option<Self> {
        use raft_core::Event as Raft;
        use runner::Event as Runner;
        let (kind, node, detail) = match event {
            Runner::Raft(Raft::LeaderChanged { leader, .. }) => (EVENT_LEADER_CHANGED, leader, 0),
            Runner::Raft(Raft::ConfigurationChanged { .. }) => (EVENT_MEMBERS_CHANGED, None, 0),
            Runner::Raft(Raft::Removed) => (EVENT_REMOVED, None, 0),
            Runner::WaitingForSeed { seed } => (EVENT_WAITING_FOR_SEED, Some(seed), 0),
            Runner::Unauthentic { from } => (EVENT_UNAUTHENTIC, Some(from), 0),
            Runner::AdmissionRefused { node, .. } => (EVENT_ADMISSION_REFUSED, Some(node), 0),
            Runner::Notice(Notice::Diverged { from }) => (EVENT_DIVERGED, Some(from), 0),
            Runner::Notice(Notice::Outvoted { .. }) => (EVENT_OUTVOTED, None, 0),
            Runner::Notice(_) => (EVENT_SNAPSHOT_REFUSED, None, 0),
            Runner::Link(_) => (EVENT_LINK_FAILED, None, 0),
            Runner::FlashFailed => (EVENT_FLASH_FAILED, None, 0),
            Runner::FlashWorn(wear) => (EVENT_FLASH_WORN, None, wear.bad_pages),
            Runner::CannotRevert => (EVENT_CANNOT_REVERT, None, 0),
            Runner::NotCurrent => (EVENT_NOT_CURRENT, None, 0),
            _ => return None,
        };
        Some(Self::new(kind, node, detail))
    }
}

/// The one-byte id that C uses. It is [`NOBODY`] for `None`, and also for a Rust member whose id is
/// too large for C.
pub(crate) fn short_id(node: Option<NodeId>) -> u8 {
    let id = node.and_then(|node| node.value().try_into().ok());
    id.unwrap_or(NOBODY)
}

/// Converts an id from C, and refuses [`NOBODY`].
pub(crate) fn node_id(id: u8) -> Result<NodeId, Error> {
    match id {
        NOBODY => Err(Error::Argument),
        _ => Ok(NodeId::new(id.into())),
    }
}
