//! Real programs and libraries of this machine, added to a root that has only the C library.

use std::os::unix::fs::symlink;

use super::*;
use crate::tool::{run, tool};

const HOST_LIBRARIES: &str = "/lib/x86_64-linux-gnu";

/// The folders `root` and `service`.
pub struct Place(tempfile::TempDir);

impl Place {
    /// With the service `mine`, whose program is `true`.
    pub fn new() -> Self {
        let place = Self(tempfile::tempdir().unwrap());
        for name in ["libc.so.6", "ld-linux-x86-64.so.2"] {
            place.copy(&format!("{HOST_LIBRARIES}/{name}"), &format!("root/lib/{name}"));
        }
        symlink("lib", place.at("root/lib64")).unwrap();
        place.copy("/usr/bin/true", "root/usr/sbin/cryptsetup");
        place.write("root/etc/orama/agent.toml", "");
        place.write(
            "root/etc/orama/policies/sets/base.toml",
            include_str!("../../../../policies/sets/base.toml"),
        );
        let other = "user.uid = 1001\nfilesystem.writable = ['/opt/orama/.orama/data/other']";
        place.write("root/etc/orama/policies/other.toml", &profile("other", "/opt/other", other));
        place.copy("/usr/bin/true", "service/usr/bin/mine");
        place.profile("/usr/bin/mine", "");
        place
    }

    pub fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn new_file(&self, name: &str) -> PathBuf {
        fs::create_dir_all(self.at(name).with_file_name("")).unwrap();
        self.at(name)
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.new_file(name), text).unwrap();
    }

    pub fn copy(&self, from: &str, to: &str) {
        fs::copy(from, self.new_file(to)).unwrap();
    }

    fn link(&self, target: &str, name: &str) {
        symlink(target, self.new_file(name)).unwrap();
    }

    fn profile(&self, binary: &str, more: &str) {
        self.write("service/mine.toml", &profile("mine", binary, &format!("user.uid = 3001\n{more}")));
    }

    fn reading(&self, path: &str) {
        self.profile("/usr/bin/mine", &format!("filesystem.readable = ['{path}']"));
    }

    fn ship(&self, libraries: Option<&str>) -> Result<Shipment, ShipError> {
        let mut shipment = Shipment::new(&self.at("root"));
        let folders = vec![self.at("service")];
        shipment.add_folders(&ServiceArguments { folders, libraries: libraries.map(PathBuf::from) })?;
        Ok(shipment)
    }

    fn mode(&self, name: &str) -> u32 {
        self.at(name).symlink_metadata().unwrap().permissions().mode()
    }
}

fn profile(name: &str, binary: &str, more: &str) -> String {
    format!(
        "version = 1\nname = '{name}'\nbinary = '{binary}'\nseccomp = {{ mode = 'audit', sets = ['base'] }}\n{more}\n"
    )
}

#[test]
fn an_unpacked_package_gives_what_its_profile_needs_and_runs_with_the_loader_of_the_image() {
    let place = Place::new();
    place.copy("/usr/sbin/mke2fs", "service/usr/sbin/real");
    place.link("/usr/sbin/real", "service/usr/bin/linked");
    place.copy(
        &format!("{HOST_LIBRARIES}/libext2fs.so.2"),
        "service/usr/lib/x86_64-linux-gnu/libext2fs.so.2.4",
    );
    place.link("libext2fs.so.2.4", "service/usr/lib/x86_64-linux-gnu/libext2fs.so.2");
    place.write("service/usr/lib/x86_64-linux-gnu/libc.so.6", "another build");
    place.write("service/etc/mine/mine.conf", "port 1\n");
    set_mode(&place.at("service/etc/mine/mine.conf"), 0o700).unwrap();
    place.write("service/etc/init.d/mine", "#!/bin/sh\n");
    place.write("service/DEBIAN/control", "Package: mine\nVersion: 1:2.0\n");
    place.profile("/usr/bin/linked", "filesystem.readable = ['/etc/mine', '/run/orama/names']");
    let text = fs::read_to_string(place.at("service/mine.toml")).unwrap();
    place.write("service/mine.toml", &format!("\u{feff}{}", text.replace('\n', "\r\n")));

    let shipment = place.ship(Some("/")).unwrap();
    assert_eq!(fs::read_to_string(place.at("root/etc/orama/policies/mine.toml")).unwrap(), text);
    assert_eq!(
        (place.mode("root/usr/bin/linked"), place.mode("root/etc/mine/mine.conf")),
        (0o100755, 0o100644)
    );
    assert!(!place.at("root/etc/init.d").exists() && !place.at("root/usr/bin/mine").exists());
    assert!(fs::read_to_string(place.at("root/etc/passwd")).unwrap().contains("\nmine:x:3001:3001:"));
    assert!(shipment.notes[0].contains("/lib/libc.so.6 is used in place of"), "{:?}", shipment.notes);
    assert!(shipment.notes[1].contains("left out"), "{:?}", shipment.notes);
    let sbom = format!("{:?}", shipment.components);
    assert!(
        ["pkg:deb/debian/mine@1%3A2.0", "generic/mine?", "generic/libuuid.so.1?"]
            .iter()
            .all(|it| sbom.contains(it))
    );

    let mut loader = tool(place.at("root/lib64/ld-linux-x86-64.so.2"));
    loader.arg("--library-path").arg(place.at("root/lib")).arg("--list").arg(place.at("root/usr/bin/linked"));
    let loaded = run(&mut loader).unwrap();
    let from_the_image =
        |line: &str| line.contains(place.at("root").to_str().unwrap()) || line.contains("vdso");
    assert!(loaded.contains("libext2fs") && loaded.lines().all(from_the_image), "{loaded}");
}

#[test]
fn a_profile_and_a_program_side_by_side_are_enough_and_plugins_get_their_libraries() {
    let place = Place::new();
    place.copy("/usr/bin/true", "service/flat");
    place.copy(&format!("{HOST_LIBRARIES}/libext2fs.so.2"), "service/opt/plugins/one.so");
    place.profile("/opt/orama/bin/flat", "filesystem.libraries = ['/opt/plugins']");
    assert_eq!(place.ship(Some("/")).unwrap().services, ["mine"]);
    assert!(place.at("root/opt/orama/bin/flat").is_file() && place.at("root/lib/libcom_err.so.2").is_file());
}

#[test]
fn debians_tzdata_is_shipped_without_its_link_to_the_local_zone() {
    let place = Place::new();
    place.write("service/usr/share/zoneinfo/Etc/UTC", "TZif");
    place.link("Etc/UTC", "service/usr/share/zoneinfo/UTC");
    place.link("/etc/localtime", "service/usr/share/zoneinfo/localtime");
    place.reading("/usr/share/zoneinfo");
    place.ship(None).unwrap();
    assert_eq!(fs::read_to_string(place.at("root/usr/share/zoneinfo/UTC")).unwrap(), "TZif");
    assert!(place.at("root/usr/share/zoneinfo/localtime").symlink_metadata().is_err());
}

#[test]
fn what_a_node_must_not_have_or_could_not_start_is_refused_by_name() {
    let check = |words: &str, change: &dyn Fn(&Place)| {
        let place = Place::new();
        change(&place);
        let said = orama_failure::chain(&place.ship(None).unwrap_err());
        assert!(said.contains(words), "{words}: {said}");
    };
    let program = "service/usr/bin/mine";
    let with_file = |place: &Place, path: &str| {
        place.write(&format!("service{path}"), "x");
        place.reading(path);
    };
    check("bin/dash: it is a shell", &|place| place.copy("/bin/dash", "service/bin/dash"));
    check("python3.11: it is a shell", &|place| place.copy("/usr/bin/true", "service/python3.11"));
    check("/usr/bin/mine: it is a script", &|place| place.write(program, "#!/bin/sh\n"));
    check("usr/bin/mine: it is setuid", &|place| set_mode(&place.at(program), 0o4755).unwrap());
    check("missing libraries libblkid.so.1, libcom_err.so.2,", &|place| {
        place.copy("/usr/sbin/mke2fs", program)
    });
    check("which the image's libc.so.6 lacks", &|place| {
        place.copy(&format!("{HOST_LIBRARIES}/libm.so.6"), "root/lib/libc.so.6");
    });
    let patched = |place: &Place, change: &dyn Fn(&mut [u8])| {
        let mut bytes = fs::read(place.at(program)).unwrap();
        change(&mut bytes);
        fs::write(place.at(program), bytes).unwrap();
    };
    check("not for x86-64", &|place| patched(place, &|bytes| bytes[18] = 183));
    check("needs the loader /lib65/", &|place| {
        patched(place, &|bytes| {
            let at = bytes.windows(6).position(|it| it == b"/lib64").unwrap();
            bytes[at + 5] = b'5';
        });
    });
    check("/usr/bin/absent: profile mine runs it", &|place| place.profile("/usr/bin/absent", ""));
    check("/etc/absent: profile mine names it", &|place| place.reading("/etc/absent"));
    for target in ["/etc/passwd", "../../../root/lib/libc.so.6"] {
        check(&format!("etc/mine/link: it links to {target}"), &|place| {
            place.link(target, "service/etc/mine/link");
            place.reading("/etc/mine");
        });
    }
    check("sets/x.toml: it links to", &|place| place.link("/etc/passwd", "service/sets/x.toml"));
    for (target, words) in [("link", "form a loop"), (".", "nested too deeply")] {
        check(words, &|place| {
            place.link(target, "service/etc/mine/link");
            place.reading("/etc/mine");
        });
    }
    check("pipe: it is not a regular file", &|place| {
        run(tool("mkfifo").arg(place.at("service/pipe"))).unwrap();
        place.reading("/pipe");
    });
    check("/usr/sbin/cryptsetup: it would replace", &|place| with_file(place, "/usr/sbin/cryptsetup"));
    check("/usr/sbin/cryptsetup: it would replace", &|place| with_file(place, "/usr/sbin/cryptsetup/x"));
    check("sets/base.toml: it would replace", &|place| place.write("service/sets/base.toml", ""));
    check("would hide the image's /lib/libc.so.6", &|place| {
        with_file(place, "/usr/lib/x86_64-linux-gnu/libc.so.6")
    });
    for path in ["/etc/ld.so.preload", "/etc/orama/gateway.toml", "/etc/orama/policies/x.toml", "/lib64/x"] {
        check(&format!("{path}: this place is reserved"), &|place| with_file(place, path));
    }
    let writing = |place: &Place, path: &str| {
        place.profile("/usr/bin/mine", &format!("filesystem.writable = ['{path}']"))
    };
    check("/var/lib/mine: mine cannot write", &|place| writing(place, "/var/lib/mine"));
    check("overlaps the data of service other", &|place| writing(place, "/opt/orama/.orama/data/other/x"));
    for (name, uid, words) in
        [("other", 3001, "has a service of this name"), ("mine", 1001, "other has uid 1001")]
    {
        let text = profile(name, "/usr/bin/mine", &format!("user.uid = {uid}"));
        check(words, &|place| place.write("service/mine.toml", &text));
    }
    check("service/mine.toml:6:", &|place| place.profile("/usr/bin/mine", "argumnets = []"));
    check("it has no profile", &|place| fs::remove_file(place.at("service/mine.toml")).unwrap());
}

/// The service `mine` is a shell in a root of its own, which is reached through an absolute link.
fn with_own_root() -> Place {
    let place = Place::new();
    place.copy("/usr/bin/true", "service/root/usr/bin/dash");
    place.copy("/lib64/ld-linux-x86-64.so.2", "service/root/lib64/ld-linux-x86-64.so.2");
    place.write("service/root/lib/libc.so.6", "");
    place.link("/usr/bin/dash", "service/root/bin/sh");
    place.write(
        "service/root/var/lib/dpkg/status",
        "Package: dash\nStatus: install ok installed\nVersion: 1\n",
    );
    for hidden in ["service/root/sbin/su", "service/root/etc/passwd", "service/root/tmp/left"] {
        place.write(hidden, "");
        set_mode(&place.at(hidden), 0o4755).unwrap();
    }
    place.profile("/bin/sh", "root.omit = ['/sbin']");
    place
}

#[test]
fn an_own_root_keeps_its_shell_and_links_and_adds_nothing_to_the_os() {
    let place = with_own_root();
    let shipment = place.ship(None).unwrap();
    assert_eq!(fs::read_link(place.at("root/.roots/mine/bin/sh")).unwrap(), Path::new("/usr/bin/dash"));
    assert!(shipment.paths.iter().all(|path| path.starts_with("/.roots") || path.starts_with(POLICIES)));
    assert!(
        ["sbin", "etc/passwd", "tmp"].iter().all(|path| !place.at("root/.roots/mine").join(path).exists())
    );
    assert!(shipment.components.contains(&sbom::debian_package("dash", "1").with_source("")));
}

#[test]
fn only_the_files_of_an_own_root_keep_their_times_in_the_image() {
    let (place, time) =
        (with_own_root(), |seconds| std::time::UNIX_EPOCH + std::time::Duration::from_secs(seconds));
    place.write("service/root/page", "");
    fs::File::open(place.at("service/root/page")).unwrap().set_modified(time(7)).unwrap();
    place.ship(None).unwrap();
    crate::rootfs::pack_and_hash(&place.at("root"), &place.at("packed")).unwrap();
    let mut unpack = std::process::Command::new("unsquashfs");
    assert!(
        unpack.arg("-d").args(["out", "packed"].map(|it| place.at(it))).output().unwrap().status.success()
    );
    let of = |path: &str| place.at("out").join(path).symlink_metadata().unwrap().modified().unwrap();
    assert_eq!(of(".roots/mine/page"), time(7));
    for path in ["", ".roots/mine", ".roots/mine/bin/sh", "etc/orama/policies/mine.toml"] {
        assert_eq!(of(path), time(crate::BUILD_TIME), "{path}");
    }
}

#[test]
fn a_bad_own_root_is_refused_by_name() {
    let check = |expected: &str, spoil: &dyn Fn(&Place)| {
        let place = with_own_root();
        spoil(&place);
        let said = place.ship(None).unwrap_err().to_string();
        assert!(said.contains(expected), "{said}");
    };
    check("sbin/su: it is setuid", &|it| it.profile("/bin/sh", "root = {}"));
    check("bin/out: this link leads out", &|it| it.link("../../mine.toml", "service/root/bin/out"));
    check("x86-64.so.2: mine needs it", &|it| it.profile("/bin/sh", "root.omit = ['/sbin', '/lib64']"));
    check("/bin/sh: mine needs it", &|it| fs::remove_file(it.at("service/root/usr/bin/dash")).unwrap());
    check("/bin/sh: it is not an executable ELF", &|it| it.write("service/root/usr/bin/dash", "#!/bin/true"));
    check("it needs libc.so.6", &|it| it.profile("/bin/sh", "root.omit = ['/sbin', '/lib']"));
    check("bin/sh: it is a link", &|it| it.profile("/bin/sh", "root.omit = ['/sbin', '/bin/sh/below']"));
    check("service/out: it is a link", &|it| {
        it.link("../root", "service/out");
        it.profile("/bin/sh", "root.folder = 'out'");
        fs::remove_dir_all(it.at("service/root")).unwrap();
    });
    check("but no folder", &|it| fs::remove_dir_all(it.at("service/root")).unwrap());
    check("files are \"/large\" (1024 MiB)", &|it| {
        fs::File::create(it.at("service/root/large")).unwrap().set_len(1 << 30).unwrap();
    });
}

#[test]
fn a_set_of_the_users_keeps_its_meaning_when_the_image_gains_one_of_that_name() {
    let (place, own) = (Place::new(), "version = 1\nname = 'daemon'\ndescription = ''\nallow = []\n");
    place.write(
        "root/etc/orama/policies/sets/daemon.toml",
        include_str!("../../../../policies/sets/daemon.toml"),
    );
    place.write("service/sets/daemon.toml", own);
    place.ship(None).unwrap();
    assert_eq!(fs::read_to_string(place.at("root/etc/orama/policies/sets/daemon.toml")).unwrap(), own);
}
