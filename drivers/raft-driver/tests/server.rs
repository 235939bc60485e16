//! `raft_driver::server` on real threads, sockets and directories.

mod additions;
mod async_state;
mod backups;
mod batches;
mod builder;
mod burst;
mod calls;
mod certificates;
mod cluster;
mod copies;
mod directories;
mod disasters;
mod expiry;
mod explanations;
mod failures;
mod handshakes;
mod health;
mod keys;
mod late_creation;
mod ledger;
mod limits;
mod membership;
mod ok_to_stop;
mod on_disk;
mod origin;
mod own_data;
mod peers;
mod recovery;
mod replicas;
mod second_restores;
mod shutdown;
mod slow_links;
mod snapshots;
mod stalls;
mod status;
mod switch;
mod transports;
mod values;
mod verify;
mod versions;
mod watches;

raft_only! {
    mod counted;
    mod fixtures;
}
