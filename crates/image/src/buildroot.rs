//! For tests: an image by the recipes and the post-image script of buildroot-external, without Buildroot.

use std::path::Path;

use super::debian::Part;
use super::tool::{run, tool};
use super::{ImageError, ImageOptions, kernel, profiles, programs, services, toolchain};

/// Builds in `folder`, which then looks like Buildroot's output; the image is in `images/oramaos`.
pub fn build(options: &ImageOptions, folder: &Path) -> Result<(), ImageError> {
    // What the recipes build is compared with these.
    services::build(
        &options.workspace,
        &options.cache_folder(),
        &profiles::programs(&options.workspace.join("policies"))?,
    )?;
    let mut make = tool("make");
    // What cargo has set for this program would make build scripts run again.
    for (name, _) in crate::workspace::cargo().get_envs().filter(|(_, value)| value.is_none()) {
        make.env_remove(name);
    }
    make.current_dir(options.workspace.join("buildroot-external")).args(["--file", "tests/stand-in.mk"]);
    make.env("OUT", folder).env("TARGET", &options.target).env("KERNEL", kernel::prepare(options)?.vmlinuz);
    let paths = [
        ("agent-toml", &options.agent_toml),
        ("gateway-ca", &options.gateway_ca),
        ("policies", &options.policies),
    ];
    let arguments =
        paths.into_iter().filter_map(|(name, path)| Some(format!(" --{name} {}", path.as_ref()?.display())));
    make.env("ARGUMENTS", format!("--version {}{}", options.version, arguments.collect::<String>()));
    let debian = options.debian()?;
    make.env("DEBIAN_BOOT", debian.unpacked(Part::Boot)?.root).env("DEBIAN_SYSTEM", options.system_root()?);
    make.env("DEBIAN_FIRMWARE", debian.unpacked(Part::Firmware)?.root);
    make.env("RELEASE_CC", toolchain::c_compiler(&debian.unpacked(Part::Link)?.root));
    let variables = programs::release_variables(options, "programs")?;
    make.envs(variables.map(|(name, value)| (format!("RELEASE_{name}"), value)));
    run(&mut make).map(drop).map_err(ImageError::Recipes)
}
