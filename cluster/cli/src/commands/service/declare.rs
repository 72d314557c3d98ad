//! `orama service add` and `remove`: a service that the settings declare, and that no release has.

use std::cell::OnceCell;

use clap::Args;
use orama_config::settings::declarations::Declaration;
use orama_config::settings::homes::Home;
use orama_config::settings::{Document, Scope};
use orama_policy::{Policy, State};
use orama_protocol::profiles::{ProfileChange, ProfileInUse};
use orama_protocol::statement::{Body as _, ClusterStatements};

use super::{Cluster, ProfileFile, Rollout, approvals, invalid};
use crate::clients::gateway::Gateway;
use crate::commands::config::declarations::{self, refused};
use crate::commands::config::services::{holders, is_taken_over};
use crate::commands::config::{self, ChangeArgs, Proposal, homes, revision};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::selection::address_of;
use crate::shared::wallet::Wallet;
use crate::shared::{statement, volumes};
use crate::suggest;
use crate::text::printable;

#[derive(Args)]
pub struct RemoveArgs {
    /// The name of the service.
    service: String,
    #[command(flatten)]
    change: ChangeArgs,
}

pub fn add(
    cluster: Cluster,
    file: &ProfileFile<'_>,
    rollout: &Rollout,
    output: &Output,
) -> Result<(), Failure> {
    let wallet = OnceCell::new();
    let after = declared(&cluster, file, rollout, &wallet, output)?;
    Proposal::new(cluster.gateway, cluster.state, after, output)?.apply(&rollout.change, &wallet, output)
}

/// Returns the settings with the service's declaration, its signatures, its placement and its first home.
pub(super) fn declared(
    cluster @ Cluster { gateway, state, scope, .. }: &Cluster,
    file: &ProfileFile<'_>,
    rollout: &Rollout,
    wallet: &OnceCell<Wallet>,
    output: &Output,
) -> Result<Document, Failure> {
    let (name, text, current) = (&file.name, file.portable()?, cluster.settings(&file.name)?);
    // The same profile again resumes the command, or adds the signatures of other release signers.
    let earlier = declarations::of(&current)?.remove(name);
    match &earlier {
        Some(earlier) if earlier.profile == text => {}
        Some(_) => return Err(is_taken(file)),
        None => check_name(file, state)?,
    }
    let mut declaration = Declaration::new(text, Vec::new());
    let declared = declaration.within(name, &declarations::release(gateway, state)?);
    crate::shared::previous_release::check_profile(&file.parse(&declared)?, state)?;
    let mut others = homes::policies(gateway, state, output);
    // A revision may have given a declared service other names and ports.
    for (other, it) in declarations::of(&current)? {
        let service = current.service(&Scope::Cluster, &other);
        let is_known = service.profile.is_none() && others.iter().any(|it| it.name == other);
        if !is_known && let Ok(revised) = service.resolve(&it.within(&other, &declared), &state.cluster) {
            others.retain(|it| it.name != other);
            others.push(revised.policy);
        }
    }
    let policy = declarations::check(&declared, &others, state).map_err(|why| refused(&why))?.policy;
    if earlier.is_none() {
        volumes::check_guarded(&policy)?;
    }
    let values = current.credentials().remove(name).flatten().unwrap_or_default();
    policy.check_credentials(|name| values.get(name)).map_err(|why| {
        let set = suggest::command(&["service", "credential", name, "NAME", "--file", "FILE"]);
        Failure::new(Exit::Usage, format!("cannot add {name}: {why}"))
            .next(format!("first set it with `{set}`"))
    })?;

    let is_new = earlier.is_none();
    let earlier = earlier.map(|it| it.signatures).unwrap_or_default();
    declaration.signatures =
        approvals::collect_for_declaration(&state.cluster, declared, earlier, rollout, wallet, output)?;
    let mut after = current.with_declaration(name, Some(declaration)).map_err(invalid)?;
    after = placed_in(after, scope, name)?;
    // A command that was interrupted before the declaration may have left a first home, which has no data.
    let needs_home = after.homes().get(name).is_none_or(|home| home.is_first);
    if is_new && policy.state() == State::OneCopy && needs_home {
        let home = first_home(&policy, &after, gateway, state)?;
        output.progress(&format!("{name} gets its home on {}", home.node));
        after = after.with_home(name, &home);
    }
    Ok(after)
}

/// Runs the service only on the nodes of a label, or on one node.
pub(super) fn placed_in(settings: Document, scope: &Scope, name: &str) -> Result<Document, Failure> {
    match scope {
        Scope::Cluster => Ok(settings),
        _ => homes::set_run(homes::set_run(settings, &Scope::Cluster, name, false)?, scope, name, true),
    }
}

fn is_taken(file: &ProfileFile<'_>) -> Failure {
    let apply = suggest::command(&["service", "apply", &suggest::operand(file.path)]);
    Failure::new(
        Exit::Usage,
        printable(&format!("cannot add {}: the cluster has that service", file.name), 200),
    )
    .next(format!("change its profile with `{apply}`, or choose another name"))
}

/// Refuses the name of a service of the release. A node may also list one that has just been removed.
fn check_name(file: &ProfileFile<'_>, state: &ClusterStatements) -> Result<(), Failure> {
    let holders = holders(state, &file.name);
    let Some((id, _)) = holders.first() else { return Ok(()) };
    let stays = |it: &ProfileInUse| {
        revision::is_current(state, &file.name, it) && it.change != ProfileChange::Waiting
    };
    if holders.iter().any(|(_, in_use)| stays(in_use)) {
        return Err(is_taken(file));
    }
    let what = format!("cannot add {}: {id} still has a service of that name", file.name);
    Err(Failure::new(Exit::Unfinished, printable(&what, 300))
        .next("try again when it uses the latest settings"))
}

/// Returns a record for the first node that answers and is to run the service. It prefers one that stays in the cluster,
/// and then one with the data that the service follows. The service starts there with an empty folder. A signed record
/// spares the nodes from agreeing on a home, and overrides that of an earlier service with this name.
fn first_home(
    policy: &Policy,
    after: &Document,
    gateway: &Gateway,
    state: &ClusterStatements,
) -> Result<Home, Failure> {
    let settings = after.clone().with_members(config::members(after, gateway)?).lenient().0;
    let (name, known) = (&policy.name, homes::survey(gateway, state));
    let has_data = |id: &String| {
        policy.after.iter().any(|it| known.get(it).is_some_and(|it| it.home.as_ref() == Some(id)))
    };
    let leaving = homes::leaving(&config::nodes(gateway)?);
    let placed = state.nodes.keys().filter(|id| homes::runs(&settings, state, id, name));
    let first = placed
        .min_by_key(|id| (leaving.contains(*id), !has_data(id), homes::is_worker(state, id), address_of(id)))
        .ok_or_else(|| {
            Failure::new(Exit::Unreachable, format!("cannot add {name}: no node that is to run it answers"))
                .next("name its home with --node")
        })?;
    let mut home = homes::record(gateway, first, statement::position(state, Document::KIND)?.0)?;
    home.is_first = true;
    Ok(home)
}

/// Whether any node may return to the release that it ran before, or has not said so.
fn may_roll_back(state: &ClusterStatements) -> bool {
    !state.silent.is_empty()
        || state.nodes.values().any(|node| node.release.as_ref().is_none_or(|it| it.can_roll_back))
}

pub fn remove(args: &RemoveArgs, gateway: Gateway, output: &Output) -> Result<(), Failure> {
    let (name, state) = (&args.service, statement::state_with_secrets(&gateway)?);
    let current = config::signed(&state)?;
    let is_declared = declarations::of(&current)?.contains_key(name);
    let after = if !is_declared && has_leftovers(name, &state, &current)? {
        current.without_service(name)
    } else if !is_declared {
        let what = printable(&format!("cannot remove {name}: no such service was added"), 200);
        let disable = suggest::command(&["service", "disable", name]);
        return Err(Failure::new(Exit::NotFound, what)
            .next(format!("to stop a service of the release, run `{disable}`")));
    } else if is_taken_over(&gateway, &state, name) {
        if may_roll_back(&state) {
            let what = format!("cannot remove the declaration of {name}: a rollback would need it");
            return Err(Failure::new(Exit::Failed, what).next("run `orama release finalize` first"));
        }
        current.with_declaration(name, None)
    } else {
        let policies = homes::policies(&gateway, &state, output);
        check_unused(name, &policies)?;
        let has_data = policies.iter().any(|policy| policy.name == *name && policy.has_unshared_data());
        if has_data && !super::versions::of(&current, name)?.is_empty() {
            output.progress(&format!(
                "{name} stops and loses its versions; its data stays until you delete it and remove the service again"
            ));
            homes::placed_on(current, name, &[], &state)?.with_versions(name, &[])
        } else {
            check_removal(name, &gateway, (&state, &current), &policies)?;
            current.without_service(name)
        }
    };
    Proposal::new(gateway, state, after.map_err(invalid)?, output)?.apply(
        &args.change,
        &OnceCell::new(),
        output,
    )
}

/// Returns whether the settings still name an application whose removal was interrupted after its record.
fn has_leftovers(name: &str, state: &ClusterStatements, current: &Document) -> Result<bool, Failure> {
    let is_removed = revision::merged(state)?.records.contains_key(name) && holders(state, name).is_empty();
    Ok(is_removed && !current.has_service_of(&Document::default(), name).map_err(invalid)?)
}

fn cannot_remove(name: &str, exit: Exit, why: &str) -> Failure {
    Failure::new(exit, printable(&format!("cannot remove {name}: {why}"), 300))
}

fn check_unused(name: &str, policies: &[Policy]) -> Result<(), Failure> {
    let user = policies.iter().find(|other| other.after.iter().any(|needed| needed == name));
    user.map_or(Ok(()), |user| {
        Err(cannot_remove(name, Exit::Failed, &format!("{} comes after it", user.name))
            .next("remove that service first"))
    })
}

/// Refuses while a node may have the service's data. Without the declaration no node would report, back up or guard it.
fn check_removal(
    name: &str,
    gateway: &Gateway,
    (state, current): (&ClusterStatements, &Document),
    policies: &[Policy],
) -> Result<(), Failure> {
    let failed = |exit, why: String| cannot_remove(name, exit, &why);
    let mut own = policies.iter().filter(|policy| policy.name == name).peekable();
    if own.peek().is_some() && own.all(|policy| !policy.has_unshared_data()) {
        return Ok(());
    }
    let unknown = |id: &str| {
        failed(Exit::Unreachable, format!("{id} may have its data, and is locked, unreachable or behind"))
            .next("bring that node back or remove it, and try again")
    };
    state.silent.keys().next().map_or(Ok(()), |id| Err(unknown(id)))?;
    let settings = current.lenient().0;
    for (id, node) in &state.nodes {
        let is_current = node.profiles.get(name).is_some_and(|it| revision::is_current(state, name, it));
        let status = homes::status(gateway, id)?;
        let data = status.own_data.and_then(|mut all| all.remove(name)).filter(|_| is_current);
        let has_copy = data.ok_or_else(|| unknown(id))?.has_copy;
        if has_copy || status.named_alarms.iter().any(|alarm| alarm.name == format!("aside-{name}")) {
            let mut disable = vec!["service", "disable", name];
            disable.extend(["--node", id].into_iter().filter(|_| settings.assigns(id, name)));
            let [disable, aside] =
                [&disable[..], &["service", "set-aside", name, "--node", id]].map(suggest::command);
            return Err(failed(Exit::Failed, format!("{id} has its data")).next(format!(
                "`{disable}` stops it and keeps the data; to give the data up, then run `{aside}`, delete that copy \
                 with --delete, and remove the service"
            )));
        }
    }
    Ok(())
}
