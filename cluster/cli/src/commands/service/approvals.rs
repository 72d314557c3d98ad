//! The release signers' approval of a profile that is looser than its release, or not in it. A file carries the request from one
//! signer's machine to the next. What a signer is shown and what they sign are both computed from it, never read from it.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use clap::Args;
use orama_config::settings::declarations;
use orama_config::settings::services::{Resolved, Service, mode_name};
use orama_protocol::profiles::ReleaseProfile;
use orama_wallet::Address;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Rollout;
use crate::commands::config::declarations::refused;
use crate::commands::config::services::{Group, change_lines, resolve};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::consent::Consent;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::text::{printable, printable_lines};
use crate::{bounded, suggest};

const VERSION: u32 = 1;
const FILE_LIMIT_BYTES: u64 = 4 << 20;
/// Of requests and of signatures in a file: each pair costs a key recovery.
const ITEMS_MAX: usize = 64;

#[derive(Args)]
pub struct ApprovalArgs {
    /// If the change is looser than the release or adds a service, also sign it as a release signer, with the same wallet.
    #[arg(long)]
    approve: bool,
    /// Take the release signers' signatures from this file; if some are missing, write it for `orama service sign`.
    #[arg(long, value_name = "FILE")]
    approvals: Option<PathBuf>,
    /// The command prints a summary of its own, so what is approved is shown in full only before a question.
    #[arg(skip)]
    pub(super) has_summary: bool,
}

impl ApprovalArgs {
    /// Signs with the owner's wallet, unless the signatures come from a file.
    pub fn approve_by_default(&mut self) {
        self.approve |= self.approvals.is_none();
    }
}

#[derive(Args)]
pub struct SignArgs {
    /// The file that --approvals wrote. The signature is added to it.
    file: PathBuf,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Approvals {
    version: u32,
    cluster: String,
    signatures: Vec<String>,
    /// Several, if nodes differ in release, mode or profile.
    requests: Vec<Request>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    /// With the signatures that other layers of the settings have.
    wanted: Service,
    release: ReleaseProfile,
    /// `release` has the profile of a service that the settings declare, and that profile is what is approved.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    declares: bool,
}

impl Request {
    fn resolve(&self, cluster: &str) -> Result<Resolved, Failure> {
        match self.declares {
            true => declarations::resolve(&self.release, cluster).map_err(|why| refused(&why)),
            false => resolve(&self.wanted, &self.release, cluster),
        }
    }
}

/// The signatures that these nodes need, from the `earlier` ones, the file and this wallet. A dry run takes what exists.
pub fn collect(
    cluster: &str,
    groups: Vec<Group>,
    earlier: Vec<String>,
    rollout: &Rollout,
    wallet: &OnceCell<Wallet>,
    output: &Output,
) -> Result<Vec<String>, Failure> {
    let request = |Group { after: wanted, release, .. }| Request { wanted, release, declares: false };
    gather(cluster, groups.into_iter().map(request).collect(), earlier, rollout, wallet, output)
}

/// Like [`collect`], for the profile of a declared service.
pub fn collect_for_declaration(
    cluster: &str,
    declared: ReleaseProfile,
    earlier: Vec<String>,
    rollout: &Rollout,
    wallet: &OnceCell<Wallet>,
    output: &Output,
) -> Result<Vec<String>, Failure> {
    let request = Request { wanted: Service::default(), release: declared, declares: true };
    gather(cluster, vec![request], earlier, rollout, wallet, output)
}

fn gather(
    cluster: &str,
    requests: Vec<Request>,
    earlier: Vec<String>,
    Rollout { approval: args, change, .. }: &Rollout,
    wallet: &OnceCell<Wallet>,
    output: &Output,
) -> Result<Vec<String>, Failure> {
    let mut open =
        Approvals { version: VERSION, cluster: cluster.into(), signatures: Vec::new(), requests: Vec::new() };
    let mut approved = Vec::new();
    for request in requests {
        let resolved = request.resolve(cluster)?;
        if resolved.check_signatures(&request.release, &request.wanted.signatures).is_err()
            && !approved.contains(&resolved.approval)
        {
            approved.push(resolved.approval);
            open.requests.push(request);
        }
    }
    open.take(&earlier)?;
    if let Some(path) = args.approvals.as_deref().filter(|path| path.exists()) {
        let offered = Approvals::read(path)?.signatures;
        // Writing a new request would destroy them.
        if open.take(&offered)? == 0 && !offered.is_empty() && open.missing()?.is_some() {
            let what =
                format!("cannot use {}: its signatures are for another profile or mode", path.display());
            return Err(Failure::new(Exit::Usage, what).next("apply what was signed, or name a new file"));
        }
    }
    if change.dry_run {
        return Ok(open.signatures);
    }
    if args.approve && open.missing()?.is_some() {
        if !(args.has_summary && change.consent.is_given()) {
            open.describe(false, output)?;
        }
        change.consent.ask("you approve this as a release signer")?;
        open.sign(Wallet::find_once(&change.wallet, wallet)?, output)?;
    }
    let Some(why) = open.missing()? else { return Ok(open.signatures) };
    let next = match &args.approvals {
        Some(path) => {
            open.write(path)?;
            let sign = suggest::local_command(&["service", "sign", &suggest::operand(path)]);
            format!("have release signers run `{sign}`, then repeat this command")
        }
        None => "add --approve if your wallet signs releases, and --approvals FILE for other signers".into(),
    };
    Err(Failure::new(Exit::Unauthorized, why).next(next))
}

pub fn sign(args: &SignArgs, output: &Output) -> Result<(), Failure> {
    let mut approvals = Approvals::read(&args.file)?;
    approvals.describe(true, output)?;
    args.consent.ask_locally("you approve this as a release signer")?;
    approvals.sign(&Wallet::find(&args.wallet)?, output)?;
    approvals.write(&args.file)?;
    let missing = approvals.missing()?;
    let human = match &missing {
        Some(why) => format!("signed; pass {} to the next signer: {why}", args.file.display()),
        None => format!("signed; {} has enough signatures: return it to the owner", args.file.display()),
    };
    output.answer(&json!({ "approved": missing.is_none(), "missing": missing }), &human);
    Ok(())
}

impl Approvals {
    fn read(path: &Path) -> Result<Self, Failure> {
        let failed = |why: String| {
            Failure::new(Exit::Usage, format!("cannot read {}: {}", path.display(), printable(&why, 300)))
                .next("give a file that --approvals wrote")
        };
        let text = bounded::read_text(path, FILE_LIMIT_BYTES).map_err(|error| failed(error.to_string()))?;
        let file: Self = serde_json::from_str(&text).map_err(|error| failed(error.to_string()))?;
        if file.version != VERSION {
            return Err(failed(format!("it has version {}, and this CLI reads {VERSION}", file.version)));
        }
        if !(1..=ITEMS_MAX).contains(&file.requests.len()) || file.signatures.len() > ITEMS_MAX {
            return Err(failed(format!("expected 1 to {ITEMS_MAX} requests, and no more signatures")));
        }
        Ok(file)
    }

    fn write(&self, path: &Path) -> Result<(), Failure> {
        orama_files::replace(path, format!("{:#}\n", json!(self)).as_bytes(), 0o666).map_err(|error| {
            Failure::new(Exit::Failed, format!("cannot write {}: {error}", path.display()))
                .next("check the directory and its free space")
        })
    }

    fn resolved(&self) -> Result<Vec<(&Request, Resolved)>, Failure> {
        self.requests.iter().map(|it| Ok((it, it.resolve(&self.cluster)?))).collect()
    }

    /// Why the signatures are not enough.
    fn missing(&self) -> Result<Option<String>, Failure> {
        Ok(self.resolved()?.iter().find_map(|(request, resolved)| {
            let all = [&self.signatures[..], &request.wanted.signatures[..]].concat();
            resolved.check_signatures(&request.release, &all).err().map(|why| printable(&why, 1000))
        }))
    }

    /// Keeps the signatures that count for a request, and returns how many do.
    fn take(&mut self, offered: &[String]) -> Result<usize, Failure> {
        let mut counted = Vec::new();
        for (request, resolved) in self.resolved()?.iter().filter(|(_, resolved)| resolved.needs_signers) {
            let any = ReleaseProfile { threshold: 1, ..request.release.clone() };
            let counts = |it: &&String| resolved.check_signatures(&any, std::slice::from_ref(*it)).is_ok();
            counted.extend(offered.iter().filter(counts).cloned());
        }
        let count = counted.len();
        self.signatures.extend(counted);
        self.signatures.sort();
        self.signatures.dedup();
        Ok(count)
    }

    /// `in_full` adds the profile's whole text.
    fn describe(&self, in_full: bool, output: &Output) -> Result<(), Failure> {
        for (Request { wanted, release, declares }, resolved) in self.resolved()? {
            if *declares {
                let heading = format!("the new service {}, in cluster {}:", release.service, self.cluster);
                output.progress(&printable(&heading, 400));
                output.progress(&printable_lines(&release.text));
                continue;
            }
            if let Some(text) = wanted.profile.as_ref().filter(|_| in_full && !resolved.superseded) {
                output.progress(&printable_lines(text));
            }
            let (name, mode) = (&release.service, mode_name(resolved.policy.seccomp.mode));
            let (cluster, base) = (&self.cluster, release.sha256());
            let heading = format!(
                "{name} in {mode} mode, in cluster {cluster}, compared with the release's profile {base}:"
            );
            output.progress(&printable(&heading, 400));
            let text = crate::commands::config::services::text_diff(release, [&Default::default(), wanted]);
            change_lines(&resolved.changes).chain(text).for_each(|line| output.progress(&line));
        }
        Ok(())
    }

    fn sign(&mut self, wallet: &Wallet, output: &Output) -> Result<(), Failure> {
        let mut signatures = Vec::new();
        let mut listed = self.requests.iter().flat_map(|it| &it.release.signers);
        let may_count = wallet
            .known_address()?
            .is_none_or(|own| listed.any(|signer| signer.parse::<Address>().is_ok_and(|it| it == own)));
        for (_, Resolved { approval, .. }) in self.resolved()?.into_iter().filter(|_| may_count) {
            output.progress(&format!("signing: the wallet will show the approval's SHA-256, {approval}"));
            signatures.push(wallet.sign(&approval.to_string())?.to_string());
        }
        if self.take(&signatures)? > 0 {
            return Ok(());
        }
        let signers = self.requests.first().map(|it| it.release.signers.join(", ")).unwrap_or_default();
        Err(Failure::new(
            Exit::Unauthorized,
            "cannot approve the profile: this wallet does not sign releases",
        )
        .next(format!("use the wallet of a release signer: {}", printable(&signers, 1000))))
    }
}
