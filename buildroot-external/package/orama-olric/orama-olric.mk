################################################################################
#
# orama-olric
#
################################################################################

ORAMA_OLRIC_VERSION := $(call orama-commit,services/olric)
ORAMA_OLRIC_SITE = $(ORAMA_REPOSITORY)
ORAMA_OLRIC_SITE_METHOD = git
ORAMA_OLRIC_SUBDIR = services/olric
ORAMA_OLRIC_LICENSE = Apache-2.0

ORAMA_OLRIC_GOMOD = orama/services/olric
ORAMA_OLRIC_BIN_NAME = olric-server
ORAMA_OLRIC_GO_ENV = $(ORAMA_GO_ENV) CGO_ENABLED=0
ORAMA_OLRIC_TAGS = osusergo netgo
ORAMA_OLRIC_LDFLAGS = -s -w -buildid=

define ORAMA_OLRIC_PATCH_VENDORED
	$(call orama-patch-vendored,$(@D)/$(ORAMA_OLRIC_SUBDIR))
endef
ORAMA_OLRIC_POST_PATCH_HOOKS += ORAMA_OLRIC_PATCH_VENDORED

define ORAMA_OLRIC_INSTALL_TARGET_CMDS
	$(call orama-install-service,$(@D)/bin/olric-server)
endef

$(eval $(golang-package))
