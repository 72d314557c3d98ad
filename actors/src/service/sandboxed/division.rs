//! Divides a node's data volume and memory among its services. The functions here are pure; `limits.rs` takes
//! the measurements and applies the result. The volume is divided in this order:
//!
//! ```text
//! | agent | reserved services | quotas from settings, fixed `disk_bytes` | the rest, by `disk_weight` |
//! ```

use orama_config::settings::quotas::Quota;
use orama_policy::Policy;

/// The space kept for the agent's logs, keys and the pieces of two releases. It is capped at a quarter of the
/// volume.
const AGENT_BYTES: u64 = 1 << 30;
/// The part of the volume that services cannot use: ext4 keeps 1 % for root, and some blocks for metadata.
const UNUSABLE_PERCENT: u64 = 2;
/// The most of the volume that a service without a `disk_weight` may use.
const UNWEIGHTED_PERCENT: u64 = 80;
/// Each weighted service gets this much first, so that a low weight still suffices on a very small volume.
const BASE_BYTES: u64 = 16 << 20;
/// The room that a database needs, as a multiple of its usage. It holds three copies of its data during a
/// full snapshot, but only one while it restarts.
const WORKING_FACTOR: u64 = 3;
/// The extra room for a service whose data exceeds its configured quota, so that it can start and delete
/// data.
const HEADROOM_BYTES: u64 = 64 << 20;
/// The share of the inode limit at which the alarm is raised. The alarm about bytes has the same threshold.
const INODES_ALARM_PERCENT: u64 = 75;

/// One service's inputs to the division of the volume.
pub struct Claim<'a> {
    pub policy: &'a Policy,
    pub setting: Quota,
    pub used_bytes: u64,
    /// The limit that is currently set in the file system, or 0 if there is none.
    pub previous_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// The quota that the profile and the settings give the service.
    pub quota_bytes: u64,
    /// The limit to enforce. It exceeds the quota if the service could otherwise not work with its existing
    /// data.
    pub limit_bytes: u64,
}

/// Returns the space that is reserved for the agent.
pub fn agent_bytes(volume_bytes: u64) -> u64 {
    AGENT_BYTES.min(volume_bytes / 4)
}

pub fn unweighted_bytes(volume_bytes: u64) -> u64 {
    volume_bytes / 100 * UNWEIGHTED_PERCENT
}

/// Returns each claim's share, in the order of `claims`. The shares can add up to more than the volume;
/// [`ceiling`] then protects the reservations.
pub fn disk(volume_bytes: u64, claims: &[Claim<'_>]) -> Vec<Share> {
    let pool = volume_bytes - agent_bytes(volume_bytes) - volume_bytes / 100 * UNUSABLE_PERCENT;
    let asked = |claim: &Claim<'_>| claim.setting.disk.map(|amount| amount.bytes_of(volume_bytes));
    let fixed = |claim: &Claim<'_>| {
        claim.policy.filesystem.disk_bytes.unwrap_or(u64::MAX).min(unweighted_bytes(volume_bytes))
    };
    let is_reserved = |claim: &Claim<'_>| claim.policy.scaling.disk_reserved;
    let mut quotas = vec![None::<u64>; claims.len()];

    // A setting never lowers a reservation: if the registry ran out of space, no setting could be applied to
    // raise it again.
    for (index, weighted) in by_weight(pool, claims, &quotas).into_iter().enumerate() {
        let claim = &claims[index];
        quotas[index] = is_reserved(claim).then(|| weighted.unwrap_or_else(|| fixed(claim)));
    }
    let wanted = u128::from(quotas.iter().flatten().sum::<u64>());
    let mut reservable = pool / 2;
    for quota in quotas.iter_mut().flatten() {
        *quota = (*quota).min((u128::from(*quota) * u128::from(pool / 2) / wanted.max(1)) as u64);
        reservable -= *quota;
    }
    for (quota, claim) in quotas.iter_mut().zip(claims) {
        if let (Some(granted), Some(asked)) = (quota, asked(claim)) {
            let more = asked.saturating_sub(*granted).min(reservable);
            (*granted, reservable) = (*granted + more, reservable - more);
        }
    }
    let open = pool - quotas.iter().flatten().sum::<u64>();

    let mut rest = open;
    for (quota, claim) in quotas.iter_mut().zip(claims).filter(|(_, claim)| !is_reserved(claim)) {
        let unweighted = claim.policy.scaling.disk_weight.is_none().then(|| fixed(claim));
        if let Some(bytes) = asked(claim).or(unweighted) {
            *quota = Some(bytes.min(open));
            // A service with no configured size is not expected to fill its quota, so nothing is deducted for
            // it.
            if asked(claim).or(claim.policy.filesystem.disk_bytes).is_some() {
                rest = rest.saturating_sub(bytes);
            }
        }
    }
    let weighted = by_weight(rest.max(open / 4), claims, &quotas);
    let share = |((claim, quota), weighted): ((&Claim<'_>, Option<u64>), Option<u64>)| {
        let quota_bytes = quota.or(weighted).unwrap_or(0);
        Share { quota_bytes, limit_bytes: quota_bytes.max(needed(claim, quota_bytes)) }
    };
    claims.iter().zip(quotas).zip(weighted).map(share).collect()
}

/// Returns the room that a service needs for its existing data. This never exceeds its previous limit, so a
/// service cannot grow by restarting.
fn needed(claim: &Claim<'_>, quota_bytes: u64) -> u64 {
    let wanted = match (claim.setting.disk, claim.policy.scaling.disk_weight) {
        (None, Some(_)) => claim.used_bytes.saturating_mul(WORKING_FACTOR),
        _ if claim.used_bytes > quota_bytes => claim.used_bytes.saturating_add(HEADROOM_BYTES),
        _ => 0,
    };
    wanted.min(claim.previous_bytes)
}

/// Divides `bytes` by weight among the weighted claims that have no quota in `settled`. Whatever exceeds a
/// claim's `disk_bytes` cap goes to the others.
fn by_weight(mut bytes: u64, claims: &[Claim<'_>], settled: &[Option<u64>]) -> Vec<Option<u64>> {
    let open = claims.iter().enumerate().filter(|(index, _)| settled[*index].is_none());
    let mut open: Vec<(usize, u64, u64)> = open
        .filter_map(|(index, Claim { policy, .. })| {
            Some((index, policy.scaling.disk_weight?, policy.filesystem.disk_bytes.unwrap_or(u64::MAX)))
        })
        .collect();
    open.sort_by_key(|(_, weight, most)| most / weight);
    let mut weights: u64 = open.iter().map(|(_, weight, _)| weight).sum();
    let base = BASE_BYTES.min(bytes / 2 / open.len().max(1) as u64);
    bytes -= base * open.len() as u64;
    let mut shares = vec![None; claims.len()];
    for (index, weight, most) in open {
        let share = (base + bytes / weights * weight).min(most);
        shares[index] = Some(share);
        (bytes, weights) = (bytes + base - share, weights - weight);
    }
    shares
}

/// Returns the current limit, in bytes or inodes, of a service without a reservation. It may not grow into
/// space that is still reserved for others.
pub fn ceiling(limit: u64, used: u64, available: u64, still_reserved: u64) -> u64 {
    limit.min(used.saturating_add(available.saturating_sub(still_reserved)))
}

/// Returns whether the inode alarm is due. Small files can exhaust a quota's inodes at half of its bytes,
/// long before the alarm about bytes is raised.
pub fn is_short_of_inodes(used: u64, limit: u64) -> bool {
    used.saturating_mul(100) >= limit.saturating_mul(INODES_ALARM_PERCENT)
}

pub fn memory(machine_bytes: u64, policy: &Policy, setting: Quota) -> Option<u64> {
    let least = policy.cgroup.memory_bytes;
    match setting.memory {
        // Grant at least half of the profile's limit. A mistyped unit must not stop the services that are
        // needed to correct the setting.
        Some(amount) => Some(amount.bytes_of(machine_bytes).max(least.unwrap_or(0) / 2)),
        None => least.max(policy.scaling.memory_percent.map(|percent| machine_bytes / 100 * percent)),
    }
}

#[cfg(test)]
#[path = "division_tests.rs"]
mod tests;
