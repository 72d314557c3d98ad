//! Own roots, jobs, credentials and learned sets.

use std::path::Path;

use orama_policy::{
    Call, Common, Direction, Observed, Policy, Sets, Sysno, Variables, Verdict, diff, patch_with_sets,
};

fn text(more: &str) -> String {
    format!(
        "version = 1\nname = 'app'\nbinary = '/bin/app'\nuser.uid = 3001\nfilesystem.writable = ['/data']\n{more}\n\
         [seccomp]\nmode = 'enforce'\nsets = ['base']\n"
    )
}

fn parse(more: &str) -> Result<Policy, String> {
    Policy::parse("app.toml", &text(more), &Sets::builtin()).map_err(|error| error.to_string())
}

#[test]
fn mistakes_are_refused_by_name() {
    for (more, error) in [
        ("root.folder = '../up'", "`folder` must name a folder below"),
        ("root.folder = '/'", "`folder` must name a folder below"),
        ("root.folder = '.'", "`folder` must name a folder below"),
        ("root.omit = ['/bin']", "this program lies in a path that is omitted"),
        ("root.programs = ['/data/tool']", "this program lies in a path that is omitted"),
        ("root = {}\nfilesystem.readable = ['/etc/orama']", "sees no further file"),
        ("filesystem.readable = ['/.roots/other']", "visible only to its own service"),
        ("prepare = [{ program = '/bin/sh', arguments = [] }]", "`program` needs [root]"),
        (
            "prepare = [{ arguments = [], with_files = true }, { arguments = [], unless_exists = '/data/a' }]",
            "must come before",
        ),
        ("job.every_seconds = 0", "`every_seconds` must be 1 to"),
        ("job = { every_seconds = 5, timeout_seconds = 6 }", "runs cannot overlap"),
        ("job = {}\nreadiness.notify = true", "cannot have [readiness]"),
        ("arguments = ['${credential.a}']", "only private files may hold"),
        ("environment.A = '${credential.a}'", "only private files may hold"),
        ("file = [{ path = '${data}/${credential.a}', text = '' }]", "only private files may hold"),
        ("file = [{ path = '${data}/a', each = '${credential.a}' }]", "peers do not have"),
        ("file = [{ path = '${data}/a', text = '${credential.}' }]", "unknown variable"),
    ] {
        assert!(parse(more).unwrap_err().contains(error), "{more}: {:?}", parse(more));
    }
}

#[test]
fn a_credential_cannot_add_syntax_to_a_longer_file() {
    let variables = Variables { node_id: "a".into(), wg_ip: [10, 0, 0, 1].into(), joins: None };
    let written = |text: &str, value: Option<&str>| {
        let policy = parse(&format!("file = [{{ path = '${{data}}/a', text = {text:?} }}]"))?;
        let common = Common::new("secret", Vec::new()).with_credentials(&policy, |_| value)?;
        Ok::<_, String>(policy.expand_files(&variables, &common).next().unwrap().1.to_string())
    };
    assert_eq!(written("key '${credential.a}'", Some("sk_1+/=")).unwrap(), "key 'sk_1+/='");
    assert_eq!(written("${credential.a}", None).unwrap_err(), "the credential a of app is not set");
    for value in ["x'", "x\ny", "x y", "x;", "${secret}", "x\\", "<x>"] {
        assert_eq!(written("${credential.a}\n", Some(value)).unwrap(), format!("{value}\n"));
        assert!(
            written("key '${credential.a}'", Some(value)).is_err_and(|why| !why.contains(value)),
            "{value}"
        );
    }
}

#[test]
fn more_code_or_secrets_are_a_gain() {
    let before = parse("root.omit = ['/usr']").unwrap();
    for after in [
        "",
        "root = {}",
        "root = { omit = ['/usr'], folder = 'other' }",
        "root = { omit = ['/usr'], programs = ['/bin'] }",
        "root.omit = ['/usr']\nprepare = [{ program = '/bin/sh', arguments = [] }]",
        "root.omit = ['/usr']\nfile = [{ path = '${data}/a', text = '${credential.a}' }]",
    ] {
        assert!(
            diff(&before, &parse(after).unwrap()).iter().any(|it| it.direction == Direction::Gained),
            "{after}"
        );
    }
}

#[test]
fn a_harmless_call_brings_its_family_and_a_dangerous_one_nothing() {
    use Sysno::{chdir, execve, fork, fsync, ptrace, sendfile, set_tid_address, wait4};
    // A socket is one of TCP.
    let call = |name: Sysno| {
        Call::new(name.id() as u32, if name == Sysno::socket { [2, 1, 0, 0, 0, 0] } else { [0; 6] })
    };
    for (seen, allowed, refused) in [
        (&[set_tid_address, chdir, ptrace][..], &[chdir, sendfile, fsync][..], &[ptrace, fork, execve][..]),
        (&[fork, execve], &[wait4, execve], &[chdir]),
        (&[Sysno::connect, Sysno::setsid], &[Sysno::connect, Sysno::setsid], &[Sysno::listen, fork]),
        (&[sendfile], &[sendfile], &[chdir]),
        (&[Sysno::listen, Sysno::socket], &[sendfile], &[chdir]),
    ] {
        let seen = Vec::from_iter(seen.iter().map(|name| Observed { call: call(*name), count: 1 }));
        let patch = patch_with_sets(&parse("").unwrap(), &seen, &Sets::builtin());
        let learned = Policy::parse("app.toml", &(text("") + &patch), &Sets::builtin()).unwrap();
        let allows = |name: &Sysno| matches!(learned.seccomp.judge(&call(*name)), Verdict::Allowed(_));
        assert!(allowed.iter().all(allows) && !refused.iter().any(allows), "{patch}");
    }
}

#[test]
fn a_learned_profile_covers_its_listed_programs_and_the_fallback_of_io_uring() {
    let (more, call) = ("root.programs = ['/bin/helper']", |name: Sysno| Call::new(name.id() as u32, [0; 6]));
    let seen = [Observed { call: call(Sysno::io_uring_setup), count: 1 }];
    let patch = patch_with_sets(&parse(more).unwrap(), &seen, &Sets::builtin());
    let learned = Policy::parse("app.toml", &(text(more) + &patch), &Sets::builtin()).unwrap();
    let allows = |name: Sysno| matches!(learned.seccomp.judge(&call(name)), Verdict::Allowed(_));
    assert!([Sysno::fork, Sysno::execve, Sysno::wait4].into_iter().all(allows), "{patch}");
    assert!(patch.contains(r#"["io_uring_setup", "io_setup"]"#), "{patch}");
}

#[test]
fn the_examples_are_enforced_and_have_no_findings() {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../dist/share/orama/examples");
    let sources = ["nginx", "node", "notes", "postgres", "tomcat"].map(|name| {
        let text = std::fs::read_to_string(examples.join(format!("{name}/{name}.toml"))).unwrap();
        orama_policy::Source { file: name.into(), bytes: text.into(), sets: Sets::builtin(), set: None }
    });
    assert_eq!(orama_policy::lint(&sources), []);
}
