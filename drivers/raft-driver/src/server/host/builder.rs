//! Configures a host, checks its settings, and starts it.
//!
//! The options that a host has in common with a standalone node are kept in a `server::Builder`.
//! `into_setup` validates the rest, and `runtime::start` starts the threads.

use std::path::Path;
use std::{fmt, io};

use node_io::Folder;
use node_io::peer::{Lineage, Succession};
use node_io::sorted::SortedMap;
use quorum::NodeId;
use raft_core::GroupId;

use super::catalog::HOSTS_MAX;
use super::disasters::{self, Maintained};
use super::operator::Operator;
use super::setup::{Kind, Setup, check_name};
use super::{Group, Host, Replica, backup, runtime, succession};
use crate::layout::JOURNAL;
use crate::server::builder::unlisted;
use crate::server::data::Data;
use crate::server::intent::backup_id;
use crate::server::maintenance::{self, Ending};
use crate::server::network;
use crate::server::operator::Outbox;
use crate::server::report::error::{invalid_input, prefixed};
use crate::server::settings::wrong;
use crate::server::storage::accepted::{Accepted, BACKUP};
use crate::server::{self, Intent, Settings, StateMachine};

/// The lowest value of `log_bytes_max`.
const LOG_BYTES_MIN: u64 = 256 << 10;
/// The highest value of `apply_threads`.
const THREADS_MAX: usize = 256;

/// Describes a host, and starts it. With a directory that has data, both
/// [`bootstrap`](Self::bootstrap) and [`join`](Self::join) are a restart, so a host keeps its
/// command line.
///
/// Starting blocks until the journal is read. The replicas are then opened in the background, and
/// their calls wait for that, at most until their deadlines. In *maintenance*, which an operator
/// asks for with the program `quorate`, starting also blocks until that ends, and until a restore
/// that was accepted there has created all its groups.
#[must_use]
pub struct Builder {
    /// Holds the options that a host has in common with a standalone node.
    node: server::Builder,
    kinds: Vec<Kind>,
    memory_bytes_max: usize,
    log_bytes_max: u64,
    /// The usual number of threads that apply commands.
    threads: usize,
    /// The cluster is to begin with backups.
    is_for_restore: bool,
    /// A restore accepts a backup that lacks groups.
    allows_missing_groups: bool,
}

impl Builder {
    pub(super) fn new(name: &str, id: u64, directory: &Path) -> Self {
        Builder {
            node: server::Builder::new(name, id, directory),
            kinds: Vec::new(),
            memory_bytes_max: 512 << 20,
            log_bytes_max: 256 << 20,
            threads: 2,
            is_for_restore: false,
            allows_missing_groups: false,
        }
    }

    /// Changes one of the options in `node`.
    fn map(self, change: impl FnOnce(server::Builder) -> server::Builder) -> Self {
        let node = change(self.node);
        Builder { node, ..self }
    }

    /// See [`server::Builder::listen`].
    pub fn listen(self, address: impl ToString) -> Self {
        self.map(|node| node.listen(address))
    }

    /// See [`server::Builder::announce`].
    pub fn announce(self, address: impl ToString) -> Self {
        self.map(|node| node.announce(address))
    }

    /// See [`server::Builder::tls`]. The certificate of host 3 in the cluster `orders` has the DNS
    /// name `node-3.hosts-orders`. Feature `tls`.
    #[cfg(feature = "tls")]
    pub fn tls(
        self,
        certificate: impl Into<std::path::PathBuf>,
        key: impl Into<std::path::PathBuf>,
        authority: impl Into<std::path::PathBuf>,
    ) -> Self {
        self.map(|node| node.tls(certificate, key, authority))
    }

    /// See [`server::Builder::insecure`].
    pub fn insecure(self) -> Self {
        self.map(server::Builder::insecure)
    }

    /// See [`server::Builder::intent`]. [`Host::restore`] needs it for backups of another cluster,
    /// and so does the first start [`for_restore`](Self::for_restore).
    pub fn intent(self, intent: Intent) -> Self {
        self.map(|node| node.intent(intent))
    }

    /// Says that the cluster is to begin with backups. From its first start until a
    /// [`Host::restore`] has succeeded, across restarts, the host then
    /// [awaits its restore](Host::awaits_restore). A directory that has begun otherwise is refused.
    pub const fn for_restore(mut self) -> Self {
        self.is_for_restore = true;
        self
    }

    /// Says that the backup is meant to lack some groups of its cluster, or to have files that no
    /// `host-ID.groups` confirms. [`Host::restore`] and its dry run then only log their names.
    pub const fn allow_missing_groups(mut self) -> Self {
        self.allows_missing_groups = true;
        self
    }

    /// See [`server::Builder::replacing`]. It takes effect when [`Host::restore`] is called with
    /// backups of that cluster.
    pub fn replacing(self, predecessor: GroupId) -> Self {
        self.map(|node| node.replacing(predecessor))
    }

    /// Sets the timeouts and limits of each group. [`queue_bytes_max`](Settings::queue_bytes_max)
    /// is for all groups together, and [`window_bytes`](Settings::window_bytes) is the size to
    /// which each group's log window may grow. The longest election timeout is at most 250
    /// heartbeats.
    pub fn settings(self, settings: Settings) -> Self {
        self.map(|node| node.settings(settings))
    }

    /// Lets the host run groups whose state is an `S`. Give all hosts the same kinds, each with a
    /// type of its own. The `name` is stored, and has 1 to 64 ASCII letters, digits, hyphens and
    /// underscores.
    ///
    /// `open` is called for each replica at each start, on a thread of the host. It returns an
    /// empty state, or one that it has opened in the replica's [directory](Replica::directory). An
    /// error stops only that replica.
    pub fn kind<S: StateMachine>(
        mut self,
        name: &str,
        open: impl Fn(&Replica) -> io::Result<S> + Send + Sync + 'static,
    ) -> Self {
        self.kinds.push(Kind::new(name, open));
        self
    }

    /// The memory for the newest entries of all groups, beyond 8 KiB for each: 512 MiB by default.
    /// Commands wait while it is used up. It may be exceeded by the entries that leaders on other
    /// hosts send, and by one command, so that groups never wait for each other in a circle.
    /// Forwarded commands and snapshot chunks wait in additional memory: an eighth of this limit,
    /// but at least 1 MiB.
    pub const fn memory_bytes_max(mut self, bytes: usize) -> Self {
        self.memory_bytes_max = bytes;
        self
    }

    /// Limits the size of all logs together. Above it, the longest logs are replaced by snapshots.
    /// It is 256 MiB by default, and at least 256 KiB. The logs of stopped members do not count,
    /// nor does a log from which a member is catching up, unless it exceeds four times the size of
    /// its state. The journal takes about twice the size of the logs on disk, and a start reads up
    /// to three times this into memory.
    pub const fn log_bytes_max(mut self, bytes: u64) -> Self {
        self.log_bytes_max = bytes;
        self
    }

    /// How many threads apply commands and serve reads: 2 by default, and at most 256. While all
    /// are stuck in slow states, the host adds up to 1,024, or 48 in a 32-bit process. While only
    /// one group has work, the event loop's thread does it if it is quick.
    pub const fn apply_threads(mut self, threads: usize) -> Self {
        self.threads = threads;
        self
    }

    /// Starts one of the first hosts of a cluster. All of them get the same list of ids and
    /// addresses, and the cluster is created once all of them are running.
    ///
    /// A host whose disk was lost is started in the same way, and gets its replicas back. A list
    /// with only this host is for a cluster that keeps one host, so the host [refuses
    /// `add_host`](server::Refusal::ListedAlone). To let it grow, restart it with
    /// [`start`](Self::start).
    ///
    /// # Errors
    ///
    /// The settings or the list are wrong, the host cannot listen, or its directory is in use,
    /// damaged or that of another host. The text says what to do.
    pub fn bootstrap(mut self, hosts: &[(u64, impl ToString)]) -> io::Result<Host> {
        let listed = self.node.addresses(hosts)?;
        let id = self.node.id;
        let own = listed.get(&id).ok_or_else(|| unlisted(id.value()))?;
        self.node.announce.get_or_insert_with(|| own.clone());
        self.launch(listed)
    }

    /// Starts a host that joins a running cluster, of which it knows some `hosts`. It takes part
    /// once [`Host::add_host`] has been called for it, at any host. It never creates a cluster.
    ///
    /// # Errors
    ///
    /// As [`bootstrap`](Self::bootstrap).
    pub fn join(mut self, hosts: &[(u64, impl ToString)]) -> io::Result<Host> {
        let mut listed = self.node.addresses(hosts)?;
        self.node.announce = self.node.announce.or(listed.remove(&self.node.id));
        self.launch(listed)
    }

    /// Like [`join`](Self::join) with an empty list: the host waits until the others contact it.
    /// Give it an address with [`listen`](Self::listen).
    ///
    /// # Errors
    ///
    /// As [`bootstrap`](Self::bootstrap).
    pub fn start(self) -> io::Result<Host> {
        self.launch(SortedMap::new())
    }

    /// A dry run of [`Host::restore`] in a new cluster of these `hosts`. It asks the old hosts, and
    /// returns what the new cluster would be. It starts no host, and writes nothing.
    ///
    /// # Errors
    ///
    /// The restore would be [refused](server::Stop::Refused), or a host of any cluster answers at
    /// a listed address. The list is wrong, or `directory` has no backups, or a damaged one. Some
    /// groups of the old cluster have no file, or one that no `host-ID.groups` confirms, and that
    /// is not [allowed](Self::allow_missing_groups); the error names them.
    #[doc(alias = "dry_run")]
    pub fn check_restore(
        self,
        directory: impl AsRef<Path>,
        hosts: &[(u64, impl ToString)],
    ) -> io::Result<Succession> {
        let listed = self.node.addresses(hosts)?;
        let survey = backup::check(directory.as_ref(), &self.kinds, self.allows_missing_groups)?;
        self.node.dry_run("hosts", &listed, |decide| {
            decide(Lineage::propose(survey.predecessor), &[])
        })
    }

    /// [Salvages](Host::salvage) the groups of a stopped host into an existing `directory`, without
    /// a network. That also works if its cluster was replaced, or a member has diverged. Returns
    /// the groups, whose statuses show how much this host has of each.
    ///
    /// # Errors
    ///
    /// The host's directory is in use or damaged, or some group was not written. The others were.
    pub fn salvage(mut self, directory: impl AsRef<Path>) -> io::Result<Vec<Group>> {
        self.node = self.node.insecure();
        let program = self.node.qualified_name("hosts")?;
        let own = self.node.directory.clone();
        if !own.join(JOURNAL).exists() {
            return Err(invalid_input(format!(
                "{own:?} is not the directory of a host"
            )));
        }

        let network = self
            .node
            .network(&SortedMap::new(), &program, String::new())?;
        let setup = self.into_setup(SortedMap::new())?;
        let data = Data::open(&own, &program, setup.id)?;
        disasters::salvage(setup, data, &network, directory.as_ref())
    }

    /// Validates the configuration, opens the directory, and starts the host's threads. `listed`
    /// has the hosts that were passed to `bootstrap` or `join`.
    fn launch(mut self, listed: SortedMap<NodeId, String>) -> io::Result<Host> {
        let program = self.node.qualified_name("hosts")?;
        let announce = self.node.announced()?;
        let directory = self.node.directory.clone();
        let threads = self.threads;
        let mut network = self.node.network(&listed, &program, announce)?;
        let mut setup = self.into_setup(listed)?;
        // Within this time, each running host that knows this address dials it. So a host that
        // listens for as long learns of an existing cluster before it would create one.
        setup.listening_time = network.timeout;

        let mut folder = Folder::open(&directory)?;
        let mut maintained = Maintained {
            program: &program,
            folder: folder.clone(),
            setup: &setup,
            network: &mut network,
        };
        let ending = maintenance::hold(folder.clone(), &setup.settings, &mut maintained)?;
        drop(maintained);
        let accepted = Accepted::load(&mut folder);
        let accepted = accepted.map_err(|error| prefixed(directory.display(), error))?;
        if let Some(accepted) = &accepted {
            setup.is_for_restore = true;
            setup.listed = accepted.listed();
            setup.succession = accepted.choice();
            setup.allows_missing_groups = accepted.allows_missing_groups;
            // A host that has accepted another backup, or none, would create groups of its own.
            let fingerprint = backup::identify(&directory.join(BACKUP))?;
            setup.succession.backup = Some(backup_id(fingerprint, setup.succession.intent));
        } else if setup.is_for_restore && setup.succession.intent == Some(Intent::Copy) {
            // Hosts that were told to be a copy form no cluster with others.
            setup.succession.backup = Some(backup_id(0, setup.succession.intent));
        }
        setup.is_listed_alone = !setup.is_for_restore && setup.listed.keys().eq([&setup.id]);
        network.listed.clone_from(&setup.listed);
        network.succession = setup.succession;

        let socket = ending.as_ref().map(Ending::socket);
        let data = Data::enter(folder.clone(), &program, setup.id, socket);
        let started = data.and_then(|mut data| {
            check_displaced(&mut data)?;
            if setup.is_for_restore {
                succession::begin_restore(&mut data.folder, setup.succession)
                    .map_err(|error| data.within(error))?;
            }
            run(setup, data, network, threads)
        });
        let host = match ending {
            Some(ending) => ending.finish(started),
            None => started,
        }?;
        if let Some(accepted) = accepted {
            disasters::complete(&host, &mut folder, &accepted)?;
        }
        Ok(host)
    }

    /// Validates the settings and the kinds, and returns the host's configuration.
    pub(crate) fn into_setup(self, listed: SortedMap<NodeId, String>) -> io::Result<Setup> {
        let settings = self.node.settings;
        settings.check_for_host()?;

        // A kind is looked up both by its name and by its state's type, so both must be unique.
        for (position, kind) in self.kinds.iter().enumerate() {
            check_name("kind", &kind.name).map_err(invalid_input)?;
            let is_alike = |other: &&Kind| other.name == kind.name || other.state == kind.state;
            if let Some(other) = self.kinds.iter().take(position).find(is_alike) {
                return Err(invalid_input(format!(
                    "the kinds {:?} and {:?} need different names and types",
                    other.name, kind.name
                )));
            }
        }

        // Find the first rule that the settings break. An election timeout is limited in heartbeats
        // because an idle group counts them in a `u8` before it becomes quiescent.
        let rule = if settings.election_timeout_max / 250 > settings.heartbeat_interval {
            "the longest election timeout must be at most 250 heartbeat intervals".into()
        } else if self.log_bytes_max < LOG_BYTES_MIN {
            format!("log_bytes_max must be at least {LOG_BYTES_MIN}")
        } else if !(1..=THREADS_MAX).contains(&self.threads) {
            format!("apply_threads must be from 1 to {THREADS_MAX}")
        } else if listed.len() > HOSTS_MAX {
            format!("a cluster has at most {HOSTS_MAX} hosts")
        } else {
            return Ok(Setup {
                id: self.node.id,
                listed,
                directory: None,
                listening_time: settings.election_timeout_max,
                settings,
                memory_bytes_max: self.memory_bytes_max,
                log_bytes_max: self.log_bytes_max,
                kinds: self.kinds,
                succession: self.node.succession,
                allows_missing_groups: self.allows_missing_groups,
                is_offline: false,
                is_for_restore: self.is_for_restore,
                is_listed_alone: false,
            });
        };
        Err(wrong(&rule))
    }
}

/// A host is *displaced* if another cluster has claimed its id and address. After a restart it
/// would serve a second cluster until the first one dials it again.
fn check_displaced(data: &mut Data) -> io::Result<()> {
    if data.was_displaced()? {
        return Err(data.within(invalid_input(
            "another cluster knows this host at this address; to return to that cluster, start with \
             an empty directory, or else stop its hosts and remove the file `displaced`",
        )));
    }
    Ok(())
}

/// Starts the threads of a host whose directory is locked, and answers at its socket.
fn run(
    mut setup: Setup,
    mut data: Data,
    network: network::Setup,
    threads: usize,
) -> io::Result<Host> {
    let socket = data.open_socket(&setup.settings);
    let outbox = Outbox::new(data.folder.path());
    setup.directory = Some(data.folder.path().into());
    let host = runtime::start(setup, data, network, threads)?;
    if let Some(socket) = socket {
        let host = host.unowned();
        socket.set(Operator { host, outbox });
    }
    Ok(host)
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kinds: Vec<&str> = self.kinds.iter().map(|kind| kind.name.as_str()).collect();
        f.debug_struct("Builder")
            .field("node", &self.node)
            .field("kinds", &kinds)
            .finish_non_exhaustive()
    }
}
