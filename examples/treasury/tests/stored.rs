//! Data directories that the members of commit a278bbd8 wrote: the current program reads all of
//! them and keeps paying. `tests/specimens/README.md` says how they were made.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{self, Duration};
use std::{env, fs, thread};

use pbft_core::{Client, Group, Instant, Outcome};

use treasury::MEMBERS;
use treasury::keys::{Keyring, Public, place, public};

const CLERK_SECRET: [u8; 32] = [7; 32];
/// After this a test fails instead of hanging.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Payee, amount and result. The snapshots hold the first four, the journals the others.
const PAYMENTS: [(u8, u32, &str); 6] = [
    (0, 300, "released"),
    (1, 200, "released"),
    (2, 600, "refused"),
    (3, 1, "released"),
    (2, 150, "released"),
    (0, 40, "released"),
];

struct Member {
    process: Child,
    lines: Receiver<String>,
}

impl Member {
    fn start(program: &Path, me: u8, root: &Path) -> Self {
        let mut command = Command::new(program);
        command.args(["member", &me.to_string()]);
        command.arg(root.join(format!("member-{me}")));
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let (sender, lines) = channel();
        let mut output = output.lines().map_while(Result::ok);
        thread::spawn(move || output.try_for_each(|line| sender.send(line)));
        Member { process, lines }
    }

    fn next_numbers(&self) -> Vec<u32> {
        let line = self
            .lines
            .recv_timeout(TIMEOUT)
            .expect("the member reports");
        line.split_whitespace()
            .map(|it| it.parse().unwrap())
            .collect()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The four members, and the test as their clerk.
struct Treasury {
    members: Vec<Member>,
    ports: Vec<u16>,
    socket: UdpSocket,
    client: Client<Keyring, 16>,
    start: time::Instant,
}

impl Treasury {
    fn start(program: &Path, root: &Path) -> Self {
        let members = Vec::from_iter((0..MEMBERS).map(|me| Member::start(program, me, root)));
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let poll_interval = Duration::from_millis(20);
        socket.set_read_timeout(Some(poll_interval)).unwrap();

        // A card is the 64 bytes of the public keys, and the port.
        let mut cards: Vec<_> = members.iter().map(Member::next_numbers).collect();
        let own = public(&CLERK_SECRET).unwrap().into_iter().flatten();
        let port = socket.local_addr().unwrap().port();
        cards.push(own.map(u32::from).chain([port.into()]).collect());
        let roster: Vec<_> = cards.iter().flatten().map(u32::to_string).collect();
        for member in &members {
            let mut input = member.process.stdin.as_ref().unwrap();
            writeln!(input, "{}", roster.join(" ")).unwrap();
        }
        let keys = |party: usize| -> Public {
            [0, 32].map(|first| std::array::from_fn(|at| cards[party][first + at] as u8))
        };
        let keys = Keyring::new(&CLERK_SECRET, &std::array::from_fn(keys)).unwrap();
        let (group, retry) = (Group::new(1, MEMBERS).unwrap(), Duration::from_millis(200));
        Treasury {
            members,
            ports: cards.iter().map(|card| card[64] as u16).collect(),
            socket,
            client: Client::new(group, 0, keys, retry.into()),
            start: time::Instant::now(),
        }
    }

    fn now(&self) -> Instant {
        Instant::ZERO.saturating_add(self.start.elapsed().into())
    }

    fn pay(&mut self, number: u64, (payee, amount, expected): (u8, u32, &str)) {
        let command = [&[payee], &amount.to_le_bytes()[..]].concat();
        self.client.request(self.now(), number, &command).unwrap();
        let mut buffer = [0; 4096];
        while self.start.elapsed() < TIMEOUT {
            self.client.handle_timeout(self.now());
            while let Some((to, frame)) = self.client.poll_transmit(&mut buffer) {
                let address = (Ipv4Addr::LOCALHOST, self.ports[place(to)]);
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
    fn assert_ledgers(&self, orders: u32, paid: [u32; 4]) {
        for member in &self.members {
            // A report is the view, the number of forged frames, the orders and the payees' sums.
            let mut reports = std::iter::repeat_with(|| member.next_numbers());
            let report = reports.find(|report| report[2] >= orders).unwrap();
            assert_eq!((report[1], report[2], &report[3..]), (0, orders, &paid[..]));
        }
    }
}

#[test]
fn released_directories_keep_their_ledgers_and_take_more_payments() {
    let root = tempfile::tempdir().unwrap();
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/specimens");
    for name in (0..MEMBERS).map(|me| format!("member-{me}")) {
        let to = root.path().join(&name);
        fs::create_dir(&to).unwrap();
        for file in fs::read_dir(fixtures.join(name)).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), to.join(file.file_name())).unwrap();
        }
    }
    let program = Path::new(env!("CARGO_BIN_EXE_treasury"));
    let mut treasury = Treasury::start(program, root.path());
    treasury.assert_ledgers(6, [340, 200, 150, 1]);
    treasury.pay(7, (1, 310, "refused"));
    treasury.pay(8, (1, 300, "released"));
    treasury.pay(9, (3, 9, "released"));
    treasury.assert_ledgers(9, [340, 500, 150, 10]);
    drop(treasury);
    Treasury::start(program, root.path()).assert_ledgers(9, [340, 500, 150, 10]);
}

#[test]
#[ignore = "writes the fixtures, which only commit a278bbd8 may do"]
fn fixtures_are_written() {
    let to = PathBuf::from(env::var_os("SPECIMENS").expect("where to write them"));
    let mut treasury = Treasury::start(Path::new(env!("CARGO_BIN_EXE_treasury")), &to);
    for (number, payment) in (1..).zip(PAYMENTS) {
        treasury.pay(number, payment);
    }
    treasury.assert_ledgers(6, [340, 200, 150, 1]);
}
