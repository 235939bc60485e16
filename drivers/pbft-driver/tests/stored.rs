//! Files and flash images that release 2 wrote: the current code reads all of them and keeps
//! writing to them. `tests/specimens/README.md` says how they were made.

use std::cell::RefCell;
use std::fs;
use std::path::{Path, PathBuf};

use embedded_storage::nor_flash::NorFlash as _;
use pbft_driver::Saved;
use raft_driver::{Disk, Files, Flash};

use crate::{Chip, Member, Tape, request, settle, start};

/// The commands are the numbers from 1. The snapshots end at `SAVED`, the journals at `LOGGED`.
const SAVED: u8 = 4;
const LOGGED: u8 = 5;
const PAGES: usize = 3;

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/specimens")
}

fn flash(cells: &RefCell<Vec<u8>>) -> Flash<Chip<'_>, [u8; 2_048], 1_024> {
    Flash::new(Chip(cells), [0; 2_048])
}

#[track_caller]
fn assert_executed<D: Disk<Saved<Tape, 1, 1>>>(members: &[Member<D>], last: u8) {
    let expected: Vec<u8> = (1..=last).flat_map(|number| [number; 100]).collect();
    for member in members {
        assert_eq!(member.state().service().0, expected);
    }
}

fn reads_everything_and_keeps_writing<D: Disk<Saved<Tape, 1, 1>>>(disk: impl Fn(u8) -> D) {
    let start_all = || Vec::from_iter((0..4).map(|me| start(me, disk(me))));
    let mut members = start_all();
    assert_executed(&members, SAVED);
    settle(&mut members, Vec::new());
    assert_executed(&members, LOGGED);

    request(&mut members, LOGGED + 1..=LOGGED + 2);
    drop(members);
    let mut members = start_all();
    assert_executed(&members, SAVED + 2);
    settle(&mut members, Vec::new());
    assert_executed(&members, LOGGED + 2);
}

#[test]
fn released_files_are_read_and_written_to() {
    let root = tempfile::tempdir().unwrap();
    for me in 0..4 {
        let to = root.path().join(me.to_string());
        fs::create_dir(&to).unwrap();
        for file in fs::read_dir(fixtures().join(format!("files/{me}"))).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), to.join(file.file_name())).unwrap();
        }
    }
    reads_everything_and_keeps_writing(|me| Files::open(root.path().join(me.to_string())).unwrap());
}

#[test]
fn released_flash_images_are_read_and_written_to() {
    let image = |me| fs::read(fixtures().join(format!("flash/{me}.bin"))).unwrap();
    let chips = [0, 1, 2, 3].map(image).map(RefCell::new);
    reads_everything_and_keeps_writing(|me| flash(&chips[usize::from(me)]));
}

fn write_history<D: Disk<Saved<Tape, 1, 1>>>(disk: impl Fn(u8) -> D) {
    let mut members: Vec<_> = (0..3).map(|me| start(me, disk(me))).collect();
    request(&mut members, 1..=SAVED);
    // The last member fetches its snapshot from the others.
    members.push(start(3, disk(3)));
    settle(&mut members, Vec::new());
    request(&mut members, SAVED + 1..=LOGGED);
    assert_executed(&members, LOGGED);
}

#[test]
#[ignore = "writes the fixtures, which only release 2 may do"]
fn fixtures_are_written() {
    let to = PathBuf::from(std::env::var_os("SPECIMENS").expect("where to write them"));
    write_history(|me| Files::open(to.join(format!("files/{me}"))).unwrap());
    let chips = [(); 4].map(|()| RefCell::new(vec![0xff; PAGES * Chip::ERASE_SIZE]));
    write_history(|me| flash(&chips[usize::from(me)]));
    fs::create_dir(to.join("flash")).unwrap();
    for (me, chip) in chips.into_iter().enumerate() {
        fs::write(to.join(format!("flash/{me}.bin")), chip.into_inner()).unwrap();
    }
}
