//! What a real server needs in its initramfs beside drivers: microcode, which the kernel applies before it
//! starts other processors (Documentation/arch/x86/microcode.rst), and firmware that a driver asks for when
//! it loads. A hypervisor does both for its guests.

use std::fs;
use std::path::{Path, PathBuf};

use super::KernelError;
use crate::debian::Part;

/// A path in the initramfs, and the file or folder of a root file system that it is made of.
const WANTED: [(&str, &str); 3] = [
    ("kernel/x86/microcode/AuthenticAMD.bin", "lib/firmware/amd-ucode"),
    ("kernel/x86/microcode/GenuineIntel.bin", "lib/firmware/intel-ucode"),
    // Without its package, `ice` runs in a safe mode with one queue.
    ("lib/firmware/intel/ice/ddp/ice.pkg", "lib/firmware/intel/ice/ddp/ice.pkg"),
];

#[derive(Default)]
pub struct Firmware {
    pub root: PathBuf,
    /// Each path in the initramfs, with the files below `root` that are concatenated for it.
    pub files: Vec<(String, Vec<PathBuf>)>,
    /// What `root` lacks.
    pub missing: Vec<&'static str>,
}

impl Firmware {
    pub fn find(root: &Path) -> Result<Self, KernelError> {
        let mut firmware = Self { root: root.into(), ..Self::default() };
        for (inside, from) in WANTED {
            let path = root.join(from);
            let mut files = Vec::from_iter(path.is_file().then(|| PathBuf::from(from)));
            if path.is_dir() {
                let failed = |source| KernelError::File { path: path.clone(), source };
                for entry in fs::read_dir(&path).map_err(failed)? {
                    files.push(Path::new(from).join(entry.map_err(failed)?.file_name()));
                }
            }
            // linux-firmware has these beside the microcode, and the kernel would stop reading at one.
            files.retain(|file| !file.ends_with("README") && file.extension().is_none_or(|it| it != "asc"));
            files.sort();
            match files.is_empty() {
                true => firmware.missing.push(from),
                false => firmware.files.push((inside.into(), files)),
            }
        }
        // The makers allow redistribution only together with their notices.
        let notices = Part::Firmware.series().iter().map(|name| format!("usr/share/doc/{name}/copyright"));
        let notices = notices.filter(|path| root.join(path).is_file());
        firmware.files.extend(notices.map(|path| (path.clone(), vec![path.into()])));
        Ok(firmware)
    }
}
