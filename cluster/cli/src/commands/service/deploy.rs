//! `orama deploy`: finds or writes the profile of an image, and declares or revises its service. `versions` does the rest.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use clap::Args;
use orama_config::settings::declarations::Declaration;
use orama_config::settings::services::Service;
use orama_config::settings::{Document, Scope};
use orama_container::Image;
use orama_policy::{Instances, Policy, State};
use orama_protocol::statement::record_kind;

use super::variables::PlainArgs;
use super::versions::{self, Deployment};
use super::{
    Cluster, ProfileFile, Rollout, amend, credential, declare, deployer, http_port, invalid, summary,
};
use crate::clients::gateway::Gateway;
use crate::commands::config::{self, declarations, homes};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::container;
use crate::shared::credentials::EnvFile;
use crate::shared::instances::{self, with_instances};
use crate::shared::volumes;
use crate::suggest;

#[derive(Args)]
#[command(after_help = "\
Examples:
  docker save shop:latest | orama deploy - --name shop --yes
  orama deploy shop.tar --name shop --domain shop.example.com --env-file .env --var LOG_LEVEL=info
  orama deploy shop.tar --name shop --dry-run

Exit codes: 0 its nodes run it, 1 it failed, 2 the image or the profile is invalid, 4 signatures are missing, 6 a node is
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
    /// The port at which it answers those requests by HTTP, if the image's ports do not tell.
    #[arg(long, requires = "domain", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Run it on this many nodes, or on `all`. Sets the profile's `instances` [default for a new one without volumes: 1].
    #[arg(long, value_name = "N")]
    instances: Option<Instances>,
    /// Keep this folder of the image, with a home and backups. Adds it to the profile's `volumes`. Repeatable.
    #[arg(long, value_name = "PATH", value_parser = volumes::volume_path)]
    volume: Vec<String>,
    /// Set a credential for each NAME=VALUE in this .env file, and add its variable to the profile.
    #[arg(long, value_name = "FILE")]
    env_file: Option<PathBuf>,
    #[command(flatten)]
    plain: PlainArgs,
    #[command(flatten)]
    rollout: Rollout,
}

fn host_name(text: &str) -> Result<String, &'static str> {
    let name = text.trim_end_matches('.').to_ascii_lowercase();
    let why = "give a host name such as shop.example.com, in ASCII and without https://, port or wildcard";
    orama_policy::is_host_name(&name).then_some(name).ok_or(why)
}

pub fn deploy(args: DeployArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let DeployArgs {
        image,
        name,
        profile,
        domain,
        mut port,
        instances,
        volume,
        env_file,
        plain,
        mut rollout,
    } = args;
    let EnvFile { values, lines } = credential::read_env_file(env_file.as_deref())?;
    let plain = plain.read()?;
    let (path, name) = (profile.unwrap_or_else(|| format!("{name}.toml").into()), &name);
    // A wrong key is reported before the image is read, and the settings are read after that long wait.
    let read_own = |gateway: &Gateway| deployer::state(&gateway.only_for(Some(name)), name);
    read_own(&connection.with_key()?)?;
    let image = container::read_version(&image, name, output)?;
    let mut cluster = Cluster::open(connection, &rollout.nodes, read_own)?;
    if cluster.gateway.deployer().is_some() && !values.is_empty() {
        let what = format!("cannot deploy {name}: a deployer sets no credentials");
        return Err(Failure::new(Exit::Unauthorized, what).next("leave out --env-file"));
    }
    cluster.credentials = values;
    let current = cluster.settings(name)?;
    let declared = declarations::of(&current)?.remove(name).map(|it| it.profile);
    let in_use = declared.map(|declared| current.service(&Scope::Cluster, name).profile.unwrap_or(declared));
    let is_first = in_use.is_none();
    // A removed application still has its record, and a first profile needs a uid that no other has.
    if is_first && cluster.state.latest(&record_kind(name)).is_some() {
        cluster.state = deployer::state(&cluster.gateway, name)?;
    }
    let is_new_file = path.symlink_metadata().is_err();
    let lacks_port = |port: Option<u16>| port.is_none() && !domain.is_empty();
    if is_new_file && is_first && lacks_port(port) {
        port = http_port::choose(name, &image.hints().tcp_ports)?;
    }
    if is_new_file {
        // A machine that lacks the file gets the profile that the cluster has.
        let text = in_use.clone().unwrap_or_else(|| {
            let text = draft(&cluster, name, &image, port, &volume, output);
            if instances.is_none() { instances::drafted(text, &cluster.state, output) } else { text }
        });
        create_profile(&path, &text, output)?;
    }
    let mut file = ProfileFile::read(&path)?;
    let written = file.text.clone();
    if lacks_port(port) {
        port = http_port::choose(name, &amend::ports_for_https(&written))?;
    }
    let amended = amend::with_names(&written, &domain, port)
        .and_then(|text| with_instances(&text, instances))
        .and_then(|text| volumes::with_volumes(&text, &volume))
        .and_then(|text| amend::with_plain_variables(&text, &plain))
        .and_then(|text| amend::with_secret_variables(&text, lines.keys()));
    let has_additions = !domain.is_empty()
        || instances.is_some()
        || !volume.is_empty()
        || !plain.is_empty()
        || !lines.is_empty();
    match amended {
        Ok(text) => file.text = text,
        // Parsing it below names the line.
        Err(_) if !has_additions => {}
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
    // Only a change of the profile or the credentials is checked against the other applications.
    let is_only_version = in_use == file.portable().ok() && cluster.credentials.is_empty();
    let current = if is_only_version || cluster.gateway.deployer().is_some() {
        cluster.gateway = cluster.gateway.only_for(Some(name));
        current
    } else {
        cluster.state = deployer::state(&cluster.gateway, name)?;
        cluster.settings(name)?
    };
    let dry_run = rollout.change.dry_run;
    let shows_lints = dry_run || in_use != file.portable().ok();
    let checked = |cluster: &Cluster| -> Result<Policy, Failure> {
        let release = declarations::release(&cluster.gateway, &cluster.state)?;
        let policy = file.parse(&release).map_err(without_flags)?;
        check(&policy, name, &path, &image)?;
        volumes::check_wanted(&volume, &policy, &image).map_err(without_flags)?;
        volumes::warn_of_unlisted(&policy, &image.hints().volumes, output);
        if shows_lints {
            summary::show_lints(&file, &release, output);
        }
        Ok(policy)
    };

    let (wallet, mut consent) = (OnceCell::new(), Consent::GIVEN);
    rollout.approval.approve_by_default();
    rollout.approval.has_summary = true;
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
        if dry_run {
            summary::show_grants(&policy, output);
        }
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
        if dry_run || !rollout.change.consent.is_given() {
            summary::show_grants(&policy, output);
        } else {
            summary::show_summary(&policy, output);
        }
        if !dry_run {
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

/// Returns a first profile, without the image's health check while a node runs release 0.6. That release does not run the
/// check, so one that cannot pass would go unnoticed until the next update, and then stop the service.
fn draft(
    cluster: &Cluster,
    name: &str,
    image: &Image,
    port: Option<u16>,
    volumes: &[String],
    output: &Output,
) -> String {
    let mut hints = image.hints().clone();
    hints.volumes.extend_from_slice(volumes);
    if !cluster.state.nodes.values().all(|node| node.reads_records) && hints.health_check.take().is_some() {
        output.warning("the image's HEALTHCHECK is left out, since a node still runs release 0.6");
    }
    let declared =
        config::document(&cluster.state).ok().and_then(|it| it.declarations().ok()).unwrap_or_default();
    container::draft(name, &hints, port, &declared.values().filter_map(Declaration::uid).collect(), output)
}

fn create_profile(path: &Path, text: &str, output: &Output) -> Result<(), Failure> {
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
