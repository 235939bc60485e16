//! The subcommands, one module each.

pub(crate) mod coverage;
// A closed pipe, as with `| head`, must not cause a panic.
macro_rules! println {
    ($($words:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stdout(), $($words)*);
    }};
}
macro_rules! print {
    ($($words:tt)*) => {{
        use std::io::Write as _;
        let _ = write!(std::io::stdout(), $($words)*);
    }};
}

pub(crate) mod crash_points;
pub(crate) mod determinism;
pub(crate) mod draw;
pub(crate) mod drivers;
pub(crate) mod explore;
pub(crate) mod histories;
pub(crate) mod hostile;
pub(crate) mod linear;
pub(crate) mod museum;
pub(crate) mod paxos;
pub(crate) mod paxos_histories;
pub(crate) mod prove;
pub(crate) mod replay;
pub(crate) mod report;
mod script;
pub(crate) mod search;
pub(crate) mod shrink;
pub(crate) mod topologies;
pub(crate) mod trace;

/// Which part of the work, of how many: `I/N`, counted from zero.
fn shard(text: &str) -> Result<(u64, u64), String> {
    let parsed = text
        .split_once('/')
        .and_then(|(place, count)| Some((place.parse().ok()?, count.parse().ok()?)));
    match parsed {
        Some((place, count)) if place < count => Ok((place, count)),
        _ => Err("a shard is I/N with I below N".into()),
    }
}
