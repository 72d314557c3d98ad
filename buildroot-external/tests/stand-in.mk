# As much of Buildroot as our recipes use, for `cargo xtask test --full` (crates/image/src/buildroot.rs). Recipes run with this machine's
# compilers and caches on the working tree; what Buildroot's own packages would install is from image/debian.lock. Nothing is vendored.

.DEFAULT_GOAL = image
.NOTPARALLEL:
BR2_EXTERNAL_ORAMA_PATH = $(CURDIR)
include configs/oramaos_x86_64_defconfig
# It is off by default, and its recipe is tested all the same.
BR2_PACKAGE_ORAMA_FIRMWARE = y

export TARGET_DIR = $(OUT)/target
export HOST_DIR = $(OUT)/host
export BINARIES_DIR = $(OUT)/images
export PATH := $(HOST_DIR)/bin:$(PATH)
CACHE = $(TARGET)/image/cache
HOSTAR = ar
INSTALL = install
TAR = tar
XZCAT = xzcat
RUSTC_TARGET_NAME = x86_64-unknown-linux-gnu
UPPERCASE = $(shell echo $(1) | tr a-z- A-Z_)
# The working tree needs no commit.
override orama-commit = working-tree

# The flags and packages of `cargo xtask image`, so that nothing is compiled twice.
PKG_CARGO_ENV = env -C $(ORAMA_REPOSITORY) CARGO_BUILD_TARGET=$(RUSTC_TARGET_NAME) \
	$(foreach v,CARGO_ENCODED_RUSTFLAGS CFLAGS CC_SHELL_ESCAPED_FLAGS CARGO_INCREMENTAL CARGO_TARGET_DIR,$(v)="$$RELEASE_$(v)")
HOST_PKG_CARGO_ENV = env -C $(ORAMA_REPOSITORY) CARGO_TARGET_DIR=$(TARGET)

# $(1): name, $(2): prefix of its variables, $(3): prefix of what its kind of package adds.
define package
PACKAGES += $(1)
$(2)_DIR = $(OUT)/build/$(1)
image: $(OUT)/build/$(1)/built
$(OUT)/build/$(1)/built: skeleton $$(patsubst %,$(OUT)/build/%/built,$$(filter orama-%,$$($(2)_DEPENDENCIES)))
	test "$$(BR2_PACKAGE_$(2:HOST_%=%))" = y && grep -q /$(1:host-%=%)/Config.in Config.in
	mkdir -p $$(@D)
	$$(call $(3)_SOURCES,$(2))
	$$($(2)_EXTRACT_CMDS)
	$$(foreach hook,$$($(2)_POST_PATCH_HOOKS),$$($$(hook)))
	$$(or $$($(2)_BUILD_CMDS),$$(call $(3)_BUILD,$(2)))
	$$($(2)_INSTALL_CMDS)
	$$($(2)_INSTALL_TARGET_CMDS)
	$$(if $$($(2)_INSTALL_IMAGES),$$($(2)_INSTALL_IMAGES_CMDS))
endef
name = $(basename $(notdir $(lastword $(MAKEFILE_LIST))))
generic-package = $(call package,$(name),$(call UPPERCASE,$(name)),GENERIC)
golang-package = $(call package,$(name),$(call UPPERCASE,$(name)),GO)
cargo-package = $(call package,$(name),$(call UPPERCASE,$(name)),RUST)
host-cargo-package = $(call package,host-$(name),HOST_$(call UPPERCASE,$(name)),HOST_RUST)

RUST_SOURCES = ln -s $(CACHE)/programs $(@D)/target
HOST_RUST_SOURCES = ln -s $(TARGET) $(@D)/target && \
	ln -s $(filter-out %/target,$(wildcard $(ORAMA_REPOSITORY)/*)) $(@D)

program = $(or $($(1)_BIN_NAME),$(notdir $($(1)_BUILD_TARGETS)))
# A module that is patched is vendored anew, in the folder for which Go has compiled its C code.
define GO_SOURCES
	mkdir $(@D)/services
	ln -s $(if $($(1)_POST_PATCH_HOOKS),$(CACHE)/services/$(program).source,$(ORAMA_REPOSITORY)/$($(1)_SUBDIR)) $(@D)/$($(1)_SUBDIR)
	$(if $($(1)_POST_PATCH_HOOKS),cd -P $(@D)/$($(1)_SUBDIR) && go mod vendor)
endef
# A service must come out as the very bytes that all other tests run.
define GO_BUILD
	cd -P $(@D)/$($(1)_SUBDIR) && GOFLAGS= $($(1)_GO_ENV) CC="$$RELEASE_CC" CGO_CFLAGS=-O2 go build -ldflags "$($(1)_LDFLAGS)" -tags "$($(1)_TAGS)" \
		-gcflags=all=-dwarf=false -trimpath -buildvcs=false -o $(@D)/bin/$(program) $($(1)_GOMOD)/$(or $($(1)_BUILD_TARGETS),.)
	cmp $(@D)/bin/$(program) $(CACHE)/services/$(program)
endef

include external.mk
ORAMA_AGENT_PROGRAMS += orama
ORAMA_AGENT_CARGO_BUILD_OPTS = --no-default-features --features orama/sandbox
ORAMA_BOOT_LOADER_DL_DIR = $(OUT)
ORAMA_FIRMWARE_DL_DIR = $(OUT)

# With a shell, which must not reach the image.
.PHONY: skeleton
skeleton:
	rm -rf $(OUT)
	install -D -t $(TARGET_DIR)/usr/sbin $(DEBIAN_SYSTEM)/sbin/cryptsetup
	install -D -t $(TARGET_DIR)/sbin $(DEBIAN_SYSTEM)/sbin/mke2fs $(DEBIAN_SYSTEM)/sbin/e2fsck /bin/sh
	install -D -t $(TARGET_DIR)/etc/ssl/certs $(DEBIAN_SYSTEM)/etc/ssl/certs/ca-certificates.crt
	install -D -t $(TARGET_DIR)/lib $(DEBIAN_SYSTEM)/lib/x86_64-linux-gnu/*.so.*
	install -D -t $(TARGET_DIR)/usr/lib $(DEBIAN_SYSTEM)/usr/lib/x86_64-linux-gnu/*.so.*
	install -D $(KERNEL) $(BINARIES_DIR)/bzImage
	ln -s $(dir $(KERNEL))../lib/modules $(TARGET_DIR)/lib/modules
	cd $(OUT) && tar -cJf data.tar.xz -C $(DEBIAN_BOOT) ./usr/lib/systemd && ar rc $(ORAMA_BOOT_LOADER_SOURCE) data.tar.xz
	cd $(OUT) && tar -cJf data.tar.xz -C $(DEBIAN_BOOT) ./usr/lib/grub/i386-pc && ar rc $(ORAMA_BOOT_LOADER_GRUB) data.tar.xz
	cd $(OUT) && XZ_OPT=-0 tar -cJf data.tar.xz -C $(DEBIAN_FIRMWARE) $(addprefix ./lib/firmware/,amd-ucode intel-ucode intel/ice) \
		$(foreach file,$(notdir $(ORAMA_FIRMWARE_URLS)),&& ar rc $(file) data.tar.xz)
	install -D -t $(HOST_DIR)/bin $(DEBIAN_BOOT)/usr/bin/grub-mkimage

image:
	$(foreach hook,$(TARGET_FINALIZE_HOOKS),$($(hook)))
	$(BR2_ROOTFS_POST_IMAGE_SCRIPT) $(BINARIES_DIR) $(ARGUMENTS)
