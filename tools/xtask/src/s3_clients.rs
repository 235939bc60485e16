//! The step `s3-clients`: installs real S3 clients, and runs them against the file store.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::book::blocks;
use crate::ignored;
use crate::tools::{self, Context};
use crate::{install, playground, unit};

const PYTHON: [&str; 3] = ["boto3==1.45.8", "botocore==1.45.8", "pyarrow==27.0.0"];
const NODE: [&str; 3] = [
    "@aws-sdk/client-s3@3.1203.0",
    "@aws-sdk/lib-storage@3.1203.0",
    "@aws-sdk/s3-request-presigner@3.1203.0",
];
/// Programs, their packages in conda-forge, and the oldest versions that count as current.
const CURRENT: [(&str, &str, &str); 2] =
    [("aws", "awscli", "2.36.47"), ("rclone", "rclone", "1.73.3")];

pub(crate) fn step(context: &Context) -> Result<()> {
    let home = context.build_folder("files-clients")?;
    let probe = "for (const it of ['client-s3', 'lib-storage', 's3-request-presigner']) require('@aws-sdk/' + it)";
    let programs = current_programs(&home)?;
    let modules = install::node(&home, &NODE, probe)?;
    let python = install::python(&home, &PYTHON, "import boto3, pyarrow")?;
    // The tests without TLS and the manual use the distribution's rclone, which may be old.
    tools::program("rclone", "rclone")?;
    context.stream(
        ignored::S3_CLIENTS
            .command(context, unit::Tiers::Slow)?
            .env("FILES_PYTHON", &python)
            .envs(["FILES_AWS", "FILES_RCLONE"].into_iter().zip(programs))
            .env("FILES_BROWSER", tools::line(&playground::browser()?))
            .env("NODE_PATH", modules),
    )?;
    blocks::run(context, "s3_clients", &[("PYTHON", &python)])
}

/// The machine's own programs if both are current, or else those of conda-forge.
fn current_programs(home: &Path) -> Result<[PathBuf; 2]> {
    let packages = CURRENT.map(|(_, package, version)| format!("{package}={version}"));
    let prefix = home.join(packages.join("+").replace('=', "-"));
    let programs = |folder: &Path| CURRENT.map(|(name, ..)| folder.join(name));
    let bin = prefix.join("bin");
    // An empty folder leaves the search to `PATH`.
    for folder in [&bin, Path::new("")] {
        let is_current = |(name, _, oldest): &(&str, &str, &str)| {
            let answer = tools::capture(Command::new(folder.join(name)).arg("--version"));
            answer.is_ok_and(|(success, text)| success && version(&text) >= version(oldest))
        };
        if CURRENT.iter().all(is_current) {
            return Ok(programs(folder));
        }
    }
    install::conda(
        &prefix,
        &packages,
        "put these or later versions on the PATH",
    )?;
    Ok(programs(&bin))
}

/// The first three numbers of a text such as `aws-cli/2.36.47 Python/3.12.15`.
fn version(text: &str) -> Vec<u32> {
    let words = text.split(|it: char| !it.is_ascii_digit());
    words.filter_map(|it| it.parse().ok()).take(3).collect()
}
