//! State that both engines share: the map, its storage, and waiting clients and peers.

use std::rc::Rc;
use std::time::Instant as Clock;

use anyhow::Context;
use clocks::Instant;
use node_io::journal::Position;
use quorum::NodeId;
use raft_core::{GroupId, LogIndex, Snapshot};
use resp::encode::Encoder;
use tokio::sync::mpsc::UnboundedReceiver;
use tracing::info;

use super::backups::Backups;
use super::cuts::{Cuts, Window};
use super::decided::Decided;
use super::engine::pending::Pending;
use super::engine::readiness::{Readiness, STORING_TIME_MAX};
use super::founding::Founding;
use super::gate::Gate;
use super::handover::Handover;
use super::health::{Monitor, Start};
use super::info::{Facts, PeerFacts, RaftFacts};
use super::log::Log;
use super::long::Long;
use super::metrics::Metrics;
use super::pacing::Pacing;
use crate::base::watch::Watch;
use crate::io::settings::Settings;
use crate::io::storage::{Done, Failure, Opened, Storage, Trouble};
use crate::io::transport::Links;
use crate::state::archive::Origin;
use crate::state::command::Backup;
use crate::state::store::Store;

/// The reply to a read while the map is being loaded or replaced.
pub const LOADING: &str = "LOADING this node is loading the data of its group";
/// Operations applied before others get their turn.
pub(super) const APPLY_MAX: usize = 4096;
/// The most memory that a record keeps once it is written.
const RECORD_KEPT_BYTES_MAX: usize = 1024 * 1024;

/// All of an engine that does not depend on its protocol.
#[derive(Debug)]
pub struct Common {
    pub(super) store: Store,
    /// The map is empty until a received snapshot is loaded, and must be neither read nor changed.
    pub(super) is_loading: bool,
    pub(super) settings: Settings,
    pub(super) watch: Watch,
    pub(super) storage: Storage,
    pub(super) log: Log,
    pub(super) cuts: Cuts,
    backups: Backups,
    pub(super) trouble: Trouble,
    /// Since when the storage thread has had a write, if it has one.
    pub(super) storing: Option<Instant>,
    pub(super) spare_record: Vec<u8>,
    pub(super) links: Links,
    pub(super) ready: Vec<NodeId>,
    pub(super) pacing: Pacing,
    pub(super) pending: Pending,
    pub(super) long: Long,
    /// There is more to apply or to merge than one turn does.
    pub(super) is_behind: bool,
    pub(super) have_members_changed: bool,
    pub(super) handover: Handover,
    /// The group goes on without this node.
    pub(super) is_removed: bool,
    pub(super) readiness: Readiness,
    pub(super) clients: usize,
    pub(crate) gate: Gate,
    pub(crate) health: Monitor,
    pub(super) founding: Founding,
    pub(super) decided: Decided,
    pub(super) metrics: Rc<Metrics>,
}

impl Common {
    /// Starts the threads that store things, whose reports come out of the receiver. It also starts
    /// the protocol's clock, which would take the time of a long start for a stalled disk.
    pub(super) fn start(
        (mut opened, store): (Opened, Store),
        settings: Settings,
        window_len: usize,
    ) -> anyhow::Result<(Self, UnboundedReceiver<Done>)> {
        let metrics = Rc::new(Metrics::new()?);
        let founding = Founding::load(&mut opened.snapshots.folder())?;
        opened.journal.measure(metrics.sync_time.clone());
        let (storage, reports) = Storage::start(opened.journal, opened.snapshots, &opened.index)?;
        let mut log = Log::new(
            opened.index,
            opened.snapshot,
            window_len as u64,
            settings.id,
            Rc::clone(&metrics),
        );
        log.weigh(&store);
        let common = Self {
            store,
            is_loading: false,
            settings,
            watch: Watch::start(),
            storage,
            log,
            cuts: Cuts::default(),
            backups: Backups::default(),
            trouble: Trouble::default(),
            storing: None,
            spare_record: Vec::new(),
            links: Links::default(),
            ready: Vec::new(),
            pacing: Pacing::default(),
            pending: Pending::new(metrics.commit_time.clone(), window_len),
            long: Long::default(),
            is_behind: false,
            have_members_changed: true,
            handover: Handover::default(),
            is_removed: false,
            readiness: Readiness::default(),
            clients: 0,
            gate: Gate::default(),
            health: Monitor::default(),
            founding,
            decided: Decided::default(),
            metrics,
        };
        Ok((common, reports))
    }

    /// Hands the next record to the journal.
    pub(super) fn append(&mut self, record: Vec<u8>) {
        self.storing = Some(self.watch.now());
        self.storage.append(record);
    }

    /// That write has ended. Says whether it is durable.
    pub(super) fn appended(
        &mut self,
        mut record: Vec<u8>,
        stored: Result<Position, Failure>,
    ) -> anyhow::Result<bool> {
        let stored = stored.map(|position| self.log.appended(position, &record));
        record.clear();
        record.shrink_to(RECORD_KEPT_BYTES_MAX);
        (self.storing, self.spare_record) = (None, record);
        self.trouble.hear(stored)
    }

    /// Whether the journal knows that the window begins after this entry.
    pub(super) fn is_cut_at(&self, base: u64) -> bool {
        self.log.index().last_cut() == base
    }

    /// Looks after the log and its snapshots. Says up to where the protocol must compact now.
    pub(super) fn compact(&mut self, window: Window<'_>) -> Option<u64> {
        let now = Clock::now();
        self.log.review(window.matched, &self.storage, now);
        let is_merging = !self.log.is_writing() && !self.store.thaw();
        self.is_behind |= !self.store.tidy() || is_merging;
        let applied = window.applied.index.value();
        // A second cut would take the place of one that is not written yet.
        if self.is_loading || applied < window.base || !self.is_cut_at(window.base) {
            return None;
        }
        let is_wanted = self.backups.is_wanted(&self.log.latest()) || self.storage.needs_snapshot();
        if (is_wanted || self.log.is_due(&self.store, &self.storage))
            && !(is_merging || self.cuts.is_planned())
            && self
                .log
                .save(&mut self.store, window.applied, &mut self.storage)
        {
            self.cuts.plan(applied, now);
        }
        self.cuts.poll(window, now)
    }

    /// Gives up the map, and begins to load a snapshot that was received.
    pub(super) fn load(&mut self, snapshot: &Snapshot) -> anyhow::Result<()> {
        info!("loading the snapshot as of entry {}", snapshot.last.index);
        self.is_loading = true;
        let begun = self.storage.load(snapshot, self.store.vacate());
        begun.context("cannot load the snapshot that was received")
    }

    /// It is loaded, and contains the writes up to `last`.
    pub(super) fn loaded(
        &mut self,
        loaded: anyhow::Result<Box<Store>>,
        last: LogIndex,
    ) -> anyhow::Result<()> {
        self.store
            .replace(*loaded.context("cannot load the snapshot that was received")?);
        info!(
            "the map is that of the snapshot, with {} keys",
            self.store.len()
        );
        self.metrics.snapshots_installed.inc();
        self.pending.hub.follow(last, &self.store);
        self.pending.skip_to(last);
        self.log.weigh(&self.store);
        self.is_loading = false;
        Ok(())
    }

    /// Whether this node can serve clients if it leads. If not, it should let another member lead.
    pub(super) fn can_serve(&self) -> bool {
        !self.is_loading && self.trouble.refusal(&self.storage).is_none()
    }

    /// Whether the map may lack what the group had before this node joined. A node that restarts
    /// has its own address in the map once that reaches its join, and may then serve stale reads.
    pub(crate) fn is_unfilled(&self) -> bool {
        self.readiness != Readiness::CaughtUp
            && match self.health.start() {
                Start::Alone => false,
                Start::Empty => true,
                Start::Member => self.store.address(self.settings.id).is_none(),
            }
    }

    pub(super) fn is_connected(&self, node: NodeId) -> bool {
        self.links
            .find(node)
            .is_some_and(|link| link.is_connected())
    }

    /// When to take a turn at the latest.
    pub(super) fn deadline(&self) -> Option<Clock> {
        let all = [
            self.trouble.retry_at(),
            self.pending.deadline(),
            self.cuts.deadline(),
            self.pacing.deadline(),
        ];
        all.into_iter().flatten().min()
    }

    /// Answers a node that makes a backup.
    pub(super) fn back_up(
        &mut self,
        question: Backup,
        group: GroupId,
        applied: LogIndex,
        encoder: &mut Encoder<'_>,
    ) {
        let latest = Origin {
            group: group.value(),
            snapshot: self.log.latest(),
        };
        self.backups
            .answer(question, applied, latest, &self.storage, encoder);
    }

    /// Why nothing is stored, if so.
    pub(super) fn storage_trouble(&self) -> Option<String> {
        self.trouble.text().map(str::to_owned).or_else(|| {
            let lasting = self.watch.now().saturating_since(self.storing?);
            let lasting = core::time::Duration::from_micros(lasting.as_micros());
            (lasting > STORING_TIME_MAX)
                .then(|| format!("the disk has been busy for {} s", lasting.as_secs()))
        })
    }

    /// Facts about a node with this part in its group.
    pub(super) fn facts(&self, raft: RaftFacts) -> Facts {
        let refusal = self.trouble.refusal(&self.storage).map(str::to_owned);
        Facts {
            uptime: self.watch.elapsed(),
            port: self.settings.listen.port(),
            clients: self.clients,
            commands: self.metrics.commands.get(),
            keys: self.store.len(),
            keys_expiring: self.store.expiring_len(),
            bytes_on_disk: self.storage.bytes_on_disk(),
            write_error: refusal.or_else(|| self.storage_trouble()),
            health: self.health.group(),
            is_loading: self.is_loading || self.is_unfilled(),
            raft,
        }
    }

    /// What is known of another member, except its vote and progress, which the engine adds.
    pub(super) fn peer_facts(&self, node: NodeId) -> PeerFacts {
        let link = self.links.find(node);
        PeerFacts {
            id: node.value(),
            client: self.store.address(node.value()).map(|known| {
                let (host, port) = known.client_host_and_port();
                (host.into(), port)
            }),
            is_connected: link.is_some_and(|link| link.is_connected()),
            health: self.health.of(node.value()),
            connected: link.and_then(|link| link.connected()),
            connections: link.map_or(0, |link| link.connections()),
            failures: link.map_or(0, |link| link.failures()),
            queued: link.map_or(0, |link| link.queued()),
            contact: link.and_then(|link| link.contact()),
            reads: link.and_then(|link| link.reads()),
            ..PeerFacts::default()
        }
    }
}
