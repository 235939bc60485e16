//! Tests that stored commands keep their encoding and their effect. The clusters are small and have
//! few group names, so that ties and conflicts are common.

use std::collections::BTreeSet;

use proof_kit::Random;
use proof_kit::random::Stream;

use super::*;

const RUNS: u64 = 64;
const COMMANDS: usize = 150;

fn first_catalog(random: &mut Random) -> Catalog {
    let hosts = 1..=random.between(1, 6);
    Catalog::new(
        7,
        hosts.map(|id| (id, (format!("host-{id}"), id))).collect(),
    )
}

/// A random one of the commands that release 4 has, and a number for its kind.
fn random_command(random: &mut Random, catalog: &Catalog) -> (u64, Command) {
    let host = random.between(1, 7);
    let other = random.between(1, 7);
    let name = format!("g{}", random.below(16));
    let down: Vec<u64> = (1..=7).filter(|_| random.chance(60)).collect();
    let kind = random.below(13);
    let command = match kind {
        0..3 => Command::Create {
            name,
            kind: "k".into(),
            placement: match kind {
                0 => Choice::On(
                    [host, other]
                        .into_iter()
                        .collect::<BTreeSet<_>>()
                        .into_iter()
                        .collect(),
                ),
                _ => Choice::Any(1 + random.index(5)),
            },
            backup: random.chance(100).then(|| (host, "file".into())),
            down,
        },
        3 => Command::Destroy(name),
        4 => Command::Move {
            name,
            from: host,
            to: other,
            down,
        },
        5 => Command::AddHost(host, "address".into()),
        6 => {
            let duty = random.pick(&[HostState::Drained, HostState::Removed]);
            Command::Drain { host, duty, down }
        }
        7 => Command::Register {
            host,
            disk: random.below(10),
            previous: catalog.hosts.get(&host).and_then(|known| known.disk),
        },
        8 => Command::Rebalance,
        9 => {
            let ids: Vec<u32> = catalog.groups.keys().copied().collect();
            let id = random.pick(&ids);
            Command::Rejoin(id, catalog.groups[&id].slots[0].number)
        }
        _ => {
            let report = |(id, group): (&u32, &Group)| {
                let progress = Progress {
                    group: u64::from(*id),
                    is_settled: random.chance(900),
                };
                (*id, group.epoch, progress)
            };
            Command::Report(catalog.groups.iter().map(report).collect())
        }
    };
    (kind, command)
}

/// The fixture has a checksum for each run, of all its commands and of the catalog after each.
#[test]
fn released_commands_keep_their_bytes_and_their_effect() {
    let mut checksums = String::new();
    // The kinds of commands that have changed a catalog at least once.
    let mut effective = BTreeSet::new();
    for run in 0..RUNS {
        let mut random = Random::new(run, Stream::Network);
        let mut catalog = first_catalog(&mut random);
        let mut checksum = crc32fast::Hasher::new();
        for _ in 0..COMMANDS {
            let (kind, command) = random_command(&mut random, &catalog);
            let before = (catalog.groups.clone(), catalog.hosts.clone());
            let is_accepted = catalog.apply(&command).is_ok();
            if (&catalog.groups, &catalog.hosts) != (&before.0, &before.1) {
                effective.insert(kind);
            }
            checksum.update(&postcard::to_vec(&(&command, is_accepted, &catalog)).unwrap());
        }
        checksums += &format!("{:08x}\n", checksum.finalize());
    }

    assert_eq!(effective.len(), 13);
    let fixture = include_str!("../../../../tests/specimens/host/catalog.checksums");
    assert_eq!(checksums, fixture);
}

#[test]
fn a_stored_choice_places_groups_as_the_released_rule_does() {
    let placements = |catalog: &Catalog| {
        let place = |group: &Group| (group.name.clone(), group.staying().collect::<Vec<_>>());
        catalog
            .groups
            .values()
            .map(place)
            .collect::<BTreeMap<_, _>>()
    };
    let mut plans = 0;
    for run in 0..RUNS {
        let mut random = Random::new(run, Stream::Network);
        let mut catalog = first_catalog(&mut random);
        for _ in 0..COMMANDS {
            let (_, command) = random_command(&mut random, &catalog);
            let creation = catalog.plan_creation(&command, [].into_iter());
            let plan = creation.or(catalog.plan_moves(&command));
            let mut planned = catalog.clone();
            let is_accepted = catalog.apply(&command).is_ok();
            if let Some(plan) = plan {
                assert_eq!(
                    planned.apply(&plan).is_ok(),
                    is_accepted,
                    "{command:?} {plan:?}"
                );
                assert_eq!(
                    placements(&planned),
                    placements(&catalog),
                    "{command:?} {plan:?}"
                );
                plans += 1;
            }
        }
    }
    assert!(plans > 1000, "{plans}");
}

#[test]
fn a_plan_and_a_renewal_keep_their_bytes() {
    let genesis = (1..=2).map(|id| (id, (String::new(), id)));
    let drain = Command::Drain {
        host: 2,
        duty: HostState::Drained,
        down: Vec::new(),
    };
    let plan = Catalog::new(7, genesis.collect()).plan_moves(&drain);
    assert_eq!(
        postcard::to_vec(&plan.unwrap()).unwrap(),
        [9, 1, 2, 1, 1, 0, 1, 1, 1]
    );
    let renewal = postcard::to_vec(&Command::Renew(1, 2, 3));
    assert_eq!(renewal.unwrap(), [10, 1, 2, 3]);
}

fn with_hosts(count: u64) -> Catalog {
    Catalog::new(7, (1..=count).map(|id| (id, (String::new(), id))).collect())
}

#[track_caller]
fn assert_refuses(catalog: &mut Catalog, command: &Command, part: &str) {
    let before = catalog.clone();
    let why = catalog.apply(command).unwrap_err();
    assert!(why.contains(part), "{why}");
    assert_eq!(*catalog, before);
}

#[test]
fn a_cluster_of_256_hosts_takes_new_addresses_and_no_new_host() {
    let mut catalog = with_hosts(255);
    let add = |id| Command::AddHost(id, "new:1".into());
    catalog.apply(&add(256)).unwrap();
    assert_refuses(&mut catalog, &add(257), "at most 256 hosts");
    catalog.apply(&add(1)).unwrap();
    assert_eq!(catalog.hosts[&1].address, "new:1");
}

#[test]
fn a_catalog_that_has_used_up_its_ids_takes_only_reports() {
    let mut catalog = with_hosts(1);
    catalog.counter = u32::MAX / 2;
    catalog.apply(&Command::Rebalance).unwrap();
    catalog.counter += 1;
    assert_refuses(&mut catalog, &Command::Rebalance, "used up its ids");
    catalog.apply(&Command::Report(Vec::new())).unwrap();
}

#[test]
fn a_group_of_five_moves_two_members_at_a_time_and_can_always_move_one_back() {
    let mut catalog = with_hosts(8);
    let create = Command::Create {
        name: "a".into(),
        kind: "k".into(),
        placement: Choice::On((1..=5).collect()),
        backup: None,
        down: Vec::new(),
    };
    catalog.apply(&create).unwrap();
    let (id, group) = catalog.find("a").unwrap();
    let progress = Progress {
        group: 1,
        is_settled: true,
    };
    let formed = Command::Report(vec![(id, group.epoch, progress)]);
    let shift = |from, to| Command::Move {
        name: "a".into(),
        from,
        to,
        down: Vec::new(),
    };
    for command in [formed, shift(2, 6), shift(3, 7)] {
        catalog.apply(&command).unwrap();
    }
    assert_refuses(&mut catalog, &shift(4, 8), "of the group \"a\" are moving");
    assert_refuses(&mut catalog, &shift(4, 8), "the hosts [2, 3]");
    catalog.apply(&shift(6, 2)).unwrap();
    assert!(
        catalog.groups[&id]
            .staying()
            .map(NodeId::value)
            .eq([1, 2, 7, 4, 5])
    );
}
