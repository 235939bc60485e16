//! A brute-force linearizability checker for tiny histories. It tries every order of every set of
//! operations that could have happened, on all registers at once.
//!
//! It is simple enough to trust, so tests use it as the reference for the fast checker in
//! [`search`](super::search). An order *explains* a history if it respects real time and gives
//! every operation the result that its client saw.

use super::Operation;

/// The maximum length of a history.
pub const OPERATIONS_MAX: usize = 8;

/// Whether some order explains the history. The history may have at most [`OPERATIONS_MAX`]
/// operations, and their keys must be below that number too.
pub fn is_linearizable(history: &[Operation]) -> bool {
    assert!(history.len() <= OPERATIONS_MAX, "too long for this");

    // `missing` is the set of operations that never took effect, as a bit mask. Only operations
    // without a response may be in it.
    (0..1_u32 << history.len()).any(|missing| {
        let is_present = |index: usize| missing >> index & 1 == 0;
        let is_allowed = |index: usize| is_present(index) || history[index].end.is_none();

        let mut chosen = [0; OPERATIONS_MAX];
        let mut len = 0;
        for index in 0..history.len() {
            if is_present(index) {
                chosen[len] = index;
                len += 1;
            }
        }
        (0..history.len()).all(is_allowed) && any_order_explains(history, &mut chosen[..len], 0)
    })
}

/// Whether some permutation of `order` that keeps its first `fixed` elements explains the history.
fn any_order_explains(history: &[Operation], order: &mut [usize], fixed: usize) -> bool {
    if fixed == order.len() {
        return explains(history, order);
    }

    for other in fixed..order.len() {
        order.swap(fixed, other);
        let found = any_order_explains(history, order, fixed + 1);
        order.swap(fixed, other);
        if found {
            return true;
        }
    }
    false
}

/// Whether this order respects real time and every operation's result.
fn explains(history: &[Operation], order: &[usize]) -> bool {
    // The value of each register, by key.
    let mut values = [0; OPERATIONS_MAX];
    for (position, index) in order.iter().enumerate() {
        let operation = &history[*index];
        let later = &order[position + 1..];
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
