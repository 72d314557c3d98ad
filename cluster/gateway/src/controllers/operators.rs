//! Authenticates operators by API key or wallet sign-in, and rate-limits wrong credentials.

mod failures;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use orama_http::Connections;
use orama_protocol::Redacted;
use orama_protocol::gateway::{OperatorRole, OperatorWallet};
use orama_wallet::owner::Owner;
use orama_wallet::statement::{Appointment, UtcSeconds};
use orama_wallet::{Address, PublicKey, SignIn, SignInError};
use rustls::pki_types::ServerName;
use url::{Host, Url};

use super::certificates::Identity;
use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::registry::prefetch::ReadSet;
use crate::registry::{Operator, Registry, grant};
use crate::token;
use failures::Failures;

grant!(Tables: Nodes, Operators, Owner, Roles);

/// How long an authenticated connection cannot be evicted: longer than any request takes.
const PROTECTED: Duration = Duration::from_secs(120);

pub struct Operators {
    registry: Arc<Registry<Tables>>,
    configured_owner: Option<PublicKey>,
    identity: Arc<Identity>,
    connections: Arc<Connections>,
    failures: Failures,
    key_reads: ReadSet,
    wallet_reads: ReadSet,
}

impl Operators {
    pub fn new(
        registry: Arc<Registry<Tables>>,
        configured_owner: Option<PublicKey>,
        identity: Arc<Identity>,
        connections: Arc<Connections>,
    ) -> Self {
        let (failures, key_reads, wallet_reads) = Default::default();
        Self { registry, configured_owner, identity, connections, failures, key_reads, wallet_reads }
    }

    /// The operator with this credential, or why it is not accepted. Blocks.
    pub fn identify(&self, credential: &Redacted) -> Result<Result<Operator, String>, SqlError> {
        self.identify_in(&self.registry, credential)
    }

    /// Does the same through another handle of the registry, such as one that does not wait for an outage to end.
    pub(crate) fn identify_in(
        &self,
        registry: &Registry<Tables>,
        credential: &Redacted,
    ) -> Result<Result<Operator, String>, SqlError> {
        if SignIn::is_credential(credential.expose()) {
            return registry
                .read_together(&self.wallet_reads, |registry| self.signed_in(registry, credential));
        }
        Ok(registry
            .read_together(&self.key_reads, |registry| registry.operator(&token::digest(credential)))?
            .ok_or_else(|| "the API key is wrong".to_owned()))
    }

    /// Who signed in with this credential, or why it opens nothing.
    fn signed_in(
        &self,
        registry: &Registry<Tables>,
        credential: &Redacted,
    ) -> Result<Result<Operator, String>, SqlError> {
        let Some(owner) = registry.current_owner(self.configured_owner)? else {
            return Ok(Err("this gateway knows no owner: it takes API keys".into()));
        };
        let now = u64::try_from(now()).ok().and_then(UtcSeconds::from_unix_seconds);
        let Some(now) = now else {
            return Ok(Err(SignInError::Foreign.to_string()));
        };
        let (wallet, origin) = match SignIn::check_with_origin(credential.expose(), self.identity.sha256, now)
        {
            Ok(signed) => signed,
            Err(why) => return Ok(Err(format!("{why}; sign in again with `orama login`"))),
        };
        if let Some(Err(why)) = origin.map(|origin| self.check_origin_in(registry, &origin)).transpose()? {
            return Ok(Err(why));
        }
        let address = wallet.to_string();
        let role = if owner.has(&wallet) {
            Some(OperatorRole::Own)
        } else {
            let row = registry.operator_wallets()?.into_iter().find(|row| row.address == address);
            row.filter(|row| self.is_appointed(row, &owner)).map(|row| row.role)
        };
        Ok(role.map(|role| Operator { name: format!("wallet {address}"), role }).ok_or_else(|| {
        format!("{address} is not an operator of this cluster; its owner adds one with `orama operator wallet add {address} --role read`")
    }))
    }

    /// Whether `host[:port]` is an address of this cluster. The Host header cannot tell: whoever got a wallet to sign for
    /// their own site would send that site's name. Blocks.
    pub fn check_origin(&self, origin: &str) -> Result<Result<(), String>, SqlError> {
        self.check_origin_in(&self.registry, origin)
    }

    fn check_origin_in(
        &self,
        registry: &Registry<Tables>,
        origin: &str,
    ) -> Result<Result<(), String>, SqlError> {
        let url = Url::parse(&format!("https://{origin}")).ok();
        let is_certified = |name: ServerName<'_>| self.identity.certificates.is_for(&name);
        let is_own = match url.as_ref().and_then(Url::host) {
            Some(Host::Domain(name)) => {
                name == "localhost" || ServerName::try_from(name).is_ok_and(is_certified)
            }
            Some(Host::Ipv4(ip)) if ip.is_loopback() || is_certified(IpAddr::V4(ip).into()) => true,
            Some(Host::Ipv4(ip)) => {
                // A worker's operator could serve a page of their own there, and keep the signature.
                let (mut nodes, workers) = (registry.nodes()?, registry.workers()?);
                nodes.retain(|node| !workers.contains(&node.node_id));
                nodes
                    .iter()
                    .any(|node| node.confirmed_at.is_some() && [node.public_ip, node.wg_ip].contains(&ip))
            }
            Some(Host::Ipv6(ip)) => ip.is_loopback() || is_certified(IpAddr::V6(ip).into()),
            None => false,
        };
        Ok(is_own.then_some(()).ok_or_else(|| {
            format!("cannot sign in with a wallet at {origin}: it is not a known address of this cluster; use a control-plane node's address, the name in the gateway's certificate, or an API key")
        }))
    }

    /// Blocks.
    pub fn current_owner(&self) -> Result<Option<Owner>, SqlError> {
        self.registry.current_owner(self.configured_owner)
    }

    /// The address of the founder's wallet. Blocks.
    pub fn owner(&self) -> Result<Option<Address>, SqlError> {
        Ok(self.registry.owner(self.configured_owner)?.map(|key| key.address()))
    }

    /// Whether the owner signed this wallet's role, for this gateway's certificate.
    pub fn is_appointed(&self, row: &OperatorWallet, owner: &Owner) -> bool {
        row.address.parse().is_ok_and(|wallet| {
            Appointment { wallet, role: row.role.name(), certificate: self.identity.sha256 }
                .is_signed(&row.signature, owner)
        })
    }

    /// Keeps an authenticated connection open, however many others arrive.
    pub fn protect(&self, peer: SocketAddr) {
        self.connections.protect(peer, PROTECTED);
    }

    /// Counts a wrong credential. True if the address is over its limit.
    pub fn record_failure(&self, address: IpAddr) -> bool {
        self.failures.record(address, orama_runtime::now())
    }
}
