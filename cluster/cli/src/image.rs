//! `orama image`: the image builder of crates/image. It takes no positional arguments, which leaves room for subcommands.

#[cfg(target_os = "linux")]
pub use orama_image::Request as ImageArgs;

use crate::failure::Failure;
use crate::output::Output;
#[cfg(not(target_os = "linux"))]
pub use crate::platform::AnyArgs as ImageArgs;

#[cfg(target_os = "linux")]
pub fn run(args: ImageArgs, output: &Output) -> Result<(), Failure> {
    use crate::failure::Exit;

    let image = args.build().map_err(|error| {
        Failure::because(if error.is_usage() { Exit::Usage } else { Exit::Failed }, &error)
    })?;
    output.answer(&image.to_json(), &image.summary());
    Ok(())
}

#[cfg(not(target_os = "linux"))]
pub fn run(_: ImageArgs, _: &Output) -> Result<(), Failure> {
    Err(crate::platform::linux_only("image"))
}
