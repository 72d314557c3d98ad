################################################################################
#
# orama-ipfs-cluster
#
################################################################################

ORAMA_IPFS_CLUSTER_VERSION := $(call orama-commit,services/ipfs-cluster)
ORAMA_IPFS_CLUSTER_SITE = $(ORAMA_REPOSITORY)
ORAMA_IPFS_CLUSTER_SITE_METHOD = git
ORAMA_IPFS_CLUSTER_SUBDIR = services/ipfs-cluster
ORAMA_IPFS_CLUSTER_LICENSE = MIT or Apache-2.0

ORAMA_IPFS_CLUSTER_GOMOD = github.com/ipfs-cluster/ipfs-cluster
ORAMA_IPFS_CLUSTER_BUILD_TARGETS = cmd/ipfs-cluster-service
ORAMA_IPFS_CLUSTER_GO_ENV = $(ORAMA_GO_ENV) CGO_ENABLED=0
ORAMA_IPFS_CLUSTER_TAGS = osusergo netgo
ORAMA_IPFS_CLUSTER_LDFLAGS = -s -w -buildid=

define ORAMA_IPFS_CLUSTER_PATCH_VENDORED
	$(call orama-patch-vendored,$(@D)/$(ORAMA_IPFS_CLUSTER_SUBDIR))
endef
ORAMA_IPFS_CLUSTER_POST_PATCH_HOOKS += ORAMA_IPFS_CLUSTER_PATCH_VENDORED

define ORAMA_IPFS_CLUSTER_INSTALL_TARGET_CMDS
	$(call orama-install-service,$(@D)/bin/ipfs-cluster-service)
endef

$(eval $(golang-package))
