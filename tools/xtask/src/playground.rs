//! Builds the playground, one HTML file in which visitors inject faults, and tests it in a browser.
//!
//! `learn/playground` is compiled to WebAssembly and embedded in the page, so the file opens from
//! disk and needs no network.

mod compiler;
mod pack;

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use crate::sysroot::WEB;
use crate::tools::{self, Context};
use crate::{ignored, install, unit};

const HOME: &str = "learn/playground";
/// What the visitor does.
const VISIT: &str = "tests/visit/main.cjs";
/// A visit takes about a minute.
const VISIT_MAX: Duration = Duration::from_secs(900);
/// Drives the browser.
const PLAYWRIGHT: &str = "playwright-core@1.66.1";

/// Chromium, by the names under which it is installed.
const BROWSERS: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "chrome"];
/// Flags for a headless browser that makes no network requests.
const QUIETLY: [&str; 7] = [
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
];

/// Makes the page, says where it is, and serves it if asked to.
pub(crate) fn main(context: &Context, arguments: &[String]) -> Result<()> {
    let (mut is_served, mut port, mut is_visited) = (false, 0, false);
    let mut words = arguments.iter().map(String::as_str);
    while let Some(word) = words.next() {
        match word {
            "--serve" => is_served = true,
            "--visit" => is_visited = true,
            "--port" => {
                let number = words.next().and_then(|word| word.parse().ok());
                port = number.context("--port takes a number")?;
            }
            other => bail!("{other}: --serve [--port N], or --visit"),
        }
    }
    if is_visited {
        return step(context);
    }
    let page = build(context, Finish::Small)?;
    let size = fs::metadata(&page)?.len() / 1000;
    println!("{} ({size} kB)", page.display());
    if is_served {
        return serve(&page, port);
    }
    println!("Open it in a browser. It needs no server and no network.");
    Ok(())
}

/// The trade-off between build time and file size.
#[derive(Clone, Copy)]
enum Finish {
    /// A small file, for visitors.
    Small,
    /// For the CI step: half the build time, and twice the size.
    Quick,
}

/// Compiles the group for browsers and makes one file of it and the page.
fn build(context: &Context, finish: Finish) -> Result<PathBuf> {
    let (level, directory) = match finish {
        Finish::Small => ("s", context.target.clone()),
        // The two builds would overwrite each other in one directory.
        Finish::Quick => ("0", context.target.join("playground-visit")),
    };
    let words = ["build", "--release", "-p", "playground", "--lib"];
    let mut cargo = context.cargo(&words);
    cargo.args(["--target", WEB]);
    for (setting, value) in [
        ("OPT_LEVEL", level),
        ("LTO", "fat"),
        ("CODEGEN_UNITS", "1"),
        ("PANIC", "abort"),
        ("STRIP", "true"),
    ] {
        cargo.env(format!("CARGO_PROFILE_RELEASE_{setting}"), value);
    }
    let built = compiler::choose(context, &mut cargo, directory)?;
    context.run(&mut cargo)?;
    let world = built.join(WEB).join("release/playground.wasm");
    let page = pack::page(&context.root.join(HOME).join("page"), &world)?;
    let path = built.join("playground.html");
    fs::write(&path, page)?;
    Ok(path)
}

/// Serves the page on this machine until it is stopped.
fn serve(page: &Path, port: u16) -> Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    let page = fs::read(page)?;
    println!("http://{}/  (Ctrl-C ends it)", listener.local_addr()?);
    for stream in listener.incoming() {
        // A browser that went away needs no answer.
        let _ = stream.and_then(|stream| answer(stream, &page));
    }
    Ok(())
}

fn answer(stream: TcpStream, page: &[u8]) -> std::io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    let mut lines = BufReader::new(&stream).lines();
    let request = lines.next().transpose()?.unwrap_or_default();
    while lines
        .next()
        .transpose()?
        .is_some_and(|line| !line.is_empty())
    {}
    let is_page = request.starts_with("GET / ");
    let (status, body) = match is_page {
        true => ("200 OK", page),
        false => ("404 Not Found", &b"The page is at /"[..]),
    };
    let len = body.len();
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/html; charset=utf-8\r\nContent-Length: {len}\r\nConnection: close\r\n\r\n"
    );
    (&stream).write_all(head.as_bytes())?;
    (&stream).write_all(body)
}

/// Opens the page from disk in a browser, where a visitor uses it with the mouse and the keyboard.
pub(crate) fn step(context: &Context) -> Result<()> {
    // A missing browser skips the step before the build.
    let browser = browser_path()?;
    let home = context.build_folder("playground-browser")?;
    let modules = install::node(&home, &[PLAYWRIGHT], "require('playwright-core')")?;
    let page = build(context, Finish::Quick)?;
    let mut visit = Command::new("node");
    visit.arg(context.root.join(HOME).join(VISIT));
    visit.args([&browser, &page, &home]).args(QUIETLY);
    let code = tools::guarded(visit.env("NODE_PATH", modules), VISIT_MAX)?;
    ensure!(code == Some(0), "the visit has failed");
    println!("   screenshots are in {}", home.display());
    let versions = fs::read_to_string(home.join("versions"))?;
    let mut cargo = ignored::PLAYGROUND.command(context, unit::Tiers::Slow)?;
    cargo.env("PLAYGROUND_VERSIONS", &versions);
    context.run(&mut cargo)?;
    println!("   and its history equals that of a native build ({versions})");
    Ok(())
}

/// A headless Chromium that prints a page's DOM once its scripts have ended. It still needs a
/// `--user-data-dir` and a URL.
pub(crate) fn browser() -> Result<Command> {
    let mut command = Command::new(browser_path()?);
    command.args(QUIETLY);
    command.args(["--virtual-time-budget=60000", "--dump-dom"]);
    let (_, user) = tools::capture(Command::new("id").arg("-u"))?;
    if user.trim() == "0" {
        // It does not start as root otherwise.
        command.arg("--no-sandbox");
    }
    Ok(command)
}

/// Where Chromium is. It is installed if need be.
fn browser_path() -> Result<PathBuf> {
    let found = BROWSERS.into_iter().find(|name| tools::found(name));
    let name = found.unwrap_or(BROWSERS[0]);
    tools::program(name, "chromium")?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut places = std::env::split_paths(&path).map(|directory| directory.join(name));
    let place = places.find(|place| place.is_file());
    place.with_context(|| format!("{name} is not on the PATH"))
}
