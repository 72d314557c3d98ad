//! `orama config`: shows and changes the cluster's settings. A file is validated with the nodes' own parser before
//! anything is sent, and no secret is ever printed.

pub mod declarations;
mod history;
pub mod homes;
pub mod placement;
pub mod progress;
pub mod revision;
pub mod services;
mod warnings;

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use orama_config::settings::{Change, Document, Scope, Settings, SettingsError};
use orama_protocol::gateway::FleetReport;
use orama_protocol::statement::{Body as _, ClusterStatements, OwnerStatement, record_name};
use orama_release::Hash;
use serde_json::json;

use self::revision::Sent;
use self::services::Review;
use crate::clients::gateway::{Gateway, PATIENCE};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::selection::{Node, address_of};
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::shared::{fleet, statement};
use crate::wait::Wait;
use crate::{bounded, text};

/// With its comments, which are not sent.
const FILE_LIMIT_BYTES: u64 = 256 * 1024;

#[derive(Subcommand)]
pub enum ConfigCommand {
    /// Prints the settings as a file for `apply`, with "<secret>" in place of each secret.
    Get {
        #[command(flatten)]
        part: Part,
        /// An earlier revision, as `history` lists them.
        #[arg(long, value_name = "NUMBER")]
        revision: Option<u64>,
    },
    /// Validates a file and shows what `apply` would change.
    Diff(FileArgs),
    /// Sets the keys that a TOML file names, signed by the owner's wallet.
    ///
    /// All other keys keep their values, and so does a secret that is written as "<secret>". Nodes change their
    /// networks one at a time, and stop at the first that is cut off. Nodes that are off get the settings when they
    /// return.
    Apply(ApplyArgs),
    /// Removes keys or whole tables from the settings, so that their defaults apply.
    Unset(UnsetArgs),
    /// Lists the latest revisions of the settings, and what each changed.
    History(Part),
    /// Applies an earlier revision again, as a new one. Secrets keep their current values.
    Revert {
        /// As `history` lists them [default: the one before the current].
        #[arg(value_name = "REVISION")]
        revision: Option<u64>,
        #[command(flatten)]
        part: Part,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Shows which nodes have the settings, and each node's network and update source.
    Status,
}

#[derive(Args)]
pub struct Part {
    /// Only the tables of this label, written without the prefix `label.LABEL`.
    #[arg(long, value_name = "LABEL", conflicts_with = "node")]
    pub label: Option<String>,
    /// Only the tables of the node with this id, name or mesh address, written without the prefix `node."ID"`.
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
}

#[derive(Args)]
pub struct FileArgs {
    /// The settings, or `-` for stdin.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Also remove every key that the file does not name, such as the backups and the revised profiles of services.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    part: Part,
}

#[derive(Args)]
pub struct ApplyArgs {
    #[command(flatten)]
    source: FileArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Args)]
pub struct UnsetArgs {
    /// A key as `diff` shows it, such as update.window, or a table, such as quotas.ipfs.
    #[arg(value_name = "KEY", required = true)]
    keys: Vec<String>,
    #[command(flatten)]
    part: Part,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Args)]
pub struct ChangeArgs {
    /// Only validate the settings and show what would change.
    #[arg(long)]
    pub dry_run: bool,
    /// Return when the nodes have the settings, without waiting until they have changed their networks and services.
    #[arg(long)]
    pub no_wait: bool,
    #[command(flatten)]
    pub consent: Consent,
    #[command(flatten)]
    pub wallet: WalletArgs,
}

/// The cluster's settings, and what is to replace them.
pub struct Proposal {
    gateway: Gateway,
    state: ClusterStatements,
    changes: Vec<Change>,
    review: Review,
    /// It has only the settings if nothing changes, since a new revision repeats a rollout that has failed.
    drafts: Vec<OwnerStatement>,
}

pub fn run(command: ConfigCommand, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let wallet = OnceCell::new();
    match command {
        ConfigCommand::Get { part, revision } => get(&connection.with_key()?, &part, revision, output),
        ConfigCommand::Diff(source) => read(&source, connection, output).map(|it| it.show(output)),
        ConfigCommand::Apply(args) => {
            read(&args.source, connection, output)?.apply(&args.change, &wallet, output)
        }
        ConfigCommand::Unset(args) => {
            unset(&args, connection.with_key()?, output)?.apply(&args.change, &wallet, output)
        }
        ConfigCommand::History(part) => history::list(&connection.with_key()?, &part, output),
        ConfigCommand::Revert { revision, part, change } => {
            history::revert(connection.with_key()?, revision, &part, output)?.apply(&change, &wallet, output)
        }
        ConfigCommand::Status => progress::status(&connection.with_key()?, output),
    }
}

impl Part {
    /// An id needs no node: the tables of one that has left can still be removed.
    pub fn scope(&self, gateway: &Gateway) -> Result<Scope, Failure> {
        Ok(match (&self.label, &self.node) {
            (Some(label), _) => Scope::Label(label.clone()),
            (None, Some(id)) if address_of(id).is_some() => Scope::Node(id.clone()),
            (None, Some(name)) => Scope::Node(Node::named(name).find(&nodes(gateway)?)?.node_id.clone()),
            (None, None) => Scope::Cluster,
        })
    }
}

/// With secrets, so it needs the role `own`.
pub fn current(gateway: &Gateway) -> Result<Settings, Failure> {
    Ok(document(&statement::state_with_secrets(gateway)?)?.lenient().0)
}

pub fn document(state: &ClusterStatements) -> Result<Document, Failure> {
    Ok(revision::merged(state)?.document)
}

pub fn sequence(state: &ClusterStatements) -> u64 {
    state.latest(Document::KIND).map_or(0, |latest| latest.sequence)
}

/// What the gateway says goes into the next signed text only if the owner has signed it before.
fn verify(state: &ClusterStatements, statement: &OwnerStatement) -> Result<(), Failure> {
    statement::authority(state)?.verify(statement).map_err(|refusal| {
        let of = record_name(&statement.kind).map(|name| format!(" of {name}")).unwrap_or_default();
        let what = format!("cannot use revision {}{of}: {refusal}", statement.sequence);
        Failure::new(Exit::Failed, text::printable(&what, 300)).next("check the gateway, or use another one")
    })
}

/// The current settings with the applications' records, for a command that changes only some of them.
pub fn signed(state: &ClusterStatements) -> Result<Document, Failure> {
    for statement in state.statements.iter().filter(|it| is_part_of_settings(it)) {
        verify(state, statement)?;
    }
    document(state)
}

fn is_part_of_settings(statement: &OwnerStatement) -> bool {
    statement.kind == Document::KIND || record_name(&statement.kind).is_some()
}

/// The settings in which a file replaces this scope. A whole file may replace settings that the owner has not signed,
/// unless it would keep some of their tables.
fn base(state: &ClusterStatements, scope: &Scope) -> Result<Document, Failure> {
    let stored = document(state)?;
    if *scope == Scope::Cluster && !stored.has_tables_of_commands() { Ok(stored) } else { signed(state) }
}

pub fn nodes(gateway: &Gateway) -> Result<FleetReport, Failure> {
    let mut wait = Wait::up_to(PATIENCE);
    loop {
        let (_, report) =
            fleet::fetch(gateway).map_err(|error| error.into_failure("cannot list the nodes"))?;
        // A degraded report may lack a node or a label.
        let Some(why) = &report.degraded else { return Ok(report) };
        if !wait.again("waiting for the cluster to elect a leader") {
            let what = format!("cannot list the nodes: {}", text::printable(why, 200));
            return Err(Failure::new(Exit::Failed, what).next("see `orama status`, and try again"));
        }
    }
}

/// The nodes that have each of the document's labels now.
pub fn members(document: &Document, gateway: &Gateway) -> Result<BTreeMap<String, Vec<String>>, Failure> {
    let labels = document.labels();
    if labels.is_empty() {
        return Ok(BTreeMap::new());
    }
    let report = nodes(gateway)?;
    let with_nodes = |label: String| {
        let labelled = fleet::nodes(&report).filter(|node| node.labels.contains(&label));
        let mut ids: Vec<String> = labelled.map(|node| node.node_id.clone()).collect();
        ids.sort();
        (label, ids)
    };
    Ok(labels.into_iter().map(with_nodes).collect())
}

fn get(gateway: &Gateway, part: &Part, revision: Option<u64>, output: &Output) -> Result<(), Failure> {
    let (document, sequence) = match revision {
        Some(number) => {
            let statement = history::find(gateway, Some(number))?;
            let earlier = Document::of(&statement).map_err(|error| Failure::because(Exit::Failed, &error))?;
            (earlier.with_records_of(&document(&statement::state(gateway)?)?), number)
        }
        None => statement::state(gateway).and_then(|state| Ok((document(&state)?, sequence(&state))))?,
    };
    let document = document.part(&part.scope(gateway)?);
    let file = match sequence {
        0 => warnings::NO_REVISION.to_owned(),
        _ => format!("{}{sequence}\n{document}", warnings::REVISION),
    };
    output.answer(
        &json!({ "sequence": sequence, "settings": document }),
        text::printable_lines(&file).trim_end(),
    );
    Ok(())
}

fn invalid(file: &Path, error: &dyn std::error::Error) -> Failure {
    let cause = text::printable(&orama_failure::chain(error), 1000);
    Failure::new(Exit::Usage, format!("cannot apply {}: {cause}", file.display()))
        .next("correct the file; nothing was changed")
}

fn read(args: &FileArgs, connection: &Connection, output: &Output) -> Result<Proposal, Failure> {
    let path = &args.file;
    let file =
        bounded::read_secret_or_stdin(path, FILE_LIMIT_BYTES).map_err(|error| invalid(path, &error))?;
    // What a failed `get > FILE` leaves.
    if file.trim().is_empty() {
        return Err(Failure::new(Exit::Usage, format!("cannot apply {}: it is empty", path.display()))
            .next("name the keys to change in it; `orama config unset KEY` removes one"));
    }
    // A mistake is reported without a gateway, unless the file needs the stored settings or a node's id.
    // The review waits for the stored settings, whose values it does not refuse.
    let scope = args.part.label.clone().map_or(Scope::Cluster, Scope::Label);
    let checked = if args.replace {
        Document::parse_unreviewed(&file, &Document::default(), &scope).map(drop)
    } else {
        Document::check_file(&file, &scope)
    };
    match checked {
        Ok(()) | Err(SettingsError::NoSecret(_)) => {}
        Err(SettingsError::Invalid(_)) if args.part.node.is_some() => {}
        Err(error @ SettingsError::Syntax { line, .. }) if orama_config::has_odd_space(&file, line) => {
            return Err(
                invalid(path, &error).next("that line has a no-break space; replace it with a plain one")
            );
        }
        Err(error) => return Err(invalid(path, &error)),
    }
    let gateway = connection.with_key()?;
    let (state, scope) = (statement::state_with_secrets(&gateway)?, args.part.scope(&gateway)?);
    let after = if args.replace {
        Document::parse_part(&file, &base(&state, &scope)?, &scope)
    } else {
        signed(&state)?.with_file(&file, &scope)
    };
    let after = after.map_err(|error| invalid(path, &error))?;
    warnings::kept_keys(&file, &after, &scope, output);
    let new = Proposal::new(gateway, state, after, output)?;
    warnings::overwrites(&file, &new.changes, &new.gateway, &new.state, output);
    Ok(new)
}

fn unset(args: &UnsetArgs, gateway: Gateway, output: &Output) -> Result<Proposal, Failure> {
    let state = statement::state_with_secrets(&gateway)?;
    let scope = args.part.scope(&gateway)?;
    let (after, not_set) = signed(&state)?.without_keys(&args.keys, &scope).map_err(|error| {
        let what = format!("cannot unset {}: {error}", args.keys.join(", "));
        Failure::new(Exit::Usage, text::printable(&what, 1000))
            .next("`orama config get` shows the keys; nothing was changed")
    })?;
    // This is no error, so that an interrupted command can be run again.
    for key in not_set {
        output
            .warning(&format!("{} is not set; `orama config get` shows the keys", text::printable(key, 200)));
    }
    Proposal::new(gateway, state, after, output)
}

/// Gives the node `new` the settings of `old`. The caller has asked for confirmation. The labels' other members stay as
/// the owner signed them: the gateway's own list could assign a service, and with it a secret, to any worker.
/// `rehome` adds the homes that the new node gets.
pub fn replace_node(
    gateway: &Gateway,
    [old, new]: [&str; 2],
    labels: &[String],
    (keeps_network, is_resumed): (bool, bool),
    rehome: impl Fn(Document, &ClusterStatements) -> Result<Document, Failure>,
    (wallet, opened): (&WalletArgs, &OnceCell<Wallet>),
    output: &Output,
) -> Result<(), Failure> {
    let state = statement::state_with_secrets(gateway)?;
    let replaced = |before: Document| rehome(before.with_node_replaced(old, new, keeps_network), &state);
    let (stored, wanted) = (document(&state)?, replaced(document(&state)?)?);
    warnings::unsigned_labels(&wanted.lenient().0, new, labels, output);
    // An earlier run may have stored the settings, and then have seen their rollout fail.
    let may_be_unfinished = is_resumed && state.latest(Document::KIND).is_some();
    if !may_be_unfinished && stored.changes(&wanted).is_empty() {
        return Ok(());
    }
    // A service that waits for its data cannot pass the trial of a revised profile yet.
    let (after, no_wait) = (replaced(signed(&state)?)?, wanted.homes() != stored.homes());
    let args = ChangeArgs { dry_run: false, no_wait, consent: Consent::GIVEN, wallet: wallet.clone() };
    Proposal::exact(gateway.clone(), state, after, output)?.apply(&args, opened, output)
}

/// The unsigned statement that makes `after` the cluster's next settings. It changes no application's record.
pub fn draft(state: &ClusterStatements, after: &Document) -> Result<OwnerStatement, Failure> {
    let number = statement::position(state, Document::KIND)?.0;
    after.draft(&state.cluster, number, &statement::random()?).map_err(statement::unwritable)
}

impl Proposal {
    /// Creates a proposal in which each label is resolved to the nodes that have it now.
    pub fn new(
        gateway: Gateway,
        state: ClusterStatements,
        after: Document,
        output: &Output,
    ) -> Result<Self, Failure> {
        let members = members(&after, &gateway)?;
        for (label, _) in members.iter().filter(|(_, nodes)| nodes.is_empty()) {
            output.warning(&format!("no node has the label {label}; label some, then apply again"));
        }
        Self::exact(gateway, state, after.with_members(members), output)
    }

    /// Creates a proposal that keeps the labels' members as they are in `after`.
    pub fn exact(
        gateway: Gateway,
        state: ClusterStatements,
        after: Document,
        output: &Output,
    ) -> Result<Self, Failure> {
        let mut drafts = revision::drafts(&state, &after)?;
        if drafts.is_empty() {
            drafts.push(draft(&state, &after)?);
        }
        let before = document(&state)?;
        homes::check(&gateway, &state, [&before, &after])?;
        let changes = before.changes(&after);
        warnings::doubtful_values(&after.lenient().0, output);
        warnings::unknown_names(&after, &state, output);
        let review = Review::new(&gateway, &state, [&before, &after], changes.is_empty(), output)?;
        Ok(Self { gateway, state, changes, review, drafts })
    }

    fn show(&self, output: &Output) {
        let listed = [lines(&self.changes), self.review.lines.clone()].concat().join("\n");
        let human = if listed.is_empty() { "nothing would change" } else { &listed };
        let Review { lines: services, unsigned, .. } = &self.review;
        unsigned.iter().for_each(|why| output.warning(why));
        output.answer(&json!({ "changes": self.changes, "services": services, "unsigned": unsigned }), human);
    }

    pub fn apply(self, args: &ChangeArgs, wallet: &OnceCell<Wallet>, output: &Output) -> Result<(), Failure> {
        if args.dry_run {
            self.show(output);
            return Ok(());
        }
        let Self { gateway, state, changes, review, drafts } = &self;
        let follow_services =
            |sent: &Sent| if args.no_wait { Ok(()) } else { review.follow(gateway, sent, output) };
        let follow = |sent: Sent| {
            let has_networks = sent.has_settings && !args.no_wait;
            let networks =
                if has_networks { progress::follow(gateway, &sent.delivery, output) } else { Ok(()) };
            let ended = networks.and_then(|()| follow_services(&sent));
            progress::report(changes, Some(sent.delivery), "applied", ended, output)
        };
        if changes.is_empty()
            && !review.retries
            && !has_diverged(state)
            && progress::failures(state, sequence(state)).is_empty()
        {
            let mut sent = Sent::of(state);
            // After an interruption: the same revision again reaches the remaining nodes.
            if let Some(latest) = state.latest(Document::KIND).filter(|_| progress::is_under_way(state)) {
                sent.add(statement::send(gateway, latest)?);
                return follow(sent);
            }
            for held in state.statements.iter().filter(|it| is_part_of_settings(it)) {
                sent.add(state.delivery(held));
            }
            let ended = follow_services(&sent);
            return progress::report(changes, Some(sent.delivery), "nothing changes", ended, output);
        }
        lines(changes).iter().for_each(|change| output.progress(change));
        self.confirm(args.consent, output)?;
        follow(revision::send(gateway, state, drafts, &|| Wallet::find_once(&args.wallet, wallet), output)?)
    }

    /// Shows what changes for the services, and asks the operator.
    pub fn confirm(&self, consent: Consent, output: &Output) -> Result<(), Failure> {
        self.review.lines.iter().for_each(|change| output.progress(change));
        if let Some(why) = &self.review.unsigned {
            return Err(Failure::new(Exit::Unauthorized, why)
                .next("make this change with a command that collects them: see `orama service --help`"));
        }
        consent.ask("every node gets these settings")
    }
}

fn lines(changes: &[Change]) -> Vec<String> {
    let line = |Change { key, from, to }: &Change| {
        // A profile would fill the screen; the review says what it changes.
        let is_long = (key.contains("services.") || key.starts_with("declaration."))
            && (key.ends_with(".profile") || key.ends_with(".signatures"));
        let shown = |value: &Option<String>| match value {
            Some(value) if is_long => Some(format!("<text {:.8}>", Hash::of(value.as_bytes()).to_string())),
            value => value.clone(),
        };
        text::printable(&Change { key: key.clone(), from: shown(from), to: shown(to) }.to_string(), 1000)
    };
    changes.iter().map(line).collect()
}

/// Whether a node has settings that the gateway's cannot replace. A new revision does.
fn has_diverged(state: &ClusterStatements) -> bool {
    let own = state.latest(Document::KIND).map(|latest| latest.sha256());
    let mut heads = state.nodes.values().filter_map(|node| node.held.get(Document::KIND));
    heads.any(|head| head.sequence >= sequence(state) && Some(&head.sha256) != own.as_ref())
}
