//! Measures how full a file system is, in bytes and in inodes.
//!
//! Chunks must leave a *reserve* of 5 % of each, so that the Raft node can still write its log and
//! its snapshots. The free space above the reserve is the *room*, and `disk` stores no chunk
//! without room. When the room falls below a *margin*, `background` drops deleted objects from the
//! trash early.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::metadata::Amount;

/// The least reserve of inodes, for a file system of which 5 % would be fewer.
const RESERVED_INODES_MIN: u64 = 64;
/// The margin is as large as the reserve, up to this.
const MARGIN_MAX: Amount = Amount {
    bytes: 4 << 30,
    files: 1 << 16,
};

/// The total and the free amount of bytes or of inodes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Supply {
    pub total: u64,
    pub free: u64,
}

/// One measurement of a file system.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Space {
    /// Excludes the bytes that are reserved for the superuser.
    pub bytes: Supply,
    /// `None` if the file system has no limit on inodes.
    pub inodes: Option<Supply>,
}

/// The size of the file system in GiB.
pub(crate) fn size_gib(path: &Path) -> io::Result<u32> {
    let stat = rustix::fs::statvfs(path)?;
    Ok(u32::try_from(stat.f_blocks.saturating_mul(stat.f_frsize) >> 30).unwrap_or(u32::MAX))
}

impl Space {
    /// Measures the file system at `path`. Some file systems always report zero free inodes, so
    /// that figure is believed only if creating the file `probe` fails.
    pub(super) fn measure(path: &Path, probe: &Path) -> io::Result<Self> {
        let stat = rustix::fs::statvfs(path)?;
        let used = stat.f_blocks.saturating_sub(stat.f_bfree);
        let [used, free] = [used, stat.f_bavail].map(|blocks| blocks.saturating_mul(stat.f_frsize));

        let cannot_create = || {
            let created = std::fs::write(probe, []);
            let _ = std::fs::remove_file(probe);
            created.is_err_and(|error| error.kind() == io::ErrorKind::StorageFull)
        };
        let is_limited = stat.f_files > 0 && (stat.f_ffree > 0 || cannot_create());

        // `f_blocks` would include the blocks that only the superuser may use.
        let total = used.saturating_add(free);
        Ok(Self {
            bytes: Supply { total, free },
            inodes: is_limited.then_some(Supply {
                total: stat.f_files,
                free: stat.f_ffree,
            }),
        })
    }

    /// The space that chunks may still take, and the reserve. A total of zero means that the size
    /// is unknown, and counts as unlimited.
    fn room_and_reserve(&self) -> (Amount, Amount) {
        let split = |supply: Option<Supply>, reserve_min: u64| {
            supply
                .filter(|supply| supply.total > 0)
                .map_or((u64::MAX, 0), |supply| {
                    let reserve = (supply.total / 20).max(reserve_min);
                    (supply.free.saturating_sub(reserve), reserve)
                })
        };
        let (room_bytes, reserved_bytes) = split(Some(self.bytes), 0);
        let (room_files, reserved_files) = split(self.inodes, RESERVED_INODES_MIN);
        let amount = |bytes, files| Amount { bytes, files };
        (
            amount(room_bytes, room_files),
            amount(reserved_bytes, reserved_files),
        )
    }

    /// The space that chunks may still take.
    pub(super) fn room(&self) -> Amount {
        self.room_and_reserve().0
    }

    /// Returns how much space to free. It is zero while the room is at least the margin. Otherwise
    /// it brings the room up to twice the margin, so that the next shortage does not follow at
    /// once.
    pub(super) fn shortage(&self) -> Amount {
        let (room, reserve) = self.room_and_reserve();
        let lack = |room, margin| if room < margin { 2 * margin - room } else { 0 };
        Amount {
            bytes: lack(room.bytes, reserve.bytes.min(MARGIN_MAX.bytes)),
            files: lack(room.files, reserve.files.min(MARGIN_MAX.files)),
        }
    }
}
