//! The parts of a UKI: a PE file, whose sections are the command line, the kernel, its initramfs and the system's name.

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
    let sections = orama_formats::pe::sections(uki)?.into_iter();
    sections.map(|section| section.content(uki).map(|content| (section.name, content))).collect()
}
