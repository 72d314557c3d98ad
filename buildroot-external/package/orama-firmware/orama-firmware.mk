################################################################################
#
# orama-firmware
#
################################################################################

ORAMA_FIRMWARE_DEBS = amd64-microcode firmware-misc-nonfree intel-microcode
# All three versions, so that a new one of any is built.
ORAMA_FIRMWARE_VERSION := $(shell echo $(foreach p,$(ORAMA_FIRMWARE_DEBS),$(call orama-locked,$(p),version)) | tr ' ' _)
ORAMA_FIRMWARE_URLS := $(foreach p,$(ORAMA_FIRMWARE_DEBS),$(call orama-locked,$(p),url))
ORAMA_FIRMWARE_SITE = $(patsubst %/,%,$(dir $(firstword $(ORAMA_FIRMWARE_URLS))))
ORAMA_FIRMWARE_SOURCE = $(notdir $(firstword $(ORAMA_FIRMWARE_URLS)))
ORAMA_FIRMWARE_EXTRA_DOWNLOADS = $(filter-out %/$(ORAMA_FIRMWARE_SOURCE),$(ORAMA_FIRMWARE_URLS))
ORAMA_FIRMWARE_PRE_DOWNLOAD_HOOKS += ORAMA_WRITE_LOCK_HASHES
ORAMA_FIRMWARE_LICENSE = PROPRIETARY
ORAMA_FIRMWARE_LICENSE_FILES = $(ORAMA_FIRMWARE_DEBS:%=usr/share/doc/%/copyright)
ORAMA_FIRMWARE_EXTRACT_DEPENDENCIES = $(BR2_XZCAT_HOST_DEPENDENCY)

define ORAMA_FIRMWARE_EXTRACT_CMDS
	for file in $(notdir $(ORAMA_FIRMWARE_URLS)); do \
		$(call orama-unpack,$(ORAMA_FIRMWARE_DL_DIR)/$$file) -C $(@D) || exit 1; \
	done
endef

define ORAMA_FIRMWARE_INSTALL_TARGET_CMDS
	for folder in amd-ucode intel-ucode intel/ice/ddp; do \
		$(INSTALL) -D -m 0644 -t $(TARGET_DIR)/lib/firmware/$$folder $(@D)/lib/firmware/$$folder/* || exit 1; \
	done
endef

$(eval $(generic-package))
