//! The model checker's interface: a transition system whose states are small plain values.
//!
//! [`explore`](mod@super::explore) searches any [`Space`], and [`Small`](super::small::Small)
//! implements it for a cluster of nodes. The search remembers a state only by its *fingerprint*, a
//! 64-bit hash, which [`mix`] and [`fold`] help to compute. States are *symmetric* if they differ
//! only by a renaming of nodes.

/// A transition from a state.
#[derive(Clone, Copy, Debug)]
pub struct Step<S, A> {
    /// The event that causes the transition.
    pub action: A,
    /// The state after the transition.
    pub state: S,
    /// The fingerprint of that state.
    pub print: u64,
    /// The invariant that this step violates, if any.
    pub broken: Option<&'static str>,
}

/// A transition system, given by its initial state and the steps from each state.
///
/// It must be deterministic: a state always has the same steps in the same order.
pub trait Space {
    /// A packed state: the engine keeps millions of them.
    type State: Copy;
    /// Identifies a step among those from the same state.
    type Action: Copy;

    /// The initial state.
    fn initial(&mut self) -> Self::State;

    /// Writes the steps from `state` into `steps`, which is empty.
    fn expand(&mut self, state: &Self::State, steps: &mut Vec<Step<Self::State, Self::Action>>);

    /// The fingerprint of a state. It is equal for symmetric states, and otherwise only by
    /// collision.
    fn fingerprint(&self, state: &Self::State) -> u64;

    /// The invariant that this state violates, if any.
    fn broken(&mut self, state: &Self::State) -> Option<&'static str> {
        let _ = state;
        None
    }

    /// Describes a step from the state `before`, as text for a counterexample.
    fn describe(&self, before: &Self::State, action: Self::Action) -> String;

    /// The approximate memory use of the space's caches, in bytes.
    fn bytes(&self) -> u64 {
        0
    }

    /// The number of steps that the bounds pruned.
    fn left_out(&self) -> u64 {
        0
    }
}

/// Mixes a word so that each of its bits reaches all others (the finalizer of SplitMix64,
/// `[Steele14]`).
#[inline]
#[must_use]
pub const fn mix(word: u64) -> u64 {
    let mut mixed = word;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Adds a word to the fingerprint of a sequence, so that the order of the words matters.
#[inline]
#[must_use]
pub const fn fold(fingerprint: u64, word: u64) -> u64 {
    // The constant is the golden-ratio increment of SplitMix64. It keeps a zero word from leaving a
    // zero fingerprint unchanged.
    mix(fingerprint.rotate_left(5) ^ word.wrapping_add(0x9e37_79b9_7f4a_7c15))
}
