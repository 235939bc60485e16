//! Checks which of some sample tests this build of the program runs.

#[macro_use]
extern crate test_tiers;

use std::process::Command;

mod samples {
    #[test]
    #[should_panic = "it ran"]
    fn quick() {
        panic!("it ran");
    }

    #[slow]
    #[test]
    #[should_panic = "it ran"]
    fn slow() {
        panic!("it ran");
    }

    #[test]
    #[slow]
    #[should_panic = "it ran"]
    fn slow_with_the_attributes_swapped() {
        panic!("it ran");
    }

    #[long]
    #[test]
    #[should_panic = "it ran"]
    fn long() {
        panic!("it ran");
    }

    #[test]
    // style: a test below runs it.
    #[ignore = "a sample"]
    #[should_panic = "it ran"]
    fn ignored() {
        panic!("it ran");
    }
}

/// The samples that pass with these options. Only their own bodies can make them pass.
fn passed(options: &[&str]) -> Vec<String> {
    let mut program = Command::new(std::env::current_exe().unwrap());
    program
        .args(["samples::", "--test-threads=1"])
        .args(options);
    let output = String::from_utf8(program.output().unwrap().stdout).unwrap();
    let name = |line: &str| {
        let name = line.strip_prefix("test samples::")?;
        Some(name.strip_suffix(" - should panic ... ok")?.to_owned())
    };
    output.lines().filter_map(name).collect()
}

// The standard attribute, so that it runs in every tier.
#[core::prelude::v1::test]
fn a_build_runs_the_tests_of_its_tiers_and_keeps_the_ignored_ones() {
    let (slow, long) = (cfg!(feature = "slow"), cfg!(feature = "long"));
    let tiers = [
        ("long", long),
        ("quick", cfg!(feature = "quick") || !(slow || long)),
        ("slow", slow),
        ("slow_with_the_attributes_swapped", slow),
    ];
    let expected = tiers.iter().filter(|(_, is_built)| *is_built);
    assert_eq!(passed(&[]), Vec::from_iter(expected.map(|(name, _)| *name)));
    assert_eq!(passed(&["--ignored"]), ["ignored"]);
}

#[core::prelude::v1::test]
fn ci_and_the_slow_tier_run_every_case_of_a_property_test() {
    let has_all = cfg!(feature = "slow") || std::env::var_os("ALL_CASES").is_some();
    assert_eq!(cases!(40), if has_all { 40 } else { 3 });
}
