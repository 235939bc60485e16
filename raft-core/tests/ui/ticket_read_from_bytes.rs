//! A ticket is valid only until a restart, so it cannot be deserialised.

fn read<T: serde::de::DeserializeOwned>(_: &[u8]) -> Option<T> {
    None
}

fn main() {
    let _ = read::<raft_core::HardState>(&[]);
    let _ = read::<raft_core::Ticket>(&[]);
}
