//! Golden results of `hashring`.

mod anchor;
mod balance;
mod hash;
mod hot;
mod jump;
mod ketama;
mod maglev;
mod partitions;
mod plan;
mod rendezvous;
mod replicas;
mod ring;

/// Checks all modules, and fails with the number of the first wrong one, from 1. `spoiled` corrupts
/// the last one.
pub fn check(spoiled: bool) -> Result<(), i32> {
    let vectors: [fn() -> bool; 12] = [
        hash::hold,
        ring::hold,
        ketama::hold,
        rendezvous::hold,
        jump::hold,
        maglev::hold,
        anchor::hold,
        partitions::hold,
        replicas::hold,
        plan::hold,
        hot::hold,
        balance::hold,
    ];
    for (number, holds) in (1..).zip(vectors) {
        if !holds() {
            return Err(number);
        }
    }
    match !spoiled || hashring::Key::number(1).hash() == 2 {
        true => Ok(()),
        false => Err(0),
    }
}
