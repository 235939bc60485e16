//! Every public struct has its size in `clocks/docs/sizes.md` and implements
//! `defmt::Format`.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

use clocks::*;

macro_rules! structures {
    ($($structure:ty,)*) => {
        const STRUCTURES: &[(&str, usize)] = &[$((stringify!($structure), size_of::<$structure>()),)*];

        // This only has to compile, because there is no `defmt` logger on the host.
        #[cfg(feature = "defmt")]
        const _: () = {
            const fn can_be_printed<T: defmt::Format>() {}
            $(can_be_printed::<$structure>();)*
        };
    };
}

/// A placeholder key for a table of four timers.
#[derive(Clone, Copy, Debug)]
struct Four(usize);

impl TimerKey for Four {
    const COUNT: usize = 4;

    fn index(self) -> usize {
        self.0
    }

    fn from_index(index: usize) -> Option<Self> {
        (index < Self::COUNT).then_some(Self(index))
    }
}

structures! {
    Instant,
    Duration,
    WallTime,
    Offset,
    Estimate,
    Tick32,
    Jitter,
    Latest,
    TimerTable<Four, 4>,
    lamport::Clock,
    lamport::Stamp<u32>,
    hybrid::Time,
    hybrid::Stamp<u32>,
    hybrid::Limits,
    hybrid::Clock,
    hybrid::Run,
    hybrid::Watch,
    hybrid::Persisted,
    hybrid::Write<'_>,
    hybrid::Ticket,
    atomic::AtomicLamport,
    atomic::AtomicHlc,
    vector::Dense<8>,
    vector::Sparse<u32, 8>,
    vector::delta::Clock<8>,
    vector::delta::Delta<8>,
    vector::Matrix<8>,
    vector::Bloom<64, 3>,
    vector::Guess,
    version::Dot<u32>,
    version::Incarnation<u32>,
    version::VersionVector<u32, 8>,
    version::Dotted<u32, 8>,
    version::Siblings<u32, u32, 8, 16>,
    version::SyncError<u32>,
    version::Knowledge<u32, 8>,
    itc::Stamp<8>,
    itc::Events<8>,
    itc::NotTaken<8>,
    bounded::Drift,
    bounded::Interval,
    bounded::Stamp,
    bounded::Clock,
    sync::Path,
    sync::cristian::Exchange,
    sync::ptp::Exchange,
    sync::berkeley::Round<u32, 8>,
    sync::discipline::Config,
    sync::discipline::Discipline,
    sync::select::Interval,
    sync::select::Agreement,
    sync::select::Source,
    sync::select::Selection<4>,
    sync::ntp::Timestamp,
    sync::ntp::Short,
    sync::ntp::Header,
    sync::ntp::Packet,
    sync::ntp::Nonces,
    sync::ntp::Assumptions,
    sync::ntp::Exchange,
    sync::ntp::Sample,
    sync::ntp::Filter,
    sync::ntp::Measure,
    sync::synchroniser::Config,
    sync::synchroniser::Transmit,
    sync::synchroniser::Status,
    sync::synchroniser::Synchroniser<4>,
    trace::Event<u32, 8>,
    trace::Recorder<u32, 8, 32>,
    trace::History<'_, u32, 8>,
}

/// The storages of the atomic clocks, whose sizes are listed but which are not formatted.
const STORAGES: [(&str, usize); 2] = [
    ("atomic::Word64", size_of::<atomic::Word64>()),
    ("atomic::Words32", size_of::<atomic::Words32>()),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).into()
}

#[test]
fn sizes_are_those_of_the_page() {
    let mut page = String::from(
        "# Sizes of clock types\n\n\
         All memory of `clocks` is inside its values: nothing allocates, and nothing grows. This is how many bytes each takes on a\n\
         64-bit target, the larger ones for 8 processes or 4 servers; the documentation of a type says what it depends\n\
         on. The [size report](../../tools/xtask/size-report.md) has some of them on a Cortex-M0.\n\n\
         `UPDATE=1 cargo test -p quorate-clocks --features sync,itc,version,atomic,trace sizes_are` writes this page.\n\n\
         | structure | bytes |\n|---|---:|\n",
    );
    for (structure, bytes) in STRUCTURES.iter().chain(&STORAGES) {
        writeln!(page, "| `{structure}` | {bytes} |").unwrap();
    }
    let path = root().join("docs/sizes.md");
    if env::var_os("UPDATE").is_some() {
        fs::write(&path, &page).unwrap();
    }
    let found = fs::read_to_string(&path).unwrap_or_default();
    assert!(found == page, "clock-sizes.md is out of date:\n{page}");
}

/// Collects both possible public paths of each `pub struct` under `path`, recursively.
fn declared(path: &Path, module: &str, names: &mut Vec<[String; 2]>) {
    for entry in fs::read_dir(path).unwrap() {
        let path = entry.unwrap().path();
        let stem = path.file_stem().unwrap().to_str().unwrap();
        let inner = format!("{module}{stem}::");
        if path.is_dir() {
            declared(&path, &inner, names);
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let structures = text
            .lines()
            .filter_map(|line| line.strip_prefix("pub struct "));
        // Unit structs are errors and have no size.
        for structure in structures.filter(|rest| !rest.ends_with(';') || rest.contains('(')) {
            let name = structure
                .split(|ch: char| !ch.is_alphanumeric())
                .next()
                .unwrap();
            names.push([format!("{module}{name}"), format!("{inner}{name}")]);
        }
    }
}

#[test]
fn every_public_structure_is_listed() {
    let mut names = Vec::new();
    declared(&root().join("src"), "", &mut names);
    let listed: Vec<_> = STRUCTURES
        .iter()
        .chain(&STORAGES)
        .map(|(structure, _)| structure.split('<').next().unwrap())
        .collect();
    assert!(names.len() > 50);
    for name in names {
        // It exists only on targets without compare-and-swap.
        let is_here = name[0] != "atomic::Guarded";
        assert!(
            !is_here || name.iter().any(|name| listed.contains(&&**name)),
            "{name:?}"
        );
    }
}
