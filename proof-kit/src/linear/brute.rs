//! A brute-force linearizability checker, the reference for the fast one on tiny histories. It
//! tries every order of every set of operations that could have happened, on all registers at once.

use super::Operation;

/// The maximum length of a history.
pub const OPERATIONS_MAX: usize = 8;

/// Whether some order explains the history, of at most [`OPERATIONS_MAX`] operations on registers
/// below [`OPERATIONS_MAX`].
pub fn is_linearizable(history: &[Operation]) -> bool {
    assert!(history.len() <= OPERATIONS_MAX, "too long for this");
    let mut places = [0; OPERATIONS_MAX];
    for (place, slot) in places.iter_mut().enumerate() {
        *slot = place;
    }
    // Any operation without a response may be left out.
    (0..1_u32 << history.len()).any(|missing| {
        let may_miss = |place: usize| missing >> place & 1 == 0 || history[place].end.is_none();
        let mut chosen = [0; OPERATIONS_MAX];
        let mut len = 0;
        for place in 0..history.len() {
            if missing >> place & 1 == 0 {
                chosen[len] = place;
                len += 1;
            }
        }
        (0..history.len()).all(may_miss) && some_order(history, &mut chosen[..len], 0)
    })
}

/// Tries every permutation of the indexes from `fixed` on.
fn some_order(history: &[Operation], places: &mut [usize], fixed: usize) -> bool {
    if fixed == places.len() {
        return explains(history, places);
    }
    for other in fixed..places.len() {
        places.swap(fixed, other);
        let found = some_order(history, places, fixed + 1);
        places.swap(fixed, other);
        if found {
            return true;
        }
    }
    false
}

/// Whether this order respects real time and every operation's result.
fn explains(history: &[Operation], order: &[usize]) -> bool {
    let mut values = [0; OPERATIONS_MAX];
    for (at, place) in order.iter().enumerate() {
        let operation = &history[*place];
        let later = &order[at + 1..];
        if later
            .iter()
            .any(|other| history[*other].is_before(operation))
        {
            return false;
        }
        let value = &mut values[operation.key as usize];
        match operation.action.apply(*value) {
            Some(after) => *value = after,
            None => return false,
        }
    }
    true
}
