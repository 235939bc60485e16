//! Real S3 clients do their everyday work. `cargo xtask s3-clients` installs them.

use std::env;

use anyhow::{Context as _, Result};
use files::client::Client;
use files::local::Cluster;
use harness::certificates::{LAST_YEAR, new_year, self_signed};
use tokio::process::Command;

use crate::support::{call, start};

/// Runs a script of this folder against server 4, which holds no metadata.
async fn run(cluster: &Cluster, interpreter: &str, script: &str, scheme: &str) -> Result<()> {
    let mut command = Command::new(interpreter);
    command
        .arg(format!("{}/tests/{script}", env!("CARGO_MANIFEST_DIR")))
        .current_dir(&cluster.root);
    // No profile, proxy or credential of the caller reaches the clients.
    let is_passed =
        |name: &str| name == "PATH" || name == "NODE_PATH" || name.starts_with("FILES_");
    command
        .env_clear()
        .envs(env::vars_os().filter(|it| it.0.to_str().is_some_and(is_passed)))
        .env("HOME", cluster.root.path());
    let endpoint = format!("{scheme}://{}", cluster.servers[&4].listen);
    command.envs([
        ("AWS_ENDPOINT_URL", endpoint.as_str()),
        ("AWS_ACCESS_KEY_ID", &cluster.key.id),
        ("AWS_SECRET_ACCESS_KEY", &cluster.key.secret),
        ("AWS_DEFAULT_REGION", "us-east-1"),
        ("AWS_REGION", "us-east-1"),
        ("AWS_EC2_METADATA_DISABLED", "true"),
    ]);
    if scheme == "https" {
        command.env("NODE_EXTRA_CA_CERTS", "s3.pem");
    }
    assert!(command.status().await?.success(), "{script} failed");
    Ok(())
}

fn python() -> Result<String> {
    env::var("FILES_PYTHON").context("FILES_PYTHON")
}

#[tokio::test]
#[ignore = "needs rclone, and in FILES_PYTHON a Python with boto3 and pyarrow"]
async fn boto3_rclone_and_pyarrow_work_unchanged() -> Result<()> {
    run(&start(4, "").await?, &python()?, "everyday.py", "http").await
}

/// Only over TLS do the SDKs send unsigned chunks with a checksum after them.
#[tokio::test]
#[ignore = "needs the clients and the variables that `cargo xtask s3-clients` provides"]
async fn the_aws_cli_rclone_javascript_and_a_browser_work_over_tls() -> Result<()> {
    let mut cluster = start(4, "").await?;
    let certificate = cluster.root.path().join("s3.pem");
    let names = ["127.0.0.1", "*.s3.files.test"];
    self_signed(&certificate, &names, new_year(LAST_YEAR));

    cluster.kill(4).await?;
    let flags = "--domain s3.files.test --s3-cert s3.pem --s3-key s3.key";
    cluster.serve_with(4, flags)?;
    let endpoint = format!("https://{}", cluster.servers[&4].listen);
    let client = Client::new(&endpoint, cluster.key.clone(), Some(&certificate))?;
    call(&client, "PUT /bucket/ready", &[], "yes").await?;

    run(&cluster, &python()?, "over_tls.py", "https").await?;
    run(&cluster, "node", "over_tls.js", "https").await
}
