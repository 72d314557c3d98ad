//! Every alarm, with its cause, when it clears, the operator's next step and its runbook. The CLI, the fleet
//! page, notifications and docs/reference/alarms.md all read this table. A name never changes, since targets,
//! metrics and other releases know an alarm by it. The code that raises an alarm adds a text with the details.

use super::{AlarmInfo, AlarmName, AlarmPrefix};

/// Each row is its cause as a doc comment, then `Type::CONSTANT = "name", "runbook", "clears when", "next step";`.
/// The name of an [`AlarmPrefix`] ends with an uppercase placeholder for its subject.
macro_rules! alarms {
    ($(#[doc = $cause:literal] $kind:ident::$id:ident = $name:literal, $runbook:literal, $clears:literal, $next:literal;)+) => {
        $(impl $kind {
            #[doc = $cause]
            pub const $id: Self = Self::new($name);
        })+

        impl AlarmInfo {
            pub const ALL: &'static [Self] = &[$(Self {
                name: $name,
                cause: $cause.trim_ascii(),
                clears: $clears,
                next_step: $next,
                runbook: $runbook,
            },)+];
        }
    };
}

alarms! {
    // Keys and secrets.
    /// A node's shares were requested after an absence or from another address, and its guardians hold them.
    AlarmName::HELD = "held", "docs/runbooks/stolen-node.md",
        "the owner decides, or the hold ends",
        "if this was expected, run `orama node approve NODE`; otherwise `orama node revoke NODE`";
    /// A hold has ended without a decision, so the guardians release the shares.
    AlarmName::RELEASED = "released", "docs/runbooks/stolen-node.md",
        "the owner decides, or it expires",
        "if this was expected, run `orama node approve NODE`; otherwise `orama node revoke NODE`";
    /// A node is back after an absence, or has moved, without asking for its key.
    AlarmName::RETURNED = "returned", "docs/runbooks/stolen-node.md",
        "the owner decides, or it expires",
        "if this was expected, run `orama node approve NODE`; otherwise `orama node revoke NODE`";
    /// Shares of a replaced key were requested, as by a disk that was restored from a snapshot.
    AlarmName::OLD_HEADER = "old-header", "docs/runbooks/node-will-not-unlock.md#waiting-for-peers",
        "the node runs again at its usual address, or the owner decides",
        "if this was expected, run `orama node approve NODE`; otherwise `orama node revoke NODE`";
    /// Too few of a node's guardians are reachable to unlock it.
    AlarmName::LOCKED = "locked", "docs/runbooks/node-unreachable.md",
        "enough are reachable",
        "bring the guardians back before rebooting any node";
    /// A node's key has no guardian to spare.
    AlarmName::SCARCE = "scarce", "docs/runbooks/node-unreachable.md",
        "another guardian is reachable",
        "bring a guardian back or add one: if another fails, the node cannot unlock after a reboot";
    /// The guardians' shares do not open the node's volume.
    AlarmName::UNLOCK = "unlock", "docs/runbooks/node-will-not-unlock.md#waiting-for-peers",
        "the volume is open",
        "unlock the node with its recovery file";
    /// Guardians have lost shares of the node's key, so the node reshares.
    AlarmName::SHARES = "shares", "docs/reference/custody.md#resharing",
        "no share was missing for about two minutes",
        "confirm with `orama cluster check` that every key has its shares";
    /// The owner has changed, and the node's former key still opens its volume.
    AlarmName::RECOVERY_FILE = "recovery-file", "docs/operate/keys.md#after-the-owner-changes",
        "the new recovery file is exported",
        "run `orama node export-recovery`";
    /// The node cannot read or write its record of the owner.
    AlarmName::OWNER_RECORD = "owner-record", "docs/operate/diagnosis.md#alarms-about-the-agent",
        "the node reboots with a working disk",
        "check the disk, and reboot the node";
    /// For a minute, the node has not got the secrets that it is entitled to.
    AlarmName::SECRETS = "secrets", "docs/runbooks/rotate-secret.md#if-it-is-interrupted",
        "it has them",
        "bring a control-plane node back, or finish the rotation";
    /// A removed or demoted node may know the cluster's secrets, or their rotation is unfinished.
    AlarmName::ROTATION = "rotation", "docs/runbooks/rotate-secret.md",
        "a rotation completes, or the owner trusts the node's disk",
        "rotate the secret with `orama cluster rotate`";

    // Nodes and membership.
    /// A node is unreachable or unhealthy.
    AlarmName::UNWELL = "unwell", "docs/operate/diagnosis.md",
        "it is healthy",
        "`orama node status --node-id NODE` shows the reason";
    /// A node has a peer that the registry does not know.
    AlarmName::UNKNOWN_PEER = "unknown-peer", "docs/runbooks/stolen-node.md#the-alarm-unknown-peer",
        "it is revoked, or unseen for an hour",
        "find out whose machine it is, and revoke it unless it is yours";
    /// A cluster of three or more nodes has fewer than three in its control plane.
    AlarmName::CONTROL_PLANE = "control-plane", "docs/operate/roles.md#promote-and-demote",
        "it has three",
        "promote a worker that you trust";
    /// The node cannot finish a demotion, or leave the Raft group of a service that was taken from it.
    AlarmName::ROLE = "role", "docs/reference/membership.md#workers",
        "it has finished",
        "bring the other voters back";
    /// 200 removals of nodes are in no checkpoint.
    AlarmName::CHECKPOINT = "checkpoint", "docs/operate/nodes.md#checkpoints",
        "the owner signs one",
        "run `orama cluster checkpoint`";
    /// The registry is from a backup, and may be out of date.
    AlarmName::RESTORED = "restored", "docs/operate/registry-backup.md#restore-the-registry",
        "the nodes agree with it, or the operator resumes",
        "restore a newer backup, or repeat any revocations and then run `orama cluster resume`";

    // Replicated data.
    /// The gateway answers without the registry or without a leader.
    AlarmName::REGISTRY = "registry", "docs/runbooks/quorum-lost.md",
        "it reaches them again",
        "bring back the nodes that are down";
    /// The service has lost its quorum, and the nodes cannot recover it by themselves.
    AlarmPrefix::QUORUM = "quorum-SERVICE", "docs/runbooks/quorum-lost.md",
        "it has a leader",
        "bring the missing nodes back, or if they are permanently lost, run `orama cluster recover`";
    /// Another node reports a recovery that this node cannot verify.
    AlarmPrefix::EPOCH = "epoch-SERVICE", "docs/runbooks/quorum-lost.md#what-can-go-wrong",
        "this node follows it, or no node reports it",
        "if this lasts, run `orama cluster recover` again";
    /// The node has refused a recovery that the owner signed.
    AlarmPrefix::RECOVERY = "recovery-SERVICE", "docs/runbooks/quorum-lost.md#what-can-go-wrong",
        "a recovery succeeds, or an hour has passed",
        "see the plan with `orama cluster recover --dry-run`";
    /// The service was recovered after it lost its quorum.
    AlarmPrefix::RECOVERED = "recovered-SERVICE", "docs/runbooks/quorum-lost.md#the-nodes-are-lost-permanently",
        "an hour has passed",
        "check whether its last writes are missing";
    /// The node's replica is damaged, or differs from the others.
    AlarmPrefix::REPLICA = "replica-SERVICE", "docs/operate/replicas.md",
        "a comparison finds it good",
        "see `orama cluster compare`, and rebuild the bad replica";
    /// The node has refused to rebuild its replica.
    AlarmPrefix::REBUILD = "rebuild-SERVICE", "docs/operate/replicas.md#what-can-go-wrong",
        "a rebuild begins, or an hour has passed",
        "see `orama cluster compare`";
    /// The node cannot read or store its record of a recovery or a rebuild.
    AlarmPrefix::RECORD = "record-SERVICE", "docs/runbooks/disk-full.md",
        "it can again",
        "check the node's disk with `orama node inspect disks NODE`";
    /// The node's replica went back in time, as after restoring a disk snapshot.
    AlarmPrefix::REWOUND = "rewound-SERVICE", "docs/runbooks/restored-disk.md",
        "an hour has passed",
        "nothing is needed unless a node also reports a fork";
    /// The node's replica has committed writes that conflict with those of the others.
    AlarmPrefix::FORK = "fork-SERVICE", "docs/runbooks/restored-disk.md#ending-a-fork",
        "the owner has chosen a side",
        "compare both sides and choose one; do not force the node out";

    // Disks.
    /// A node's data volume is 75 % full.
    AlarmName::DISK = "disk", "docs/runbooks/disk-full.md#full",
        "it is below that",
        "delete data, or enroll a larger machine and then run `orama node leave NODE`";
    /// The service has used 75 % of its disk quota.
    AlarmPrefix::QUOTA = "quota-SERVICE", "docs/runbooks/disk-full.md#full",
        "it is below 72 %",
        "see what uses the disk with `orama node inspect disks NODE`";
    /// The node cannot apply a quota, or a service has used 75 % of its number of files.
    AlarmName::QUOTAS = "quotas", "docs/runbooks/disk-full.md#full",
        "the quotas fit",
        "change `[quotas]` in the settings, or delete files";
    /// The node's replica has no room, and accepts only deletions.
    AlarmPrefix::SPACE = "space-SERVICE", "docs/runbooks/disk-full.md#full",
        "it has room",
        "see what uses the disk with `orama node inspect disks NODE`";
    /// The data volume has file system errors, and takes no writes.
    AlarmName::FILESYSTEM = "filesystem", "docs/runbooks/disk-full.md#damaged",
        "a reboot has repaired it",
        "reboot the node, and replace it if the alarm returns";
    /// The node has repaired its volume's header or superblock.
    AlarmName::DISK_REPAIRED = "disk-repaired", "docs/runbooks/disk-full.md#a-damaged-header-or-superblock",
        "a day has passed",
        "compare the replicas with `orama cluster compare`";
    /// The node cannot check or repair its volume's header or superblock.
    AlarmName::DISK_DAMAGED = "disk-damaged", "docs/runbooks/disk-full.md#a-damaged-header-or-superblock",
        "a check succeeds",
        "do not reboot the node; make a backup, add a node, and remove this one";

    // Services.
    /// The service has crashed or hung three times within 30 minutes.
    AlarmPrefix::RESTARTS = "restarts-SERVICE", "docs/operate/diagnosis.md#logs",
        "it has run for 15 minutes, or an operator restarts or stops it",
        "read its log with `orama node logs NODE --service SERVICE`";
    /// The service has failed more often than its profile allows, and is given up.
    AlarmPrefix::FAILED = "failed-SERVICE", "docs/reference/profiles.md#restart",
        "it is ready again (after a periodic try, for a minute), or an operator stops it",
        "read its log with `orama node logs NODE --service SERVICE`";
    /// A process of the service was killed for a system call, and the service runs on.
    AlarmPrefix::KILLED = "killed-SERVICE", "docs/operate/rollout.md#from-audit-to-enforce",
        "the service restarts",
        "if the service needs that call, revise its profile";
    /// The service has answered a request for `/` with 5xx, or not at all, five times in a row.
    AlarmPrefix::HTTP = "http-SERVICE", "docs/operate/readiness.md#a-service-with-a-domain",
        "it answers again, or restarts",
        "read its log with `orama node logs NODE --service SERVICE`";
    /// Within five minutes, at least 10 and 5 % of the service's requests through this node's gateway got a 5xx.
    AlarmPrefix::REQUESTS = "requests-SERVICE", "docs/operate/https.md#what-can-go-wrong",
        "fewer have failed in the last five minutes",
        "see `orama ps`, and read its log with `orama logs SERVICE`";
    /// The last run of the job has failed.
    AlarmPrefix::JOB = "job-SERVICE", "docs/operate/jobs.md#what-can-go-wrong",
        "a run succeeds, or an operator stops it",
        "read its log with `orama node logs NODE --service SERVICE`";
    /// A scheduled run of the task has failed, was missed, or has waited five minutes.
    AlarmPrefix::TASK = "task-SERVICE.TASK", "docs/operate/tasks.md#what-can-go-wrong",
        "a run on command succeeds, or a scheduled one five minutes later",
        "see `orama task list SERVICE`, and run the task if it is still needed";
    /// For five minutes, the leader has not been able to follow the tasks of services.
    AlarmName::SCHEDULES = "schedules", "docs/operate/tasks.md#what-can-go-wrong",
        "it can again",
        "read the gateway's log with `orama node logs --all --service gateway`";
    /// The node has reverted or refused a change of the service's profile, version or credentials.
    AlarmPrefix::PROFILE = "profile-SERVICE", "docs/operate/rollout.md#what-can-go-wrong",
        "a later change succeeds, or this one is withdrawn",
        "correct the change, or withdraw it";
    /// The node ignores the added service, as it does if its release has one of that name.
    AlarmPrefix::DECLARATION = "declaration-SERVICE", "docs/operate/add-service.md#what-can-go-wrong",
        "the owner removes the declaration",
        "run `orama service remove SERVICE`";
    /// The deployed service has no version, or its image has not advanced on this node for a minute.
    AlarmPrefix::IMAGE = "image-SERVICE", "docs/operate/deploy.md#what-can-go-wrong",
        "the node has verified the image",
        "start the other nodes, or deploy the image again";
    /// The settings name a service that the node does not have, or may not run.
    AlarmName::SERVICES = "services", "docs/operate/roles.md#services-on-workers",
        "the settings are corrected",
        "change `[services]` in the settings";
    /// A worker cannot fetch its services' credentials.
    AlarmName::CREDENTIALS = "credentials", "docs/operate/credentials.md#what-can-go-wrong",
        "it has them",
        "bring a control-plane node back";
    /// A service's name has no certificate, or one that is about to expire.
    AlarmPrefix::CERTIFICATE = "certificate-NAME", "docs/operate/https.md#what-can-go-wrong",
        "it has a good one, or no service has the name",
        "check that the name leads to port 443 of the nodes";
    /// The certificate for the gateways' public name has expired, or is about to.
    AlarmName::CERTIFICATE = "certificate", "docs/operate/certificate.md#what-can-go-wrong",
        "it is renewed",
        "renew it with `orama certificate --name NAME --acme`, which also reports why renewal fails";
    /// Port 443 is at its limit, and has closed connections.
    AlarmName::VISITORS = "visitors", "docs/reference/gateway.md#connections-to-services",
        "it has closed none for ten minutes",
        "add more nodes to the name's DNS records";

    // Services with data of their own.
    /// The service has separate data on several nodes, or no node can take its connections.
    AlarmPrefix::COPIES = "copies-SERVICE", "docs/operate/own-data.md",
        "it runs on one node, or its home runs it again",
        "choose the copy that counts";
    /// The home holds the service, as its data may be old or missing, or a move has stopped it for a minute.
    AlarmPrefix::HOME = "home-SERVICE", "docs/operate/own-data.md#if-the-service-is-held",
        "it has its data, or the owner accepts the copy",
        "check the data before you accept it or restore a backup";
    /// The node cannot read its record of such data, so it starts none of those services.
    AlarmName::HOMES = "homes", "docs/runbooks/disk-full.md#damaged",
        "the record is read",
        "reboot the node, which checks its volume";
    /// The service no longer runs on the node, and has left data there that backups omit.
    AlarmPrefix::LEFT = "left-SERVICE", "docs/operate/set-aside.md",
        "it runs there again, or the data is set aside",
        "decide whether that data is still needed";
    /// The service has copies of old data, which count against its quota.
    AlarmPrefix::ASIDE = "aside-SERVICE", "docs/operate/set-aside.md",
        "they are deleted",
        "delete the copies that you no longer need";
    /// The node could not carry out that `set-aside` command.
    AlarmPrefix::SET_ASIDE = "set-aside-NUMBER", "docs/operate/set-aside.md#what-can-go-wrong",
        "ten minutes have passed",
        "correct the cause, and repeat the command";

    // Backups.
    /// A scheduled backup has failed, or is incomplete.
    AlarmName::BACKUP_FAILED = "backup-failed", "docs/operate/backup.md#what-can-go-wrong",
        "a backup completes",
        "see `orama backup status`";
    /// The cluster or a service has had no complete backup for one and a half of its intervals.
    AlarmName::BACKUP_OVERDUE = "backup-overdue", "docs/operate/backup.md#what-can-go-wrong",
        "a backup completes",
        "see `orama backup status`";
    /// Backups are still encrypted to the former owner.
    AlarmName::BACKUP_KEY = "backup-key", "docs/operate/keys.md#after-the-owner-changes",
        "they have a new key",
        "run `orama backup init` with the owner's wallet";
    /// Nodes have replaced the recovery files that the last backup has.
    AlarmName::BACKUP_RECOVERY = "backup-recovery", "docs/operate/backup.md#what-can-go-wrong",
        "a backup or registry backup has the new ones",
        "make a new backup";
    /// The service's last backup could not be restored beside its data on this node.
    AlarmPrefix::RESTORE_ROOM = "restore-room-SERVICE", "docs/runbooks/disk-full.md#full",
        "a later backup finds room, the service leaves the node, or the node reboots",
        "raise its quota, or grow the disk";
    /// A restore has stopped after it switched only some parts.
    AlarmName::RESTORE_INTERRUPTED = "restore-interrupted", "docs/operate/restore.md#what-can-go-wrong",
        "it is repeated or cancelled",
        "run the restore again, or `orama backup cancel`";

    // Updates.
    /// Nodes have failed on a release, so no more nodes get it.
    AlarmName::UPDATE_STOPPED = "update-stopped", "docs/runbooks/failed-update.md",
        "a newer release is published, or an operator allows this one",
        "`orama node update` shows which nodes rolled back, and their last console lines";
    /// A node has rolled back from a release that other nodes still get.
    AlarmName::ROLLED_BACK = "rolled-back", "docs/runbooks/failed-update.md#the-node-rolled-back",
        "it runs the newest release, or that is stopped",
        "`orama node update NODE` shows the cause; retry with --to, or stop the release with --stop";
    /// The node runs another release than it should, after failed boots, a damaged slot or an interrupted rollback.
    AlarmName::UPDATE_FAILED = "update-failed", "docs/runbooks/failed-update.md#the-node-rolled-back",
        "a day has passed",
        "`orama node update NODE` shows the cause";
    /// A node has stayed behind the newest release for two hours.
    AlarmName::UPDATE_BEHIND = "update-behind", "docs/runbooks/failed-update.md#nodes-stay-behind",
        "it is updated, or the release is stopped",
        "`orama node update` shows what each node waits for";
    /// No node gets releases from the update server.
    AlarmName::UPDATE_SERVER = "update-server", "docs/runbooks/failed-update.md#no-node-reaches-the-update-server",
        "one node does",
        "fix the server, or `[update] url` in the settings";
    /// The node cannot read its update state, and takes no updates.
    AlarmName::UPDATE_STATE = "update-state", "docs/operate/diagnosis.md#alarms-about-the-agent",
        "it reads the state after a reboot",
        "check the disk, and reboot the node";
    /// The root file system has corrupt blocks, and no other release can boot.
    AlarmName::ROOT_DAMAGED = "root-damaged", "docs/operate/updates.md#a-corrupt-block",
        "the node boots an intact release",
        "install a newer release, or replace the node";
    /// The node cannot read whether its release is finalized, so the release soaks again.
    AlarmName::FINALIZE = "finalize", "docs/operate/finalize.md",
        "it is finalized",
        "wait, or run `orama release finalize`";

    // Settings and the network.
    /// The node ignores part of the settings, has reverted a network, or cannot store them.
    AlarmName::SETTINGS = "settings", "docs/operate/settings.md#what-can-go-wrong",
        "it uses all of them",
        "see `orama config status`";
    /// The network of the seed or config drive cannot be applied, so the node tries DHCP.
    AlarmName::NETWORK_FALLBACK = "network-fallback", "docs/reference/network.md#when-a-seeds-network-fails",
        "it applies, or is replaced",
        "correct that network, and reboot the node";
    /// The uplink overlaps the mesh network.
    AlarmName::NETWORK_OVERLAP = "network-overlap", "docs/reference/network.md#overlap-with-the-mesh",
        "it no longer does",
        "give the uplink another network";
    /// The node's clock is more than five minutes off.
    AlarmName::CLOCK = "clock", "docs/reference/network.md#time",
        "it is right",
        "reboot the node, and set its hardware clock to UTC";
    /// The node cannot ship logs, as the receiver refuses them or `[logs]` is wrong.
    AlarmName::LOGS = "logs", "docs/operate/log-shipping.md#what-can-go-wrong",
        "a batch arrives, or the settings change",
        "check the receiver's address and login";
    /// The node cannot change its packet filter for its services.
    AlarmName::FIREWALL = "firewall", "docs/operate/diagnosis.md#alarms-about-the-agent",
        "a later change succeeds",
        "run `orama node reboot NODE`";
    /// A service from before the update has no `tcp_connect`, and can still write to Olric and unpin IPFS content.
    AlarmName::UNLISTED_PORTS = "unlisted-ports", "docs/operate/services.md#services-without-a-port-list",
        "each such profile is revised",
        "add `tcp_connect` to the profile, and run `orama service apply FILE`";
    /// The node could not close its enrollment port.
    AlarmName::ENROLLMENT_PORT = "enrollment-port", "docs/operate/diagnosis.md#alarms-about-the-agent",
        "the node reboots",
        "run `orama node reboot NODE`";
    /// The node cannot restrict what removed nodes reach in the mesh.
    AlarmName::MESH_FILTER = "mesh-filter", "docs/operate/diagnosis.md#alarms-about-the-agent",
        "a later change succeeds",
        "run `orama node reboot NODE`";

    // The agent and the gateway themselves.
    /// A background task of the agent keeps failing.
    AlarmName::TASKS = "tasks", "docs/operate/diagnosis.md#alarms-about-the-agent",
        "it no longer does",
        "read the agent's log with `orama node logs NODE --service agent`";
    /// A background task of the leading gateway keeps failing.
    AlarmName::GATEWAY_TASKS = "gateway-tasks", "docs/reference/alarms.md#background-tasks",
        "it no longer does",
        "read the gateway's log: `orama node logs --all --service gateway`, or on an external gateway's \
         host";
    /// The node has a fault that lasts until its next boot, such as a modified header or an invalid profile.
    AlarmPrefix::AGENT = "agent-HASH", "docs/operate/diagnosis.md#alarms-about-the-agent",
        "the node reboots without it",
        "read the agent's log with `orama node logs NODE --service agent`";
}
