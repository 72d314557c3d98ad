#!/bin/sh
# Hands what Buildroot has built to `orama image`.
# BR2_ROOTFS_POST_IMAGE_SCRIPT_ARGS are further options for it, with absolute paths.
set -eu
shift
# No node sets its clock before this date, which is ours and not Buildroot's.
SOURCE_DATE_EPOCH=$(git -C "$(dirname "$0")" log -1 --format=%ct || echo 0)
export SOURCE_DATE_EPOCH
cd "${HOST_DIR}/share/orama"
exec "${HOST_DIR}/bin/orama-image" \
    --system-root "${TARGET_DIR}" \
    --kernel "${BINARIES_DIR}/bzImage" \
    --init "${BINARIES_DIR}/orama-init" \
    --boot-loader "${BINARIES_DIR}/systemd-boot" \
    --packages "${BINARIES_DIR}/packages.txt" \
    --out "${BINARIES_DIR}/oramaos" \
    "$@"
