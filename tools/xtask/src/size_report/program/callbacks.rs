//! Chains of calls in a program whose callbacks call other callbacks and wakers.

use std::collections::{BTreeMap, BTreeSet};

use super::{Functions, Step};

impl Functions {
    /// What the function at `address` calls by name, and whether it calls through a pointer.
    fn callees(&self, address: u32) -> (BTreeSet<u32>, bool) {
        let Some(function) = self.by_address.get(&address) else {
            return Default::default();
        };
        let callees = function.steps.iter().filter_map(|step| match *step {
            Step::Call(to) if to == address => Some(to),
            Step::Call(to) | Step::Jump(to) if !(address..function.end).contains(&to) => Some(to),
            _ => None,
        });
        (callees.collect(), function.steps.contains(&Step::Pointer))
    }

    fn name(&self, address: u32) -> &str {
        self.by_address.get(&address).map_or("", |it| &it.name)
    }

    /// A chain of calls from `entry`, or from any function that a pointer can lead to, to a function
    /// with `goal` in its name. It passes through none with `except` in its name.
    pub(in crate::size_report) fn chain(
        &self,
        entry: u32,
        goal: &str,
        except: &str,
    ) -> Option<Vec<String>> {
        let mut seen: BTreeSet<u32> = self.pointed.iter().copied().chain([entry]).collect();
        let mut chains: Vec<Vec<u32>> = seen.iter().map(|start| vec![*start]).collect();
        while let Some(chain) = chains.pop() {
            let last = *chain.last()?;
            if self.name(last).contains(goal) {
                return Some(chain.iter().map(|it| self.name(*it).to_owned()).collect());
            }
            if !self.name(last).contains(except) {
                let new = self
                    .callees(last)
                    .0
                    .into_iter()
                    .filter(|it| seen.insert(*it));
                chains.extend(new.map(|next| [&chain[..], &[next]].concat()));
            }
        }
        None
    }

    /// Like [`depth`](Self::depth), over the chains without a function that has one of `without` in
    /// its name. It assumes that no callback is entered again before it has returned.
    pub(in crate::size_report) fn depth_without(
        &self,
        entry: u32,
        without: &[&str],
    ) -> Result<u32, String> {
        let is_linked = |part| self.by_address.values().any(|it| it.name.contains(part));
        if let Some(part) = without.iter().find(|part| !is_linked(**part)) {
            return Err(format!("no function has {part} in its name"));
        }
        let mut search = Search {
            functions: self,
            without,
            known: BTreeMap::new(),
        };
        search.depth(entry, &BTreeSet::new())
    }
}

struct Search<'a> {
    functions: &'a Functions,
    without: &'a [&'a str],
    /// The depth of a function below a set of callbacks; `None` while it is being computed.
    known: BTreeMap<(u32, BTreeSet<u32>), Option<u32>>,
}

impl Search<'_> {
    fn depth(&mut self, address: u32, entered: &BTreeSet<u32>) -> Result<u32, String> {
        let functions = self.functions;
        let function = functions.by_address.get(&address);
        let function = function.ok_or_else(|| format!("no function begins at {address:#x}"))?;
        let (name, key) = (&function.name, (address, entered.clone()));
        if self.without.iter().any(|part| name.contains(part)) {
            return Ok(0);
        }
        if let Some(known) = self.known.get(&key) {
            return known.ok_or_else(|| format!("{name} calls itself"));
        }
        self.known.insert(key.clone(), None);
        let ((callees, has_pointer), mut deepest) = (functions.callees(address), 0);
        for callee in callees {
            deepest = deepest.max(self.depth(callee, entered)?);
        }
        for callback in functions
            .pointed
            .difference(entered)
            .filter(|_| has_pointer)
        {
            let entered = entered.iter().chain([callback]).copied().collect();
            deepest = deepest.max(self.depth(*callback, &entered)?);
        }
        let pushed = function.steps.iter().map(|step| match step {
            Step::Push(bytes) => Some(*bytes),
            Step::PushUnknown => None,
            Step::Call(_) | Step::Jump(_) | Step::Pointer | Step::Other => Some(0),
        });
        let frame = function.frame.or(pushed.sum());
        let depth = deepest + frame.ok_or_else(|| format!("the frame of {name} is unknown"))?;
        self.known.insert(key, Some(depth));
        Ok(depth)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::functions;
    use super::*;

    #[test]
    fn callback_that_calls_through_a_pointer_counts_once() {
        let all = functions(&[
            (0, &[Step::Pointer]),
            (10, &[Step::Pointer, Step::Call(20)]),
            (20, &[]),
        ]);
        assert_eq!(all.depth_without(0, &[]), Ok(24));
        assert_eq!(all.depth_without(0, &["f20"]), Ok(16));
        assert!(all.depth_without(0, &["gone"]).is_err());
        assert!(
            functions(&[(0, &[Step::Call(0)])])
                .depth_without(0, &[])
                .is_err()
        );
    }

    #[test]
    fn chain_begins_at_a_callback_too_and_avoids_the_exception() {
        let all = functions(&[
            (0, &[]),
            (10, &[Step::Jump(20)]),
            (20, &[Step::Call(30)]),
            (30, &[]),
        ]);
        assert_eq!(all.chain(0, "f30", "none").unwrap(), ["f10", "f20", "f30"]);
        assert_eq!(all.chain(0, "f30", "f20"), None);
    }
}
