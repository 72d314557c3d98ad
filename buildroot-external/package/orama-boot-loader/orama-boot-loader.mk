################################################################################
#
# orama-boot-loader
#
################################################################################

ORAMA_BOOT_LOADER_VERSION = 252.39-1~deb12u2
ORAMA_BOOT_LOADER_SITE = https://deb.debian.org/debian/pool/main/s/systemd
ORAMA_BOOT_LOADER_SOURCE = systemd-boot-efi_$(ORAMA_BOOT_LOADER_VERSION)_amd64.deb
ORAMA_BOOT_LOADER_GRUB = grub-pc-bin_2.06-13+deb12u2_amd64.deb
ORAMA_BOOT_LOADER_EXTRA_DOWNLOADS = https://deb.debian.org/debian/pool/main/g/grub2/$(ORAMA_BOOT_LOADER_GRUB)
ORAMA_BOOT_LOADER_LICENSE = LGPL-2.1+ (systemd-boot), GPL-3.0+ (GRUB)
# `orama image` runs grub-mkimage.
ORAMA_BOOT_LOADER_DEPENDENCIES = host-grub2
ORAMA_BOOT_LOADER_EXTRACT_DEPENDENCIES = $(BR2_XZCAT_HOST_DEPENDENCY)

define ORAMA_BOOT_LOADER_EXTRACT_CMDS
	$(HOSTAR) p $(ORAMA_BOOT_LOADER_DL_DIR)/$(ORAMA_BOOT_LOADER_SOURCE) data.tar.xz | \
		$(XZCAT) | $(TAR) -C $(@D) -xf -
	$(HOSTAR) p $(ORAMA_BOOT_LOADER_DL_DIR)/$(ORAMA_BOOT_LOADER_GRUB) data.tar.xz | \
		$(XZCAT) | $(TAR) -C $(@D) -xf -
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
