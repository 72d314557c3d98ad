################################################################################
#
# orama-coredns
#
################################################################################

ORAMA_COREDNS_VERSION := $(call orama-commit,services/coredns)
ORAMA_COREDNS_SITE = $(ORAMA_REPOSITORY)
ORAMA_COREDNS_SITE_METHOD = git
ORAMA_COREDNS_SUBDIR = services/coredns
ORAMA_COREDNS_LICENSE = Apache-2.0

ORAMA_COREDNS_GOMOD = orama/services/coredns
ORAMA_COREDNS_BIN_NAME = coredns
ORAMA_COREDNS_GO_ENV = $(ORAMA_GO_ENV) CGO_ENABLED=0
ORAMA_COREDNS_TAGS = osusergo netgo
ORAMA_COREDNS_LDFLAGS = -s -w -buildid=

define ORAMA_COREDNS_INSTALL_TARGET_CMDS
	$(call orama-install-service,$(@D)/bin/coredns)
endef

$(eval $(golang-package))
