//! What members of earlier releases can hold.

/// The most members in a configuration of such a member. A cluster grows beyond that only once all
/// its members have announced a higher limit.
pub(super) const MEMBERS_MAX: usize = 7;
