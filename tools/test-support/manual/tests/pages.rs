//! The code of each page, with its own tests, and tests that call its functions.

/// Port 0 is enough for a cluster of one node.
const ALONE: [(u64, &str); 1] = [(1, "127.0.0.1:0")];

mod tutorial {
    include!(concat!(env!("OUT_DIR"), "/tutorial.rs"));

    #[test]
    fn all_steps_run() {
        let _ports = harness::ports::reserve("tutorial-ports").unwrap();
        let (sender, result) = std::sync::mpsc::channel();
        std::thread::spawn(move || sender.send(main().map_err(|error| error.to_string())));
        // Some steps wait without a deadline. This only guards against a hang.
        let result = result.recv_timeout(std::time::Duration::from_secs(300));
        assert_eq!(result, Ok(Ok(())));
    }
}

// The page's state is public, because its fuzz target is another crate.
#[allow(unreachable_pub)]
mod testing_your_state {
    include!(concat!(env!("OUT_DIR"), "/testing-your-state.rs"));

    #[test]
    fn fuzz_target_accepts_the_correct_bank() {
        check(&[(0, 0, 1000), (0, 1, 400), (1, 2, u64::MAX), (1, 0, 400)]);
    }
}

mod changing_your_program {
    include!(concat!(env!("OUT_DIR"), "/changing-your-program.rs"));
    use std::assert_matches;

    use raft_driver::server::Builder;
    use raft_driver::testing::{record, replay};

    /// The page's replay finds this file among those that are committed.
    #[test]
    fn release_1_is_recorded() {
        use release_1::Command::{Deposit, Withdraw};
        let commands = [
            Deposit { amount: 5000 },
            Withdraw { amount: 100 },
            Withdraw { amount: 101 },
        ];
        let directory = tempfile::tempdir().unwrap();
        record(&directory, "1.0.0", release_1::Account::default, &commands).unwrap();
        let file = std::fs::read(directory.path().join("1.0.0.recording")).unwrap();
        assert_eq!(
            file,
            std::fs::read("tests/releases/1.0.0.recording").unwrap()
        );
    }

    #[test]
    fn the_untagged_enum_stores_the_old_tuple_as_before() {
        fn convert<T: raft_driver::server::Frozen>(
            value: impl raft_driver::server::Frozen,
        ) -> std::io::Result<T> {
            let mut bytes = Vec::new();
            value.write(&mut bytes)?;
            T::read(SnapshotReader::from_bytes(0, bytes))
        }

        let tuple = || ("key".to_owned(), "value".to_owned());
        let (key, value) = tuple();
        let set = convert::<MapCommand>(tuple()).unwrap();
        assert_eq!(set, MapCommand::Set(key.clone(), value.clone()));
        assert_eq!(convert::<(String, String)>(set).unwrap(), tuple());

        let expires = 1;
        let new = convert::<MapCommand>(MapCommand::SetUntil {
            key,
            value,
            expires,
        })
        .unwrap();
        assert_matches!(new, MapCommand::SetUntil { expires: 1, .. });
        assert!(convert::<(String, String)>(new).is_err());
    }

    #[test]
    fn the_new_shape_is_what_the_old_commands_give() {
        #[derive(Clone, Default, Serialize, Deserialize)]
        struct OldLog {
            text: String,
        }

        impl InMemory for OldLog {
            type Command = String;
            type Answer = ();
            fn apply(&mut self, line: String, _: &Context) {
                self.text += &(line + "\n");
            }
        }

        let directory = tempfile::tempdir().unwrap();
        let commands = ["a", "", "b\nc\n"].map(String::from);
        record(&directory, "0", OldLog::default, &commands).unwrap();
        replay(&directory, Log::default).unwrap();
    }

    #[test]
    fn the_heater_keeps_its_old_limit_until_the_command() {
        use runner::StateMachine as _;
        let mut heater = Heater::upgrade(0, &[50]).unwrap();
        assert_eq!(heater.watts, 50);
        assert_eq!(heater.apply(HeaterCommand::Set(800)), 100);
        heater.apply(HeaterCommand::RaiseLimit);
        assert_eq!(heater.apply(HeaterCommand::Set(800)), 800);
    }

    #[test]
    fn recovery_keeps_the_state_and_happens_once() {
        let data = tempfile::tempdir().unwrap();
        let node = || Builder::new("account", 1, &data).listen("127.0.0.1:0");
        let old = node().bootstrap(&crate::ALONE, Account::default()).unwrap();
        old.execute(&Command::Deposit { amount: 7 }).wait().unwrap();
        drop(old);

        let group = || raft_driver::server::inspect(&data).unwrap().group;
        let lost = group();
        let groups = [8, 9].map(|total| {
            let successor = node().intent(raft_driver::server::Intent::Successor);
            let new = successor.recover(lost, Account::default()).unwrap();
            assert_eq!(
                new.execute(&Command::Deposit { amount: 1 }).wait(),
                Ok(total)
            );
            drop(new);
            group()
        });
        assert!(groups[0] != lost && groups[0] == groups[1], "{groups:?}");
    }
}

mod event_loop {
    include!(concat!(env!("OUT_DIR"), "/event-loop.rs"));
}

mod checking_a_protocol {
    include!(concat!(env!("OUT_DIR"), "/checking-a-protocol.rs"));

    /// It reads the command line, so it is only compiled.
    const _: fn() -> std::process::ExitCode = main;

    #[test]
    fn a_default_model_finds_the_trace_of_the_page() {
        let report = run::<Node, Agreement>(&Word::Search { world: None }, &[]).unwrap_err();
        let page = include_str!("../../../../docs/checking-a-protocol.md").replace("\r\n", "\n");
        assert!(page.contains(report.trim_end()), "{report}");
    }
}

mod state_machines {
    include!(concat!(env!("OUT_DIR"), "/state-machines.rs"));
}

mod reads {
    include!(concat!(env!("OUT_DIR"), "/reads.rs"));
}

mod recipes {
    include!(concat!(env!("OUT_DIR"), "/recipes.rs"));
}

mod membership {
    include!(concat!(env!("OUT_DIR"), "/membership.rs"));
}

mod many_groups {
    include!(concat!(env!("OUT_DIR"), "/many-groups.rs"));

    #[test]
    fn counters_survive_the_replacement_of_a_dead_host() {
        let mut hosts = raft_driver::testing::Hosts::new(3, 0, |id| builder(id, "".as_ref()));
        let host = hosts.host(1);
        hosts.block_on(create_shards(&host)).unwrap();
        assert_eq!(hosts.block_on(count(&host, "visits", "a")).unwrap(), 1);
        hosts.kill(2);
        hosts.restart(4);
        hosts.block_on(replace(&host, 2, 4, "host-4:1")).unwrap();
        hosts.kill(1);
        let host = hosts.host(4);
        assert_eq!(hosts.block_on(count(&host, "visits", "b")).unwrap(), 2);
    }
}

mod transport {
    include!(concat!(env!("OUT_DIR"), "/transport.rs"));

    #[test]
    fn a_write_at_one_node_is_read_at_another() {
        let data = tempfile::tempdir().unwrap();
        let nodes = start_three::<crate::testing_your_state::Bank>(data.path()).unwrap();
        // The deadline only guards against a hang.
        let node = |at: usize| nodes[at].with_timeout(std::time::Duration::from_secs(300));
        assert_eq!(node(0).execute_once("key", &(0, 1, 300)).wait(), Ok(true));
        assert_eq!(node(2).read(|bank| bank.0[&1]).wait(), Ok(300));
    }
}
