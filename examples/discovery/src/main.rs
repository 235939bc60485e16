//! Runs the [`recipes`] on three kv processes, through a failover and the crash of an instance.

#![forbid(unsafe_code)]

mod recipes;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use recipes::{Registry, View};
use server_kit::kv::{group::Group, locate};
use tokio::sync::watch;
use tokio::task::JoinSet;

const PREFIX: &str = "shop/";
const LOCK: &str = "locks/nightly-report";
const SETTING: &str = "config/timeout";
const INSTANCES: [&str; 2] = ["services/cart/a", "services/cart/b"];
/// The recipes retry for ever, so this ends a run that is stuck.
const STUCK_AFTER: Duration = Duration::from_secs(300);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    ensure!(
        std::env::args_os().len() == 1,
        "this example takes no arguments"
    );
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let kv = locate::kv(None, &std::env::current_exe()?, package).await?;
    let mut group =
        Group::prepare(kv.context("kv is missing: run `cargo build --release --bin kv`")?)?;
    let result = tokio::select! {
        result = run(&mut group) => result,
        _ = tokio::signal::ctrl_c() => Err(anyhow!("interrupted")),
        () = tokio::time::sleep(STUCK_AFTER) => Err(anyhow!("the router never saw the last step")),
    };
    group.clean_up()?;
    result
}

async fn run(group: &mut Group) -> Result<()> {
    group.bootstrap("raft").await?;
    let registry = Registry(group.addresses());
    let (view, mut router) = watch::channel(View::new());
    tokio::spawn(registry.clone().mirror(PREFIX, view));
    let is_complete = |view: &View| {
        INSTANCES
            .iter()
            .chain(&[LOCK])
            .all(|key| view.contains_key(*key))
    };

    println!("1. Two instances register, and compete for a lock.");
    let setting = format!("{PREFIX}{SETTING}");
    registry.call(&["SET", &setting, "100ms", "NX"]).await;
    let mut instances = [0, 1].map(|index| start_instance(&registry, index));
    show(&mut router, is_complete).await?;

    let leader = group.leader().await?;
    println!(
        "2. kv's leader, node {}, is killed. Two operators have read 100ms, and both edit it.",
        leader + 1
    );
    group.kill(leader).await?;
    let edit = |new| registry.update(&setting, "100ms", new);
    let (first, second) = tokio::join!(edit("250ms"), edit("500ms"));
    ensure!(first == second, "one edit has overwritten the other");
    let value = first
        .filter(|value| value != "100ms")
        .context("both edits are lost")?;
    println!("   They want 250ms and 500ms, and both learn that {value} has won.");
    let view = show(&mut router, |view| {
        is_complete(view) && view.get(SETTING) == Some(&value)
    })
    .await?;

    let holder = INSTANCES
        .iter()
        .position(|name| view[LOCK] == *name)
        .context("an unknown owner holds the lock")?;
    let (crashed, survivor) = (INSTANCES[holder], INSTANCES[1 - holder]);
    println!("3. {crashed} crashes, without deregistering or releasing the lock.");
    instances[holder].shutdown().await;
    let has_moved = |view: &View| view.get(LOCK).is_some_and(|owner| owner == survivor);
    show(&mut router, |view| {
        has_moved(view) && !view.contains_key(crashed)
    })
    .await?;

    println!("4. It starts again.");
    instances[holder] = start_instance(&registry, holder);
    show(&mut router, is_complete).await.map(drop)
}

fn start_instance(registry: &Registry, index: usize) -> JoinSet<()> {
    let (name, mut tasks) = (INSTANCES[index], JoinSet::new());
    let address = format!("cart-{index}.example:8080");
    tasks.spawn(registry.clone().hold(format!("{PREFIX}{name}"), address));
    tasks.spawn(
        registry
            .clone()
            .hold(format!("{PREFIX}{LOCK}"), name.into()),
    );
    tasks
}

/// Waits until the router's view is as expected, and prints it.
async fn show(
    router: &mut watch::Receiver<View>,
    is_expected: impl FnMut(&View) -> bool,
) -> Result<View> {
    let began = Instant::now();
    let view = router.wait_for(is_expected).await?.clone();
    println!(
        "   After {} ms the router sees:",
        began.elapsed().as_millis()
    );
    for (key, value) in &view {
        println!("     {key:<22}{value}");
    }
    println!();
    Ok(view)
}
