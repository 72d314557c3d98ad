//! `orama dev`: hands its arguments to the library in dev/, which has its own command line.

use std::ffi::OsString;

use crate::failure::Failure;

#[cfg(all(target_os = "linux", target_arch = "x86_64", feature = "dev"))]
pub fn run(arguments: Vec<OsString>) -> Result<(), Failure> {
    use crate::failure::Exit;

    let command = orama_dev::AnyCommand::of(arguments);
    let ended = std::env::current_exe().map_err(Into::into).and_then(|cli| command.run(cli));
    match ended.map_err(|error| Failure::because(Exit::Failed, &*error))? {
        0 => Ok(()),
        // A node asks for its reboot with an exit code.
        #[expect(clippy::exit, reason = "the command has returned, so its destructors have run")]
        code => std::process::exit(code.into()),
    }
}

#[cfg(not(all(target_os = "linux", target_arch = "x86_64", feature = "dev")))]
pub fn run(_: Vec<OsString>) -> Result<(), Failure> {
    let what = "cannot run `orama dev` here: it needs x86-64 Linux and the cargo feature `dev`";
    Err(Failure::new(crate::failure::Exit::Usage, what)
        .next("install the CLI with its default features on a Linux machine or in a Linux VM"))
}

/// The CLI's definition with that of `orama dev` in it, for man pages, completions and the reference.
pub fn documented(cli: clap::Command) -> clap::Command {
    #[cfg(all(target_os = "linux", target_arch = "x86_64", feature = "dev"))]
    let cli = cli.mut_subcommand("dev", |_| {
        <orama_dev::AnyCommand as clap::CommandFactory>::command().name("dev").disable_version_flag(true)
    });
    cli
}
