//! `orama image customize`: a copy of a finished image with a seed on its boot partition. Nothing else changes, so the root
//! hash and Secure Boot signatures hold. Like `cp`, it does not sync; the copy gets its name only when it is complete.

mod qcow2;

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use clap::Args;
use nix::errno::Errno;
use nix::unistd::{Whence, lseek};
use orama_config::review::Review;
use orama_config::seed::{self, Seed};
use orama_slots::disk::PARTITION_NAMES;
use orama_slots::{Device, kept, previous};
use tempfile::NamedTempFile;
use toml::{Table, Value};

use self::qcow2::Qcow2;
use super::disk::{self, Format, Sectors};
use super::inputs::check_formats;

pub(super) type Cause = Box<dyn std::error::Error + Send + Sync>;

#[derive(Args, Debug, Clone, Default)]
pub struct Customize {
    /// The image, raw or qcow2. It is not changed; what an earlier run set in it is kept unless replaced
    pub image: PathBuf,
    /// Address of the owner's wallet, which `orama wallet` prints
    #[arg(long, value_name = "0x…")]
    pub owner: Option<String>,
    /// Static IPv4 address with prefix length, such as 203.0.113.7/24 [default: from a config drive or DHCP]
    #[arg(long, value_name = "IP/N")]
    pub address: Option<String>,
    /// Default gateway of that address
    #[arg(long, value_name = "IP", requires = "address")]
    pub router: Option<Ipv4Addr>,
    /// Resolvers, instead of the provider's
    #[arg(long, value_name = "IP", value_delimiter = ',')]
    pub dns: Vec<Ipv4Addr>,
    /// Name or MAC address of the public interface
    #[arg(long, value_name = "NAME")]
    pub interface: Option<String>,
    /// MTU of the public interface
    #[arg(long, value_name = "BYTES")]
    pub mtu: Option<u16>,
    /// Release directory from which the node takes updates
    #[arg(long, value_name = "URL")]
    pub update_url: Option<String>,
    /// Wallet that signs releases; repeat it for several [default: the owner]
    #[arg(long, value_name = "0x…")]
    pub signer: Vec<String>,
    /// How many signatures a release needs [default: 1]
    #[arg(long, value_name = "N", requires = "signer")]
    pub threshold: Option<u8>,
    /// Seed file, with the tables [owner], [gateway], [network] and [update]; the options above override it
    #[arg(long, value_name = "FILE")]
    pub seed: Option<PathBuf>,
    /// Format of the copy; another than the image's needs qemu-img [default: that of --out, else the image's]
    #[arg(long, value_enum)]
    pub format: Option<Format>,
    /// The copy, which must not exist [default: the image's name with -custom, in the current folder]
    #[arg(long, short, value_name = "FILE")]
    pub out: Option<PathBuf>,
}

#[derive(Debug)]
pub struct Customized {
    pub path: PathBuf,
    /// As it was written.
    pub seed: String,
    pub notes: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum CustomizeError {
    #[error("cannot read {} as an uncompressed raw or a qcow2 image of OramaOS", path.display())]
    Image { path: PathBuf, source: Cause },
    #[error("cannot read the seed file {}", path.display())]
    SeedFile { path: PathBuf, source: Cause },
    #[error("cannot use these settings: {0}")]
    Settings(String),
    #[error("cannot set {0}: the image's own agent.toml decides that; customize the generic image instead")]
    BuiltIn(&'static str),
    #[error("cannot write {}: it exists; remove it, or name another file with --out", .0.display())]
    Exists(PathBuf),
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: Cause },
}

impl CustomizeError {
    /// Whether the command line, or a file that it names, is at fault.
    pub fn is_usage(&self) -> bool {
        !matches!(self, Self::Write { .. })
    }
}

/// What an image holds already.
struct Found {
    format: Format,
    sectors: Sectors,
    config: orama_config::Config,
    seed: Table,
}

impl Customize {
    pub fn run(&self) -> Result<Customized, CustomizeError> {
        let unreadable = |source| CustomizeError::Image { path: self.image.clone(), source };
        let image = File::open(&self.image).map_err(|error| unreadable(error.into()))?;
        let found = inspect(&image).map_err(unreadable)?;
        let text = self.seed_over(found.seed)?.to_string();
        let mut notes = judge(&text, &found.config)?;

        let named = self.out.as_deref().and_then(Format::of_name);
        let format = self.format.or(named).unwrap_or(found.format);
        let stem = self.image.file_stem().unwrap_or_default().display();
        let path = self.out.clone().unwrap_or_else(|| format!("{stem}-custom.{}", format.extension()).into());
        check_formats(&[format], found.sectors)
            .map_err(|error| CustomizeError::Settings(error.to_string()))?;
        notes.extend(check_name(&path, format).map_err(CustomizeError::Settings)?);
        if path.symlink_metadata().is_ok() {
            return Err(CustomizeError::Exists(path));
        }
        match write(&image, &text, (found.format, format), &path) {
            Ok(()) => Ok(Customized { path, seed: text, notes }),
            Err(source) => Err(CustomizeError::Write { path, source }),
        }
    }

    fn seed_over(&self, mut seed: Table) -> Result<Table, CustomizeError> {
        if let Some(path) = &self.seed {
            let read = || -> Result<Table, Cause> {
                let text = orama_files::read_text(path, seed::LIMIT_BYTES)?;
                Seed::parse(&text)?;
                Ok(text.parse()?)
            };
            seed.extend(read().map_err(|source| CustomizeError::SeedFile { path: path.clone(), source })?);
        }
        let text = |value: &Option<String>| value.as_deref().map(|text| Value::from(text.trim()));
        let list = |items: Vec<String>| (!items.is_empty()).then(|| Value::from(items));
        let mode = text(&self.address).map(|address| {
            let router = self.router.map(|router| ("gateway".to_owned(), Value::from(router.to_string())));
            let fixed = Table::from_iter([("address".to_owned(), address)].into_iter().chain(router));
            Value::Table(Table::from_iter([("static".to_owned(), Value::Table(fixed))]))
        });
        let threshold = (!self.signer.is_empty()).then(|| i64::from(self.threshold.unwrap_or(1)));
        for (table, key, value) in [
            ("owner", "wallet", text(&self.owner)),
            ("network", "mode", mode),
            ("network", "dns", list(self.dns.iter().map(ToString::to_string).collect())),
            ("network", "interface", text(&self.interface)),
            ("network", "mtu", self.mtu.map(|mtu| i64::from(mtu).into())),
            ("update", "url", text(&self.update_url)),
            ("update", "signers", list(self.signer.clone())),
            ("update", "threshold", threshold.map(Value::from)),
        ] {
            if let Some(value) = value
                && let Value::Table(table) = seed.entry(table).or_insert(Value::Table(Table::new()))
            {
                table.insert(key.into(), value);
            }
        }
        Ok(seed)
    }
}

/// Refuses a name that promises another format, and returns a note for one that does not tell the format.
fn check_name(path: &Path, format: Format) -> Result<Option<String>, String> {
    let (shown, kind) = (path.display(), format!("{format:?}").to_lowercase());
    if path.as_os_str().as_encoded_bytes().ends_with(b"/") || path.is_dir() {
        return Err(format!("--out {shown} is a folder; name a file"));
    }
    // Cloud images of any format are commonly called .img.
    orama_files::check_output_name(path, &[&kind, "img"]).map_err(|why| {
        format!(
            "--out {shown}: {why}, and the copy would be a {kind} disk; write a .{} file, and then compress, \
             convert or upload it",
            format.extension()
        )
    })?;
    Ok((Format::of_name(path) != Some(format))
        .then(|| format!("{shown} is a {kind} disk, which its name does not say")))
}

/// The option that sets a key of the seed.
fn option_for(key: &str) -> Option<&'static str> {
    Some(match key {
        "owner.wallet" => "--owner",
        "network.mode.static.address" => "--address",
        "network.mode.static.gateway" => "--router",
        "network.dns" => "--dns",
        "network.interface" => "--interface",
        "network.mtu" => "--mtu",
        "update.url" => "--update-url",
        "update.signers" => "--signer",
        _ => return None,
    })
}

/// Refuses what the node would refuse or ignore, and returns what the operator should know.
fn judge(text: &str, image: &orama_config::Config) -> Result<Vec<String>, CustomizeError> {
    if text.is_empty() {
        return Err(CustomizeError::Settings("there are none; pass --owner, --address or --seed".into()));
    }
    // The line is one of a text that the operator has not seen.
    let unlined = |why: String| {
        why.strip_prefix("line ").and_then(|it| it.split_once(": ")).map_or(&*why, |it| it.1).to_owned()
    };
    let seed = Seed::parse(text).map_err(|why| CustomizeError::Settings(unlined(why)))?;
    let [own, named] = [&image.owner, &seed.owner].map(|owner| owner.as_ref().map(|owner| owner.wallet));
    let conflicts = [
        ("the owner", own.is_some() && named.is_some() && own != named),
        ("the release signers", image.trust().zip(seed.signers()).is_some_and(|(own, named)| own != named)),
        ("the gateway", seed.gateway.is_some() && (own.is_some() || image.gateway.is_some())),
    ];
    if let Some((what, _)) = conflicts.into_iter().find(|(_, conflicts)| *conflicts) {
        return Err(CustomizeError::BuiltIn(what));
    }
    let mut review = Review::of_seed(&seed);
    for finding in &mut review.findings {
        finding.key.extend(option_for(&finding.key).map(|option| format!(" ({option})")));
    }
    let mut notes = review.verdict().map_err(CustomizeError::Settings)?;
    if own.or(named).is_none() && image.gateway.is_none() && seed.gateway.is_none() {
        notes.push("no --owner: enrollment will ask for the code on the node's console".into());
    }
    Ok(notes)
}

fn inspect(image: &File) -> Result<Found, Cause> {
    let disk = Disk::open(image)?;
    let (esp, root) = (disk.partition(PARTITION_NAMES[0])?, disk.partition(PARTITION_NAMES[1])?);
    disk.check_length()?;
    let config = previous::read_root_file(&|buffer, at| root.read_at(buffer, at), orama_config::PATH)?;
    let seed = kept::read_file(&esp, seed::FILE)?.unwrap_or_default();
    Ok(Found {
        format: disk.format(),
        sectors: disk.sectors()?,
        config: orama_config::parse(Path::new(orama_config::PATH), str::from_utf8(&config)?)?,
        seed: orama_files::read_secret_from(seed.as_slice(), seed::LIMIT_BYTES)?.parse()?,
    })
}

fn write(image: &File, seed: &str, (from, to): (Format, Format), path: &Path) -> Result<(), Cause> {
    let temporary = || -> io::Result<NamedTempFile> {
        let folder = std::path::absolute(path)?.with_file_name("");
        tempfile::Builder::new().permissions(std::fs::Permissions::from_mode(0o666)).tempfile_in(folder)
    };
    let mut copy = temporary()?;
    copy_sparse(image, copy.as_file())?;
    kept::replace_file(
        &Disk::open(copy.as_file())?.partition(PARTITION_NAMES[0])?,
        seed::FILE,
        seed.as_bytes(),
    )?;
    if from != to {
        let converted = temporary()?;
        disk::convert_to((copy.path(), from), (converted.path(), to))?;
        copy = converted;
    }
    copy.persist_noclobber(path).map(drop).map_err(|failed| failed.error.into())
}

/// Most of a raw image is holes, which `io::copy` would fill.
pub(super) fn copy_sparse(mut from: &File, mut to: &File) -> io::Result<()> {
    to.set_len(from.metadata()?.len())?;
    let mut end = 0;
    loop {
        let start = match lseek(from, end, Whence::SeekData) {
            Err(Errno::ENXIO) => return Ok(()),
            found => found?,
        };
        end = lseek(from, start, Whence::SeekHole)?;
        from.seek(SeekFrom::Start(start as u64))?;
        to.seek(SeekFrom::Start(start as u64))?;
        io::copy(&mut from.take((end - start) as u64), &mut to)?;
    }
}

pub(super) struct Disk<'f> {
    file: &'f File,
    qcow2: Option<Qcow2<'f>>,
}

pub(super) struct Partition<'d> {
    disk: &'d Disk<'d>,
    bytes: Range<u64>,
}

impl<'f> Disk<'f> {
    pub fn open(file: &'f File) -> io::Result<Self> {
        if !file.metadata()?.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        Ok(Self { file, qcow2: Qcow2::open(file)? })
    }

    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        match &self.qcow2 {
            Some(qcow2) => qcow2.read_at(buffer, at),
            None => self.file.read_exact_at(buffer, at),
        }
    }

    pub fn format(&self) -> Format {
        if self.qcow2.is_some() { Format::Qcow2 } else { Format::Raw }
    }

    /// The GPT's header is in the second sector.
    pub fn sectors(&self) -> io::Result<Sectors> {
        let mut signature = [0; 8];
        self.read_at(&mut signature, Sectors::Small as u64)?;
        Ok(if signature == *b"EFI PART" { Sectors::Small } else { Sectors::Large })
    }

    /// A download that broke off would otherwise fail only at the provider. A qcow2 file ends with the backup GPT.
    pub fn check_length(&self) -> Result<(), Cause> {
        let end =
            self.qcow2.as_ref().map_or(self.partition(PARTITION_NAMES[3])?.bytes.end, |qcow2| qcow2.bytes);
        self.read_at(&mut [0], end - 1).map_err(|_| "it is truncated; download it again".into())
    }

    pub fn partition(&self, name: &str) -> Result<Partition<'_>, Cause> {
        let bytes = orama_formats::gpt::partition_named(|buffer, at| self.read_at(buffer, at), name)?;
        Ok(Partition { disk: self, bytes: bytes.ok_or_else(|| format!("it has no partition {name}"))? })
    }
}

impl Partition<'_> {
    fn on_disk(&self, offset: u64, length: usize) -> io::Result<u64> {
        let at = self.bytes.start.saturating_add(offset);
        let is_inside = at.saturating_add(length as u64) <= self.bytes.end;
        if is_inside { Ok(at) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

impl Device for Partition<'_> {
    fn bytes(&self) -> io::Result<u64> {
        Ok(self.bytes.end - self.bytes.start)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let at = self.on_disk(offset, buffer.len())?;
        self.disk.read_at(buffer, at)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let at = self.on_disk(offset, bytes.len())?;
        match &self.disk.qcow2 {
            Some(qcow2) => qcow2.write_at(bytes, at),
            None => self.disk.file.write_all_at(bytes, at),
        }
    }

    /// The order of writes does not matter in a file that has no name yet.
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
