//! The rows of the table: the mishaps.

mod damage;
mod directories;
mod disasters;
mod machine;
mod noise;
mod non_members;
mod operation;
mod relay;
mod signals;

use anyhow::Result;

use crate::cell::{Cell, Outcome};
use damage::{Harm, Part};

pub(crate) struct Row {
    /// Its name in the table and on the command line.
    pub(crate) name: &'static str,
    pub(crate) what: &'static str,
    pub(crate) run: fn(&Cell) -> Result<Outcome>,
}

const fn row(name: &'static str, what: &'static str, run: fn(&Cell) -> Result<Outcome>) -> Row {
    Row { name, what, run }
}

#[rustfmt::skip]
pub(crate) const ROWS: &[Row] = &[
    row("wiped-member", "a member's directory is wiped, and it restarts with the same command line",
        directories::wiped_member),
    row("wiped-first", "the same for the first node", directories::wiped_first),
    row("wiped-founder", "a node that bootstrapped alone is wiped, and set up again as at first",
        directories::wiped_founder),
    row("older-copy", "a directory is replaced by a copy from before the node's last start",
        directories::older_copy),
    row("older-image", "a directory is replaced by an image that was taken while the node ran",
        directories::older_image),
    row("other-node", "a directory is replaced by another node's", directories::other_node),
    row("other-cluster", "a directory is replaced by another cluster's", directories::other_cluster),
    row("restore-listed", "one backup is restored at every node, with the list of members",
        disasters::restore_listed),
    row("restore-everywhere", "the same without a list", disasters::restore_everywhere),
    row("restore-elsewhere", "a backup is restored at new addresses, as a copy and then as a replacement",
        disasters::restore_elsewhere),
    row("needless-recovery", "a member is recovered while the majority runs",
        disasters::needless_recovery),
    row("reused-address", "a node of a copy later gets the address of a member of the original",
        disasters::reused_address),
    row("old-majority", "a survivor is recovered, and the old majority returns",
        disasters::old_majority),
    row("restarted-survivor", "a survivor is recovered after it has restarted alone",
        disasters::restarted_survivor),
    row("rolled-back-disk", "a disk is rolled back, and a majority goes on without its last writes",
        disasters::rolled_back_disk),
    row("zeroed-middle", "a block is zeroed in the middle of each file",
        |cell| damage::each_file(cell, Harm::ZeroedBlock, Part::Middle)),
    row("zeroed-end", "a block is zeroed at the end of each file",
        |cell| damage::each_file(cell, Harm::ZeroedBlock, Part::End)),
    row("flipped-middle", "a bit is flipped in the middle of each file",
        |cell| damage::each_file(cell, Harm::FlippedBit, Part::Middle)),
    row("flipped-end", "a bit is flipped at the end of each file",
        |cell| damage::each_file(cell, Harm::FlippedBit, Part::End)),
    row("flipped-after-crash", "a bit is flipped in the last write before a crash",
        damage::last_write),
    row("newer-format", "each file is in a newer format", damage::newer_format),
    row("disk-full", "the disk fills up", machine::disk_full),
    row("disk-full-restart", "the node restarts while its disk is full", machine::disk_full_restart),
    row("no-inodes", "the disk has no free inodes", machine::no_inodes),
    row("disk-hangs", "the first node's disk hangs, and recovers", machine::disk_hangs),
    row("majority-hangs", "the disks of a majority hang, one after the other", machine::majority_hangs),
    row("clock-jumps", "the wall clock of each node jumps a day ahead and back", machine::clock_jumps),
    row("same-id", "a second process has a member's id and an empty directory", non_members::same_id),
    row("same-id-copy", "a second process runs on a copy of a member's directory",
        non_members::same_id_copy),
    row("same-directory", "a second process uses a member's directory", non_members::same_directory),
    row("foreign-peer", "nodes of another cluster have our address in their list",
        non_members::foreign_peer),
    row("http", "HTTP requests arrive at each port", noise::http),
    row("noise", "random bytes arrive at each port", noise::random_bytes),
    row("idle", "a thousand idle connections arrive at each port", noise::idle),
    row("sigterm", "each node gets SIGTERM under load", signals::sigterm),
    row("sigkill", "all nodes get SIGKILL at once under load", signals::sigkill),
    row("changed-settings", "each node restarts with other settings, and lists only itself",
        operation::changed_settings),
    row("slow-link", "the links between the nodes are slow", operation::slow_link),
    row("expired-certificate", "a node's certificate expires, and the node restarts",
        operation::expired_certificate),
    row("stuck-or-dead", "a node is stuck or dead, and status and metrics have to show it",
        operation::stuck_or_dead),
];
