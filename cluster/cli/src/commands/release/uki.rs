//! The parts of a UKI: a PE file, whose sections are the command line, the kernel, its initramfs and the system's name.

use orama_formats::pe;

/// PE machine types by architecture.
const MACHINES: [(&str, u16); 3] = [("amd64", 0x8664), ("arm64", 0xaa64), ("riscv64", 0x5064)];
const REQUIRED: [&str; 4] = [".osrel", ".cmdline", ".linux", ".initrd"];

/// Why the firmware of this architecture would not boot it.
pub fn check(uki: &[u8], arch: &str) -> Result<(), String> {
    let summary = pe::summary(uki).ok_or("its UKI is truncated or not a PE file")?;
    match MACHINES.iter().find(|(_, machine)| *machine == summary.machine) {
        Some((name, _)) if *name == arch => {}
        Some((name, _)) => return Err(format!("its UKI is for {name}, and the release is for {arch:?}")),
        None => return Err(format!("its UKI is for the unknown PE machine type {:#x}", summary.machine)),
    }
    let sections = sections(uki);
    let content =
        |wanted: &str| sections.iter().find(|(name, _)| name == wanted).map_or(&[][..], |found| found.1);
    if let Some(missing) = REQUIRED.into_iter().find(|name| content(name).is_empty()) {
        return Err(format!("its UKI has no {missing} section"));
    }
    // The stub starts the kernel as an EFI program.
    match pe::summary(content(".linux")) {
        Some(kernel) if kernel.machine == summary.machine => Ok(()),
        Some(_) | None => Err(format!("the kernel in its UKI is truncated or not an EFI kernel for {arch}")),
    }
}

pub fn is_signed(uki: &[u8]) -> bool {
    pe::summary(uki).is_some_and(|summary| summary.signed)
}

/// Name and bytes of each section. Anything but a PE file counts as one unnamed section.
pub fn sections(uki: &[u8]) -> Vec<(String, &[u8])> {
    read(uki).unwrap_or_else(|| vec![(String::new(), uki)])
}

/// Names of the sections in which two UKIs differ.
pub fn differences(old: &[u8], new: &[u8]) -> Vec<String> {
    let (old, new) = (sections(old), sections(new));
    let gone = old.iter().filter(|section| !new.contains(section));
    let fresh = new.iter().filter(|section| !old.contains(section));
    let mut names: Vec<String> = gone.chain(fresh).map(|(name, _)| name.clone()).collect();
    names.sort();
    names.dedup();
    names
}

fn read(uki: &[u8]) -> Option<Vec<(String, &[u8])>> {
    let sections = pe::sections(uki)?.into_iter();
    sections.map(|section| section.content(uki).map(|content| (section.name, content))).collect()
}
