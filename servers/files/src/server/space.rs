//! How full a file system is. Bytes and inodes both count as space.
//!
//! Chunks leave a reserve of 5 % of each, so that the names can still write their log and their
//! snapshots. Within a margin before that reserve, the trash gives way.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::names::Amount;

const RESERVED_INODES_MIN: u64 = 64;
/// The margin is as large as the reserve, up to this.
const MARGIN_MAX: Amount = Amount {
    bytes: 4 << 30,
    files: 1 << 16,
};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Supply {
    pub total: u64,
    pub free: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Space {
    /// Without what is reserved for the superuser.
    pub bytes: Supply,
    /// `None` if the file system does not limit them.
    pub inodes: Option<Supply>,
}

/// The size of the file system in GiB.
pub(crate) fn size_gib(path: &Path) -> io::Result<u32> {
    let stat = rustix::fs::statvfs(path)?;
    Ok(u32::try_from(stat.f_blocks.saturating_mul(stat.f_frsize) >> 30).unwrap_or(u32::MAX))
}

impl Space {
    /// Some file systems always report no free inodes. Only a failure to create `probe` proves it.
    pub(super) fn measure(path: &Path, probe: &Path) -> io::Result<Self> {
        let stat = rustix::fs::statvfs(path)?;
        let used = stat.f_blocks.saturating_sub(stat.f_bfree);
        let [used, free] = [used, stat.f_bavail].map(|it| it.saturating_mul(stat.f_frsize));
        let cannot_create = || {
            let created = std::fs::write(probe, []);
            let _ = std::fs::remove_file(probe);
            created.is_err_and(|it| it.kind() == io::ErrorKind::StorageFull)
        };
        let is_limited = stat.f_files > 0 && (stat.f_ffree > 0 || cannot_create());
        let total = used.saturating_add(free);
        Ok(Self {
            bytes: Supply { total, free },
            inodes: is_limited.then_some(Supply {
                total: stat.f_files,
                free: stat.f_ffree,
            }),
        })
    }

    /// What chunks may still take, and the reserve. A total of zero bytes means that none is known.
    fn room_and_reserve(&self) -> (Amount, Amount) {
        let split = |supply: Option<Supply>, least: u64| {
            supply
                .filter(|it| it.total > 0)
                .map_or((u64::MAX, 0), |it| {
                    let reserve = (it.total / 20).max(least);
                    (it.free.saturating_sub(reserve), reserve)
                })
        };
        let (bytes, files) = (
            split(Some(self.bytes), 0),
            split(self.inodes, RESERVED_INODES_MIN),
        );
        let amount = |bytes, files| Amount { bytes, files };
        (amount(bytes.0, files.0), amount(bytes.1, files.1))
    }

    pub(super) fn room(&self) -> Amount {
        self.room_and_reserve().0
    }

    /// What to free: nothing outside the margin, and within it enough for two margins of room.
    pub(super) fn shortage(&self) -> Amount {
        let (room, reserve) = self.room_and_reserve();
        let lack = |room, margin| if room < margin { 2 * margin - room } else { 0 };
        Amount {
            bytes: lack(room.bytes, reserve.bytes.min(MARGIN_MAX.bytes)),
            files: lack(room.files, reserve.files.min(MARGIN_MAX.files)),
        }
    }
}
