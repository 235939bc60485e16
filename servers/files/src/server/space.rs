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

    /// The bytes and the inodes that chunks may still take, each with its reserve. A total of zero
    /// means that the size is unknown, and counts as unlimited.
    fn rooms_and_reserves(&self) -> [(u64, u64); 2] {
        [(Some(self.bytes), 0), (self.inodes, RESERVED_INODES_MIN)].map(|(supply, reserve_min)| {
            supply
                .filter(|supply| supply.total > 0)
                .map_or((u64::MAX, 0), |supply| {
                    let reserve = (supply.total / 20).max(reserve_min);
                    (supply.free.saturating_sub(reserve), reserve)
                })
        })
    }

    /// The space that chunks may still take.
    pub(super) fn room(&self) -> Amount {
        let [(bytes, _), (files, _)] = self.rooms_and_reserves();
        Amount { bytes, files }
    }

    /// Returns how much space to free. It is zero while the room is at least the margin. Otherwise
    /// it brings the room up to twice the margin, so that the next shortage does not follow at
    /// once.
    pub(super) fn shortage(&self) -> Amount {
        let lack = |(room, reserve): (u64, u64), margin_max| {
            let margin = reserve.min(margin_max);
            if room < margin { 2 * margin - room } else { 0 }
        };
        let [bytes, files] = self.rooms_and_reserves();
        Amount {
            bytes: lack(bytes, MARGIN_MAX.bytes),
            files: lack(files, MARGIN_MAX.files),
        }
    }
}
