//! Builds the playground, one HTML file in which visitors inject faults, and tests it in a browser.
//!
//! `learn/playground` is compiled to WebAssembly and embedded in the page, so the file opens from
//! disk and needs no network.

mod compiler;
mod pack;

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use crate::ignored;
use crate::sysroot::WEB;
use crate::tools::{self, Context, Scratch};
use crate::unit;

const HOME: &str = "learn/playground";
/// What the visitor does.
const VISIT: &str = "tests/visit.js";
/// A visit takes seconds.
const VISIT_MAX: Duration = Duration::from_secs(180);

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
/// A laptop and a phone.
const WINDOWS: [&str; 2] = ["1280,800", "360,740"];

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

/// Opens the page from disk in a browser, where a visitor kills the leader, writes, and goes back in time.
pub(crate) fn step(context: &Context) -> Result<()> {
    // A missing browser skips the step before the build.
    browser()?;
    let page = build(context, Finish::Quick)?;
    let visit = fs::read_to_string(context.root.join(HOME).join(VISIT))?;
    let visited = page.with_file_name("visit.html");
    let page = fs::read_to_string(&page)?;
    fs::write(&visited, format!("{page}<script>\n{visit}</script>\n"))?;
    let mut versions = String::new();
    for window in WINDOWS {
        let title = visit_in(window, &visited)?;
        let Some(told) = title.strip_prefix("PASSED ") else {
            bail!("the visit in a window of {window} ended with: {title}");
        };
        let (found, story) = told.split_once(" node ").unwrap_or((told, ""));
        println!("   in a window of {window} node {story}");
        versions = found.to_owned();
    }
    let mut cargo = ignored::PLAYGROUND.command(context, unit::Tiers::Slow)?;
    cargo.env("PLAYGROUND_VERSIONS", &versions);
    context.run(&mut cargo)?;
    println!("   and its history equals that of a native build ({versions})");
    Ok(())
}

/// A headless Chromium that prints a page's DOM once its scripts have ended. It still needs a
/// `--user-data-dir` and a URL.
pub(crate) fn browser() -> Result<Command> {
    let found = BROWSERS.into_iter().find(|name| tools::found(name));
    let name = found.unwrap_or(BROWSERS[0]);
    tools::program(name, "chromium")?;
    let mut command = Command::new(name);
    command.args(QUIETLY);
    command.args(["--virtual-time-budget=60000", "--dump-dom"]);
    let (_, user) = tools::capture(Command::new("id").arg("-u"))?;
    if user.trim() == "0" {
        // It does not start as root otherwise.
        command.arg("--no-sandbox");
    }
    Ok(command)
}

/// The title that a page has in the end.
fn visit_in(window: &str, page: &Path) -> Result<String> {
    let scratch = Scratch::new("playground-browser")?;
    let (dom, log) = (scratch.path().join("dom"), scratch.path().join("log"));
    let profile = scratch.path().join("profile");
    let mut command = browser()?;
    command.arg(format!("--window-size={window}"));
    command.arg(format!("--user-data-dir={}", profile.display()));
    command.arg(format!("file://{}", page.display()));
    command.stdout(File::create(&dom)?);
    command.stderr(File::create(&log)?);
    let code = tools::guarded(&mut command, VISIT_MAX)?;
    let dom = fs::read_to_string(&dom)?;
    let title = dom.split_once("<title>");
    let title = title.and_then(|(_, rest)| Some(rest.split_once("</title>")?.0.to_owned()));
    ensure!(
        code == Some(0) && title.is_some(),
        "the browser ended with {code:?}:\n{}",
        fs::read_to_string(&log)?
    );
    Ok(title.unwrap_or_default())
}
