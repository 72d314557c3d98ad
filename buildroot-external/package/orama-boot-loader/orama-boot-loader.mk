################################################################################
#
# orama-boot-loader
#
################################################################################

# Both versions, so that a new one of either is built.
ORAMA_BOOT_LOADER_VERSION := $(call orama-locked,systemd-boot-efi,version)_$(call orama-locked,grub-pc-bin,version)
ORAMA_BOOT_LOADER_URL := $(call orama-locked,systemd-boot-efi,url)
ORAMA_BOOT_LOADER_SITE = $(patsubst %/,%,$(dir $(ORAMA_BOOT_LOADER_URL)))
ORAMA_BOOT_LOADER_SOURCE = $(notdir $(ORAMA_BOOT_LOADER_URL))
ORAMA_BOOT_LOADER_EXTRA_DOWNLOADS := $(call orama-locked,grub-pc-bin,url)
ORAMA_BOOT_LOADER_GRUB = $(notdir $(ORAMA_BOOT_LOADER_EXTRA_DOWNLOADS))
ORAMA_BOOT_LOADER_PRE_DOWNLOAD_HOOKS += ORAMA_WRITE_LOCK_HASHES
ORAMA_BOOT_LOADER_LICENSE = LGPL-2.1+ (systemd-boot), GPL-3.0+ (GRUB)
# `orama image` runs grub-mkimage.
ORAMA_BOOT_LOADER_DEPENDENCIES = host-grub2
ORAMA_BOOT_LOADER_EXTRACT_DEPENDENCIES = $(BR2_XZCAT_HOST_DEPENDENCY)

define ORAMA_BOOT_LOADER_EXTRACT_CMDS
	$(call orama-unpack,$(ORAMA_BOOT_LOADER_DL_DIR)/$(ORAMA_BOOT_LOADER_SOURCE)) -C $(@D)
	$(call orama-unpack,$(ORAMA_BOOT_LOADER_DL_DIR)/$(ORAMA_BOOT_LOADER_GRUB)) -C $(@D)
endef

ORAMA_BOOT_LOADER_INSTALL_IMAGES = YES
ORAMA_BOOT_LOADER_INSTALL_TARGET = NO

# With their dates, which a unified kernel image inherits.
define ORAMA_BOOT_LOADER_INSTALL_IMAGES_CMDS
	$(INSTALL) -p -D -m 0644 -t $(BINARIES_DIR)/systemd-boot \
		$(addprefix $(@D)/usr/lib/systemd/boot/efi/,systemd-bootx64.efi linuxx64.efi.stub)
	$(INSTALL) -D -m 0644 -t $(BINARIES_DIR)/systemd-boot/i386-pc \
		$(addprefix $(@D)/usr/lib/grub/i386-pc/,*.img *.lst *.mod)
endef

$(eval $(generic-package))
