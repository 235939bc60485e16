//! Four real members, and the test as their clerk.

use std::fs;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{self, Duration};

use loopback::Process;
use pbft_core::{Client, Instant, Outcome};
use treasury::keys::{Keyring, place};
use treasury::line::{Card, Roster};
use treasury::{MEMBERS, group};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_treasury");
const CLERK_SECRET: [u8; 32] = [7; 32];
/// After this a test fails instead of hanging.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Replaces a directory with a copy of another.
pub(crate) fn copy(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    loopback::copy_directory(from, to).unwrap();
}

pub(crate) struct Member {
    pub(crate) process: Process,
    /// `None` if it has ended before it printed one.
    pub(crate) card: Option<Card>,
}

impl Member {
    pub(crate) fn start(me: u8, directory: &Path) -> Self {
        let mut command = Command::new(PROGRAM);
        command.args(["member", &me.to_string()]).arg(directory);
        let process = Process::spawn_piped(command.stderr(Stdio::piped())).unwrap();
        let card = process.line(TIMEOUT).ok();
        let card = card.map(|line| Card::read::<1>(&line).unwrap()[0]);
        Member { process, card }
    }

    pub(crate) fn introduce(&self, roster: &Roster) {
        // It may have ended already.
        let _ = self.process.tell(&Card::write(roster));
    }

    /// Closes its input, and waits for its end.
    pub(crate) fn shut_down(&mut self) {
        assert!(self.process.wait().unwrap().success());
    }

    /// Waits for the next line of its log with all of these texts.
    #[track_caller]
    pub(crate) fn await_log(&self, texts: &[&str]) {
        self.process.await_log(texts, TIMEOUT).unwrap();
    }

    /// Checks that it ends with this error, and that its node has never run.
    #[track_caller]
    pub(crate) fn assert_refuses(&mut self, texts: &[&str]) {
        self.await_log(texts);
        assert_eq!(self.process.wait().unwrap().code(), Some(1));
        assert_eq!(self.process.output.recv().ok(), None);
    }

    fn next_numbers(&self) -> Vec<u32> {
        let Ok(line) = self.process.line(TIMEOUT) else {
            panic!(
                "no report: {:?}",
                Vec::from_iter(self.process.log.try_iter())
            );
        };
        line.split_whitespace()
            .map(|it| it.parse().unwrap())
            .collect()
    }
}

pub(crate) struct Treasury {
    root: PathBuf,
    pub(crate) members: Vec<Member>,
    pub(crate) roster: Roster,
    socket: UdpSocket,
    client: Client<Keyring, 16>,
    start: time::Instant,
}

impl Treasury {
    pub(crate) fn start(root: &Path) -> Self {
        let start = |me| Member::start(me, &root.join(format!("member-{me}")));
        let members = Vec::from_iter((0..MEMBERS).map(start));
        let (socket, own) = Card::open(&CLERK_SECRET).unwrap();
        let poll_interval = Duration::from_millis(20);
        socket.set_read_timeout(Some(poll_interval)).unwrap();
        let roster: Roster =
            std::array::from_fn(|at| members.get(at).map_or(own, |it| it.card.unwrap()));
        members.iter().for_each(|it| it.introduce(&roster));
        let keys = Keyring::new(&CLERK_SECRET, &roster.map(|card| card.keys)).unwrap();
        Treasury {
            root: root.to_owned(),
            members,
            roster,
            socket,
            client: Client::new(group(), 0, keys, Duration::from_millis(200).into()),
            start: time::Instant::now(),
        }
    }

    pub(crate) fn directory(&self, me: u8) -> PathBuf {
        self.root.join(format!("member-{me}"))
    }

    /// Starts a member that has ended, and tells all members its new port.
    pub(crate) fn restart(&mut self, me: u8) -> &mut Member {
        let (member, at) = (Member::start(me, &self.directory(me)), usize::from(me));
        if let Some(card) = member.card {
            self.roster[at].port = card.port;
        }
        self.members[at] = member;
        (self.members.iter()).for_each(|it| it.introduce(&self.roster));
        &mut self.members[at]
    }

    fn now(&self) -> Instant {
        Instant::ZERO.saturating_add(self.start.elapsed().into())
    }

    pub(crate) fn pay(&mut self, number: u64, (payee, amount, expected): (u8, u32, &str)) {
        let command = [&[payee], &amount.to_le_bytes()[..]].concat();
        self.client.request(self.now(), number, &command).unwrap();
        let mut buffer = [0; 4096];
        while self.start.elapsed() < TIMEOUT {
            self.client.handle_timeout(self.now());
            while let Some((to, frame)) = self.client.poll_transmit(&mut buffer) {
                let address = self.roster[place(to)].address();
                self.socket.send_to(frame, address).unwrap();
            }
            if let Ok(len) = self.socket.recv(&mut buffer)
                && let Ok(Some(outcome)) = self.client.handle_frame(&buffer[..len])
            {
                return assert_eq!(outcome, Outcome::Done(expected.as_bytes()));
            }
        }
        panic!("payment {number} is not answered");
    }

    /// Waits until each member has executed this number of orders, and checks what it has paid.
    #[track_caller]
    pub(crate) fn assert_ledgers(&self, orders: u32, paid: [u32; 4]) {
        for member in &self.members {
            // A report is the view, the number of forged frames, the orders and the payees' sums.
            let mut reports = std::iter::repeat_with(|| member.next_numbers());
            let report = reports.find(|report| report[2] >= orders).unwrap();
            assert_eq!((report[1], report[2], &report[3..]), (0, orders, &paid[..]));
        }
    }
}
