//! Real-time tests of emulated boards: one across a power cut, two with a server, and three on a
//! network.
//!
//! These runs are not deterministic, so nothing is compared: the group only has to reach its goal.

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use loopback::Process;

use crate::boards::emulator::emulator;
use crate::sysroot::{self, CORTEX_M4, Sysroot};
use crate::tools::{self, Context, Scratch};
use crate::unit;

/// Seconds that each meter has to count.
const GOAL: &str = "8";
/// The server's output about the first meter, whose power is cut partway through.
const FIRST: &str = "meter 2: ";
const HALFWAY: u32 = 4;
/// Many times a group's normal output. Without a limit, some meters could count for ever while
/// others fail to join.
const LINES_MAX: usize = 400;
/// A meter counts each second: this only guards against a hang.
const HANG: Duration = Duration::from_secs(120);

/// The multicast address of the emulators' network.
const NETWORK: Ipv4Addr = Ipv4Addr::new(230, 0, 0, 1);
/// Reads what boards log.
const PRINT: &str = "defmt-print";

pub(crate) fn run(context: &Context, sysroot: &Sysroot) -> Result<()> {
    // Separate builds: a joint one would enable logging in firmware that has no logger.
    for packages in [
        &["-p", "meter", "--features", "defmt"][..],
        &["-p", "counter", "-p", "tasks", "-p", "udp"],
    ] {
        let mut cargo =
            sysroot.firmware_cargo(context, &["build", "--release", "--target", CORTEX_M4]);
        context.run(cargo.args(packages).env("DEFMT_LOG", "info"))?;
    }
    let server = unit::program(context, "gateway")?;
    let firmware = sysroot::programs(context, CORTEX_M4);
    for program in ["counter", "sum"] {
        through_a_loss_of_power(&firmware.join(program))?;
    }
    println!(
        "   one Cortex-M4 with raft-driver, in a loop and as a task: it counts on after a loss of power"
    );
    with_server(&server, &firmware)?;
    println!(
        "   two Cortex-M4 and a server: each meter counted to {GOAL}, one of them through a loss of power"
    );
    if !has_multicast() {
        println!("   no multicast on loopback here, so the group over UDP was built and not run");
        return Ok(());
    }
    over_udp(&firmware.join("udp"))?;
    println!("   three Cortex-M4 over UDP, without a server: the same");
    Ok(())
}

/// Runs a single-node group twice on the same flash.
fn through_a_loss_of_power(program: &Path) -> Result<()> {
    let scratch = Scratch::new("counter")?;
    let mut sum = 0;
    for _ in 0..2 {
        let mut board = board(scratch.path(), program, 1, "")?;
        let board = Process::spawn_piped(&mut board)?;
        let before = sum;
        while sum < before + 2 {
            let line = board.line(HANG).context("it counts no more")?;
            let Some(count) = line.strip_prefix("Done(") else {
                continue;
            };
            let count = count.trim_end_matches(')').parse()?;
            ensure!(count > sum, "{count} after {sum}");
            sum = count;
        }
    }
    Ok(())
}

/// Two boards, one with a bare loop and one with tasks of embassy, and a server that joins their lines.
fn with_server(server: &Path, firmware: &Path) -> Result<()> {
    let scratch = Scratch::new("live")?;

    let mut server = Command::new(server);
    server.args([
        "--flash", "server", "--line", "line-2", "--line", "line-3", "--until", GOAL,
    ]);
    let mut server = Process::spawn_piped(server.current_dir(scratch.path()))?;
    let group = group(&server.output)?;

    let board = |name, address: u8| {
        let words = format!("group={group}");
        let mut board = board(scratch.path(), &firmware.join(name), address, &words)?;
        board
            .args(["-serial", "null", "-serial", "chardev:line", "-chardev"])
            .arg(format!("socket,id=line,path=line-{address},server=off"));
        anyhow::Ok(Process::spawn(&mut board)?)
    };
    let (mut first, second) = (Some(board("meter", 2)?), board("tasks", 3)?);
    let mut was_restarted = false;
    follow(&server.output, |line| {
        let counted = line
            .strip_prefix(FIRST)
            .and_then(|count| count.parse().ok());
        if !was_restarted && counted >= Some(HALFWAY) {
            // Its line and its flash have to be free.
            drop(first.take());
            first = Some(board("meter", 2)?);
            was_restarted = true;
        }
        Ok(())
    })?;
    let status = server.wait()?;
    ensure!(status.success(), "the server did not end well: {status}");
    ensure!(was_restarted, "no board was restarted");
    drop((first, second));
    look_at_log(&firmware.join("meter"), &scratch.path().join("log-2"))
}

/// Whether emulators can have a network here: they send to a group on loopback.
fn has_multicast() -> bool {
    let try_it = || -> io::Result<()> {
        let socket = UdpSocket::bind((NETWORK, 0))?;
        socket.join_multicast_v4(&NETWORK, &Ipv4Addr::LOCALHOST)?;
        socket.set_read_timeout(Some(Duration::from_secs(1)))?;
        let sender = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        sender.send_to(&[7], socket.local_addr()?)?;
        socket.recv(&mut [0]).map(drop)
    };
    try_it().is_ok()
}

/// Three boards on a network. The first bootstraps the group, and exits when all reach the goal.
fn over_udp(firmware: &Path) -> Result<()> {
    // Start with empty flashes, because the earlier ones belong to another group.
    let scratch = Scratch::new("udp")?;
    // Other groups of emulators may run on this machine.
    let port = 20_000 + std::process::id() % 20_000;
    let board = |address: u8, words: &str| {
        let mut board = board(scratch.path(), firmware, address, words)?;
        board
            .arg("-netdev")
            .arg(format!(
                "socket,id=net,mcast={NETWORK}:{port},localaddr=127.0.0.1"
            ))
            .arg("-net")
            .arg(format!(
                "nic,netdev=net,macaddr=02:00:00:00:00:{address:02}"
            ));
        anyhow::Ok(board)
    };
    let mut founder = board(1, &format!("until={GOAL}"))?;
    let mut founder = Process::spawn_piped(&mut founder)?;
    let group = group(&founder.output)?;
    let words = format!("group={group}");
    let _others = [
        Process::spawn(&mut board(2, &words)?)?,
        Process::spawn(&mut board(3, &words)?)?,
    ];
    follow(&founder.output, |_| Ok(()))?;
    let status = founder.wait()?;
    ensure!(status.success(), "the founder did not end well: {status}");
    Ok(())
}

/// The first line says which group it is.
fn group(lines: &Receiver<String>) -> Result<String> {
    let first = lines
        .recv_timeout(HANG)
        .context("no node bootstraps a group")?;
    let group = first.strip_prefix("group ").context("this is no group")?;
    Ok(group.to_owned())
}

/// Passes each line to `each` until the process closes its output.
fn follow(lines: &Receiver<String>, mut each: impl FnMut(&str) -> Result<()>) -> Result<()> {
    for _ in 0..LINES_MAX {
        match lines.recv_timeout(HANG) {
            Ok(line) => each(&line)?,
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
            Err(RecvTimeoutError::Timeout) => break,
        }
    }
    bail!("the group makes no progress")
}

/// A board with this address, whose flash and log are files. The caller adds its link to the
/// others.
pub(crate) fn board(
    directory: &Path,
    firmware: &Path,
    address: u8,
    words: &str,
) -> Result<Command> {
    let seed = std::time::UNIX_EPOCH.elapsed()?.subsec_nanos();
    let machine = "mps2-an386,memory-backend=psram";
    let mut board = emulator(machine, directory, firmware);
    board
        .arg("-object")
        .arg(format!(
            "memory-backend-file,id=psram,size=16M,mem-path=flash-{address},share=on"
        ))
        .arg("-append")
        .arg(format!("address={address} seed={seed} {words}"))
        .stdout(File::create(directory.join(format!("log-{address}")))?);
    Ok(board)
}

/// Decodes a board's defmt log, whose strings are in the ELF file. Building the decoder takes as
/// long as the rest of this test, so it is used only if it is installed.
fn look_at_log(firmware: &Path, numbers: &Path) -> Result<()> {
    let len = std::fs::metadata(numbers)?.len();
    ensure!(len > 0, "the board has logged nothing");
    if !tools::found(PRINT) {
        println!("   a log of {len} bytes, unread; cargo install {PRINT} --locked");
        return Ok(());
    }
    let mut print = Command::new(PRINT);
    let print = print
        .arg("-e")
        .arg(firmware)
        .stdin(File::open(numbers)?)
        .output()?;
    let log = String::from_utf8_lossy(&print.stdout);
    ensure!(
        log.contains("LeaderChanged"),
        "the board did not tell of its leader:\n{log}"
    );
    Ok(())
}
