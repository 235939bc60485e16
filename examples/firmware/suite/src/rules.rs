//! Checks which sets are quorums under several rules of the `quorum` crate.

use quorum::systems::{Level, hierarchical, read_write};
use quorum::{Joint, Majority, Member, MemberSet, Outcome};

/// Asks a majority, a change of members, a hierarchy, and reads and writes that must meet.
///
/// # Errors
///
/// Who decided otherwise.
pub(crate) fn run() -> Result<(), &'static str> {
    let five = MemberSet::first(5);
    let voters = Majority::new(five);
    let outcome = |granted, refused| {
        voters.outcome(MemberSet::from_bits(granted), MemberSet::from_bits(refused))
    };
    let outcomes = [outcome(0b101, 0b10), outcome(0b111, 0), outcome(0, 0b111)];
    that(
        outcomes == [Outcome::Pending, Outcome::Won, Outcome::Lost],
        "a majority",
    )?;
    let stored = [12_u64, 10, 11, 3, 0];
    let stored_by = |member: Member| stored.get(member.index()).copied().unwrap_or(0);
    that(voters.committed(stored_by) == 10, "what a majority stored")?;

    let change = Joint::new(MemberSet::first(3), Some(five));
    that(
        !change.is_quorum(MemberSet::from_bits(0b11001))
            && change.is_quorum(MemberSet::from_bits(0b01011)),
        "a change of members",
    )?;

    let levels = [Level::majority(3), Level::majority(3)];
    let racks = hierarchical::<4>(MemberSet::first(9), &levels).map_err(|_| "no hierarchy")?;
    that(
        racks.is_quorum(MemberSet::from_bits(0b000_011_110))
            && !racks.is_quorum(MemberSet::from_bits(0b001_001_111)),
        "a hierarchy",
    )?;
    that(
        read_write(five, 2, 4).is_ok() && read_write(five, 2, 3).is_err(),
        "reads and writes",
    )
}

fn that(holds: bool, what: &'static str) -> Result<(), &'static str> {
    if holds { Ok(()) } else { Err(what) }
}
