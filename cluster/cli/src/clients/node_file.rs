//! Node files: how to reach a node without a gateway, and with which keys. Genesis writes `nodes/<node id>.toml` in
//! the environment's folder; a recovery file is the same with the sealed volume key. Both have mode 0600.

mod copy;

use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use ipnet::Ipv4Net;
use orama_mesh::{PrivateKey, PublicKey};
use orama_protocol::Redacted;
use orama_wallet::Address;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::failure::{Exit, Failure};
use crate::local::{io_failure, list_where, read_ca, write_private};
use crate::suggest;

/// Longest file, bytes; a real one has about 600.
const LIMIT_BYTES: u64 = 16 * 1024;
const VERSION: u32 = 1;

/// The file's content. No Debug: it holds keys.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeFile {
    version: u32,
    pub node_id: String,
    /// Where the node is reached from outside the mesh.
    pub node_ip: Ipv4Addr,
    pub wg_ip: Ipv4Addr,
    pub wireguard_port: u16,
    /// Of the node.
    pub wireguard_public_key: PublicKey,
    pub owner: Address,
    /// Of the owner's wallet, secp256k1 in hex; recovered from its signature.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner_public_key: Option<String>,
    /// Absent until the node has accepted the enrollment.
    pub agent_token: Option<Redacted>,
    operator: Operator,
    /// Only in recovery files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<SealedKey>,
}

/// The volume key, sealed to the owner's wallet or to the sealing key that is attached to it.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SealedKey {
    /// UUID of the volume that it opens.
    pub volume: String,
    /// Hex.
    pub sealed_key: String,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Operator {
    wireguard_private_key: Redacted,
    /// With prefix.
    address: String,
}

impl NodeFile {
    pub fn new(
        node_ip: Ipv4Addr,
        address: Ipv4Net,
        wireguard: (PublicKey, u16),
        owner: Address,
        operator: (&PrivateKey, Ipv4Net),
    ) -> Self {
        let (wireguard_public_key, wireguard_port) = wireguard;
        let mut key = operator.0.to_base64();
        Self {
            version: VERSION,
            node_id: orama_protocol::node_id(address.addr()),
            node_ip,
            wg_ip: address.addr(),
            wireguard_port,
            wireguard_public_key,
            owner,
            owner_public_key: None,
            agent_token: None,
            operator: Operator {
                wireguard_private_key: Redacted::new(std::mem::take(&mut *key)),
                address: operator.1.to_string(),
            },
            recovery: None,
        }
    }

    /// Writes a recovery file. It never overwrites: an existing file may be the only key of another node.
    pub fn write_to(&self, path: &Path) -> Result<(), Failure> {
        let text = self.to_text(path)?;
        orama_files::create(path, text.as_bytes(), 0o600).map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => taken(path),
            _ => io_failure(path, "cannot write", &error),
        })
    }

    /// The same for a command that may be repeated. A file for another volume of this machine is set aside.
    pub fn keep(&self, path: &Path) -> Result<(), Failure> {
        let volume = |file: &Self| file.recovery.as_ref().map(|key| key.volume.clone());
        let stored =
            parse(path).ok().filter(|stored| stored.wireguard_public_key == self.wireguard_public_key);
        match stored.as_ref().and_then(volume) {
            None => self.write_to(path),
            stored if stored == volume(self) => Ok(()),
            Some(_) => set_aside(path).and_then(|()| self.write_to(path)),
        }
    }

    /// Replaces the file that this was read from.
    pub fn write_back(&self, path: &Path) -> Result<(), Failure> {
        write_private(path, self.to_text(path)?.as_bytes())
    }

    /// Checks before an enrollment that [`NodeFile::write_to`] will work after it.
    pub fn refuse_unwritable(path: &Path) -> Result<(), Failure> {
        if path.symlink_metadata().is_ok() {
            return Err(taken(path));
        }
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        tempfile::NamedTempFile::new_in(folder)
            .map(drop)
            .map_err(|error| io_failure(path, "cannot write", &error))
    }

    fn to_text(&self, path: &Path) -> Result<Zeroizing<String>, Failure> {
        // Its own buffer holds the keys and is wiped; what the serializer leaves behind is this process's memory.
        toml::to_string(self)
            .map(Zeroizing::new)
            .map_err(|error| Failure::new(Exit::Failed, format!("cannot write {}: {error}", path.display())))
    }

    pub fn operator_key(&self) -> Result<PrivateKey, Failure> {
        PrivateKey::from_base64(self.operator.wireguard_private_key.expose())
            .map_err(|error| self.wrong(&format!("operator.wireguard_private_key: {error}")))
    }

    pub fn operator_address(&self) -> Result<Ipv4Net, Failure> {
        let text = &self.operator.address;
        text.parse().map_err(|error| self.wrong(&format!("operator.address {text:?}: {error}")))
    }

    pub fn token(&self) -> Result<&Redacted, Failure> {
        self.agent_token.as_ref().ok_or_else(|| {
            self.wrong("it has no agent_token, because the enrollment never completed")
                .next("enroll the node again")
        })
    }

    pub fn endpoint(&self) -> SocketAddr {
        (self.node_ip, self.wireguard_port).into()
    }

    fn wrong(&self, what: &str) -> Failure {
        Failure::new(Exit::Usage, format!("cannot use the node file of {}: {what}", self.node_id))
    }
}

/// Reads a node or recovery file that is about to be used.
pub fn read_path(path: &Path) -> Result<NodeFile, Failure> {
    let found = fs::metadata(path).map_err(|error| io_failure(path, "cannot read", &error))?;
    if found.permissions().mode() & 0o077 != 0 {
        let mode = found.permissions().mode() & 0o7777;
        let what = format!("cannot use {}: other users can access it (mode {mode:04o})", path.display());
        return Err(Failure::new(Exit::Usage, what)
            .next(format!("chmod 600 {}", suggest::quote(&path.to_string_lossy()))));
    }
    parse(path)
}

/// The same, whatever the file's mode.
pub fn parse(path: &Path) -> Result<NodeFile, Failure> {
    let text = orama_files::read_secret(path, LIMIT_BYTES)
        .map_err(|error| io_failure(path, "cannot read", &error))?;
    let file: NodeFile = toml::from_str(&text).map_err(|error| {
        // The parser's error quotes the line, which may hold a key.
        let place = error.span().map(|span| text[..span.start].lines().count().max(1)).unwrap_or(1);
        let what = format!("cannot read {}: not a node file (line {place})", path.display());
        Failure::new(Exit::Usage, what)
    })?;
    if file.version != VERSION {
        let what = format!(
            "cannot read {}: it has version {}, and this CLI reads {VERSION}",
            path.display(),
            file.version
        );
        return Err(Failure::new(Exit::Usage, what));
    }
    Ok(file)
}

/// Hides an outdated file from other commands. It is not deleted, in case it is still needed.
pub fn set_aside(path: &Path) -> Result<(), Failure> {
    let suffix = format!("before-{}", jiff::Timestamp::now().strftime("%Y%m%d-%H%M%S"));
    fs::rename(path, path.with_extension(suffix))
        .map_err(|error| io_failure(path, "cannot set aside", &error))
}

/// The node files in a folder, in order of name.
pub fn list(folder: &Path) -> Vec<PathBuf> {
    list_where(folder, |extension| extension == "toml")
}

/// The files in these subfolders of an environment's folder, in that order. Skips an unreadable one with a warning.
pub fn read_all(folder: &Path, kinds: [&str; 2], warn: impl Fn(&str)) -> Vec<(PathBuf, NodeFile)> {
    let read = |path: PathBuf| read_path(&path).map_err(|why| warn(why.what())).ok().map(|file| (path, file));
    kinds.iter().flat_map(|kind| list(&folder.join(kind))).filter_map(read).collect()
}

/// The `nodes` folder of an environment.
pub struct NodeFiles {
    folder: PathBuf,
}

impl NodeFiles {
    pub fn at(folder: &Path) -> Self {
        Self { folder: folder.to_owned() }
    }

    /// Whether it has the file of a genesis node that is not known to have this certificate.
    /// A file without a token is the remainder of an enrollment that never happened.
    pub fn has_other_cluster(&self, certificate: Option<&str>) -> bool {
        list(&self.folder).iter().any(|path| {
            let same =
                |pem: &str| read_ca(&path.with_extension("crt")).is_ok_and(|own| own.trim() == pem.trim());
            !parse(path).is_ok_and(|file| file.agent_token.is_none()) && !certificate.is_some_and(same)
        })
    }

    fn path(&self, node_id: &str) -> PathBuf {
        self.folder.join(format!("{node_id}.toml"))
    }

    /// Replaces the file: a crash leaves the old one or the new one.
    pub fn write(&self, file: &NodeFile) -> Result<PathBuf, Failure> {
        let path = self.path(&file.node_id);
        write_private(&path, file.to_text(&path)?.as_bytes())?;
        Ok(path)
    }

    /// Writes `nodes/<node id>.<extension>`.
    pub fn write_beside(&self, node_id: &str, extension: &str, content: &[u8]) -> Result<PathBuf, Failure> {
        let path = self.folder.join(format!("{node_id}.{extension}"));
        write_private(&path, content)?;
        Ok(path)
    }

    /// After a failed enrollment.
    pub fn remove(&self, node_id: &str) -> Result<(), Failure> {
        let path = self.path(node_id);
        fs::remove_file(&path).map_err(|error| io_failure(&path, "cannot remove", &error))
    }
}

fn taken(path: &Path) -> Failure {
    let what =
        format!("cannot write {}: it already exists, and may be the key of another node", path.display());
    Failure::new(Exit::Usage, what).next("choose another file name")
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn file() -> NodeFile {
        let operator = PrivateKey::generate();
        let node = PrivateKey::generate().public();
        NodeFile::new(
            Ipv4Addr::new(192, 0, 2, 7),
            "10.0.0.1/24".parse().unwrap(),
            (node, 51820),
            Address::from_bytes([7; 20]),
            (&operator, "10.0.0.254/24".parse().unwrap()),
        )
    }

    #[test]
    fn written_and_read_with_a_private_mode() {
        let folder = tempfile::tempdir().unwrap();
        let files = NodeFiles::at(&folder.path().join("nodes"));
        let mut file = file();
        let path = files.write(&file).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(read_path(&path).unwrap().token().is_err() && !files.has_other_cluster(None));

        file.agent_token = Some(Redacted::new("ab".repeat(32)));
        files.write(&file).unwrap();
        let again = read_path(&path).unwrap();
        assert_eq!(again.token().unwrap().expose(), "ab".repeat(32));
        assert_eq!(*again.operator_key().unwrap().expose(), *file.operator_key().unwrap().expose());
        assert_eq!(again.endpoint().to_string(), "192.0.2.7:51820");
        assert!(files.has_other_cluster(None));
        let left: Vec<_> = fs::read_dir(path.parent().unwrap()).unwrap().collect();
        assert_eq!(left.len(), 1, "a draft was left behind: {left:?}");
    }

    #[test]
    fn a_file_that_others_can_read_or_that_is_none_is_refused_without_showing_it() {
        let folder = tempfile::tempdir().unwrap();
        let files = NodeFiles::at(folder.path());
        let path = files.write(&file()).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        let error = read_path(&path).err().unwrap().to_string();
        assert!(error.contains("0640") && error.contains("chmod 600"), "{error}");

        fs::write(&path, "version = 1\nagent_token = s3cret\n").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        let error = read_path(&path).err().unwrap().to_string();
        assert!(error.contains("line") && !error.contains("s3cret"), "{error}");
        fs::write(&path, [b'#'; 20_000]).unwrap();
        assert!(read_path(&path).err().unwrap().to_string().contains("larger than"));
    }

    #[test]
    fn a_recovery_file_is_written_once_anywhere() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("kept.toml");
        let mut file = file();
        file.recovery = Some(SealedKey { volume: "v".into(), sealed_key: "aa".into() });
        file.write_to(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let again = read_path(&path).unwrap();
        assert_eq!(again.recovery.unwrap().sealed_key, "aa");
        let error = file.write_to(&path).err().unwrap().to_string();
        assert!(error.contains("already"), "{error}");
        assert!(NodeFile::refuse_unwritable(&folder.path().join("nowhere/file")).is_err());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1, "a draft was left behind");
        assert!(read_path(&folder.path().join("other")).is_err());
    }

    #[test]
    fn of_concurrent_writers_of_a_recovery_file_exactly_one_succeeds() {
        let folder = tempfile::tempdir().unwrap();
        let (path, start) = (&folder.path().join("kept.toml"), &std::sync::Barrier::new(8));
        let written: Vec<PublicKey> = std::thread::scope(|scope| {
            let write = move || {
                let file = file();
                start.wait();
                file.write_to(path).ok().map(|()| file.wireguard_public_key)
            };
            let writers: Vec<_> = (0..8).map(|_| scope.spawn(write)).collect();
            writers.into_iter().filter_map(|writer| writer.join().unwrap()).collect()
        });
        assert_eq!(written, [read_path(path).unwrap().wireguard_public_key]);
    }

    fn fixture(name: &str) -> String {
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/compatibility/9ed1074");
        fs::read_to_string(fixtures.join(name)).unwrap()
    }

    /// Reads a file that the previous release wrote, and checks that every member of it arrived.
    fn of_previous_release(name: &str) -> NodeFile {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(name);
        write_private(&path, fixture(name).as_bytes()).unwrap();
        let (file, raw) = (read_path(&path).unwrap(), fixture(name).parse::<toml::Table>().unwrap());
        assert_eq!(raw["wireguard_public_key"].as_str().unwrap(), file.wireguard_public_key.to_string());
        assert_eq!(raw["owner"].as_str().unwrap(), file.owner.to_string());
        assert_eq!(raw["agent_token"].as_str().unwrap(), file.token().unwrap().expose());
        let operator = file.operator_key().unwrap().to_base64();
        assert_eq!(raw["operator"]["wireguard_private_key"].as_str().unwrap(), *operator);
        assert_eq!(file.operator_address().unwrap().to_string(), "127.77.0.254/24");
        assert_eq!(file.node_id, orama_protocol::node_id(file.wg_ip));
        file
    }

    #[test]
    fn the_node_file_of_the_previous_release_is_read() {
        let file = of_previous_release("node.toml");
        assert_eq!(
            (&*file.node_id, &*file.endpoint().to_string()),
            ("node-127.77.0.100", "127.78.0.5:51820")
        );
        let owner: orama_wallet::PublicKey = file.owner_public_key.unwrap().parse().unwrap();
        assert!(owner.address() == file.owner && file.recovery.is_none());
    }

    #[test]
    fn the_recovery_file_of_the_previous_release_gives_the_volume_key() {
        use sha2::{Digest, Sha256};
        let file = of_previous_release("recovery.toml");
        assert_eq!((&*file.node_id, &*file.endpoint().to_string()), ("node-127.77.0.5", "127.78.0.4:51820"));
        let keystore = orama_wallet::Keystore::parse(fixture("wallet.json").as_bytes()).unwrap();
        let wallet = crate::shared::wallet::Wallet::from(keystore.open(b"development").unwrap());
        let SealedKey { volume, sealed_key } = file.recovery.unwrap();
        assert_eq!(volume, fixture("node/uuid").trim());
        let digest = Sha256::digest(*wallet.open_key(&sealed_key).unwrap());
        assert_eq!(base16ct::lower::encode_string(&digest), fixture("node/key.sha256").trim());
    }
}
