################################################################################
#
# orama-agent
#
################################################################################

ORAMA_AGENT_VERSION := $(call orama-commit,. ':!buildroot-external' ':!*.md')
ORAMA_AGENT_SITE = $(ORAMA_REPOSITORY)
ORAMA_AGENT_SITE_METHOD = git
ORAMA_AGENT_LICENSE = AGPL-3.0-or-later
ORAMA_AGENT_INSTALL_IMAGES = YES

# Gateway and guardian share most of their code with the agent: they are
# compiled here, and installed by their own packages.
ORAMA_AGENT_PROGRAMS = \
	orama-agent \
	orama-init \
	$(if $(BR2_PACKAGE_ORAMA_GATEWAY),orama-gateway) \
	$(if $(BR2_PACKAGE_VAULT_GUARDIAN),vault-guardian)
ORAMA_AGENT_BUILT = $(ORAMA_AGENT_DIR)/target/$(RUSTC_TARGET_NAME)/image

# Static: neither the initramfs nor a sandbox has a loader. For size, whatever
# BR2_OPTIMIZE says: the agent's memory is mostly its own code.
define ORAMA_AGENT_BUILD_CMDS
	cd $(@D) && $(TARGET_MAKE_ENV) $(TARGET_CONFIGURE_OPTS) $(PKG_CARGO_ENV) \
		CARGO_PROFILE_RELEASE_OPT_LEVEL=s \
		RUSTFLAGS="-Ctarget-feature=+crt-static --remap-path-prefix=$(@D)=." \
		cargo build --offline --locked --profile image $(ORAMA_AGENT_CARGO_BUILD_OPTS) \
		$(addprefix --package ,$(ORAMA_AGENT_PROGRAMS))
endef

define ORAMA_AGENT_INSTALL_TARGET_CMDS
	$(INSTALL) -D -m 0755 $(ORAMA_AGENT_BUILT)/orama-agent $(TARGET_DIR)/sbin/orama-agent
endef

define ORAMA_AGENT_INSTALL_IMAGES_CMDS
	$(INSTALL) -D -m 0755 $(ORAMA_AGENT_BUILT)/orama-init $(BINARIES_DIR)/orama-init
endef

# `orama image` as a program of its own, with half the crates of the CLI, and what
# it runs. It reads profiles and fixed files from the folder that it was compiled in.
HOST_ORAMA_AGENT_DEPENDENCIES = \
	host-cryptsetup \
	host-dosfstools \
	host-mtools \
	host-squashfs \
	host-util-linux \
	host-zstd

define HOST_ORAMA_AGENT_BUILD_CMDS
	cd $(@D) && $(HOST_MAKE_ENV) $(HOST_CONFIGURE_OPTS) $(HOST_PKG_CARGO_ENV) \
		cargo build --offline --locked --package orama-image
endef

define HOST_ORAMA_AGENT_INSTALL_CMDS
	$(INSTALL) -D -m 0755 $(@D)/target/debug/orama-image $(HOST_DIR)/bin/orama-image
	mkdir -p $(HOST_DIR)/share
	ln -sfn $(@D) $(HOST_DIR)/share/orama
endef

$(eval $(cargo-package))
$(eval $(host-cargo-package))
