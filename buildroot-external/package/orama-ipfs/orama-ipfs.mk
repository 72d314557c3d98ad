################################################################################
#
# orama-ipfs
#
################################################################################

ORAMA_IPFS_VERSION := $(call orama-commit,services/ipfs)
ORAMA_IPFS_SITE = $(ORAMA_REPOSITORY)
ORAMA_IPFS_SITE_METHOD = git
ORAMA_IPFS_SUBDIR = services/ipfs
ORAMA_IPFS_LICENSE = MIT or Apache-2.0

ORAMA_IPFS_GOMOD = github.com/ipfs/kubo
ORAMA_IPFS_BUILD_TARGETS = cmd/ipfs
ORAMA_IPFS_GO_ENV = $(ORAMA_GO_ENV) CGO_ENABLED=0
ORAMA_IPFS_TAGS = osusergo netgo nofuse untested_go_version
ORAMA_IPFS_LDFLAGS = -s -w -buildid=

define ORAMA_IPFS_PATCH_VENDORED
	$(call orama-patch-vendored,$(@D)/$(ORAMA_IPFS_SUBDIR))
endef
ORAMA_IPFS_POST_PATCH_HOOKS += ORAMA_IPFS_PATCH_VENDORED

define ORAMA_IPFS_INSTALL_TARGET_CMDS
	$(call orama-install-service,$(@D)/bin/ipfs)
endef

$(eval $(golang-package))
