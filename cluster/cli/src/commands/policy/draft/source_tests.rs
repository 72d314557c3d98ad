use std::os::unix::fs::symlink;

use super::super::unit::translate;
use super::*;

const UNITS: &str = "lib/systemd/system";

struct Package(tempfile::TempDir);

impl Package {
    fn file(&self, path: &str, text: &str) -> PathBuf {
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        path
    }
}

fn package() -> Package {
    let package = Package(tempfile::tempdir().unwrap());
    package.file("usr/sbin/x", "\x7fELF");
    package
}

/// The line of the arguments, and what is left to do.
fn draft(unit: &Path, root: Option<&Path>, instance: Option<&str>) -> (String, Vec<String>) {
    let draft = translate(Source::read(unit, root, instance).unwrap(), "x", 3002).unwrap();
    let text = draft.text();
    (text.lines().find_map(|line| line.strip_prefix("arguments = ")).unwrap().to_owned(), draft.todo)
}

#[test]
fn drop_ins_and_environment_files_come_from_the_package() {
    let package = package();
    let unit = "[Service]\nEnvironmentFile=/etc/default/%p\nEnvironmentFile=-/etc/none\nEnvironment=F=unit\n\
        ExecStart=x %i $A $B $C $D $F\n";
    let unit = package.file(&format!("{UNITS}/x-y@.service"), unit);
    package.file("etc/default/x-y", "\u{feff}F=\"from file\"\r\n");
    for (folder, file, assignment) in [
        ("etc/systemd/system", "x-y@.service.d/2.conf", "A=etc"),
        (UNITS, "x-y@one.service.d/2.conf", "A=lib D=hidden"),
        (UNITS, "x-.service.d/3.conf", "B=later"),
        ("etc/systemd/system", "service.d/1.conf", "B=earlier C=all"),
        (UNITS, "x-y@.service.d/4.conf", "D=masked"),
        (UNITS, "x-y@.service.d/5.conf.bak", "D=ignored"),
    ] {
        package.file(&format!("{folder}/{file}"), &format!("[Service]\nEnvironment={assignment}\n"));
    }
    symlink("/dev/null", package.0.path().join("etc/systemd/system/x-y@.service.d/4.conf")).unwrap();
    let expect = r#"["one", "etc", "later", "all", "from", "file"]"#;
    assert_eq!(draft(&unit, None, Some("one")), (expect.to_owned(), Vec::new()));
    assert!(draft(&unit, None, None).1[0].contains("pass --instance"));
    assert!(Source::read(&unit, None, Some("../one")).is_err());
}

#[test]
fn the_output_of_systemctl_cat_has_its_name_and_drop_ins() {
    let package = package();
    package.file("etc/systemd/system/y@.service.d/a.conf", "[Service]\nExecStart=/twice\n");
    let text = "# /lib/systemd/system/y@.service\n[Service]\nExecStart=/usr/sbin/x %p %i $A\n\n\
        # /etc/systemd/system/y@.service.d/a.conf\nEnvironment=A=outside-a-section\n";
    for file in ["y.service", "saved.txt"] {
        let (arguments, todo) = draft(&package.file(file, text), Some(package.0.path()), None);
        assert_eq!((arguments.as_str(), todo.len()), (r#"["y", "%i"]"#, 1), "{todo:?}");
    }
}

#[test]
fn what_is_missing_is_named_and_nothing_outside_the_root_is_read() {
    let (outside, package) = (package(), package());
    let secret = outside.file("secret", "A=leaked\n");
    package.file("usr/sbin/script", "#!/bin/sh\n");
    package.file("large", &"#".repeat(70_000));
    symlink(&secret, package.0.path().join("link")).unwrap();
    symlink("loop", package.0.path().join("loop")).unwrap();
    let above = format!("EnvironmentFile=/../../../../../../../..{}", secret.display());
    for (program, setting, said) in [
        ("script", "", "or give the service a [root]"),
        ("absent", "", "cannot read /usr/sbin/absent"),
        ("x", "EnvironmentFile=/link", "No such file"),
        ("x", above.as_str(), "No such file"),
        ("x", "EnvironmentFile=-/loop", "too many symbolic links"),
        ("x", "EnvironmentFile=-/usr", "not a regular file"),
        ("x", "EnvironmentFile=-/large", "larger than"),
        ("x", "EnvironmentFile=-/etc/*.env", "wildcards"),
    ] {
        let unit =
            package.file("x.service", &format!("[Service]\nExecStart=/usr/sbin/{program} $A\n{setting}"));
        let (arguments, todo) = draft(&unit, Some(package.0.path()), None);
        assert!(
            arguments == "[]" && todo.len() == 1 && todo[0].contains(said),
            "{setting}: {arguments} {todo:?}"
        );
    }
    let unit = format!("[Service]\nExecStart=/usr/sbin/x $A\nEnvironmentFile={}", secret.display());
    let (arguments, todo) = draft(&package.file("x.service", &unit), None, None);
    assert!(arguments == "[]" && todo[0].contains("pass --root"), "{arguments} {todo:?}");
}
