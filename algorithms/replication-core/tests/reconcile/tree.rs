//! Compares the Merkle tree with sums computed from scratch.

use super::*;

const LEAVES: usize = 64;

fn tree(items: &Items) -> Tree<LEAVES> {
    let mut tree = Tree::weighted();
    for (key, value) in items {
        tree.insert(digest(key), key, *value);
    }
    tree
}

/// Often the key of a leaf, or a little shorter or longer.
fn bound() -> impl Strategy<Value = Vec<u8>> {
    let bytes = |(first, len, last): (u8, usize, u8)| {
        [2 * first, 0, 0, 0, 0, 0, 0, last, 0][..len].to_vec()
    };
    (0..128_u8, prop_oneof![0..9_usize, Just(9)], 0..2_u8).prop_map(bytes)
}

proptest! {
    #[test]
    fn session_over_trees_finds_exactly_the_leaves_that_differ([here, there] in any_stores()) {
        let (own, theirs) = (tree(&here), tree(&there));
        let (mut session, mut found) = (session::<2>(), Vec::new());
        let (mut question, mut reply) = ([0; 80], [0; 80]);
        while let Some(step) = session.poll_step(Instant::ZERO, &own, &mut question).unwrap() {
            match step {
                Step::Ask(frame) => session.handle_frame(answer::<KEY, _>(&theirs, frame, &mut reply).unwrap()).unwrap(),
                Step::Differs(leaf, _) => found.push(Tree::<LEAVES>::positions(&leaf)),
            }
        }
        let leaves: BTreeSet<_> = difference(&here, &there).iter().map(|(key, _)| digest(key) >> 58).collect();
        let expected: Vec<_> = leaves.iter().map(|leaf| leaf << 58..=leaf << 58 | u64::MAX >> 6).collect();
        prop_assert_eq!(own.root() == theirs.root(), expected.is_empty());
        prop_assert_eq!(found, expected);
    }

    #[test]
    fn tree_depends_on_its_keys_and_not_on_their_history([here, there] in any_stores()) {
        let mut changed = tree(&here);
        there.iter().rev().for_each(|(key, value)| changed.insert(digest(key), key, *value));
        here.iter().for_each(|(key, value)| changed.remove(digest(key), key, *value));
        prop_assert_eq!(changed, tree(&there));
    }

    #[test]
    fn inner_nodes_give_the_summary_of_any_range(
        [items, _] in any_stores(),
        [from, until] in [(); 2].map(|()| bound()),
    ) {
        let tree = tree(&items);
        let (mut store, mut expected) = (&tree, Summary::EMPTY);
        for (key, value) in store.items(&[]).map(Result::unwrap) {
            if from[..] <= *key.as_ref() && *key.as_ref() < until[..] {
                expected = expected.plus(Summary::of(key.as_ref(), value));
            }
        }
        prop_assert_eq!(store.summary(&from, Some(&until)), Some(expected));
    }
}

#[test]
fn default_tree_gives_stores_with_one_key_different_roots() {
    assert_eq!(Tree::<2>::default(), Tree::weighted());
    let mut roots = std::collections::HashSet::new();
    // Among these are short keys and small versions that trade places.
    for (key, version) in (0..64_u8).flat_map(|key| (1..=400).map(move |it| (key, it))) {
        let mut tree = Tree::<2>::default();
        tree.insert(0, &[key], version);
        assert!(roots.insert(tree.root()), "key {key}, version {version}");
    }
}
