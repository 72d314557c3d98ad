//! Time from servers that prove who they are (RFC 8915). Their certificates are judged by the clock as it is.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use rkik_nts::{AddressFamily, NtsClient, NtsClientConfig};

/// By how many seconds each server that answers in time is ahead. Two names of one address have one vote.
pub async fn ask(servers: &[String], limit: Duration) -> Vec<f64> {
    let offset = async |name: &String| {
        let mut client = NtsClient::new(NtsClientConfig::new(name).with_address_family(AddressFamily::Ipv4));
        let exchange = async {
            client.connect().await?;
            client.get_time().await
        };
        let answer = tokio::time::timeout(limit, exchange).await.ok()?;
        let time =
            answer.inspect_err(|error| tracing::warn!("cannot get the time from {name}: {error}")).ok()?;
        Some((client.ntp_server(), -time.offset_signed() as f64 / 1000.0))
    };
    let votes: BTreeMap<_, _> = join_all(servers.iter().map(offset)).await.into_iter().flatten().collect();
    votes.into_values().collect()
}
