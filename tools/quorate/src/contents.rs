//! Looks into a backup without a node: checks it, says what it records, and extracts its state.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use raft_driver::server::backup_files::{self, Contents, GroupList, sweep};
use serde_json::json;

use crate::arguments::Arguments;
use crate::exit::Exit;
use crate::new_file::{NewFile, folder_of};
use crate::output::Output;
use crate::source::{NODE_FILE, Source};
use crate::text::table;

const UNKNOWN: &str = "unknown";

/// The error for a backup that cannot be used.
pub(crate) fn unreadable(path: &Path, error: &io::Error) -> Exit {
    Exit::Refused(format!(
        "cannot read the backup {}: {error}",
        path.display()
    ))
}

/// Verifies a backup, or one group of it, and adds what it records to `output`.
pub(crate) fn check(path: &Path, group: Option<&str>, output: &mut Output) -> Result<(), Exit> {
    let described = Source::open(path).and_then(|source| describe(&source, group, output));
    if described.map_err(|error| unreadable(path, &error))? {
        return Ok(());
    }
    Err(Exit::Refused(
        "no host-ID.groups confirms some files, so a restore refuses them; they may be left from an \
         earlier or interrupted backup, or their host's host-ID.groups was not copied"
            .into(),
    ))
}

/// Like [`check`], for a backup that is open. Returns false if it has unconfirmed files.
pub(crate) fn describe(
    source: &Source,
    group: Option<&str>,
    output: &mut Output,
) -> io::Result<bool> {
    if source.is_of_node() || group.is_some() {
        describe_file(source, file_of(source, group)?, output).map(|()| true)
    } else {
        describe_host(source, output)
    }
}

/// Writes the state in a backup into a new file.
pub(crate) fn extract(arguments: &Arguments, to: &Path, output: &mut Output) -> Result<(), Exit> {
    let path = &arguments.directory;
    if to == Path::new("-") || to.symlink_metadata().is_ok() {
        let why = format!(
            "{} is no new file; give one that does not exist",
            to.display()
        );
        return Err(Exit::Refused(why));
    }
    let source = Source::open(path).map_err(|error| unreadable(path, &error))?;
    let extract = || {
        let name = file_of(&source, arguments.group.as_deref())?;
        sweep(folder_of(to).path());
        let new = NewFile::create(to)?;
        let bytes = backup_files::extract(source.clone(), name, &mut new.file())?;
        new.publish().map(|_| bytes)
    };
    let bytes = extract().map_err(|error| {
        let (path, to) = (path.display(), to.display());
        Exit::Refused(format!("cannot extract {path} to {to}: {error}"))
    })?;
    output.set("state_bytes", bytes);
    let line = format!("wrote the state's {bytes} bytes to {}", to.display());
    output.lines.push(line);
    Ok(())
}

/// The group and the kind in the name of a file `GROUP.KIND.backup`.
fn group_and_kind(name: &str) -> Option<(&str, &str)> {
    name.strip_suffix(".backup")?.split_once('.')
}

/// The name of a node's file, or of this group's.
fn file_of<'a>(source: &'a Source, group: Option<&str>) -> io::Result<&'a str> {
    let why = match (source.is_of_node(), group) {
        (true, None) => return Ok(NODE_FILE),
        (true, Some(_)) => "it is a single file; leave out `--group`".into(),
        (false, None) => "it is the backup of a host; name a group with `--group`".into(),
        (false, Some(group)) => {
            let is_meant = |name: &&str| group_and_kind(name).is_some_and(|it| it.0 == group);
            match source.parts().map(|(name, _)| name).find(is_meant) {
                Some(name) => return Ok(name),
                None => format!("it has no file of the group {group:?}"),
            }
        }
    };
    Err(io::Error::other::<String>(why))
}

fn describe_file(source: &Source, name: &str, output: &mut Output) -> io::Result<()> {
    let contents = backup_files::check(source.clone(), name)?;
    let file = source.parts().find(|(other, _)| *other == name);
    let bytes = file.map_or(0, |(_, part)| part.bytes);
    let Contents {
        index,
        term,
        version,
        state_bytes,
        ..
    } = contents;
    output.lines.extend([
        format!(
            "cluster: {}",
            contents.cluster.as_deref().unwrap_or(UNKNOWN)
        ),
        format!("index: {index}, of term {term}"),
        format!("version: {version}"),
        format!("members: {}", members(Some(&contents))),
        format!("size: {bytes} bytes, of which the state has {state_bytes}"),
    ]);
    if let count @ 1.. = contents.unapplied_commands {
        let line = format!("unapplied commands: {count}, which a restore applies");
        output.lines.push(line);
    }
    let mut value = json!(contents);
    value["bytes"] = bytes.into();
    output.set("backup", value);
    Ok(())
}

/// The file of one group.
struct Group<'a> {
    name: &'a str,
    kind: &'a str,
    bytes: u64,
    fingerprint: String,
    contents: Contents,
}

/// Verifies all files of a host's backup.
fn read_host(source: &Source) -> io::Result<(Vec<Group<'_>>, Vec<GroupList>)> {
    let (mut groups, mut lists) = (Vec::new(), Vec::new());
    for (file, part) in source.parts() {
        let within = |error| io::Error::other(format!("{file}: {error}"));
        if GroupList::has_name(file) {
            lists.push(GroupList::load(&mut source.clone(), file).map_err(within)?);
        } else if let Some((name, kind)) = group_and_kind(file) {
            groups.push(Group {
                name,
                kind,
                bytes: part.bytes,
                fingerprint: backup_files::fingerprint(part.bytes, part.read_from(0)?)?,
                contents: backup_files::check(source.clone(), file).map_err(within)?,
            });
        }
    }
    if groups.is_empty() && lists.is_empty() {
        return Err(io::Error::other(
            "it is no host's backup; give one of the files in it",
        ));
    }
    Ok((groups, lists))
}

/// Returns false if the backup has lists, and none of them confirms some file.
fn describe_host(source: &Source, output: &mut Output) -> io::Result<bool> {
    let (groups, lists) = read_host(source)?;
    let mut clusters = BTreeSet::from_iter(
        groups
            .iter()
            .filter_map(|it| it.contents.cluster.as_deref()),
    );
    if groups.is_empty() {
        clusters.extend(lists.iter().map(|list| list.cluster.as_str()));
    }
    // As in a restore, the newest list of the files' cluster counts.
    let lists = lists
        .iter()
        .filter(|list| clusters.contains(&*list.cluster));
    let present = BTreeSet::from_iter(groups.iter().map(|group| group.name));
    let missing = lists.clone().max_by_key(|list| list.version).map(|list| {
        let listed = list.groups.keys().map(String::as_str);
        Vec::from_iter(listed.filter(|name| !present.contains(name)))
    });
    let is_unconfirmed = |group: &&Group<'_>| {
        let mut written = lists
            .clone()
            .filter_map(|list| list.groups.get(group.name)?.as_ref());
        missing.is_some() && !written.any(|it| *it == group.fingerprint)
    };
    let unconfirmed = Vec::from_iter(groups.iter().filter(is_unconfirmed).map(|it| it.name));

    let cluster = Some(Vec::from_iter(clusters).join(",")).filter(|it| !it.is_empty());
    let first = groups.first().map(|group| &group.contents);
    let bytes: u64 = source.parts().map(|(_, part)| part.bytes).sum();
    output.lines.extend([
        format!("cluster: {}", cluster.as_deref().unwrap_or(UNKNOWN)),
        format!("members: {}", members(first)),
        format!("size: {bytes} bytes"),
        format!(
            "missing groups: {}",
            match missing.as_deref() {
                None => format!("{UNKNOWN}, because it has no file host-ID.groups of its cluster"),
                Some([]) => "none".into(),
                Some(names) => names.join(","),
            }
        ),
    ]);
    if !unconfirmed.is_empty() {
        output
            .lines
            .push(format!("unconfirmed groups: {}", unconfirmed.join(",")));
    }
    output.lines.push(String::new());
    let header = [
        "GROUP",
        "KIND",
        "INDEX",
        "TERM",
        "VERSION",
        "BYTES",
        "UNAPPLIED",
    ];
    output
        .lines
        .extend(table(header, groups.iter().map(Group::row)));
    let value = json!({
        "cluster": cluster,
        "members": first.map(|contents| &contents.members),
        "bytes": bytes,
        "missing_groups": missing,
        "unconfirmed_groups": unconfirmed,
        "groups": Vec::from_iter(groups.iter().map(Group::value)),
    });
    output.set("backup", value);
    Ok(unconfirmed.is_empty())
}

impl Group<'_> {
    fn row(&self) -> [String; 7] {
        [
            self.name.into(),
            self.kind.into(),
            self.contents.index.to_string(),
            self.contents.term.to_string(),
            self.contents.version.to_string(),
            self.bytes.to_string(),
            self.contents.unapplied_commands.to_string(),
        ]
    }

    fn value(&self) -> serde_json::Value {
        let mut value = json!(self.contents);
        value["name"] = self.name.into();
        value["kind"] = self.kind.into();
        value["bytes"] = self.bytes.into();
        value
    }
}

/// The members, as `restore --members` takes them.
fn members(contents: Option<&Contents>) -> String {
    let Some(members) = contents.and_then(|contents| contents.members.as_ref()) else {
        return UNKNOWN.into();
    };
    Vec::from_iter(
        members
            .iter()
            .map(|(id, address)| format!("{id}={address}")),
    )
    .join(",")
}
