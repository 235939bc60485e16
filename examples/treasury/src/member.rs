//! One member: a node of `pbft-driver` with files and a UDP socket. It ends when its input is closed.

use std::io::{self, BufRead as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, TryRecvError};
use std::{fs, thread, time};

use anyhow::{Context as _, Result, anyhow};
use pbft_core::{Config, Refusal};
use pbft_driver::Output;
use raft_driver::Files;

use crate::lie::Lie;
use treasury::keys::{Keyring, place};
use treasury::ledger::Ledger;
use treasury::line::{Card, Report, Roster};
use treasury::{COMMAND_BYTES, Clock, FRAME_BYTES, group, random};

/// Room for one liar, 8 slots and one client.
type Node = pbft_driver::Node<Ledger, Files, Keyring, Vec<u8>, 1, 8, 1, COMMAND_BYTES>;

#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    me: u8,
    directory: PathBuf,
    lie: Option<Lie>,
}

pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let Arguments {
        me,
        ref directory,
        lie,
    } = *arguments;
    let disk = Files::open(directory).with_context(|| directory.display().to_string())?;
    let secret = secret(&directory.join("secret"))?;
    let (socket, card) = Card::open(&secret)?;
    writeln!(io::stdout(), "{}", Card::write(&[card]))?;

    // A member that is started again has another port, so the roster comes more than once.
    let (sender, rosters) = mpsc::channel();
    thread::spawn(move || {
        io::stdin()
            .lock()
            .lines()
            .map_while(Result::ok)
            .try_for_each(|it| sender.send(it))
    });
    let mut roster: Roster = Card::read(
        &rosters
            .recv()
            .context("no roster: only the demo starts a member")?,
    )?;
    let keys = Keyring::new(&secret, &roster.map(|card| card.keys)).map_err(anyhow::Error::msg)?;

    let (clock, group, seed) = (Clock::start(), group(), u64::from_le_bytes(random()?));
    let buffer = vec![0; Node::BUFFER_BYTES];
    let mut node = Node::start(
        Config::new(group, me),
        keys.clone(),
        disk,
        buffer,
        seed,
        clock.now(),
    )?;
    let (mut forgeries, mut reported, mut frame) = (0, None, [0; FRAME_BYTES]);
    loop {
        match rosters.try_recv() {
            Ok(line) => roster = Card::read(&line)?,
            Err(TryRecvError::Empty) => {}
            Err(TryRecvError::Disconnected) => return Ok(()),
        }
        let out = &mut |output: Output<'_>| match output {
            Output::Send(to, honest) => {
                for frame in lie.map_or_else(
                    || vec![honest.to_vec()],
                    |lie| lie.instead(group, &keys, honest),
                ) {
                    // A frame that cannot be sent is lost, as any frame may be.
                    _ = socket.send_to(&frame, roster[place(to)].address());
                }
            }
            Output::Refused(Refusal::WrongSignature(_)) => forgeries += 1,
            Output::Refused(_) | Output::Executed(..) => {}
        };
        socket.set_read_timeout(Some(
            clock
                .until(node.poll_timeout())
                .min(time::Duration::from_millis(50)),
        ))?;
        if let Ok(len) = socket.recv(&mut frame) {
            node.handle_frame(clock.now(), &frame[..len], out)?;
        }
        node.serve(clock.now(), out)?;

        let exposed = node
            .replica()
            .evidence()
            .next()
            .map(|evidence| evidence.liar.into());
        let report = Report {
            ledger: *node.state().service(),
            view: node.replica().view(),
            exposed,
            forgeries,
        };
        if reported.replace(report) != Some(report) {
            writeln!(io::stdout(), "{}", report.write())?;
        }
    }
}

/// The secret of this member. It is drawn at the first start, and never leaves the directory.
fn secret(path: &Path) -> Result<[u8; 32]> {
    if !path.exists() {
        let mut file = fs::File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?;
        file.write_all(&random::<32>()?)?;
        file.sync_all()?;
    }
    fs::read(path)?
        .try_into()
        .map_err(|_| anyhow!("{} is damaged", path.display()))
}
