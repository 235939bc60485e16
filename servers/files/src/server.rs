//! `files serve`: starts the parts of a server, and runs them until a signal or a failure.
//!
//! All async tasks run on one thread. Disk I/O and hashing run on blocking threads, which take
//! their input by value. The mutexes are there because `s3s` requires `Sync`.
//!
//! Every server stores chunks and answers S3 requests. Some also hold the metadata, as members of
//! one Raft group. Each server caches the *view*, the small part of the metadata that lists the
//! servers and the access keys.

pub(crate) mod admin;
mod background;
pub(crate) mod buffers;
pub(crate) mod directory;
pub(crate) mod disk;
mod http;
mod inferred;
mod io;
mod leader;
pub(crate) mod mark;
mod metrics;
mod network;
mod ok_to_stop;
pub(crate) mod options;
mod original;
mod rescue;
pub(crate) mod restore;
mod scrub;
pub(crate) mod space;
mod split;
pub(crate) mod succession;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use node_io::peer::tokio::Listener;
use node_io::peer::{self, Peers, Security};
use node_io::tls::ServerCertificate;
use node_io::{Complaints, Folder, Identity};
use raft_driver::server::{Builder, Handle, Settings, Stop};
use server_kit::admission::Admission;
use server_kit::port::Port;
use server_kit::process;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::agent::{Agent, SEGMENT_BYTES};
use crate::chunk::{CHUNK_BYTES_MAX, FileId, ServerId, SessionId};
use crate::metadata::{Metadata, Profile, View};
use crate::wire::{Reply, Request};
use crate::{Error, Result, lock};
use buffers::{Buffers, with_permit};
use directory::{Contacts, Directory, METADATA_FOLDER};
use disk::Disk;
use io::Io;
use network::Network;
use options::Options;

/// The base period of the background tasks: how often a server refreshes its view, and the leader
/// pings the servers. Other delays are multiples or fractions of it.
const TICK: Duration = Duration::from_millis(500);
/// How long a cached view is trusted. A removed access key works for at most this long.
const VIEW_AGE_MAX: Duration = Duration::from_secs(2);
/// How long requests may go on after SIGTERM.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long storing a chunk should take under overload.
const WRITE_DELAY_MAX: Duration = Duration::from_secs(1);
/// The memory that is allowed for each byte of a snapshot. The metadata takes about 2.4 times the
/// size of its snapshot, and twice that while a snapshot is read back.
const MEMORY_PER_SNAPSHOT_BYTE: u64 = 6;
/// The most connections of S3 clients.
const CONNECTIONS_MAX: u64 = 1024;
/// The file descriptors that are reserved for peers, files and the metrics port.
const OTHER_DESCRIPTORS: u64 = 512;

/// The state that all tasks of a server share.
pub(crate) struct Node {
    pub(crate) agent: Agent,
    pub(crate) buffers: Buffers,
    pub(crate) admission: Admission,
    pub(crate) options: Options,
    /// The certificate of the S3 port, if it uses TLS.
    pub(crate) certificate: Option<ServerCertificate>,
    pub(crate) missing_buckets: crate::s3::MissingBuckets,
    pub(crate) counters: Mutex<metrics::Counters>,
    pub(crate) io: Arc<Io>,
    /// The data directory, which is locked.
    folder: Folder,
    cluster: u64,
    /// When the last successful query for the view began.
    refreshed: Mutex<Option<Instant>>,
    /// The id of the newest write session in this server's metadata. Servers compare these ids to
    /// detect metadata that a recovery has superseded; see `split`.
    last_session: Mutex<Option<SessionId>>,
    /// Rate-limits the warnings of `ok_or_log`.
    complaints: Complaints,
}

/// Runs `work` on a blocking thread, and propagates its panic.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down.
        Err(_) => std::future::pending().await,
    }
}

impl Node {
    /// Replaces the cached view by a linearizable read.
    pub(crate) async fn refresh(&self) -> Result<Arc<View>> {
        let began = Instant::now();
        let view = self.agent.refresh().await?;
        *lock(&self.refreshed) = Some(began);
        Ok(view)
    }

    /// The cached view, unless it is older than `VIEW_AGE_MAX`.
    pub(crate) fn recent_view(&self) -> Option<Arc<View>> {
        self.view_within(VIEW_AGE_MAX)
    }

    /// The cached view, if its read began less than `age_max` ago.
    fn view_within(&self, age_max: Duration) -> Option<Arc<View>> {
        lock(&self.refreshed)
            .filter(|began| began.elapsed() < age_max)
            .map(|_| self.agent.view())
    }

    /// Turns a result into an option, and logs an error as "cannot `what`". The same message is
    /// logged at most once a minute.
    pub(crate) fn ok_or_log<T>(
        &self,
        what: &str,
        result: Result<T, impl std::fmt::Display>,
    ) -> Option<T> {
        result
            .map_err(|error| {
                self.complaints
                    .report(Instant::now(), &format!("cannot {what}: {error}"))
            })
            .ok()
    }

    /// Answers a request from another server.
    async fn answer(&self, request: Request, data: Bytes) -> Result<(Reply, Bytes)> {
        match request {
            Request::Repair(chunk, len) => {
                // The original write may still be sending this chunk here, if it succeeded without
                // waiting for this server. The repair can then use that file, and fetch nothing.
                while self.io.network.is_arriving(chunk) {
                    sleep(TICK / 5).await;
                }
                // The original write names its file after the session in the chunk's id.
                let late = FileId(chunk, chunk.0);
                let late = self.io.disk.has(late).await.then_some(late);

                let _permit = self
                    .buffers
                    .repairs
                    .take(CHUNK_BYTES_MAX.min(len as usize))
                    .await;
                self.agent.repair(chunk, late).await?;
                lock(&self.counters).repairs += 1;
                Ok((Reply::Done, Bytes::new()))
            }
            Request::Read(file, range) => {
                let permit = self
                    .buffers
                    .peers
                    .try_take(range.len().max(SEGMENT_BYTES))?;
                let data = self.io.disk.read(file, range).await?;
                Ok((
                    Reply::Data(crc32fast::hash(&data)),
                    with_permit(data, permit),
                ))
            }
            Request::Ping => {
                // `Io` answers with the state of the disk, and the report goes along as data.
                let report = serde_json::to_vec(&metrics::Report::of(self));
                let (pong, _) = self.io.answer(request, data).await?;
                Ok((pong, report.map_err(Error::unavailable)?.into()))
            }
            Request::Execute(_) | Request::Query(_) | Request::Store(_) => {
                self.io.answer(request, data).await
            }
        }
    }

    /// Answers the requests of other servers, each in a task of its own, until the listener stops.
    async fn serve_peers(self: &Arc<Self>, listener: Listener) -> peer::Stop {
        let node = Arc::clone(self);
        let handler = move |from, number, request, data| {
            let node = Arc::clone(&node);
            tokio::spawn(async move {
                let answer = io::within(io::CALL_TIMEOUT, node.answer(request, data)).await;
                node.io.network.reply(from, number, answer);
            });
        };
        self.io.network.listen(listener, Arc::new(handler)).await
    }

    /// Waits until the peer connections or the Raft node stop with an error. Removal from the Raft
    /// group is no error: a drained server leaves the group first, and goes on without the
    /// metadata.
    async fn failure(&self) -> anyhow::Error {
        loop {
            if let Some(stop) = self.io.network.peers.stop() {
                return stop.into();
            }
            match self.io.raft().and_then(|raft| raft.status().stop) {
                None | Some(Stop::Removed) => sleep(TICK / 5).await,
                Some(stop) => return split::advise(&self.options, &stop),
            }
        }
    }
}

fn raft_builder(options: &Options, id: ServerId, address: &str) -> Builder {
    let path = options.dir.join(METADATA_FOLDER);
    let mut settings = Settings::new().snapshot_log_bytes_min(options.snapshot_log_bytes);
    let default = || Some(server_kit::memory::allowed()? as u64 / MEMORY_PER_SNAPSHOT_BYTE);
    if let Some(bytes) = options.max_metadata.or_else(default) {
        settings = settings.state_bytes_max(bytes);
    }
    let builder =
        directory::raft(id, &path, address, settings).listen(options.peering.listen(address));
    options.peering.secure(builder)
}

/// Whether the folder `names` belongs to a Raft group.
fn has_raft_group(options: &Options) -> anyhow::Result<bool> {
    let path = options.dir.join(METADATA_FOLDER);
    let identity = Identity::load(&mut Folder::unlocked(&path));
    let identity = identity.with_context(|| path.display().to_string())?;
    Ok(identity.is_some_and(|identity| identity.cluster.is_some()))
}

/// Starts the Raft node. Returns `None` on a server that stores only chunks. Also returns `None` if
/// `rescue` has to start the node later: to finish a restore, or once the other members' addresses
/// are known.
fn start_raft(
    options: &Options,
    identity: &Identity,
    cluster: u64,
    own: &Profile,
    servers: &[Profile],
) -> anyhow::Result<Option<Handle<Metadata>>> {
    let id = own.id;
    let path = options.dir.join(METADATA_FOLDER);
    let is_restoring = path.join(restore::PLAN).try_exists()?;
    let Some(address) = own.raft.as_ref().filter(|_| !is_restoring) else {
        return Ok(None);
    };
    let builder = raft_builder(options, id, address);

    // Collect the other members by address, and leave out our own: a replacement may have the
    // address of a server that is still being drained.
    let others = servers.iter().filter(|server| server.id != id);
    // A server without a `peer` address has not announced itself since a recovery.
    let (unknown, others): (Vec<_>, Vec<_>) = others.partition(|server| server.peer.is_empty());
    let mut others: BTreeMap<_, _> = others
        .into_iter()
        .filter_map(|server| Some((server.raft.as_ref()?, server.id)))
        .collect();
    others.remove(address);
    let others: Vec<_> = others
        .into_iter()
        .map(|(address, id)| (id, address))
        .collect();
    if !others.is_empty() {
        if !has_raft_group(options)? {
            mark::give_to_names(&options.dir, &path, identity, cluster)?;
        }
        return Ok(Some(builder.join(&others, Metadata::default())?));
    }

    // No other member is known, so only a directory that has its group can serve.
    if has_raft_group(options)? {
        return Ok(Some(builder.start(Metadata::default())?));
    }
    // The directory is empty, so wait for another member, if there can be one.
    ensure!(
        unknown.iter().any(|server| server.raft.is_some()) || options.contact.is_some(),
        "{} was lost, and no other server holds the names; run `files recover` with a backup",
        path.display()
    );
    Ok(None)
}

/// Chooses the certificate of the S3 port: `--s3-cert` if given, or else the one for peers.
fn s3_certificate(
    options: &Options,
    security: &Security,
) -> anyhow::Result<Option<ServerCertificate>> {
    if let Some((chain, key)) = options.s3_cert.as_ref().zip(options.s3_key.as_ref()) {
        let own = ServerCertificate::load(chain, key).context("--s3-cert and --s3-key")?;
        let reloaded = own.clone();
        process::on_hangup(move || reloaded.reload())?;
        return Ok(Some(own));
    }
    match security {
        Security::Tls(tls) => Ok(Some(tls.clone().into())),
        Security::Loopback if !options.listen.ip().is_loopback() => bail!(
            "--listen outside loopback would carry data and keys in the clear; give --tls-cert or \
             --insecure, or --s3-cert for this port alone"
        ),
        _ => Ok(None),
    }
}

/// Opens the directory, the port for other servers, the Raft node and the disk. Returns the shared
/// state, the listener of that port, and the known addresses of the servers.
async fn start(options: Options) -> anyhow::Result<(Arc<Node>, Listener, Contacts)> {
    let Directory {
        folder,
        mut identity,
        cluster,
        mut contacts,
    } = Directory::open(&options.dir)?;

    // Addresses on the command line override the stored ones.
    let recorded = contacts.clone();
    if let Some((id, address)) = &options.contact {
        // A server with a new address may belong to a copy of the cluster, as for a drill. It
        // must not dial the original's servers.
        if options
            .peer
            .as_ref()
            .is_some_and(|peer| *peer != contacts.own.peer)
        {
            contacts.forget_addresses(*id);
        }
        contacts.set_address(*id, address);
    }
    let own = &mut contacts.own;
    ensure!(
        options.raft.is_none() || own.raft.is_some(),
        "this server has joined with --chunks-only; leave out --raft"
    );
    own.peer = options.peer.clone().unwrap_or(own.peer.clone());
    own.raft = options.raft.clone().or(own.raft.take());
    own.disk_gib = space::size_gib(&options.dir)?;

    let id = own.id;
    let address = options.peering.listen(&own.peer);
    let mut settings = peer::Settings::new(&own.peer);
    settings.security = options.peering.security(identity.node)?;
    // Reload this port's certificates on SIGHUP. The Raft node has loaded the same files for its
    // own port, and notices a change by itself within two seconds.
    let reloaded = settings.security.clone();
    process::on_hangup(move || reloaded.reload_certificates())?;
    let certificate = s3_certificate(&options, &settings.security)?;
    ensure!(
        options
            .metrics
            .is_none_or(|metrics| metrics.ip().is_loopback())
            || !matches!(settings.security, Security::Loopback),
        "--metrics outside loopback would be served in the clear; give --tls-cert or --insecure"
    );

    // Large enough for the chunk list of the largest object.
    settings.frame_bytes_max = 32 << 20;
    settings.timeout = Duration::from_secs(4);

    succession::review(
        &options,
        cluster,
        &mut identity,
        &recorded,
        &mut contacts,
        &settings.security,
    )?;

    // Only a copy that dials none of the original's peers, at either port, may run beside it.
    if contacts.shares_address(&recorded) || (!recorded.is_recovered() && has_raft_group(&options)?)
    {
        original::ensure_stopped(&identity, &settings, &recorded.own.peer).await?;
    }

    let socket = node_io::net::tokio::listen(&address).await;
    let socket = socket.with_context(|| {
        format!("cannot listen at {address}; free the port, or choose another --peer")
    })?;
    let peers = Peers::open(folder.clone(), identity, settings);
    let peers = peers.with_context(|| options.dir.display().to_string())?;
    let listener = Listener::new(&peers, socket).context("give --tls-cert or --insecure")?;

    let buffers = Buffers::new();
    let servers = contacts.to_dial();
    // A server that may yet follow its contact to another cluster must not join a Raft group first.
    let is_undecided =
        options.contact.is_some() && mark::may_move(&options.dir) && !has_raft_group(&options)?;
    let members = if is_undecided { &[] } else { &servers[..] };
    let raft = start_raft(&options, &peers.identity(), cluster, &contacts.own, members);
    let raft = raft.map_err(|error| split::explain(&options, error))?;
    let io = Arc::new(Io {
        id,
        raft: Mutex::new(raft),
        disk: Disk::open(&options.dir, cluster)?,
        network: Network::new(peers, buffers.peers.clone())?,
        holders: Mutex::default(),
        has_compared: watch::Sender::new(false),
    });
    io.disk.watch(&folder)?;
    io.set_servers(&servers);

    let node = Node {
        agent: Agent::new(id, io.clone()),
        buffers,
        admission: Admission::new(WRITE_DELAY_MAX),
        options,
        certificate,
        missing_buckets: Default::default(),
        counters: Mutex::default(),
        io,
        folder,
        cluster,
        refreshed: Mutex::default(),
        last_session: Mutex::default(),
        complaints: Complaints::default(),
    };
    Ok((Arc::new(node), listener, contacts))
}

/// Raises the limit of open files, and returns how many client connections it allows.
fn connections_max() -> anyhow::Result<usize> {
    let wanted = CONNECTIONS_MAX + OTHER_DESCRIPTORS;
    match rlimit::increase_nofile_limit(wanted)?.saturating_sub(OTHER_DESCRIPTORS) {
        0 => bail!("the limit of open files is too low; raise it to {wanted} with `ulimit -n`"),
        room => Ok(room.min(CONNECTIONS_MAX) as usize),
    }
}

/// Runs a server until it gets a signal, has been drained, or fails.
pub(crate) async fn serve(options: Options) -> anyhow::Result<()> {
    let mut signals = process::Signals::new()?;
    // With a handler for SIGXFSZ, exceeding the file size limit fails one write instead of killing
    // the process.
    let _too_large = signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw()))?;
    if options.exit_with_stdin {
        process::on_input_closed(|| std::process::exit(1));
    }

    let s3_port = Port::open(
        options.listen,
        "S3 clients (--listen)",
        connections_max()?,
        http::TOO_MANY,
    )
    .await?;
    let metrics_port = match options.metrics {
        Some(address) => {
            Some(Port::open(address, "metrics (--metrics)", 64, http::TOO_MANY).await?)
        }
        None => None,
    };

    let (node, listener, contacts) = start(options).await?;
    let tls = node
        .certificate
        .as_ref()
        .map(|certificate| certificate.for_clients().into());
    let scheme = if tls.is_some() { "https" } else { "http" };
    tracing::info!(
        "server {} answers S3 at {scheme}://{}",
        node.agent.id,
        s3_port.address()?
    );

    let server = http::Server {
        tls,
        client_timeout: node.options.client_timeout,
        closing: watch::Sender::new(()),
    };
    if let Some(port) = metrics_port {
        let node = Arc::clone(&node);
        let mut server = server.clone();
        // `--s3-cert` is only for the S3 port, so this one uses the certificate for peers.
        server.tls = match &node.io.network.peers.settings().security {
            Security::Tls(tls) => Some(tls.for_clients().into()),
            _ => None,
        };
        let answer =
            async move |request: hyper::Request<_>| metrics::answer(&node, request.uri()).await;
        tokio::task::spawn_local(server.serve(port, answer));
    }

    let s3_handler = crate::s3::S3Handler::new(&node);
    let ended = tokio::select! {
        () = server.clone().serve(s3_port, async move |request| s3_handler.answer(request).await) => Ok(()),
        () = leader::run(&node) => Ok(()),
        ended = background::run(&node, contacts.clone()) => ended,
        stop = node.serve_peers(listener) => Err(stop.into()),
        failure = node.failure() => Err(failure),
        failure = rescue::run(&node, contacts.own) => Err(failure),
        failure = split::run(&node) => Err(failure),
        _ = signals.next() => Ok(()),
    };

    // Tell all connections to close. After an orderly stop, let their requests finish first.
    server.closing.send_replace(());
    if ended.is_ok() {
        let _ = timeout(DRAIN_TIMEOUT, server.closing.closed()).await;
    }
    if let Some(raft) = node.io.raft().filter(|raft| raft.status().stop.is_none()) {
        node.ok_or_log("stop cleanly", raft.shutdown().await);
    }
    ended
}
