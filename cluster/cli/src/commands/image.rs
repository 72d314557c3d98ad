//! `orama image`, `image build` and `image customize`: the image builder of crates/image.

#[cfg(not(target_os = "linux"))]
pub use crate::commands::platform::AnyArgs as ImageArgs;
use crate::failure::Failure;
use crate::output::Output;

#[cfg(target_os = "linux")]
#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct ImageArgs {
    #[command(subcommand)]
    command: Option<ImageCommand>,
    #[command(flatten)]
    build: orama_image::Request,
}

#[cfg(target_os = "linux")]
#[derive(clap::Subcommand)]
enum ImageCommand {
    /// Adds your own services to a published image or release; needs no root, compiler or checkout.
    Build(orama_image::Extension),
    /// Copies a published image and gives the copy an owner, an address or an update URL; needs no root or compiler.
    Customize(orama_image::Customize),
}

#[cfg(target_os = "linux")]
pub fn run(args: ImageArgs, output: &Output) -> Result<(), Failure> {
    use crate::failure::Exit;

    let exit = |is_usage| if is_usage { Exit::Usage } else { Exit::Failed };
    match args.command {
        Some(ImageCommand::Build(extend)) => {
            let made = extend.run().map_err(|error| Failure::because(exit(error.is_usage()), &error))?;
            made.notes.iter().for_each(|note| output.warning(note));
            output.answer(&made.to_json(), &made.summary());
        }
        Some(ImageCommand::Customize(customize)) => {
            let made = customize.run().map_err(|error| Failure::because(exit(error.is_usage()), &error))?;
            made.notes.iter().for_each(|note| output.warning(note));
            let disk = made.path.to_string_lossy();
            output
                .answer(&serde_json::json!({ "disk": disk, "seed": made.seed, "notes": made.notes }), &disk);
        }
        None => {
            let image =
                args.build.build().map_err(|error| Failure::because(exit(error.is_usage()), &error))?;
            output.answer(&image.to_json(), &image.summary());
        }
    }
    Ok(())
}

#[cfg(not(target_os = "linux"))]
pub fn run(_: ImageArgs, _: &Output) -> Result<(), Failure> {
    Err(crate::commands::platform::linux_only("image"))
}
