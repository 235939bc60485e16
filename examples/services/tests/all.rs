//! Runs the services as real processes. The mishap table runs them through faults.

#![cfg(target_os = "linux")]

/// Makes two tests of each function, which takes the value of `--protocol`.
macro_rules! on_both_protocols {
    ($($test:ident,)+) => {
        mod raft {
            $(#[test]
            fn $test() {
                super::$test("raft");
            })+
        }
        mod paxos {
            $(#[test]
            fn $test() {
                super::$test("paxos");
            })+
        }
    };
}

mod cluster;
mod keys;
mod locks;
mod upgrade;
