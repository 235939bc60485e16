//! What a host does for an operator while it is in [maintenance], and how it completes an
//! [accepted](Accepted) restore.

use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};

use node_io::peer::{Lineage, forget_refusal};
use node_io::{Directory as _, Folder};
use raft_core::GroupId;

use super::catalog::{HOSTS_MAX, MEMBERS_MAX};
use super::operator::{MEMBERS_DEFAULT, create_if_missing};
use super::setup::Setup;
use super::succession::is_unused;
use super::{Group, Host, Placement, backup, runtime};
use crate::layout::JOURNAL;
use crate::server::Error;
use crate::server::data::Data;
use crate::server::maintenance::{self, Outcome, Work};
use crate::server::network;
use crate::server::operator::{Facts, GroupLog, Report};
use crate::server::report::error::{invalid_input, prefixed};
use crate::server::socket::{Restore, Terms};
use crate::server::storage::accepted::{Accepted, BACKUP};

/// The deadline of an offline salvage. It is long, because a group's backup waits for its replica
/// to open, which may come after all others.
const SALVAGE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A host in maintenance, whose directory is locked.
pub(super) struct Maintained<'a> {
    /// The qualified name of the cluster.
    pub(super) program: &'a str,
    pub(super) folder: Folder,
    pub(super) setup: &'a Setup,
    pub(super) network: &'a mut network::Setup,
}

fn only_for_nodes() -> io::Result<Outcome> {
    Err(invalid_input(
        "this is a host of many groups; `salvage` shows and writes what it has of each, and \
         `restore` begins a cluster with those files",
    ))
}

impl Maintained<'_> {
    fn within(&self, error: io::Error) -> io::Error {
        prefixed(self.folder.path().display(), error)
    }
}

impl Work for Maintained<'_> {
    fn network(&self) -> &network::Setup {
        self.network
    }

    fn inspect(&mut self) -> io::Result<Outcome> {
        only_for_nodes()
    }

    fn recover(&mut self, _: GroupId, _: &Terms) -> io::Result<Outcome> {
        only_for_nodes()
    }

    fn restore(&mut self, restore: &Restore) -> io::Result<Outcome> {
        let choice = maintenance::choice_of(&restore.terms)?;
        let listed = maintenance::first_members(self.network, &restore.members)?;
        if listed.len() > HOSTS_MAX {
            return Err(invalid_input(format!(
                "a cluster has at most {HOSTS_MAX} hosts"
            )));
        }
        let mut accepted = Accepted::new(&listed, choice);
        let usual = listed.len().min(MEMBERS_DEFAULT);
        accepted.group_members = restore.group_members.unwrap_or(usual);
        accepted.allows_missing_groups =
            restore.allows_missing_groups || self.setup.allows_missing_groups;
        let most = listed.len().min(MEMBERS_MAX);
        if !(1..=most).contains(&accepted.group_members) {
            return Err(invalid_input(format!("a group has 1 to {most} members")));
        }

        // A dry run may come before the operator has moved the old directory aside.
        if !restore.terms.is_dry_run {
            Accepted::check_none(&mut self.folder)?;
            if !is_unused(&mut self.folder)? {
                return Err(self.within(invalid_input(
                    "it has a host already; to restore, stop the process, move the directory aside, \
                     and start it in maintenance with an empty one",
                )));
            }
        }
        let (path, kinds) = (&restore.backup, &self.setup.kinds);
        let survey = backup::check(path, kinds, accepted.allows_missing_groups)?;
        let data = Data::planned(self.folder.path(), self.program, self.setup.id)?;
        let succession = self
            .network
            .rehearse(&data, listed.clone(), choice, |decide| {
                decide(Lineage::propose(survey.predecessor), &[])
            })?;
        if restore.terms.is_dry_run {
            return Ok(maintenance::nothing_objects(succession));
        }

        let mut files = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let name = entry.file_name().into_string().ok();
            let name = name.filter(|name| backup::is_part(name));
            files.extend(name.map(|name| (entry.path(), name)));
        }
        forget_refusal(&mut self.folder)?;
        accepted.store(&mut self.folder, &files)?;
        Ok(maintenance::accepted(succession, &listed))
    }

    fn salvage(&mut self, directory: &Path) -> io::Result<Outcome> {
        if self.folder.len(JOURNAL)?.is_none() {
            return Err(self.within(invalid_input("it is not the directory of a host")));
        }
        let data = Data::enter(self.folder.clone(), self.program, self.setup.id, None)?;
        create_if_missing(directory)?;
        let groups = salvage(self.setup.clone(), data, self.network, directory)?;
        Ok(Outcome::Stays(describe_logs(groups)))
    }
}

/// Runs a stopped host without a network, only until its groups are written into `directory`.
pub(super) fn salvage(
    mut setup: Setup,
    data: Data,
    network: &network::Setup,
    directory: &Path,
) -> io::Result<Vec<Group>> {
    setup.listed.clear();
    setup.directory = Some(data.folder.path().into());
    setup.is_offline = true;
    let host = runtime::start(setup, data, network.unplugged(), 2)?;
    let host = host.with_timeout(SALVAGE_TIMEOUT);
    host.salvage(directory).wait().map_err(io::Error::other)?;
    Ok(host.groups())
}

/// Says where each group's log ends at this host, by which an operator compares survivors.
pub(super) fn describe_logs(groups: Vec<Group>) -> Report {
    let log = |group: Group| {
        let status = group.status?;
        Some(GroupLog {
            name: group.name,
            last_term: status.last_term,
            last_index: status.last_index,
        })
    };
    let groups = Vec::from_iter(groups.into_iter().filter_map(log));
    let line = |log: &GroupLog| {
        let (name, term, index) = (&log.name, log.last_term, log.last_index);
        format!("group {name} last term {term} index {index}")
    };
    Report::new(groups.iter().map(line).collect(), Facts::Logs { groups })
}

/// Creates the groups of an accepted restore, which needs all listed hosts, and then forgets it.
pub(super) fn complete(host: &Host, folder: &mut Folder, accepted: &Accepted) -> io::Result<()> {
    let placement = Placement::any(accepted.group_members);
    while host.awaits_restore()? {
        match host
            .restore_within(folder.path(), BACKUP, &placement)
            .wait()
        {
            Ok(_) => {}
            Err(error @ (Error::Invalid(_) | Error::Stopped(_))) => {
                let objection = host.restore_objection();
                return Err(objection.map_or_else(|| io::Error::other(error), Into::into));
            }
            Err(error) => {
                node_io::log!(info, "the restore waits: {error}");
                thread::sleep(RETRY_DELAY);
            }
        }
    }
    Accepted::remove(folder)
}
