//! The operator's commands for a running server: with plain output, and as the expressions that
//! runbooks of the reference implementation send to its remote console.

mod callers;
mod console;
mod elixir;
mod expression;
mod listing;
mod quorum;
pub(crate) mod responses;
pub(crate) mod transfer;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use model::error::Fatal;

use crate::base::failure::Failure;
use crate::base::{duration, output};
use crate::settings;
pub(crate) use console::{
    ACCOUNT_JOURNAL, Console, ConsoleError, Imported, Wait, items, journal_name, note_wait,
};
#[cfg(test)]
pub(crate) use elixir::inspect;
#[cfg(test)]
pub(crate) use expression::{Call, parse};
#[cfg(test)]
pub(crate) use listing::members as members_text;

/// The default timeout in milliseconds.
const WAIT_MS: u64 = 30_000;

/// The default timeout for moving groups, which takes as long as copying their data.
const WAIT_MEMBERS_MS: u64 = 600_000;

/// Selects the server.
#[derive(Debug, Args)]
pub(crate) struct LocalServer {
    /// The server's data directory, which contains its address and token. Defaults to the directory
    /// that `serve` would use, or to the directory that `dev` created here.
    #[arg(long, global = true, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
}

impl LocalServer {
    pub(crate) fn console(self) -> Result<Console, Failure> {
        settings::server_data_dir(self.data_dir).map(Console::new)
    }
}

#[derive(Debug, Args)]
pub(crate) struct Ops {
    #[command(flatten)]
    server: LocalServer,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print the node's full status and its view of the other nodes, as JSON.
    Status,
    /// Print the nodes that accept requests.
    ReadyNodes,
    /// Drain a node: move its leaderships away and mark it not ready.
    Drain {
        /// The node's name; defaults to the node that owns the data directory.
        node: Option<String>,
    },
    /// Return a drained node to service; waits if the node is still starting.
    Undrain {
        /// The node's name; defaults to the node that owns the data directory.
        node: Option<String>,
    },
    /// Transfer the leadership of a group to a node, now and whenever that node can lead; waits
    /// until it is done.
    Transfer {
        /// The group's number.
        group: String,
        /// The new leader, which must hold a copy of the group.
        #[arg(required_unless_present = "release")]
        node: Option<String>,
        /// Remove the preference, so that the group is led by its default node again.
        #[arg(long, conflicts_with = "node")]
        release: bool,
    },
    /// Move sessions to another tenant, online. Can be repeated.
    MoveSessions {
        /// The new tenant.
        #[arg(long, value_name = "TENANT")]
        to: String,
        /// Move all sessions of this tenant; `service` for those created without tokens.
        #[arg(long, value_name = "TENANT", required_unless_present = "session")]
        from: Option<String>,
        /// Move one session.
        #[arg(long, value_name = "ID", conflicts_with = "from")]
        session: Option<String>,
    },
    /// Print this node's heaviest tenants and principals with their refusals, and all suspensions.
    Callers {
        /// How many tenants and principals to print, from 1 to 1000.
        #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=1_000))]
        limit: u16,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Block a tenant or a principal on all nodes, including its open streams and webhooks.
    Suspend(callers::Subject),
    /// End a suspension.
    Resume(callers::Subject),
    /// Print the feeds and other subscriptions of all tenants.
    Feeds {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Print the nodes that hold data, or change them online.
    Members {
        #[command(subcommand)]
        action: Option<MembersAction>,
    },
    /// Print the number of groups, or double it online.
    Groups {
        #[command(subcommand)]
        action: Option<GroupsAction>,
    },
    /// Let a new cluster serve clients although it has not restored its archive. Erases nothing,
    /// but a session whose id a client takes can no longer be restored.
    Open,
    /// Overrule this node's comparison with its archive.
    Archive {
        #[command(subcommand)]
        action: ArchiveAction,
    },
    /// Print the nodes that should hold a group, its preferred leader first.
    GroupReplicas {
        /// The group's number.
        id: String,
    },
    /// Wait until this node accepts requests.
    WaitReady {
        /// The timeout, such as `30s`; milliseconds without a unit.
        #[arg(default_value_t = WAIT_MS, value_name = "TIMEOUT", value_parser = duration::milliseconds)]
        milliseconds: u64,
    },
    /// Wait until this node is drained and every live node knows it.
    WaitDrained {
        /// The timeout, such as `30s`; milliseconds without a unit.
        #[arg(default_value_t = WAIT_MS, value_name = "TIMEOUT", value_parser = duration::milliseconds)]
        milliseconds: u64,
    },
}

#[derive(Debug, Subcommand)]
enum MembersAction {
    /// Print each node, the groups it holds and leads, and the groups being moved.
    List,
    /// Add a data node, or give a dead one a new address. The other nodes learn the address, even
    /// if their configuration lacks it.
    Add {
        /// `name@host[:port]` with its peer port; the name alone if it is configured.
        node: String,
    },
    /// Remove a data node: its groups move to other nodes, online.
    Remove {
        /// The node to remove.
        node: String,
    },
    /// Wait until every group is held by exactly the nodes that should hold it.
    Wait {
        /// The timeout, such as `30s`; milliseconds without a unit.
        #[arg(default_value_t = WAIT_MEMBERS_MS, value_name = "TIMEOUT", value_parser = duration::milliseconds)]
        milliseconds: u64,
    },
}

#[derive(Debug, Subcommand)]
enum GroupsAction {
    /// Divide each group into two; waits until all are divided. This cannot be undone.
    Double {
        /// The current number of groups. With this flag the command is idempotent.
        #[arg(long, value_name = "GROUPS")]
        from: Option<u64>,
        /// The timeout, such as `30s`; milliseconds without a unit.
        #[arg(default_value_t = WAIT_MEMBERS_MS, value_name = "TIMEOUT", value_parser = duration::milliseconds)]
        milliseconds: u64,
    },
}

#[derive(Debug, Subcommand)]
enum ArchiveAction {
    /// Accept that the evicted events which `starcite status` reports as missing are lost, and
    /// confirm a changed archive.
    AcceptLoss,
    /// Serve this node's data although the archive may be newer. Erased text can return, and seqs
    /// can be given to other events.
    SkipComparison,
}

impl Ops {
    /// Runs the action and prints its result.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let console = self.server.console()?;
        let line = match self.action {
            Action::Status => console.status()?.to_string(),
            Action::ReadyNodes => format!("ready_nodes={}", console.ready_nodes()?.join(",")),
            Action::Drain { node } => {
                let node = console.drain(node.as_deref())?;
                quorum::warn(&console, Some(&node));
                format!("node {node} marked draining")
            }
            Action::Undrain { node } => {
                format!("node {} marked ready", console.undrain(node.as_deref())?)
            }
            Action::Transfer { group, node, .. } => {
                transfer::run(&console, &group, node.as_deref())?
            }
            Action::MoveSessions { to, from, session } => {
                let what = match (&from, &session) {
                    (_, Some(session)) => ("session", session.as_str()),
                    (Some(from), None) => ("from", from.as_str()),
                    (None, None) => unreachable!("clap requires one of them"),
                };
                let moved = console.move_sessions(what, &to)?;
                format!("{moved} sessions moved to {to}")
            }
            Action::Callers { limit, json } => {
                let report = console.get(&format!("/ops/callers?limit={limit}"))?;
                if json { report.to_string() } else { callers::text(&report) }
            }
            Action::Suspend(subject) => subject.send(&console, "suspend")?,
            Action::Resume(subject) => subject.send(&console, "resume")?,
            Action::Feeds { json } => {
                let report = console.get("/ops/feeds")?;
                if json { report.to_string() } else { callers::feeds_text(&report) }
            }
            Action::Members { action } => members(&console, action.unwrap_or(MembersAction::List))?,
            Action::Groups { action: None } => format!("groups={}", console.groups()?),
            Action::Groups { action: Some(GroupsAction::Double { from, milliseconds }) } => {
                double_groups(&console, from, milliseconds)?
            }
            Action::Open => {
                let is_opened = console.open()?;
                if console.has_unfinished_restore()? {
                    output::note(
                        "a restore is unfinished, so clients can read deleted and redacted text; \
                         run `starcite restore`",
                    );
                }
                format!("opened={is_opened}")
            }
            Action::Archive { action: ArchiveAction::AcceptLoss } => {
                format!("loss_accepted={}", console.overrule("accept-loss")?)
            }
            Action::Archive { action: ArchiveAction::SkipComparison } => {
                format!("comparison_skipped={}", console.overrule("skip-comparison")?)
            }
            Action::GroupReplicas { id } => {
                format!("group_replicas={}", console.replicas(&id)?.join(","))
            }
            Action::WaitReady { milliseconds } => wait(&console, Wait::Ready, milliseconds)?,
            Action::WaitDrained { milliseconds } => {
                let drained = wait(&console, Wait::Drained, milliseconds)?;
                quorum::warn(&console, None);
                drained
            }
        };
        output::line(&line)
    }
}

fn wait(console: &Console, wait: Wait, milliseconds: u64) -> Result<String, Failure> {
    let key = wait.key();
    if console.wait(wait, milliseconds) {
        return Ok(format!("{key}=true"));
    }
    Err(Failure::failed(format!("timeout waiting for {key} after {milliseconds}ms")))
}

fn double_groups(
    console: &Console,
    from: Option<u64>,
    milliseconds: u64,
) -> Result<String, Failure> {
    let from = from.map_or_else(|| console.groups(), Ok)?;
    // A repetition does not double the groups again.
    console.post(&format!("/ops/groups/double?from={from}"))?;
    let to = 2 * from;
    if console.wait_until(milliseconds, || console.groups().is_ok_and(|groups| to <= groups)) {
        return Ok(format!("groups={to}"));
    }
    Err(Failure::failed(format!(
        "timed out after {milliseconds} ms: not all of the {from} groups have divided yet; the doubling continues"
    )))
}

fn members(console: &Console, action: MembersAction) -> Result<String, Failure> {
    Ok(match action {
        MembersAction::List => listing::members(&console.members()?),
        MembersAction::Add { node } => {
            let node = console.command("members/add", Some(&node))?;
            format!("node {node} added to the data nodes")
        }
        MembersAction::Remove { node } => {
            let node = console.command("members/remove", Some(&node))?;
            format!("node {node} removed from the data nodes")
        }
        MembersAction::Wait { milliseconds } => wait(console, Wait::Settled, milliseconds)?,
    })
}

#[derive(Debug, Args)]
pub(crate) struct Rpc {
    #[command(flatten)]
    server: LocalServer,
    /// `Starcite.ControlPlane.Ops.<function>(<arguments>)`
    expression: String,
}

impl Rpc {
    /// Evaluates the expression and prints its value. `{:error, _}` is printed too, and makes the
    /// command fail.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let call = expression::parse(&self.expression).map_err(Failure::configuration)?;
        let value = elixir::evaluate(&self.server.console()?, call)?;
        output::line(&value)?;
        if value.starts_with("{:error,") { Err(Failure::reported(Fatal::Failed)) } else { Ok(()) }
    }
}
