//! Microbenchmarks that repeat one small operation in a loop.
//!
//! An operation of about a nanosecond is cheaper than an indirect call. So the operation is
//! compiled into the loop, and the baseline is the same loop around the bare arithmetic.

use core::hint::black_box;

use crate::contender::{Contender, Load};

/// The load of a looped contender whose operation involves `members` members.
pub(crate) const fn load(members: usize) -> Load {
    Load {
        members,
        payload_bytes: 16,
        window: 1024,
    }
}

/// One operation, again and again.
struct Looped<S, F> {
    state: S,
    step: F,
    is_right: fn(&S, u64) -> bool,
    operations: u64,
    window: usize,
}

impl<S, F: FnMut(&mut S, u64)> Contender for Looped<S, F> {
    fn run(&mut self, batches: usize) {
        for _ in 0..batches * self.window {
            (self.step)(&mut self.state, self.operations);
            self.operations += 1;
        }
        black_box(&mut self.state);
    }

    fn verify(&self, batches: usize) {
        assert_eq!(self.operations, (batches * self.window) as u64);
        assert!((self.is_right)(&self.state, self.operations));
    }
}

/// A contender that calls `step` with each operation's index. Its final state is checked against
/// the number of operations.
pub(crate) fn looped<S: 'static>(
    load: Load,
    state: S,
    step: impl FnMut(&mut S, u64) + 'static,
    is_right: fn(&S, u64) -> bool,
) -> Box<dyn Contender> {
    Box::new(Looped {
        state,
        step,
        is_right,
        operations: 0,
        window: load.window,
    })
}

#[cfg(test)]
mod tests {
    use crate::{calls, members, quorums, rings, stamps};

    #[test]
    fn everybody_gives_the_right_answers() {
        let plans = [
            stamps::plan,
            quorums::plan,
            rings::plan,
            members::plan,
            calls::plan,
        ];
        let plans = plans.map(|plan| plan(false));
        for (group, load) in plans.concat() {
            for contender in group.all() {
                let mut looped = (contender.build)(load);
                looped.run(33);
                looped.verify(33);
            }
        }
    }
}
