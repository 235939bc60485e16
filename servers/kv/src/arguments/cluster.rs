//! The subcommands of `kv cluster`, and their dispatch to [`kv::admin::cluster`].
//!
//! The doc comments in [`Command`] become the help text. A shard is a replicated group that owns
//! some of the 16,384 hash slots.

use std::path::PathBuf;

use anyhow::ensure;
use clap::Subcommand;
use kv::admin::cluster::slots::SlotSet;
use kv::admin::cluster::status::Number;
use kv::admin::cluster::{self, Cluster, backup, moves::Limits};
use kv::admin::restore::Plan;
use kv::base::endpoint::Endpoint;
use kv::chaos::demo;

use super::{Member, NewNode, ProtocolOption, consent};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Make a running group, with its data, the first shard of a new cluster.
    ///
    /// The group pauses once to sort its keys by slot. From then on it refuses requests whose keys
    /// are in different slots. Only a backup and `kv restore` undo this.
    Create {
        #[command(flatten)]
        member: Member,
        /// Go ahead although a request in the last ten minutes used keys of different slots.
        #[arg(long)]
        force: bool,
    },
    /// Add an empty, running group as a shard without slots.
    ///
    /// If the group already is a shard of this cluster, the others learn its addresses. That is
    /// needed after `kv cluster restore`.
    Add {
        #[command(flatten)]
        member: Member,
        /// The client address of any member of the group to add.
        #[arg(long, value_name = "ADDRESS")]
        group: Endpoint,
    },
    /// Move all slots of a shard to the others, and take it out of the cluster.
    Remove {
        #[command(flatten)]
        member: Member,
        /// The shard's number, as `kv cluster status` shows it.
        #[arg(long, value_name = "NUMBER")]
        shard: Number,
        #[command(flatten)]
        limits: Limits,
    },
    /// Move slots, with their keys, to a shard.
    ///
    /// The move goes on if this command is interrupted. `kv cluster stop` cancels it.
    Move {
        #[command(flatten)]
        member: Member,
        /// Slots and ranges from 0 to 16383, such as 0-99,200.
        #[arg(long)]
        slots: SlotSet,
        /// The number of the shard that gets them.
        #[arg(long, value_name = "NUMBER")]
        to: Number,
        #[command(flatten)]
        limits: Limits,
    },
    /// Give all shards the same number of slots, moving as few as possible.
    ///
    /// The moves replace earlier ones, and go on if this command is interrupted. `kv cluster stop`
    /// cancels them.
    Balance {
        #[command(flatten)]
        member: Member,
        #[command(flatten)]
        limits: Limits,
        /// Print the moves, and change nothing.
        #[arg(long)]
        dry_run: bool,
        /// Move no slots, but spread the shards' leaders evenly over the hosts.
        #[arg(long, conflicts_with_all = ["dry_run", "rate", "large"])]
        leaders: bool,
    },
    /// Cancel all planned moves. Slots that have moved stay where they are.
    Stop(Member),
    /// Show each shard's leader, keys, slots and moves. Exits with 1 if a shard or slot is unavailable.
    Status(Member),
    /// Save all shards to a directory. Writes go on, and moves pause.
    Backup {
        #[command(flatten)]
        member: Member,
        /// The directory, which must not exist.
        #[arg(long, value_name = "DIRECTORY")]
        to: PathBuf,
    },
    /// Bootstrap one shard of a new cluster from a backup: create the data directory of its first node.
    ///
    /// Run this and `kv serve` for each shard of the backup. Then connect each further shard to the
    /// first with `kv cluster add`, and add replicas with `kv join`.
    Restore {
        #[command(flatten)]
        source: backup::Source,
        #[command(flatten)]
        new_node: Box<NewNode>,
        #[command(flatten)]
        protocol_option: ProtocolOption,
        #[command(flatten)]
        plan: Plan,
    },
    /// After a loss of data, give the slots that have no owner to a shard, without their keys.
    ///
    /// Without --accept-data-loss it changes nothing and prints what it would do. Nodes of a lost
    /// shard must never run again.
    Adopt {
        #[command(flatten)]
        member: Member,
        /// The number of the shard that gets the slots.
        #[arg(long, value_name = "NUMBER")]
        to: Number,
        /// Shards whose nodes are all permanently lost, such as 2,5. The cluster forgets them.
        #[arg(long, value_name = "NUMBERS", value_delimiter = ',')]
        lost: Vec<Number>,
        /// Go ahead, although the keys of these slots are lost.
        #[arg(long)]
        accept_data_loss: bool,
    },
    /// Start three shards, add a fourth under load while leaders are killed, and read everything back.
    Demo(demo::cluster::Options),
}

fn report(line: &str) {
    eprintln!("{line}");
}

/// Discovers the cluster's shards through `--member`.
async fn connect(member: &Member) -> anyhow::Result<Cluster<'static>> {
    Cluster::connect(&member.member, &member.access()?, &report).await
}

impl Command {
    /// Runs the subcommand. Prints progress to the standard error, and the result to the standard
    /// output.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let result = match self {
            Self::Create { member, force } => {
                cluster::create(&member.member, &member.access()?, consent(force), &report).await
            }
            Self::Add { member, group } => connect(&member).await?.add(&group).await,
            Self::Remove {
                member,
                shard,
                limits,
            } => connect(&member).await?.remove(shard, limits).await,
            Self::Move {
                member,
                slots,
                to,
                limits,
            } => connect(&member).await?.move_slots(&slots, to, limits).await,
            Self::Balance {
                member,
                limits,
                dry_run,
                leaders,
            } => {
                let mut cluster = connect(&member).await?;
                match (leaders, dry_run) {
                    (true, _) => cluster.balance_leaders().await,
                    (false, true) => cluster.preview_balance().await,
                    (false, false) => cluster.balance(limits).await,
                }
            }
            Self::Stop(member) => connect(&member).await?.stop().await,
            Self::Status(member) => {
                let (table, health) = connect(&member).await?.status().await;
                // The table is printed even if the cluster is unhealthy and the command fails.
                print!("{table}");
                return health;
            }
            Self::Backup { member, to } => connect(&member).await?.backup(&to).await,
            Self::Restore {
                source,
                new_node,
                protocol_option,
                plan,
            } => backup::restore(&new_node.target(&protocol_option, &plan)?, &source),
            Self::Adopt {
                member,
                to,
                lost,
                accept_data_loss,
            } => {
                let mut cluster = connect(&member).await?;
                cluster.adopt(to, &lost, consent(accept_data_loss)).await
            }
            Self::Demo(options) => {
                let summary = demo::cluster::run(&options).await?;
                println!("\n{summary}");
                demo::warn_if_unoptimised("cluster demo");
                ensure!(
                    summary.is_flawless(),
                    "writes were lost, changed or refused"
                );
                return Ok(());
            }
        };
        println!("{}", result?);
        Ok(())
    }
}
