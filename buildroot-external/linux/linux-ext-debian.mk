# With the version "debian.lock", the kernel's source is that of the Debian image.
ifeq ($(LINUX_VERSION),debian.lock)
include $(call qstrip,$(BR2_EXTERNAL_ORAMA_PATH))/lock.mk

LINUX_VERSION := $(call orama-locked,linux-source-6.12,version)
ORAMA_LINUX_URL := $(call orama-locked,linux-source-6.12,url)
LINUX_SITE = $(patsubst %/,%,$(dir $(ORAMA_LINUX_URL)))
LINUX_SOURCE = $(notdir $(ORAMA_LINUX_URL))
LINUX_PRE_DOWNLOAD_HOOKS += ORAMA_WRITE_LOCK_HASHES
LINUX_EXTRACT_DEPENDENCIES += $(BR2_XZCAT_HOST_DEPENDENCY)

define LINUX_EXTRACT_CMDS
	$(call orama-unpack,$(LINUX_DL_DIR)/$(LINUX_SOURCE)) -O --wildcards '*/linux-source-*.tar.xz' | \
		$(XZCAT) | $(TAR) -C $(@D) --strip-components=1 -xf -
endef
endif

# x86 has no uncompressed kernel, and a compressed one defeats the deltas of updates.
# With these parameters zstd finds next to no matches, and stores what it is given.
LINUX_MAKE_FLAGS += ZSTD="zstd --no-compress-literals --zstd=strategy=1,targetLength=131072,hashLog=6,minMatch=7"
