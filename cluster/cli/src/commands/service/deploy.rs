//! `orama deploy`: finds or writes the profile of an image, and declares or revises its service. `versions` does the rest.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use clap::Args;
use orama_config::settings::services::Service;
use orama_config::settings::{Document, Scope};
use orama_container::Image;
use orama_policy::{Policy, State};

use super::versions::{self, Deployment};
use super::{Cluster, ProfileFile, Rollout, amend, declare, deployer, invalid};
use crate::commands::config::{declarations, homes};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::container;
use crate::shared::credentials::{self, Values};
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
    let values = env_file.as_deref().map_or(Ok(Values::new()), credentials::read_env_file);
    let values = values.map_err(|why| Failure::new(Exit::Usage, why))?;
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
    let mut file = profile_file(&path, name, in_use.as_deref(), &image, output)?;
    let written = file.text.clone();
    let amended = amend::with_names(&written, &domain);
    match amended.and_then(|text| amend::with_variables(&text, cluster.credentials.keys())) {
        Ok(text) => file.text = text,
        // Parsing it below names the line.
        Err(_) if domain.is_empty() && cluster.credentials.is_empty() => {}
        Err(why) => return Err(declarations::refused(&format!("cannot add to {}: {why}", path.display()))),
    }
    let checked = |cluster: &Cluster| {
        let policy = file.parse(&declarations::release(&cluster.gateway, &cluster.state)?)?;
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
            after = cluster.changed(name, &rollout, cluster.revision(&file, None)?, &wallet, output)?;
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
        declare::declared(&cluster, &file, &rollout, &wallet, output)?
    };
    let label = image.hints().name.as_deref().unwrap_or_default();
    let Cluster { gateway, state, .. } = cluster;
    let deployment = Deployment { gateway, state, name, change: &rollout.change, wallet, output };
    let deployed = deployment.roll_out(after, (image.id(), label), Some(image.files()), consent);
    // A name that was refused, declined or only tried does not stay in the file.
    let is_signed = deployed.as_ref().err().is_none_or(|failure| failure.exit == Exit::Unfinished);
    if file.text != written && is_signed && !rollout.change.dry_run {
        orama_files::replace(
            &path.canonicalize().unwrap_or_else(|_| path.clone()),
            file.text.as_bytes(),
            0o644,
        )
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot write {}: {error}", path.display())))?;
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

/// Writes the file unless it exists. A machine that lacks it gets the profile that the cluster has.
fn profile_file<'a>(
    path: &'a Path,
    name: &str,
    in_use: Option<&str>,
    image: &Image,
    output: &Output,
) -> Result<ProfileFile<'a>, Failure> {
    if path.symlink_metadata().is_err() {
        let text = in_use.map_or_else(|| container::draft(name, image.hints(), output), str::to_owned);
        orama_files::create(path, text.as_bytes(), 0o666).map_err(|error| {
            Failure::new(Exit::Failed, format!("cannot write {}: {error}", path.display()))
                .next("name another file with --profile")
        })?;
        output.progress(&format!("wrote {}; keep it with the application's source", path.display()));
    }
    ProfileFile::read(path)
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
