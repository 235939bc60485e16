//! One member: a node of `pbft-driver` with files and a UDP socket.
//!
//! It prints its card and reads rosters. It ends when its input is closed, or on SIGTERM.

mod admission;
mod directory;
mod disk;
mod notice;

use std::collections::BTreeSet;
use std::io::{self, BufRead as _, Write as _};
use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::{thread, time};

use anyhow::{Context as _, Error, Result, anyhow, bail};
use pbft_core::{Config, Duration, Instant, Refusal};
use pbft_driver::{Event, Failure, Output, Saved};
use raft_driver::Disk;
use raft_driver::server::Stop;
use tracing::warn;
use treasury::keys::{Keyring, place};
use treasury::ledger::Ledger;
use treasury::line::{Card, Report, Roster};
use treasury::{COMMAND_BYTES, Clock, FRAME_BYTES, MEMBERS, group, random};

use crate::lie::Lie;
use crate::{catch_signals, check_signals};
use admission::{Admission, Complaint, Objection};
use directory::Data;
use disk::Counted;
use notice::{Body, MAGIC, Mark};

/// Room for one liar, 8 slots and one client.
type Node = pbft_driver::Node<Ledger, Counted, Keyring, Vec<u8>, 1, 8, 1, COMMAND_BYTES>;

/// The longest wait for a datagram, so that the input and signals are seen.
const POLL_INTERVAL: time::Duration = time::Duration::from_millis(50);
/// The marks of the peers change with every vote, so they are stored only this often.
const STORE_INTERVAL: Duration = Duration::from_secs(1);
/// After this a member says that it is not admitted yet.
const WAITING_TIME_MAX: Duration = Duration::from_secs(5);

const CURE: &str = "while the other three members are sound, put a copy of this member's file \
                    `secret` into an empty directory, and run `treasury rejoin` on it";

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    #[arg(value_parser = clap::value_parser!(u8).range(0..i64::from(MEMBERS)))]
    me: u8,
    directory: PathBuf,
    lie: Option<Lie>,
}

pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let ended = Member::start(arguments).and_then(|(member, rosters)| member.run(&rosters));
    ended.map_err(|error| explain(&arguments.directory, &error))
}

pub(crate) fn rejoin(directory: &Path) -> Result<()> {
    directory::rejoin(directory).map_err(|error| explain(directory, &error))
}

/// One line with the directory, the cause and the cure.
fn explain(directory: &Path, error: &Error) -> Error {
    let causes: Vec<String> = error.chain().map(describe).collect();
    anyhow!("{}: {}", directory.display(), causes.join(": "))
}

/// The libraries' cure for damage is for clusters whose members can change, so it is replaced.
fn describe(error: &(dyn std::error::Error + 'static)) -> String {
    if let Some(node_io::Error::Damaged {
        file,
        offset,
        cause,
    }) = error.downcast_ref()
    {
        return format!("{file} is damaged at byte {offset}: {cause}; {CURE}");
    }
    let shared = error.downcast_ref::<Arc<io::Error>>().map(Arc::as_ref);
    match shared.or(error.downcast_ref()).and_then(Stop::of) {
        Some(Stop::Damaged(cause)) => format!("{cause}; {CURE}"),
        _ => error.to_string(),
    }
}

fn failed(failure: Failure<Arc<io::Error>>) -> Error {
    match failure {
        Failure::Disk(error) => error.into(),
        Failure::Restore(error) => anyhow!("{error}; {CURE}"),
        other => other.into(),
    }
}

struct Member {
    node: Node,
    admission: Admission,
    data: Data,
    socket: UdpSocket,
    roster: Roster,
    clock: Clock,
    lie: Option<Lie>,
    has_served: bool,
    forgeries: u32,
    /// The warnings so far. None depends on input from unknown senders, so the set stays small.
    warnings: BTreeSet<String>,
}

impl Member {
    fn start(arguments: &Arguments) -> Result<(Member, Receiver<String>)> {
        let me = arguments.me;
        let mut data = Data::open(&arguments.directory, me)?;
        let (socket, card) = Card::open(&data.secret)?;
        writeln!(io::stdout(), "{}", Card::write(&[card]))?;

        // A member that is started again has another port, so the roster comes more than once.
        let (sender, rosters) = mpsc::channel();
        thread::spawn(move || {
            let mut lines = io::stdin().lock().lines().map_while(Result::ok);
            lines.try_for_each(|line| sender.send(line))
        });
        let line = rosters.recv();
        let roster: Roster =
            Card::read(&line.context("no roster: only the demo starts a member")?)?;
        let (cluster, memory) = data.check(me, card.keys, &roster)?;
        let keys = Keyring::new(&data.secret, &roster.map(|card| card.keys)).map_err(Error::msg)?;

        let (clock, run) = (Clock::start(), u64::from_le_bytes(random()?));
        let (config, disk) = (Config::new(group(), me), Counted::new(data.folder.clone()));
        let buffer = vec![0; Node::BUFFER_BYTES];
        let node = Node::start(config, keys.clone(), disk, buffer, run, clock.now());
        let mut node = node.map_err(failed)?;
        let mark = Mark {
            incarnation: data.identity.incarnation,
            records: node.disk().records(),
        };
        data.complete(mark.records)?;
        let member = Member {
            node,
            admission: Admission::new(keys, (cluster, me, run), mark, memory, clock.now()),
            data,
            socket,
            roster,
            clock,
            lie: arguments.lie,
            has_served: false,
            forgeries: 0,
            warnings: BTreeSet::new(),
        };
        Ok((member, rosters))
    }

    fn run(mut self, rosters: &Receiver<String>) -> Result<()> {
        catch_signals()?;
        let (mut reported, mut next_store) = (None, Instant::ZERO);
        while check_signals().is_ok() {
            match rosters.try_recv() {
                Ok(line) => self.update_roster(&Card::read(&line)?),
                Err(TryRecvError::Empty) => self.step()?,
                Err(TryRecvError::Disconnected) => break,
            }
            let now = self.clock.now();
            if now >= next_store && self.data.remember(self.admission.memory())? {
                next_store = now.saturating_add(STORE_INTERVAL);
            }
            if let Some(report) = self.report()
                && reported.replace(report) != Some(report)
            {
                writeln!(io::stdout(), "{}", report.write())?;
            }
        }
        Disk::<Saved<Ledger, 1, COMMAND_BYTES>>::close(self.node.disk())?;
        self.data.remember(self.admission.memory()).map(drop)
    }

    fn update_roster(&mut self, roster: &Roster) {
        for (party, card) in roster.iter().enumerate() {
            match card.keys == self.roster[party].keys {
                true => self.roster[party] = *card,
                false => {
                    self.warn_once(format!("ignored a card with other keys for party {party}"))
                }
            }
        }
    }

    /// Waits for a datagram or a timer, and does all that follows from it.
    fn step(&mut self) -> Result<()> {
        let is_admitted = self.admission.is_admitted();
        let timer = self.node.poll_timeout().filter(|_| is_admitted);
        let wait = self.clock.until(timer).min(POLL_INTERVAL);
        self.socket.set_read_timeout(Some(wait))?;
        let mut buffer = [0; FRAME_BYTES];
        let mut frame = None;
        match self.socket.recv_from(&mut buffer) {
            Ok((len, source)) if buffer[..len].starts_with(MAGIC) => {
                let handled = (self.admission).handle_notice(source, &buffer[..len], &self.roster);
                handled.unwrap_or_else(|complaint| self.complain(complaint));
            }
            Ok((len, _)) => frame = Some(&buffer[..len]),
            Err(_) => {}
        }
        self.check_admission()?;
        let frames = match is_admitted {
            true => self.serve(frame)?,
            false => Vec::new(),
        };
        let records = self.node.disk().records();
        (self.admission).advance(self.clock.now(), records, &self.roster);
        for (address, datagram) in self.notices().into_iter().chain(frames) {
            // A datagram that cannot be sent is lost, as any may be.
            _ = self.socket.send_to(&datagram, address);
        }
        Ok(())
    }

    fn check_admission(&mut self) -> Result<()> {
        let me = self.node.replica().config().me;
        match self.admission.verdict() {
            Some(Objection::LostState) => bail!(
                "two peers have seen a later state of member {me}, so its directory was wiped, is an \
                 older copy, or has lost its last write. Start it with its latest directory, or, \
                 {CURE}"
            ),
            Some(Objection::SecondProcess) => {
                bail!(
                    "two peers hear from another process that is member {me}; stop one of the two"
                )
            }
            Some(Objection::OtherCluster) => bail!(directory::unknown_key(me)),
            None => {}
        }
        let has_waited = self.clock.now().saturating_since(Instant::ZERO) > WAITING_TIME_MAX;
        if has_waited && !self.admission.is_admitted() {
            let advice = match self.admission.memory().is_migrated {
                true => "; if they still run release 2, upgrade the group with a full stop",
                false => "",
            };
            self.warn_once(format!(
                "member {me} does not vote until two peers confirm that its state is current; start \
                 them, and give them a roster with its port{advice}"
            ));
        }
        Ok(())
    }

    /// Runs the node, and returns its frames.
    fn serve(&mut self, frame: Option<&[u8]>) -> Result<Vec<(SocketAddr, Vec<u8>)>> {
        let (mut honest, mut refusal) = (Vec::new(), None);
        let out = &mut |output: Output<'_>| match output {
            Output::Send(to, frame) => honest.push((to, frame.to_vec())),
            Output::Refused(why) => refusal = Some(why),
            Output::Executed(..) => {}
        };
        if let Some(frame) = frame {
            let handled = self.node.handle_frame(self.clock.now(), frame, out);
            handled.map_err(failed)?;
        }
        self.node.serve(self.clock.now(), out).map_err(failed)?;
        self.has_served = true;
        match refusal {
            Some(Refusal::WrongSignature(_)) => self.forgeries += 1,
            Some(Refusal::WrongTag) => self.complain(Complaint::OtherCluster),
            Some(Refusal::Malformed | Refusal::Stranger | Refusal::Capacity) => {
                self.complain(Complaint::Noise);
            }
            None => {}
        }
        while let Some(event) = self.node.poll_event() {
            match event {
                Event::SnapshotDamaged(_) => warn!("fetching the damaged snapshot from the peers"),
                Event::Diverged(_) => warn!("this member's ledger differs from that of its peers"),
                _ => {}
            }
        }
        let mut frames = Vec::new();
        for (to, frame) in honest {
            let sent = match self.lie {
                Some(lie) => lie.instead(self.node.replica().keys(), &frame),
                None => vec![frame],
            };
            let address = self.roster[place(to)].address();
            frames.extend(sent.into_iter().map(|frame| (address, frame)));
        }
        Ok(frames)
    }

    fn notices(&mut self) -> Vec<(SocketAddr, Vec<u8>)> {
        let mut datagrams = Vec::new();
        for (address, mut notice) in self.admission.drain() {
            match (self.lie, &mut notice.body) {
                (Some(Lie::Silent), _) => continue,
                (Some(Lie::Accuser), Body::Answer { known, .. }) => known.records = u64::MAX,
                _ => {}
            }
            datagrams.push((address, notice.encode(self.node.replica().keys())));
        }
        datagrams
    }

    fn complain(&mut self, complaint: Complaint) {
        self.warn_once(match complaint {
            Complaint::Noise => "refused a datagram that is not for this member".into(),
            Complaint::OtherCluster => "refused a datagram that is forged or from another group; \
                                        check the addresses in that group's roster"
                .into(),
            Complaint::LostState(member) => {
                format!("member {member} has an older state than it had before")
            }
            Complaint::SecondProcess(member) => {
                format!("refused a second process with the key of member {member}")
            }
        });
    }

    fn warn_once(&mut self, text: String) {
        if !self.warnings.contains(&text) {
            warn!("{text}");
            self.warnings.insert(text);
        }
    }

    /// `None` until the node has run, and so has executed its journal.
    fn report(&self) -> Option<Report> {
        let replica = self.node.replica();
        self.has_served.then(|| Report {
            ledger: *self.node.state().service(),
            view: replica.view(),
            exposed: replica.evidence().next().map(|it| it.liar.into()),
            forgeries: self.forgeries,
        })
    }
}
