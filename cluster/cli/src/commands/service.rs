//! `orama service`: where a service runs, its mode and its profile, on a running cluster. Each change edits the
//! service's tables in the settings; `config` checks, signs, sends and follows it.

mod amend;
mod approvals;
mod aside;
mod credential;
mod declare;
mod deploy;
mod deployer;
mod history;
mod home;
mod http_port;
mod inspect;
mod ports;
mod submit;
mod summary;
pub mod upload;
mod variables;
mod versions;

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand, ValueEnum};
use orama_config::settings::services::{Service, portable};
use orama_config::settings::{Document, Scope, Settings, SettingsError};
use orama_policy::{Mode, Policy, Sets};
use orama_protocol::profiles::{ProfileInUse, ReleaseProfile};
use orama_protocol::statement::ClusterStatements;

use self::approvals::ApprovalArgs;
pub use self::deploy::{DeployArgs, deploy};
use crate::clients::gateway::Gateway;
use crate::commands::config::services::{groups, holders, release_profile, resolve};
use crate::commands::config::{self, ChangeArgs, Part, Proposal};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::credentials::Values;
use crate::shared::wallet::Wallet;
use crate::shared::{fleet, statement};
use crate::suggest;
use crate::text::printable;

const EXIT_CODES: &str = "\
Exit codes: 0 every node has the change, 1 a node reverted or refused it, 2 the change is invalid, 4 signatures are
missing, 5 no node has the service, 6 a node is off or has not finished.";

#[derive(Subcommand)]
pub enum ServiceCommand {
    /// Shows each node's mode and profile revision, and how far a rollout is.
    Status {
        /// Only this service.
        service: Option<String>,
    },
    /// Prints the profile that the settings give a service, as a file for `refusals` and `apply`.
    Profile {
        /// The name of the service.
        service: String,
        /// Print the release's profile, without any revision.
        #[arg(long)]
        release: bool,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Lists the environment variables of a service's profile. Plain ones have their values, and secret ones never do.
    Variables {
        /// The name of the service.
        service: String,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Merges the system calls that all nodes refused a service, and prints the rules that its profile lacks.
    ///
    /// Append them to the file and fill in each `why`. Exits with 6 if the refusals of a node are missing.
    Refusals {
        /// The service's profile.
        file: PathBuf,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Adds a service to the running cluster, without a release or a reboot. Its program must be in the image.
    ///
    /// The release signers approve its profile. It runs on all control-plane nodes, unless you name a label or a node.
    #[command(after_help = EXIT_CODES)]
    Add {
        /// The service's profile.
        file: PathBuf,
        #[command(flatten)]
        rollout: Rollout,
    },
    /// Removes a service that was added or deployed, with its settings and credentials. It never deletes data.
    ///
    /// A deployed service with data first loses only its versions. Otherwise the command refuses while a node has the data.
    #[command(after_help = EXIT_CODES)]
    Remove(declare::RemoveArgs),
    /// Lists the last versions of a deployed service.
    History {
        /// The name of the service.
        service: String,
    },
    /// Deploys an earlier version of a service again. Its data and its profile stay as they are.
    #[command(after_help = EXIT_CODES)]
    Rollback(versions::RollbackArgs),
    /// Manages the keys with which CI deploys one service, and changes nothing else.
    #[command(subcommand)]
    Deployer(deployer::DeployerCommand),
    /// Rolls out a revised profile, one node at a time. Only that service restarts, and a node reverts if it fails.
    #[command(after_help = EXIT_CODES)]
    Apply {
        /// The revised profile.
        file: PathBuf,
        /// The mode to run it in [default: the file's].
        #[arg(long)]
        mode: Option<ModeArg>,
        #[command(flatten)]
        rollout: Rollout,
    },
    /// Switches a service between audit and enforce mode, one node at a time.
    #[command(after_help = EXIT_CODES)]
    Mode {
        /// The name of the service.
        service: String,
        /// What happens to system calls outside the profile.
        mode: ModeArg,
        #[command(flatten)]
        rollout: Rollout,
    },
    /// Removes the mode and the revised profile of a service from the settings.
    Reset {
        /// The name of the service.
        service: String,
        #[command(flatten)]
        rollout: Rollout,
    },
    /// Runs a service on these nodes. A label overrides the cluster, and a node its labels.
    Enable(Placement),
    /// Stops running a service on these nodes, and keeps its data.
    Disable(Placement),
    /// Moves a service with its data to another node. It stops only while its last changes are copied.
    ///
    /// If the command is interrupted, run it again. The old node keeps its copy until you delete it.
    Move(home::MoveArgs),
    /// Lets a service continue with the data that one node has, even if that is old or empty, and gives up all other writes.
    Accept(home::AcceptArgs),
    /// Sets secrets for a service's profile. New values restart the service one node at a time.
    #[command(after_help = EXIT_CODES)]
    Credential(credential::CredentialArgs),
    /// Restarts a service on one node with empty folders, and keeps its data there as a copy.
    SetAside(aside::AsideArgs),
    /// Shows a profile that is new or looser than its release, and approves it as a release signer; needs no cluster.
    Sign(approvals::SignArgs),
}

#[derive(Clone, Copy, ValueEnum)]
pub enum ModeArg {
    /// They run, and are recorded.
    Audit,
    /// They are refused.
    Enforce,
}

impl From<ModeArg> for Mode {
    fn from(mode: ModeArg) -> Self {
        match mode {
            ModeArg::Audit => Self::Audit,
            ModeArg::Enforce => Self::Enforce,
        }
    }
}

#[derive(Args)]
pub struct Nodes {
    /// Only the nodes with this label.
    #[arg(long, value_name = "LABEL", conflicts_with = "node")]
    label: Option<String>,
    /// Only the node with this id, name or mesh address.
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
}

#[derive(Args)]
pub struct Placement {
    /// The name of the service.
    service: String,
    #[command(flatten)]
    nodes: Nodes,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Args)]
pub struct Rollout {
    #[command(flatten)]
    nodes: Nodes,
    #[command(flatten)]
    approval: ApprovalArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

pub fn run(command: ServiceCommand, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let reading = |nodes: &Nodes| Cluster::open(connection, nodes, statement::state);
    let changing = |it: &Rollout| Cluster::open(connection, &it.nodes, statement::state_with_secrets);
    match command {
        ServiceCommand::Status { service } => {
            inspect::status(&reading(&Nodes { label: None, node: None })?, service.as_deref(), output)
        }
        ServiceCommand::Profile { service, release, nodes } => {
            inspect::profile(&reading(&nodes)?, &service, release, output)
        }
        ServiceCommand::Variables { service, nodes } => variables::list(&reading(&nodes)?, &service, output),
        ServiceCommand::Refusals { file, nodes } => {
            let profile = ProfileFile::read(&file)?;
            inspect::refusals(&reading(&nodes)?, &profile, output)
        }
        ServiceCommand::Add { file, rollout } => {
            let profile = ProfileFile::read(&file)?;
            declare::add(changing(&rollout)?, &profile, &rollout, output)
        }
        ServiceCommand::Remove(args) => declare::remove(&args, connection.with_key()?, output),
        ServiceCommand::History { service } => versions::list(&connection.with_key()?, &service, output),
        ServiceCommand::Rollback(args) => versions::roll_back(&args, connection.with_key()?, output),
        ServiceCommand::Deployer(command) => deployer::run(&command, connection.with_key()?, output),
        ServiceCommand::Apply { file, mode, rollout } => {
            let (profile, cluster) = (ProfileFile::read(&file)?, changing(&rollout)?);
            let edit = cluster.revision(&profile, mode.map(Mode::from))?;
            cluster.change(&profile.name, &rollout, edit, output)
        }
        ServiceCommand::Mode { service, mode, rollout } => {
            let cluster = changing(&rollout)?;
            cluster.holders(&service)?;
            cluster.change(&service, &rollout, |old| Service { mode: Some(mode.into()), ..old }, output)
        }
        ServiceCommand::Reset { service, rollout } => {
            let reset = |old: Service| Service { mode: None, base: None, profile: None, ..old };
            let cluster = changing(&rollout)?;
            if let Some((first, _)) = holders(&cluster.state, &service).first() {
                let release = release_profile(&cluster.gateway, first, &service)?;
                let shipped = resolve(&Service::default(), &release, &cluster.state.cluster)?.policy;
                ports::check(&cluster.gateway, &cluster.state, first, &release, &shipped)?;
            }
            cluster.change(&service, &rollout, reset, output)
        }
        ServiceCommand::Enable(args) => place(&args, true, connection, output),
        ServiceCommand::Disable(args) => place(&args, false, connection, output),
        ServiceCommand::Move(args) => home::move_to(&args, &connection.with_key()?, output),
        ServiceCommand::Accept(args) => home::accept(&args, &connection.with_key()?, output),
        ServiceCommand::Credential(args) => credential::run(&args, connection, output),
        ServiceCommand::SetAside(args) => aside::run(&args, &connection.with_key()?, output),
        ServiceCommand::Sign(args) => approvals::sign(&args, output),
    }
}

/// Needs no signers, and leaves their signatures as they are.
fn place(args: &Placement, run: bool, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let Cluster { gateway, state, scope, .. } =
        Cluster::open(connection, &args.nodes, statement::state_with_secrets)?;
    let current = config::signed(&state)?;
    let service = Service { run: Some(run), ..current.service(&scope, &args.service) };
    let after = current.with_service(&scope, &args.service, &service).map_err(invalid)?;
    Proposal::new(gateway, state, after, output)?.apply(&args.change, &OnceCell::new(), output)
}

fn invalid(error: SettingsError) -> Failure {
    Failure::new(Exit::Usage, printable(&format!("nodes would refuse this: {error}"), 1000))
        .next("nothing was changed")
}

fn plain(profile: &str) -> Result<String, String> {
    portable(profile).map(|text| format!("{}\n", text.trim_end()))
}

fn sets_of(release: &ReleaseProfile) -> Sets {
    let mut sets = Sets::none();
    for (name, text) in &release.sets {
        sets.insert(name, &format!("sets/{name}.toml"), text);
    }
    sets
}

/// An operator's profile, whose sets are those of the nodes' release.
struct ProfileFile<'a> {
    path: &'a Path,
    name: String,
    text: String,
}

impl<'a> ProfileFile<'a> {
    fn read(path: &'a Path) -> Result<Self, Failure> {
        let text = orama_policy::read_bounded(path).map_err(|why| {
            Failure::new(Exit::Usage, format!("cannot read {}: {why}", path.display()))
                .next("give the profile's file; `orama service profile NAME > NAME.toml` writes one")
        })?;
        let table = text.parse::<toml::Table>().unwrap_or_default();
        let name = table.get("name").and_then(toml::Value::as_str).unwrap_or_default().to_owned();
        let file = Self { path, name, text };
        if file.name.is_empty() {
            // For its error, which names the line.
            file.parse(&ReleaseProfile::default())?;
        }
        Ok(file)
    }

    /// Returns the profile with only the characters that a wallet can show, and one final newline.
    fn portable(&self) -> Result<String, Failure> {
        plain(&self.text)
            .map_err(|why| Failure::new(Exit::Usage, format!("cannot apply {}: {why}", self.path.display())))
    }

    fn parse(&self, release: &ReleaseProfile) -> Result<Policy, Failure> {
        Policy::parse(&self.path.display().to_string(), &self.text, &sets_of(release)).map_err(|error| {
            let check = suggest::local_command(&["policy", "check", &crate::suggest::operand(self.path)]);
            Failure::new(Exit::Usage, printable(&error.to_string(), 1000))
                .next(format!("run `{check}` to list all errors; only the sets of the nodes' release count"))
        })
    }
}

/// The cluster's settings and nodes, and which of them a command is about.
struct Cluster {
    gateway: Gateway,
    state: ClusterStatements,
    scope: Scope,
    /// Ids, also of nodes that do not answer.
    selected: Vec<String>,
    /// The credentials of the command's service that it sets with its other changes.
    credentials: Values,
}

impl Cluster {
    fn open(
        connection: &Connection,
        nodes: &Nodes,
        read: impl FnOnce(&Gateway) -> Result<ClusterStatements, Failure>,
    ) -> Result<Self, Failure> {
        let gateway = connection.with_key()?;
        let state = read(&gateway)?;
        let scope = Part { label: nodes.label.clone(), node: nodes.node.clone() }.scope(&gateway)?;
        let selected = match &scope {
            Scope::Cluster => state.nodes.keys().chain(state.silent.keys()).cloned().collect(),
            Scope::Node(id) => vec![id.clone()],
            Scope::Label(label) => {
                let report = config::nodes(&gateway)?;
                let labelled = fleet::nodes(&report).filter(|node| node.labels.contains(label));
                labelled.map(|node| node.node_id.clone()).collect()
            }
        };
        Ok(Self { gateway, state, scope, selected, credentials: Values::new() })
    }

    /// Returns the signed settings, with the command's credentials for this service.
    fn settings(&self, name: &str) -> Result<Document, Failure> {
        let signed = config::signed(&self.state)?;
        if self.credentials.is_empty() {
            Ok(signed)
        } else {
            credential::with_values(&signed, name, &self.credentials)
        }
    }

    /// The selected nodes that answered and have this service. Never empty.
    fn holders(&self, name: &str) -> Result<Vec<(&String, &ProfileInUse)>, Failure> {
        let mut found = holders(&self.state, name);
        found.retain(|(id, _)| self.selected.contains(id));
        if !self.selected.is_empty() && self.selected.iter().all(|id| self.state.silent.contains_key(id)) {
            let what = format!("cannot find the service {}: no selected node answers", printable(name, 64));
            return Err(Failure::new(Exit::Unreachable, what).next("see `orama status`, and try again"));
        }
        if found.is_empty() {
            let what =
                format!("cannot find the service {}: no selected node reports it", printable(name, 64));
            return Err(Failure::new(Exit::NotFound, what).next("`orama service status` lists the services"));
        }
        Ok(found)
    }

    /// Returns the edit of the service's table that gives it the file's profile.
    fn revision(
        &self,
        file: &ProfileFile<'_>,
        mode: Option<Mode>,
    ) -> Result<impl FnOnce(Service) -> Service + use<>, Failure> {
        let (name, holders) = (&file.name, self.holders(&file.name)?);
        let (first, in_use) = holders[0];
        if let Some((other, _)) = holders.iter().find(|(_, other)| other.base != in_use.base) {
            let what = format!("cannot revise {name}: {first} and {other} run different releases of it");
            return Err(Failure::new(Exit::Failed, printable(&what, 300))
                .next("finish the update first, or select nodes with --label or --node"));
        }
        let release = release_profile(&self.gateway, first, name)?;
        let revised = file.parse(&release)?;
        crate::shared::previous_release::check_profile(&revised, &self.state)?;
        ports::check(&self.gateway, &self.state, first, &release, &revised)?;
        let own_mode = revised.seccomp.mode;
        let text = file.portable()?;
        // For a label or a node, a missing key would mean the cluster's mode or revision, not the file's.
        let is_whole = self.scope == Scope::Cluster;
        let mode = mode.or((!is_whole).then_some(own_mode));
        let is_shipped = is_whole && plain(&release.text).as_ref() == Ok(&text);
        let (base, profile) = (!is_shipped).then(|| (release.sha256(), text)).unzip();
        Ok(move |old| Service { mode, base, profile, ..old })
    }

    fn change(
        self,
        name: &str,
        rollout: &Rollout,
        edit: impl FnOnce(Service) -> Service,
        output: &Output,
    ) -> Result<(), Failure> {
        let wallet = OnceCell::new();
        let after = self.changed(name, rollout, edit, &wallet, output)?;
        Proposal::new(self.gateway, self.state, after, output)?.apply(&rollout.change, &wallet, output)
    }

    /// Replaces the service's table in the selected part of the settings, with the signatures that it then needs.
    fn changed(
        &self,
        name: &str,
        rollout: &Rollout,
        edit: impl FnOnce(Service) -> Service,
        wallet: &OnceCell<Wallet>,
        output: &Output,
    ) -> Result<Document, Failure> {
        let Self { gateway, state, scope, .. } = self;
        let current = self.settings(name)?;
        let with = |service: &Service| current.with_service(scope, name, service).map_err(invalid);
        let mut service = edit(current.service(scope, name));
        let earlier = std::mem::take(&mut service.signatures);
        let unsigned = with(&service)?;
        let members = config::members(&unsigned, gateway)?;
        let (old, new) = (current.lenient().0, unsigned.with_members(members).lenient().0);
        if *scope == Scope::Cluster {
            warn_of_overrides(&new, name, output);
        }
        let groups = groups(gateway, state, name, [&old, &new])?;
        for group in &groups {
            group.check_credentials(&current, &state.cluster)?;
        }
        service.signatures = approvals::collect(&state.cluster, groups, earlier, rollout, wallet, output)?;
        with(&service)
    }
}

fn warn_of_overrides(settings: &Settings, name: &str, output: &Output) {
    for (flag, parts) in [("--label", &settings.label), ("--node", &settings.node)] {
        for (part, tables) in parts {
            if tables.services.0.get(name).is_some_and(|own| own.mode.is_some() || own.profile.is_some()) {
                let words = ["service", "reset", name, flag, part.as_str()];
                let reset = suggest::command(&words);
                output.warning(&format!("{part} keeps its own mode or profile of {name} until `{reset}`"));
            }
        }
    }
}
