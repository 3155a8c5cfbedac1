//! The cluster's backup schedule. It comes from one node's node.toml, and all nodes remember it, so that they can
//! continue the backups without that node, or report that they cannot.

use backups::Config;
use placement::NodeId;
use primitives::clock::Wall;
use recordings::S3Config;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// A node's `[backup]` without secrets; see `settings.proto`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct BackupPlan {
    pub(crate) owner: NodeId,
    pub(crate) owner_name: String,
    pub(crate) every_hours: u32,
    keep: u32,
    pub(crate) deadline_ms: u64,
    directory: Option<String>,
    bucket: Option<BackupBucket>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct BackupBucket {
    url: String,
    region: String,
    credentials_file: String,
    ca: Option<String>,
}

proto::convert!(BackupPlan, BackupPlan);
proto::convert!(BackupBucket, BackupBucket);

impl BackupPlan {
    pub(crate) fn new(owner: NodeId, owner_name: String, config: &Config) -> Self {
        let text = |path: Option<&Path>| path.map(|path| path.display().to_string());
        let bucket = config.s3.as_ref().and_then(|s3| {
            let (credentials_file, ca) = (text(s3.credentials_file.as_deref())?, text(s3.ca.as_deref()));
            Some(BackupBucket { url: s3.url.clone(), region: s3.region.clone(), credentials_file, ca })
        });
        let directory = text(config.directory.as_deref());
        Self {
            owner,
            owner_name,
            every_hours: config.every_hours,
            keep: config.keep,
            deadline_ms: 0,
            directory,
            bucket,
        }
    }

    /// The settings with which another node continues the backups. They have no destination if that needs a secret.
    pub(crate) fn config(&self) -> Config {
        let s3 = self.bucket.clone().map(|bucket| S3Config {
            url: bucket.url,
            region: bucket.region,
            access_key: None,
            secret_key: None,
            session_token: None,
            credentials_file: Some(bucket.credentials_file.into()),
            ca: bucket.ca.map(PathBuf::from),
        });
        Config {
            directory: self.directory.clone().map(PathBuf::from),
            s3,
            every_hours: self.every_hours,
            keep: self.keep,
        }
    }

    /// Whether an interval has passed since the last complete backup by any node.
    pub(crate) fn is_due(&self, now: Wall) -> bool {
        now.0 + u64::from(self.every_hours) * 3_600_000 / 2 >= self.deadline_ms
    }

    /// The plan that a node without `[backup]` remembers after other nodes have reported theirs. One with a schedule
    /// wins, and then that of a running owner. A plan ends when its owner runs without it.
    pub(crate) fn merge(me: NodeId, known: Option<&Self>, reports: &[(NodeId, Option<&Self>)]) -> Option<Self> {
        let owned = reports.iter().filter_map(|(node, plan)| plan.filter(|plan| plan.owner == *node));
        let is_orphaned = |plan: &&Self| plan.owner != me && reports.iter().all(|(node, _)| *node != plan.owner);
        let orphaned = reports.iter().filter_map(|(_, plan)| *plan).chain(known).filter(is_orphaned);
        let rank = |plan: &&Self| (plan.every_hours > 0, !is_orphaned(plan), plan.deadline_ms, plan.owner);
        owned.chain(orphaned).max_by_key(rank).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(owner: NodeId, deadline_ms: u64) -> BackupPlan {
        BackupPlan { deadline_ms, ..BackupPlan::new(owner, String::new(), &Config::default()) }
    }

    #[test]
    fn plan_outlives_its_owner_with_the_latest_deadline() {
        let (old, new) = (plan(3, 10), plan(3, 20));
        assert_eq!(BackupPlan::merge(1, Some(&old), &[(2, None)]).as_ref(), Some(&old));
        for (known, reported) in [(None, &new), (Some(&old), &new), (Some(&new), &old)] {
            assert_eq!(BackupPlan::merge(1, known, &[(2, Some(reported))]).as_ref(), Some(&new));
        }
    }

    #[test]
    fn plan_ends_when_its_owner_drops_it_or_another_node_has_one() {
        let (old, other) = (plan(3, 10), plan(2, 0));
        assert_eq!(BackupPlan::merge(1, Some(&old), &[(2, Some(&old)), (3, None)]), None);
        assert_eq!(BackupPlan::merge(3, None, &[(2, Some(&old))]), None);
        assert_eq!(BackupPlan::merge(1, Some(&old), &[(2, Some(&other))]).as_ref(), Some(&other));
        let on_request = BackupPlan { every_hours: 0, ..other };
        assert_eq!(BackupPlan::merge(1, Some(&old), &[(2, Some(&on_request))]).as_ref(), Some(&old));
    }

    #[test]
    fn plan_has_no_keys_of_a_bucket() {
        let s3 = serde_json::json!({ "url": "https://s3.test/b", "access_key": "hidden", "secret_key": "hidden" });
        let config = Config { s3: serde_json::from_value(s3).unwrap(), ..Config::default() };
        let plan = BackupPlan::new(1, String::new(), &config);
        assert!(!serde_json::to_string(&plan).unwrap().contains("hidden") && plan.config().s3.is_none());
    }
}
