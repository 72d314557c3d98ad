# Debian's packages, as image/debian.lock names them: `cargo xtask bump` keeps this tree current too.
ORAMA_LOCK := $(dir $(lastword $(MAKEFILE_LIST)))../image/debian.lock

# The field $(2) of the package $(1).
orama-locked = $(or \
	$(shell awk -F'"' '$$1 == "name = " { name = $$2 } name == "$(1)" && $$1 == "$(2) = " { print $$2 }' $(ORAMA_LOCK)), \
	$(error cannot find the $(2) of $(1) in $(ORAMA_LOCK): run `cargo xtask bump`))

# Unpacks the package file $(1). Options for tar follow.
orama-unpack = $(HOSTAR) p $(1) data.tar.xz | $(XZCAT) | $(TAR) -xf -

# Before a download, writes the lock in the form of a .hash file, for the package's _HASH_FILES.
define ORAMA_WRITE_LOCK_HASHES
	mkdir -p $(BUILD_DIR)
	awk -F'"' '$$1 == "url = " { n = split($$2, url, "/") } $$1 == "sha256 = " { print "sha256", $$2, url[n] }' \
		$(ORAMA_LOCK) > $(BUILD_DIR)/$($(PKG)_NAME).hash
endef
