//! Gets the time from authenticated servers by NTS (RFC 8915). Their certificates are validated against the
//! current clock, even if that is wrong.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use rkik_nts::{AddressFamily, Error, NtsClient, NtsClientConfig};

/// Returns, for each server that responds in time, how many seconds it is ahead. Two names of one address get
/// only one vote. `kissed` receives the name and code of each server that sends a kiss-o'-death.
pub async fn ask(servers: &[String], limit: Duration, kissed: impl Fn(&str, &str)) -> Vec<f64> {
    let offset = async |name: &String| {
        // The client reports a kiss only when its own timeout expires, and by default it would retry first.
        // So it gets a shorter timeout than `limit`, and no retries.
        let config = NtsClientConfig::new(name).with_timeout(limit * 2 / 3).with_max_retries(0);
        let mut client = NtsClient::new(config.with_address_family(AddressFamily::Ipv4));
        let exchange = async {
            client.connect().await?;
            client.get_time().await
        };
        let answer = tokio::time::timeout(limit, exchange).await.ok()?;
        if let Err(Error::KissOfDeath(code)) = &answer {
            kissed(name, code);
        }
        let time =
            answer.inspect_err(|error| tracing::warn!("cannot get the time from {name}: {error}")).ok()?;
        Some((client.ntp_server(), -time.offset_signed() as f64 / 1000.0))
    };
    let votes: BTreeMap<_, _> = join_all(servers.iter().map(offset)).await.into_iter().flatten().collect();
    votes.into_values().collect()
}
