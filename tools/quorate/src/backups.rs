//! Carries a backup between the operator's files and a node.
//!
//! A node under systemd or in a container sees other files than its operator. So the files travel
//! through the socket, and only with `--by-node`, or where the node cannot do that, does the node
//! get a path to open.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, IsTerminal as _, Read as _};
use std::mem;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use raft_driver::server::backup_files::GroupList;
use raft_driver::server::socket::{Disaster, Failure, Operation, Reply, Restore, is_plain_name};

use crate::arguments::{Arguments, absolute};
use crate::call::{self, Call};
use crate::contents::{self, unreadable};
use crate::destination::{Destination, Disk, Stream, Written, check_replaceable};
use crate::exit::Exit;
use crate::output::Output;
use crate::source::Source;

/// Where a backup or a salvage goes.
#[derive(Args)]
pub(crate) struct Target {
    /// A file, or for a whole host a directory; `-` streams it, for a host as a tar archive
    path: PathBuf,
    /// Lets the node write to the path, so that its data directory needs no room for a copy
    #[arg(long)]
    by_node: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Backup,
    Salvage,
}

impl Kind {
    /// The call that writes to this path, or without one sends the files.
    const fn operation(self, path: Option<PathBuf>) -> Operation {
        match self {
            Kind::Backup => Operation::Backup(path),
            Kind::Salvage => Operation::Disaster(Disaster::Salvage(path)),
        }
    }
}

/// Writes a backup or a salvage.
pub(crate) fn write(
    arguments: &Arguments,
    kind: Kind,
    target: &Target,
    output: &mut Output,
) -> Result<(), Exit> {
    if target.path == Path::new("-") {
        return stream(arguments, kind, target, output);
    }
    let path = &absolute(&target.path)?;
    let unwritten = |error| {
        Exit::Refused(format!(
            "the backup was not written: {}: {error}",
            path.display()
        ))
    };
    let mut call = Call::open(arguments)?;
    if target.by_node || (kind == Kind::Salvage && call.is_old()) {
        check_replaceable(path).map_err(unwritten)?;
        return by_node(call, kind, path, output);
    }

    let mut disk = Disk::new(path, &arguments.directory).map_err(unwritten)?;
    call.send(kind.operation(None))?;
    let result = download(&mut call, &mut disk, &unwritten, output)?;
    let written = disk.finish(result.is_ok()).map_err(unwritten)?;
    if result.is_ok() && written.files.is_empty() && written.list.is_none() {
        return Err(unwritten(io::Error::other("the node has sent no file")));
    }
    report(&written, path, output);
    Ok(result?)
}

/// Writes to the standard output, which then has no room for the result.
fn stream(
    arguments: &Arguments,
    kind: Kind,
    target: &Target,
    output: &mut Output,
) -> Result<(), Exit> {
    if target.by_node || arguments.json {
        return Err(Exit::Usage(
            "`--by-node` and `--json` need a path in place of `-`".into(),
        ));
    }
    if io::stdout().is_terminal() {
        let why = "a backup is not written to a terminal; redirect the output, and with `kubectl \
                   exec` or `docker exec` leave out `-t`";
        return Err(Exit::Usage(why.into()));
    }
    let incomplete = |error| Exit::Refused(format!("the streamed backup is incomplete: {error}"));
    let (mut call, mut stream) = (Call::open(arguments)?, Stream::default());
    call.send(kind.operation(None))?;
    let result = download(&mut call, &mut stream, &incomplete, output);
    for line in mem::take(&mut output.lines) {
        output.warn(&line);
    }
    result??;
    stream.finish().map_err(incomplete)
}

/// Passes the files on until the node has ended the call, and returns the node's result.
fn download(
    call: &mut Call<'_>,
    destination: &mut dyn Destination,
    failed: &dyn Fn(io::Error) -> Exit,
    output: &mut Output,
) -> Result<Result<(), Failure>, Exit> {
    loop {
        match call.collect(output)? {
            Reply::File {
                name: Some(name), ..
            } if !is_plain_name(&name) => {
                let why = format!("the node has sent {name:?}, which is no plain file name");
                return Err(failed(io::Error::other(why)));
            }
            Reply::File { name, bytes } => {
                let mut file = output.count(&mut call.node, bytes);
                let taken = destination.take(name.as_deref(), bytes, &mut file);
                taken.map_err(failed)?;
            }
            // Release 9 passes the system's error on, and does not know the option.
            Reply::End(Err(Failure::Refused(why))) if why.contains("the disk is full") => {
                let why = format!("{why}, or give a path that the node sees, with `--by-node`");
                return Ok(Err(Failure::Refused(why)));
            }
            Reply::End(result) => return Ok(result),
            other => call::end(other)?,
        }
    }
}

/// Says what has arrived, which for a host that has failed may be something too.
fn report(written: &Written, path: &Path, output: &mut Output) {
    if let Some(error) = &written.wrong_owner {
        output.warn(&format!(
            "the files belong to root, and not to the node's user: {error}"
        ));
    }
    let count = written.files.len();
    let line = match written.list.as_ref().map(|list| list.groups.len()) {
        Some(groups) if count < groups => format!(
            "wrote {count} of the cluster's {groups} groups; make the same call at the other hosts"
        ),
        Some(groups) => format!("wrote {count} of the cluster's {groups} groups"),
        None if count > 0 => format!("wrote the backup {}", path.display()),
        None => return,
    };
    output.lines.push(line);
    let files = written.files.iter().map(|file| file.to_string_lossy());
    output.set("files", Vec::from_iter(files));
}

/// Lets the node write to a path, and checks that this program sees the new files there.
fn by_node(mut call: Call<'_>, kind: Kind, path: &Path, output: &mut Output) -> Result<(), Exit> {
    let before = stamps(path);
    call.send(kind.operation(Some(path.into())))?;
    call.finish(output)?;
    if stamps(path)
        .iter()
        .any(|(file, stamp)| before.get(file) != Some(stamp))
    {
        return Ok(());
    }
    output.lines.clear();
    output.value.take();
    Err(Exit::Refused(format!(
        "the node has written {} among files of its own, as under systemd's PrivateTmp, and this \
         program does not see the backup; give a path that both see",
        path.display()
    )))
}

/// The time and the first bytes of a node's file, or of the lists in a host's directory. Each
/// backup changes one of them, because its files begin with a random salt.
fn stamps(path: &Path) -> BTreeMap<PathBuf, (SystemTime, Vec<u8>)> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let lists = entries.filter(|entry| entry.file_name().to_str().is_some_and(GroupList::has_name));
    let files = lists.map(|entry| entry.path()).chain([path.to_owned()]);
    let stamp = |path: PathBuf| {
        let (file, mut head) = (File::open(&path).ok()?, Vec::new());
        let modified = file.metadata().ok()?.modified().ok()?;
        file.take(4096).read_to_end(&mut head).ok()?;
        Some((path, (modified, head)))
    };
    files
        .filter(|path| path.is_file())
        .filter_map(stamp)
        .collect()
}

/// Makes a restore, and sends the backup if the node asks for it. A dry run also describes it.
pub(crate) fn restore(
    arguments: &Arguments,
    mut restore: Restore,
    output: &mut Output,
) -> Result<(), Exit> {
    let (path, is_dry_run) = (restore.backup.clone(), restore.terms.is_dry_run);
    let source = Source::open(&path).map_err(|error| unreadable(&path, &error))?;
    let mut call = Call::open(arguments)?;
    restore.is_offered &= !call.is_old();
    call.send(Operation::Disaster(Disaster::Restore(restore)))?;

    match call.collect(output)? {
        Reply::Upload => {
            match upload(&mut call, &source, output) {
                // A node that ends the upload says why.
                Err(error) if !has_hung_up(&error) => return Err(unreadable(&path, &error)),
                Ok(()) | Err(_) => call.finish(output)?,
            }
        }
        Reply::End(Err(Failure::Refused(why))) if why.contains(&*path.to_string_lossy()) => {
            return Err(Exit::Refused(format!(
                "{why} (the node has opened that path itself, and may see other files than you do)"
            )));
        }
        reply => call::end(reply)?,
    }
    if is_dry_run {
        // The node has judged whether the files are confirmed.
        contents::describe(&source, None, output).map_err(|error| unreadable(&path, &error))?;
    }
    Ok(())
}

fn upload(call: &mut Call<'_>, source: &Source, output: &Output) -> io::Result<()> {
    for (name, part) in source.parts() {
        let name = (!source.is_of_node()).then_some(name);
        let file = output.count(part.read_from(0)?, part.bytes);
        call.node.upload(name, part.bytes, file)?;
    }
    call.node.finish_upload()
}

fn has_hung_up(error: &io::Error) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionReset, NotConnected};
    matches!(error.kind(), BrokenPipe | ConnectionReset | NotConnected)
}
