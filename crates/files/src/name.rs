//! Checks that the name of an output does not promise what the command does not write.

use std::path::Path;

/// Extensions from which people and programs conclude a file's format.
const FORMATS: &str = "7z age ami box br bz2 efi gpg gz gzip img iso json lz lz4 lzma lzo ova ovf qcow qcow2 \
                       qed rar raw sql squashfs tar tbz2 tgz txz vdi vhd vhdx vmdk vpc xva xz z zip zst zstd";

/// `own` has the extensions, in lower case, that are true of the output.
pub fn check_output_name(path: &Path, own: &[&str]) -> Result<(), String> {
    let text = path.to_string_lossy();
    // `s3://bucket`, `server:/srv` and `me@server:srv`, but neither a drive letter nor a time of day.
    let is_remote = text.split_once(':').is_some_and(|(host, rest)| {
        host.len() > 1 && !host.contains('/') && (rest.starts_with('/') || host.contains('@'))
    });
    if is_remote || text == "-" {
        return Err("it is not a local path".into());
    }
    if text.starts_with("~/") {
        return Err("the shell has not expanded its ~".into());
    }
    let extension = path.extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
    match FORMATS.split(' ').find(|format| *format == extension && !own.contains(format)) {
        Some(format) => Err(format!("its name promises a .{format} file")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misleading_name_is_refused() {
        let is_good = |name: &str| check_output_name(Path::new(name), &["tar"]).is_ok();
        for name in ["a.TAR", "a", "v1.2.0", "a.gz/b", "12:00.tar", "C:/a.tar", "./a:/b"] {
            assert!(is_good(name), "{name}");
        }
        for name in ["a.tar.gz", "a.ZIP", "a.qed", "-", "~/a", "s3://b/a.tar", "host:/a", "me@host:a"] {
            assert!(!is_good(name), "{name}");
        }
    }
}
