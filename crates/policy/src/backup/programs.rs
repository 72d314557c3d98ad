//! `[backup]` with `format = "programs"`: two programs that export and import the data in the service's sandbox.

use std::path::PathBuf;
use std::time::Duration;

use crate::error::Report;
use crate::fields::{bounded, seconds, shown_path, template};
use crate::spanned::Spanned;
use crate::{Policy, Template, raw};

const DEFAULT_TIMEOUT_SECONDS: u64 = 6 * 3600;

/// Neither command is empty.
pub(crate) struct RawPrograms {
    pub export: Vec<Spanned<String>>,
    pub import: Vec<Spanned<String>>,
    pub timeout_seconds: Option<Spanned<i64>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupPrograms {
    /// Runs beside the service, and writes all its data to stdout.
    pub export: Command,
    /// Runs without the service in a new data folder, and reads an export from stdin.
    pub import: Command,
    /// The limit for one export, and for one import with the prepare steps before it.
    pub timeout: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    pub program: PathBuf,
    pub args: Vec<Template>,
}

impl RawPrograms {
    /// The paths of both programs, as written.
    pub(crate) fn of(file: &raw::File) -> impl Iterator<Item = &Spanned<String>> {
        let programs = file.backup.iter().filter_map(|backup| backup.programs.as_ref());
        programs.flat_map(|programs| [&programs.export[0], &programs.import[0]])
    }
}

impl BackupPrograms {
    pub(crate) fn check(report: &mut Report<'_>, file: &raw::File) -> Option<Self> {
        let raw = file.backup.as_ref()?.programs.as_ref()?;
        let mut command = |field: &str, words: &[Spanned<String>]| {
            if file.root.is_none()
                && file.binary.as_ref().is_some_and(|it| it.get_ref() != words[0].get_ref())
            {
                let what = format!("`{field}` needs [root]: without it a service has only its binary");
                report.add(words[0].span(), what);
            }
            let program = shown_path(report, field, &words[0]);
            let args = bounded(report, &words[1..], field).map(|text| template(report, text, true)).collect();
            Command { program, args }
        };
        let (export, import) = (command("export", &raw.export), command("import", &raw.import));
        let timeout = seconds(report, "timeout_seconds", &raw.timeout_seconds, DEFAULT_TIMEOUT_SECONDS);
        Some(Self { export, import, timeout })
    }
}

impl std::fmt::Display for Command {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}", self.program.display())?;
        self.args.iter().try_for_each(|word| write!(out, " {word}"))
    }
}

impl std::fmt::Display for BackupPrograms {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { export, import, timeout } = self;
        write!(out, "exported by `{export}` and imported by `{import}`, each within {} s", timeout.as_secs())
    }
}

impl Policy {
    /// With programs, the format of `backup` is `Files`, which is what a stopped service uses.
    pub fn backup_programs(&self) -> Option<&BackupPrograms> {
        self.0.backup_programs.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BackupFormat, Direction, Sets, State};

    fn parse(backup: &str, rest: &str) -> Result<Policy, String> {
        let text = format!(
            "version = 1\nname = 'a'\nbinary = '/a'\nuser.uid = 9\nseccomp.mode = 'audit'\n\
             filesystem.writable = ['/d']\nbackup = {{ {backup} }}\n{rest}"
        );
        Policy::parse("a.toml", &text, &Sets::builtin()).map_err(|error| error.to_string())
    }

    #[test]
    fn programs_are_started_programs_of_a_service_that_still_declares_files() {
        let backup = "format = 'programs', export = ['/dump', '${data}'], import = ['/a', 'load']";
        let policy = parse(backup, "[root]").unwrap();
        let format = policy.backup.as_ref().unwrap().format;
        assert_eq!((format, policy.state()), (BackupFormat::Files, State::OneCopy));
        assert!(policy.started_programs().any(|path| path.as_os_str() == "/dump"));
        let said = "exported by `/dump ${data}` and imported by `/a load`, each within 21600 s";
        assert!(format!("{:?}", crate::explain(&policy)).contains(said));

        let declared = parse(backup, "state = 'one-copy'\n[root]").unwrap();
        let changes = crate::diff(&parse("format = 'files'", "[root]").unwrap(), &declared);
        let has =
            |direction, text| changes.iter().any(|it| it.direction == direction && it.text.contains(text));
        assert!(has(Direction::Gained, "may execute /dump") && has(Direction::Changed, said), "{changes:?}");
        assert!(has(Direction::Changed, "state: not declared -> one-copy"), "{changes:?}");
    }

    #[test]
    fn programs_follow_the_rules_of_prepare_steps() {
        for (keys, rest, error) in [
            ("export = ['/a']", "", "needs `import`"),
            ("export = [], import = ['/a']", "", "a program and its arguments"),
            ("export = '/a', import = '/a'", "", "a program and its arguments"),
            ("export = ['/a'], import = ['/a'], port = 1", "", "takes no `port`"),
            ("export = ['/b'], import = ['/a']", "", "`export` needs [root]"),
            ("export = ['/a'], import = ['/d/b']", "[root]", "omitted, writable or replaced"),
            ("export = ['b'], import = ['/a']", "[root]", "absolute"),
            ("export = ['/a', '${secret}'], import = ['/a']", "", "only private files"),
            (
                "export = ['/a'], import = ['/a']",
                "cluster.join = ['-j']",
                "format \"programs\" needs exactly one",
            ),
        ] {
            let found = parse(&format!("format = 'programs', {keys}"), rest).unwrap_err();
            assert!(found.contains(error), "{keys}: {found}");
        }
        assert!(parse("format = 'files', timeout_seconds = 1", "").unwrap_err().contains("takes no"));
        let http = "format = 'http', port = 1, export = ['/a'], import = ['/a']";
        assert!(parse(http, "").unwrap_err().contains("must be paths"));
    }
}
