# Our packages come from commits of the repository that this tree is in, so that
# Buildroot vendors their dependencies when it downloads. No file can hold the
# hash of its own commit; Cargo.lock and go.sum hold those of all the rest.
ORAMA_REPOSITORY := $(abspath $(BR2_EXTERNAL_ORAMA_PATH)/..)

# The last commit that changed the paths $(1).
orama-commit = $(or \
	$(shell git -C $(ORAMA_REPOSITORY) rev-list -1 HEAD -- $(1)), \
	$(error cannot find a commit in $(ORAMA_REPOSITORY): build from a git clone))

orama-install-service = $(INSTALL) -D -m 0755 -t $(TARGET_DIR)/opt/orama/bin $(1)

# Applies the patches of the Go module in the folder $(1) to its vendored sources.
orama-patch-vendored = for file in $(1)/*.patch; do patch -d $(1) -p1 --force --fuzz=0 -i $$file || exit 1; done

# Without a proxy in the environment, Buildroot clones each module.
ORAMA_GO_ENV = $(if $(GOPROXY),GOPROXY="$(GOPROXY)")

include $(BR2_EXTERNAL_ORAMA_PATH)/lock.mk
include $(sort $(wildcard $(BR2_EXTERNAL_ORAMA_PATH)/package/*/*.mk))

# Only now, because defining a package sets this variable.
LINUX_HASH_FILES += $(BUILD_DIR)/linux.hash
ORAMA_BOOT_LOADER_HASH_FILES = $(BUILD_DIR)/orama-boot-loader.hash
ORAMA_FIRMWARE_HASH_FILES = $(BUILD_DIR)/orama-firmware.hash

# For the image's bill of materials.
define ORAMA_LIST_PACKAGES
	printf '%s %s\n' $(foreach p,$(sort $(filter-out host-%,$(PACKAGES))), \
		$(addprefix $(p) ,$($(call UPPERCASE,$(p))_VERSION))) > $(BINARIES_DIR)/packages.txt
	printf '%s %s %s %s\n' $(foreach p,grub-pc-bin systemd-boot-efi $(if $(BR2_PACKAGE_ORAMA_FIRMWARE),$(ORAMA_FIRMWARE_DEBS)), \
		$(p) $(foreach f,version source sha256,$(call orama-locked,$(p),$(f)))) >> $(BINARIES_DIR)/packages.txt
endef
TARGET_FINALIZE_HOOKS += ORAMA_LIST_PACKAGES
