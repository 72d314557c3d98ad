//! `orama deploy`: finds or writes the profile of an image, and declares or revises its service. `versions` does the rest.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use orama_config::settings::services::Service;
use orama_config::settings::{Document, Scope};
use orama_container::Image;
use orama_policy::{Policy, State};

use super::versions::{self, Deployment};
use super::{Cluster, ProfileFile, Rollout, amend, credential, declare, deployer, invalid};
use crate::commands::config::{declarations, homes};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::container;
use crate::shared::credentials::EnvFile;
use crate::suggest;
use crate::text::printable;

/// The sections of a profile's explanation that say what it grants.
const GRANTS: [&str; 4] = ["Files", "Network", "Rights", "Limits"];

#[derive(Args)]
#[command(after_help = "\
Examples:
  docker save shop:latest | orama deploy - --name shop --yes
  orama deploy shop.tar --name shop --domain shop.example.com --env-file .env
  orama deploy shop.tar --name shop --dry-run

Exit codes: 0 every node runs it, 1 it failed, 2 the image or the profile is invalid, 4 signatures are missing, 6 a node is
off or has not finished.")]
pub struct DeployArgs {
    /// A Docker or OCI archive or folder, or `-` for standard input.
    image: PathBuf,
    /// The name of the service.
    #[arg(long, value_parser = container::service_name)]
    name: String,
    /// Its profile, which is written if it does not exist [default: NAME.toml].
    #[arg(long, value_name = "FILE")]
    profile: Option<PathBuf>,
    /// Serve it at https://NAME, with a certificate that the cluster gets. Adds the name to the profile. Repeatable.
    #[arg(long, value_name = "NAME", value_parser = host_name)]
    domain: Vec<String>,
    /// Set a credential for each NAME=VALUE in this .env file, and add its variable to the profile.
    #[arg(long, value_name = "FILE")]
    env_file: Option<PathBuf>,
    #[command(flatten)]
    rollout: Rollout,
}

fn host_name(text: &str) -> Result<String, &'static str> {
    let name = text.trim_end_matches('.').to_ascii_lowercase();
    let why = "give a host name such as shop.example.com, in ASCII and without https://, port or wildcard";
    orama_policy::is_host_name(&name).then_some(name).ok_or(why)
}

pub fn deploy(args: DeployArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let DeployArgs { image, name, profile, domain, env_file, mut rollout } = args;
    let EnvFile { values, lines } = credential::read_env_file(env_file.as_deref())?;
    let (path, name) = (profile.unwrap_or_else(|| format!("{name}.toml").into()), &name);
    // A wrong key is reported before the image is read, and the settings are read after that long wait.
    deployer::state(&connection.with_key()?, name)?;
    let image = container::read(&image, output)?;
    let mut cluster = Cluster::open(connection, &rollout.nodes, |gateway| deployer::state(gateway, name))?;
    if cluster.gateway.deployer().is_some() && !values.is_empty() {
        let what = format!("cannot deploy {name}: a deployer sets no credentials");
        return Err(Failure::new(Exit::Unauthorized, what).next("leave out --env-file"));
    }
    cluster.credentials = values;
    let current = cluster.settings(name)?;
    let declared = declarations::of(&current)?.remove(name).map(|it| it.profile);
    let in_use = declared.map(|declared| current.service(&Scope::Cluster, name).profile.unwrap_or(declared));
    let is_first = in_use.is_none();
    let is_new_file = path.symlink_metadata().is_err();
    if is_new_file {
        create_profile(&path, name, in_use.as_deref(), &image, output)?;
    }
    let mut file = ProfileFile::read(&path)?;
    check_variable_names(&lines, &file.text)?;
    let written = file.text.clone();
    let amended = amend::with_names(&written, &domain);
    match amended.and_then(|text| amend::with_variables(&text, cluster.credentials.keys())) {
        Ok(text) => file.text = text,
        // Parsing it below names the line.
        Err(_) if domain.is_empty() && cluster.credentials.is_empty() => {}
        Err(why) => return Err(declarations::refused(&format!("cannot add to {}: {why}", path.display()))),
    }
    // A file that this command writes has its flags from the start, unless the profile is refused with them.
    let is_saved = is_new_file && file.text != written && cluster.gateway.deployer().is_none();
    if is_saved {
        save(&path, &file.text)?;
    }
    let without_flags = |failure: Failure| {
        if is_saved && failure.exit == Exit::Usage {
            save(&path, &written).err().unwrap_or(failure)
        } else {
            failure
        }
    };
    let checked = |cluster: &Cluster| {
        let policy =
            file.parse(&declarations::release(&cluster.gateway, &cluster.state)?).map_err(without_flags)?;
        check(&policy, name, &path, &image).map(|()| policy)
    };

    let (wallet, mut consent) = (OnceCell::new(), Consent::GIVEN);
    rollout.approval.approve_by_default();
    let after = if cluster.gateway.deployer().is_some() {
        if in_use != Some(file.portable()?) || cluster.scope != Scope::Cluster {
            let what = format!("cannot deploy {name}: a deployer changes neither its profile nor its nodes");
            return Err(Failure::new(Exit::Unauthorized, what).next(format!(
                "have the owner deploy {}, and leave out --node and --label",
                path.display()
            )));
        }
        current
    } else if let Some(in_use) = in_use {
        let policy = checked(&cluster)?;
        let scope = std::mem::replace(&mut cluster.scope, Scope::Cluster);
        cluster.selected = cluster.state.nodes.keys().cloned().collect();
        let mut after = current.clone();
        if !cluster.credentials.is_empty() {
            consent = rollout.change.consent;
        }
        if in_use != file.portable()? {
            consent = rollout.change.consent;
            let revision = cluster.revision(&file, None).map_err(without_flags)?;
            after = cluster.changed(name, &rollout, revision, &wallet, output).map_err(without_flags)?;
        }
        placed_again(after, &policy, &scope, &cluster)?
    } else {
        let policy = checked(&cluster)?;
        output.progress(&format!("the profile of {name} grants this:"));
        let sections = orama_policy::explain(&policy).into_iter().filter(|it| GRANTS.contains(&it.title));
        sections
            .flat_map(|it| it.lines)
            .for_each(|line| output.progress(&printable(&format!("  {}", line.text), 300)));
        if !rollout.change.dry_run {
            let consent = std::mem::replace(&mut rollout.change.consent, Consent::GIVEN);
            consent
                .ask(&format!("{name} is added with this profile, which you approve as a release signer"))?;
        }
        declare::declared(&cluster, &file, &rollout, &wallet, output).map_err(without_flags)?
    };
    let label = image.hints().name.as_deref().unwrap_or_default();
    let Cluster { gateway, state, .. } = cluster;
    let deployment = Deployment { gateway, state, name, change: &rollout.change, wallet, output };
    let deployed = deployment.roll_out(after, (image.id(), label), Some(image.files()), consent);
    // The user's own file gets no name that was refused, declined or only tried. A first profile stays declared even
    // if its version fails, so the file must match it.
    let is_signed = deployed.as_ref().err().is_none_or(|failure| failure.exit == Exit::Unfinished);
    if file.text != written && !is_saved && (is_signed || is_first) && !rollout.change.dry_run {
        save(&path, &file.text)?;
        output.progress(&format!("changed {}; keep it with the application's source", path.display()));
    }
    deployed?;
    for name in domain.iter().filter(|_| !rollout.change.dry_run) {
        let status = suggest::command(&["status"]);
        output.progress(&format!(
            "point {name} at the control-plane nodes; `{status}` says if https://{name} lacks anything"
        ));
    }
    Ok(())
}

/// A machine that lacks the file gets the profile that the cluster has.
fn create_profile(
    path: &Path,
    name: &str,
    in_use: Option<&str>,
    image: &Image,
    output: &Output,
) -> Result<(), Failure> {
    let text = in_use.map_or_else(|| container::draft(name, image.hints(), output), str::to_owned);
    orama_files::create(path, text.as_bytes(), 0o666).map_err(|error| {
        Failure::new(Exit::Failed, format!("cannot write {}: {error}", path.display()))
            .next("name another file with --profile")
    })?;
    output.progress(&format!("wrote {}; keep it with the application's source", path.display()));
    Ok(())
}

fn save(path: &Path, text: &str) -> Result<(), Failure> {
    let target = path.canonicalize().unwrap_or_else(|_| path.into());
    orama_files::replace(&target, text.as_bytes(), 0o644)
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot write {}: {error}", path.display())))
}

/// A credential that the profile uses already needs no variable of its own name.
fn check_variable_names(lines: &BTreeMap<String, String>, profile: &str) -> Result<(), Failure> {
    for (name, line) in lines {
        if !orama_policy::is_variable_name(name) && !amend::uses_credential(profile, name) {
            let why = "a variable has letters, digits and _, and begins with neither a digit nor LD_";
            return Err(Failure::new(Exit::Usage, format!("cannot set {name} ({line}): {why}"))
                .next("rename it or remove that line; nothing was changed"));
        }
    }
    Ok(())
}

fn check(policy: &Policy, name: &str, path: &Path, image: &Image) -> Result<(), Failure> {
    let entrypoint = image.entrypoint();
    let has_command =
        !(entrypoint.program.is_empty() && entrypoint.arguments.is_empty() && policy.args.is_empty());
    let why = match () {
        () if policy.name != name => format!("it is the profile of {}", policy.name),
        () if !policy.is_deployed() => "it lacks `image = true` in [root]".into(),
        () if !has_command && policy.binary.as_os_str().is_empty() => {
            "the image has no command; set `binary`".into()
        }
        () => return Ok(()),
    };
    Err(declarations::refused(&format!("cannot deploy {name} with {}: {why}", path.display())))
}

/// Places a service that has no version, as after its removal. Its data decides where, or else the command's flags do.
fn placed_again(
    settings: Document,
    policy: &Policy,
    scope: &Scope,
    cluster: &Cluster,
) -> Result<Document, Failure> {
    let name = policy.name.as_str();
    let (has_version, placement) = (!versions::of(&settings, name)?.is_empty(), settings.lenient().0);
    let home = settings.homes().remove(name).map(|home| home.node);
    let runs = |id: &str| homes::runs(&placement, &cluster.state, id, name);
    let is_off = !cluster.state.nodes.keys().any(|id| runs(id));
    let is_there = match scope {
        Scope::Cluster => true,
        Scope::Node(id) => runs(id),
        Scope::Label(_) => settings.service(scope, name).run == Some(true),
    };
    if has_version && !is_there {
        let [enable, moves] = [["enable", name, "--node"], ["move", name, "--to"]]
            .map(|words| suggest::command(&[&["service"], &words[..], &["NODE"]].concat()));
        return Err(Failure::new(Exit::Usage, format!("cannot place {name}: it is deployed already")).next(
            format!(
                "leave out --node and --label, and use `{}`",
                if home.is_some() { moves } else { enable }
            ),
        ));
    }
    match (home, scope) {
        _ if has_version => Ok(settings),
        (Some(home), _) if runs(&home) => Ok(settings),
        (Some(home), _) => homes::placed_on(settings, name, &[&home], &cluster.state),
        // Each node has data of its own, and the removal has forgotten which ones ran the service.
        (None, Scope::Cluster | Scope::Label(_)) if policy.state() == State::PerNode && is_off => {
            Err(Failure::new(
                Exit::Usage,
                format!("cannot place {name}: it would start empty on nodes without its data"),
            )
            .next("name one of its nodes with --node, and enable it for the others afterwards"))
        }
        (None, Scope::Cluster) if is_off => {
            let service = Service { run: None, ..settings.service(scope, name) };
            settings.with_service(scope, name, &service).map_err(invalid)
        }
        (None, _) => declare::placed_in(settings, scope, name),
    }
}
