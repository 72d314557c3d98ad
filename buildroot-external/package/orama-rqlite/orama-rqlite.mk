################################################################################
#
# orama-rqlite
#
################################################################################

ORAMA_RQLITE_VERSION := $(call orama-commit,services/rqlite)
ORAMA_RQLITE_SITE = $(ORAMA_REPOSITORY)
ORAMA_RQLITE_SITE_METHOD = git
ORAMA_RQLITE_SUBDIR = services/rqlite
ORAMA_RQLITE_LICENSE = MIT

ORAMA_RQLITE_GOMOD = github.com/rqlite/rqlite/v8
ORAMA_RQLITE_BUILD_TARGETS = cmd/rqlited
ORAMA_RQLITE_GO_ENV = $(ORAMA_GO_ENV) CGO_ENABLED=1
ORAMA_RQLITE_TAGS = osusergo netgo sqlite_omit_load_extension
ORAMA_RQLITE_LDFLAGS = -s -w -buildid= -X $(ORAMA_RQLITE_GOMOD)/cmd.Version=v8.36.0 -extldflags -static

define ORAMA_RQLITE_PATCH_VENDORED
	$(call orama-patch-vendored,$(@D)/$(ORAMA_RQLITE_SUBDIR))
endef
ORAMA_RQLITE_POST_PATCH_HOOKS += ORAMA_RQLITE_PATCH_VENDORED

define ORAMA_RQLITE_INSTALL_TARGET_CMDS
	$(call orama-install-service,$(@D)/bin/rqlited)
endef

$(eval $(golang-package))
