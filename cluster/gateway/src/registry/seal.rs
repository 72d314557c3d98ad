//! Where every node has a copy of the store, whoever reads it learns no token from it, and whoever writes it makes nobody an operator: both
//! need a key that the gateways have and the database does not.

use hmac::{Hmac, KeyInit, Mac};
use orama_protocol::Redacted;
use orama_wallet::{open_between, seal_between};
use rustls::pki_types::PrivateKeyDer;
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::Registry;
use crate::clients::sql::SqlError;

pub struct Seal {
    key: Zeroizing<[u8; 32]>,
    is_lenient: bool,
}

impl Seal {
    /// The same for all gateways with the same private key.
    pub fn of(private_key: &PrivateKeyDer<'_>) -> Self {
        let hash = Sha256::new_with_prefix("orama registry seal 1").chain_update(private_key.secret_der());
        Self { key: Zeroizing::new(hash.finalize().into()), is_lenient: false }
    }

    /// A secret that does not open reads as empty. For a reseal, which one damaged row must not stop.
    pub(crate) fn lenient(self) -> Self {
        Self { is_lenient: true, ..self }
    }
}

impl<Tables> Registry<Tables> {
    /// From now on.
    pub fn sealed(self, seal: Seal) -> Self {
        Self { seal: Some(seal.into()), ..self }
    }

    /// As it is stored: `what` says whose secret it is, and it cannot be made anybody else's.
    pub(super) fn conceal(&self, what: &str, secret: &Redacted) -> Result<String, SqlError> {
        let Some(Seal { key, .. }) = self.seal.as_deref() else { return Ok(secret.expose().to_owned()) };
        let sealed = seal_between(key, what.as_bytes(), secret.expose().as_bytes());
        sealed.map_err(|error| SqlError::Failed(format!("cannot seal {what}: {error}")))
    }

    /// Nothing that somebody else wrote.
    pub(super) fn reveal(&self, what: &str, stored: String) -> Result<Redacted, SqlError> {
        let Some(Seal { key, is_lenient }) = self.seal.as_deref() else { return Ok(Redacted::new(stored)) };
        let opened = open_between(key, what.as_bytes(), &stored).ok();
        opened
            .and_then(|text| Some(Redacted::new(std::str::from_utf8(&text).ok()?.to_owned())))
            .or_else(|| is_lenient.then(|| Redacted::new(String::new())))
            .ok_or_else(|| SqlError::Failed(format!("{what} was not stored by this cluster's gateways")))
    }

    /// What is stored of an operator's key, so that it holds for this role only.
    pub(super) fn bound(&self, role: &str, digest: &str) -> String {
        let Some(Seal { key, .. }) = self.seal.as_deref() else { return digest.to_owned() };
        let mut hmac =
            <Hmac<Sha256> as KeyInit>::new_from_slice(&**key).expect("HMAC takes keys of any length");
        for part in ["operator", role, digest] {
            hmac.update(part.as_bytes());
            hmac.update(&[0]);
        }
        base16ct::lower::encode_string(&hmac.finalize().into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use orama_protocol::gateway::OperatorRole;
    use rustls::pki_types::PrivatePkcs8KeyDer;

    use super::super::{Node, Operator, for_test};
    use super::*;

    fn registry(folder: &Path, key: u8) -> Registry {
        for_test(folder).sealed(Seal::of(&PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(vec![key; 32]))))
    }

    #[test]
    fn who_reads_the_store_learns_no_secret_and_who_writes_it_moves_none() {
        let folder = tempfile::tempdir().unwrap();
        let gateway = registry(folder.path(), 1);
        let secret = |text: &str| Redacted::new(text.into());
        let first = Node { agent_token: Some(secret("token of 2")), ..Node::example(2) };
        gateway.offer_cluster_secret(&secret("for nobody")).unwrap();
        gateway.adopt(&first, "owner", [10, 0, 0, 254].into(), Some(&secret("of the cluster")), 1).unwrap();
        let peer = Node { role: super::super::Role::Peer, ..Node::example(9) };
        assert!(gateway.put_peer(&peer).unwrap());
        assert!(gateway.set_guardian_token(&peer.node_id, &secret("token of 9")).unwrap());
        let file = std::fs::read(folder.path().join("gateway.db")).unwrap();
        let log = std::fs::read(folder.path().join("gateway.db-wal")).unwrap_or_default();
        for hidden in ["token of 2", "token of 9", "of the cluster"] {
            let has = |bytes: &[u8]| bytes.windows(hidden.len()).any(|part| part == hidden.as_bytes());
            assert!(!has(&file) && !has(&log), "{hidden}");
        }
        let token = |registry: &Registry| {
            let node = registry.nodes().map(|mut nodes| nodes.remove(0));
            node.map(|node| node.agent_token.unwrap().expose().to_owned())
        };
        assert_eq!(token(&registry(folder.path(), 1)).unwrap(), "token of 2");
        assert_eq!(gateway.cluster_secret().unwrap().expose(), "of the cluster");
        assert_eq!(gateway.guardian_tokens().unwrap()[&peer.node_id].expose(), "token of 9");
        assert!(
            token(&registry(folder.path(), 2))
                .unwrap_err()
                .to_string()
                .contains("not stored by this cluster")
        );
        // It would be sent there.
        let sql = "UPDATE wireguard_peers SET wg_ip = '10.0.0.3' WHERE node_id = ?";
        gateway.execute(sql, vec![first.node_id.as_str().into()]).unwrap();
        assert!(token(&gateway).unwrap_err().to_string().contains("10.0.0.3"));
    }

    #[test]
    fn who_writes_the_store_makes_nobody_an_operator() {
        let folder = tempfile::tempdir().unwrap();
        let gateway = registry(folder.path(), 1);
        let reads = Operator { name: "grafana".into(), role: OperatorRole::Read };
        gateway.add_operator_key("known", &reads, "test", 0).unwrap().unwrap();
        assert_eq!(gateway.operator("known").unwrap(), Some(reads));
        let write = |sql| gateway.execute(sql, vec![]).unwrap();
        write("UPDATE operator_keys SET role = 'own'");
        assert_eq!(gateway.operator("known").unwrap(), None, "promoted");
        write("INSERT INTO operator_keys VALUES ('mine', 'me', 'own', 'me', 0)");
        write("INSERT INTO settings VALUES ('admin_key_sha256', 'mine')");
        write("INSERT INTO settings VALUES ('owner_public_key', 'mine')");
        assert!(gateway.owner_public_key().is_err(), "he would sign in with his wallet");
        assert_eq!(gateway.operator("mine").unwrap(), None);
        gateway.set_first_key("mine").unwrap();
        assert_eq!(gateway.operator("mine").unwrap().map(|who| who.role), Some(OperatorRole::Own));
    }
}
