//! A subnet on which machines can be switched off, in a network namespace that has no way out.
//!
//! A machine is an address of this namespace. Once that is removed, nothing answers ARP for it, so
//! datagrams for it wait in the kernel. It needs `unshare`, `ip`, and root or user namespaces.

use std::net::IpAddr;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs, thread};

use crate::process::{Process, output_of};

/// It is set in the process that runs in the namespace.
const INSIDE: &str = "LOOPBACK_SUBNET";
/// This only ends a test that would otherwise hang.
const HANG: Duration = Duration::from_secs(150);

/// The machines 1 to 9, each with an IPv4 and an IPv6 address. Its methods panic if they fail.
#[derive(Debug)]
pub struct Subnet(());

impl Subnet {
    /// Starts the calling test again in a new namespace, and runs `test` there.
    pub fn run(test: impl FnOnce(&Self)) {
        if env::var_os(INSIDE).is_some() {
            return test(&Self::create());
        }
        let name = thread::current().name().expect("a test's name").to_owned();
        let mut command = Command::new("unshare");
        command
            .args([
                "--map-root-user",
                "--net",
                "--pid",
                "--fork",
                "--kill-child",
            ])
            .arg(env::current_exe().expect("the test program"))
            .args(["--exact", &name, "--ignored", "--nocapture"])
            .env(INSIDE, "1");
        let process = Process::spawn(command.stdout(Stdio::piped())).expect("unshare starts");
        let mut lines = (0..).map(|_| process.line(HANG).expect("the test has a result"));
        let result = lines.find(|line| line.starts_with("test result"));
        assert!(result.is_some_and(|it| it.contains("ok. 1 passed")));
    }

    fn create() -> Self {
        assert_eq!(ip("-oneline address"), "", "the namespace is not new");
        ip("link set lo up");
        ip("link add lan up type veth peer name far");
        ip("link set far up");
        for machine in 1..=9 {
            ip(&format!("address add {}/32 dev lan", Self::ipv4(machine)));
            ip(&format!(
                "address add {}/128 dev lan nodad",
                Self::ipv6(machine)
            ));
        }
        ip(&format!("route add {}/24 dev lan", Self::ipv4(0)));
        ip(&format!("route add {}/64 dev lan", Self::ipv6(0)));
        // A full socket must stay full, so that no test has to measure how long a stall lasts. By
        // default Linux empties a neighbour's queue after three requests. The machines also share
        // that queue here, so the datagrams of one would push out those of another.
        for family in ["ipv4", "ipv6"] {
            for (name, value) in [("mcast_solicit", "1000"), ("unres_qlen_bytes", "16000000")] {
                let path = format!("/proc/sys/net/{family}/neigh/lan/{name}");
                fs::write(path, value).expect("the setting is writable");
            }
        }
        Self(())
    }

    /// The IPv4 address of a machine.
    #[must_use]
    pub fn ipv4(machine: u8) -> IpAddr {
        [10, 9, 0, machine].into()
    }

    /// The IPv6 address of a machine.
    #[must_use]
    pub fn ipv6(machine: u8) -> IpAddr {
        [0xfd00, 0, 0, 0, 0, 0, 0, u16::from(machine)].into()
    }

    /// Makes an address silent.
    pub fn switch_off(&self, address: IpAddr) {
        let bits = if address.is_ipv4() { 32 } else { 128 };
        ip(&format!("address delete {address}/{bits} dev lan"));
    }

    /// How many datagrams have found the send buffer of their socket full.
    #[must_use]
    pub fn overflows(&self) -> u64 {
        let read = |name| fs::read_to_string(format!("/proc/net/{name}")).expect("the counters");
        let (ipv4, ipv6) = (read("snmp"), read("snmp6"));
        // The first file has a row of names above a row of counts, and the second has pairs.
        let mut rows = ipv4.lines().filter(|line| line.starts_with("Udp:"));
        let mut row = || rows.next().expect("a row").split(' ');
        row()
            .zip(row())
            .chain(ipv6.lines().filter_map(|line| line.split_once('\t')))
            .filter(|(name, _)| ["SndbufErrors", "Udp6SndbufErrors"].contains(&name.trim()))
            .map(|(_, count)| count.parse::<u64>().expect("a count"))
            .sum()
    }
}

fn ip(words: &str) -> String {
    output_of(Command::new("ip").args(words.split(' '))).expect("`ip` succeeds")
}
