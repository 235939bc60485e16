//! Data directories with a journal of `node-io`: the current code reads all that they hold.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use mesh::store::Store;
use mesh::value::Operation::{Add, Delete, Get, Members, Siblings};
use node_io::testing::SimulatedDirectory;

use super::{Network, insert, set};
use crate::stored::{unpack_archive, with_main_stack};

const ARCHIVE: &str = "nodes-2.tar.gz";

fn write(network: &mut Network, name: u8, value: &str) {
    for key in 0..4 {
        network.ask(name, &format!("text{key}"), set(value));
        network.ask(name, &format!("count{key}"), Add(1));
        network.ask(name, &format!("set{key}"), insert(value));
    }
}

#[test]
fn directories_with_deltas_residues_and_floors_are_read_whole() {
    with_main_stack(|| {
        let (root, mut network) = (unpack_archive(ARCHIVE), Network::default());
        for name in 1..=4 {
            let disk = SimulatedDirectory::new();
            for entry in fs::read_dir(root.path().join(name.to_string())).unwrap() {
                let entry = entry.unwrap();
                disk.put(
                    entry.file_name().to_str().unwrap(),
                    &fs::read(entry.path()).unwrap(),
                );
            }
            network.disks.insert(name, (name, disk));
            network.start(name);
            let meta = &network.node(name).meta;
            assert!(meta.cluster.is_some() && meta.settled.len() == 4 && meta.floor.totals == 9);
            assert!(meta.positions.latest[..4].iter().all(|it| *it > 0));
        }
        assert_eq!(
            [Store::live, Store::tombstones].map(|it| network.total(it)),
            [36, 0]
        );
        // Alone, the node builds on its residues and its floor.
        write(&mut network, 4, "c");
        network.calm();
        for key in 0..4 {
            let reads = [("text", Siblings), ("count", Get), ("set", Members)];
            let found = reads.map(|(kind, read)| network.ask(1, &format!("{kind}{key}"), read));
            // A node that is no owner has not seen the first value.
            assert!(["c", "a c"].contains(&&*found[0]), "{found:?}");
            assert_eq!(found[1..], ["3", "a b c"]);
        }
    });
}

#[test]
#[ignore = "writes a fixture, which never changes"]
fn the_fixture_is_written() {
    with_main_stack(|| {
        let (root, mut network) = (tempfile::tempdir().unwrap(), Network::of(4));
        write(&mut network, 1, "a");
        network.ask(1, "gone", Add(9));
        network.ask(1, "gone", Delete);
        network.calm();
        network.cut(&[4]);
        write(&mut network, 4, "b");
        network.cut(&[]);
        network.sweep();
        for (name, (_, disk)) in &network.disks {
            let directory = root.path().join(name.to_string());
            fs::create_dir(&directory).unwrap();
            for (file, bytes) in disk.files().into_iter().filter(|it| it.0 != "reserve") {
                fs::write(directory.join(file), bytes).unwrap();
            }
        }
        let to = PathBuf::from(std::env::var_os("SPECIMENS").expect("where to write it"));
        let mut tar = Command::new("tar");
        tar.arg("-czf")
            .arg(to.join(ARCHIVE))
            .args(["1", "2", "3", "4"]);
        assert!(tar.current_dir(root.path()).status().unwrap().success());
    });
}
