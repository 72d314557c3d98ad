//! Tests missing, damaged and unreadable files, in a directory that stands in for the volume.

use std::fs;

use super::*;

#[test]
fn missing_damaged_and_unreadable_are_told_apart() {
    let strict = StateFile::<u32> { name: "count.json", limit_bytes: 4, if_damaged: None };
    let lenient = StateFile { if_damaged: Some(|| 0), ..strict };
    let volume = tempfile::tempdir().unwrap();
    let (root, file) = (volume.path(), volume.path().join("agent/count.json"));
    let read = || [&strict, &lenient].map(|it| it.read(root).ok());
    assert_eq!(read(), [None, None], "the volume is closed");
    fs::create_dir(root.join(AGENT_DIRECTORY)).unwrap();
    assert_eq!(read(), [Some(None); 2]);
    strict.write(root, &7).unwrap();
    assert_eq!(read(), [Some(Some(7)); 2]);
    for damaged in ["", "{", "12345"] {
        fs::write(&file, damaged).unwrap();
        assert_eq!(read(), [None, Some(Some(0))], "{damaged}");
    }
    fs::remove_file(&file).unwrap();
    fs::create_dir(&file).unwrap();
    assert_eq!(read(), [None, None]);
}
