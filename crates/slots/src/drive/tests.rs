//! Drives made by mkfs.vfat, mtools and genisoimage.

use std::cell::RefCell;
use std::fs::{self, File};
use std::process::Command;

use super::*;

const NESTED: &str = "openstack/latest/network_data.json";
const LIMIT: u64 = 64 * 1024;

struct Memory(RefCell<Vec<u8>>);

impl Device for Memory {
    fn bytes(&self) -> io::Result<u64> {
        Ok(self.0.borrow().len() as u64)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        io::Read::read_exact(&mut self.0.borrow().get(offset as usize..).unwrap_or_default(), buffer)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        panic!("a config drive is never written")
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

fn content() -> Vec<u8> {
    (0..9000).map(|at| (at % 251) as u8).collect()
}

/// `commands` make the file `drive` of `kib` KiB from the folder `tree`.
fn made_by(kib: u64, commands: &[&str]) -> Memory {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    fs::create_dir_all(at("tree/openstack/latest")).unwrap();
    fs::write(at("tree").join(NESTED), content()).unwrap();
    fs::write(at("tree/user-data"), "").unwrap();
    File::create(at("drive")).unwrap().set_len(kib << 10).unwrap();
    for words in commands.iter().map(|command| Vec::from_iter(command.split(' '))) {
        let path = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap());
        let output = Command::new(words[0]).args(&words[1..]).env("PATH", path).current_dir(&folder).output();
        assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{words:?}: {output:?}");
    }
    Memory(fs::read(at("drive")).unwrap().into())
}

fn fat(bits: u8, kib: u64) -> Memory {
    let format = format!("mkfs.vfat -F {bits} -s 1 -n CONFIG-2 drive");
    made_by(kib, &[&format, "mcopy -s -i drive tree/openstack tree/user-data ::"])
}

fn iso(names: &str) -> Memory {
    made_by(0, &[&format!("genisoimage -o drive -V config-2 {names} tree")])
}

#[test]
fn every_kind_of_drive_is_read() {
    let drives = [fat(12, 128), fat(16, 4096), fat(32, 34 << 10), iso("-J -r"), iso("-J"), iso("-R")];
    for (index, device) in drives.iter().enumerate() {
        assert!(Drive::labelled(device, "cidata").is_none(), "{index}");
        let drive = Drive::labelled(device, "config-2").unwrap();
        assert!(drive.read(NESTED, LIMIT).unwrap() == Some(content()), "{index}");
        assert_eq!(drive.read("user-data", LIMIT).unwrap(), Some(vec![]), "{index}");
        for absent in ["network-config", "openstack", "user-data/below"] {
            assert_eq!(drive.read(absent, LIMIT).unwrap(), None, "{index}: {absent}");
        }
        assert_eq!(drive.read(NESTED, 8999).unwrap_err().kind(), io::ErrorKind::FileTooLarge, "{index}");
    }
}

#[test]
fn no_damaged_byte_causes_a_panic_or_an_endless_read() {
    for device in [fat(12, 128), iso("-J"), iso("-R")] {
        let read = || Drive::labelled(&device, "config-2")?.read(NESTED, LIMIT).ok()?;
        let (original, content) = (device.0.borrow().clone(), content());
        let data_at = original.windows(200).position(|bytes| *bytes == content[..200]).unwrap();
        let mut refused = 0;
        for at in (0..data_at).filter(|at| !matches!(original[*at], 0 | b' ')) {
            for damage in [0, 2, 0xff] {
                device.0.borrow_mut()[at] = damage;
                refused += usize::from(read().is_none());
            }
            device.0.borrow_mut()[at] = original[at];
        }
        assert!(refused > 50 && read() == Some(content), "{refused}");
    }
}
