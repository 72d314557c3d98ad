//! When the volume takes the free space of its disk: the partition before it is formatted or opened, and the file
//! system once it is mounted. An enrolled node that cannot grow says so, and runs with the size that it has.

use std::path::PathBuf;

use orama_failure::chain;

use super::LuksVolume;
use crate::grow::{GrowError, Growth, grow_data_partition, grow_filesystem};
use crate::mounting::{Condition, condition};

impl LuksVolume {
    /// The volume is partition `number` (from 1) of `disk`, and takes the free space that follows it: an image is
    /// small and the disk it was written to is not, and that disk may be enlarged later.
    pub fn growing(mut self, disk: impl Into<PathBuf>, number: u32) -> Self {
        self.grows = Some((disk.into(), number));
        self
    }

    pub(super) fn grow_partition(&self) -> Result<(), GrowError> {
        let Some((disk, number)) = &self.grows else { return Ok(()) };
        if let Growth::Grown { from_bytes, to_bytes } = grow_data_partition(disk, *number)? {
            tracing::info!("data partition grew from {} to {} MiB", from_bytes >> 20, to_bytes >> 20);
        }
        Ok(())
    }

    /// Once a boot: after a failed write, a second attempt could read a table from the cache that the disk lacks.
    pub(super) fn settle_partition(&self) {
        self.partition_is_settled.get_or_init(|| {
            let report = |error: &GrowError| {
                tracing::warn!("cannot grow the data partition: {}; it keeps its size", chain(error));
            };
            self.grows.is_some() && self.grow_partition().inspect_err(report).is_ok()
        });
    }

    /// Never beyond what the table on the disk grants, or the next boot could not mount it.
    pub(super) fn grow_mounted(&self) {
        let is_sound = matches!(condition(&self.root), Ok(Condition::Sound));
        if self.partition_is_settled.get() != Some(&true) || !is_sound {
            return;
        }
        match grow_filesystem(&self.mapper_path(), &self.root) {
            Ok(Growth::AlreadyFull) => {}
            Ok(Growth::Grown { from_bytes, to_bytes }) => {
                tracing::info!("file system grew from {} to {} MiB", from_bytes >> 20, to_bytes >> 20);
            }
            Err(error) => tracing::warn!("cannot grow the file system: {error}; the next boot tries again"),
        }
    }
}
