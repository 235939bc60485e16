//! Coverage-guided simulation, which forks a run at each new kind of state.

use proof_kit::forks::{Explorer, replay};
use simulator::{Bench, Options, Oracle, Sabotage, World};

#[long]
#[test]
fn forks_see_more_situations_than_chance_alone() {
    let explore = |forks| {
        let seen = [1, 2, 3, 4].map(|first| {
            let mut explorer = Explorer::<World>::new(first * 1000, Options::default(), forks);
            // At first there is little to fork from, and the seed matters more.
            while explorer.explored().events < 1_000_000 {
                assert!(explorer.run(), "{:?}", explorer.explored().finding);
            }
            explorer.explored().novelty.1
        });
        println!("{forks}: {seen:?}");
        seen.iter().sum::<u64>()
    };
    assert!(explore(true) > explore(false));
}

#[test]
fn what_a_fork_finds_is_found_again_on_its_path() {
    let options = Options {
        bench: Bench::only(Oracle::LeaderCompleteness),
        sabotage: Sabotage::ForgetsRecord,
        ..Options::default()
    };
    let is_forked = (1..60).any(|first| {
        let mut explorer = Explorer::<World>::new(first * 1000, options, true);
        while explorer.run() {}
        let (path, violation) = explorer.explored().finding.clone().unwrap();
        assert_eq!(replay::<World>(&path, options), Err(violation));
        !path.forks.is_empty()
    });
    assert!(is_forked, "no finding was on a fork");
}
