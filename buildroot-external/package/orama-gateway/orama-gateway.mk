################################################################################
#
# orama-gateway
#
################################################################################

ORAMA_GATEWAY_LICENSE = AGPL-3.0-or-later
ORAMA_GATEWAY_DEPENDENCIES = orama-agent

define ORAMA_GATEWAY_INSTALL_TARGET_CMDS
	$(call orama-install-service,$(ORAMA_AGENT_BUILT)/orama-gateway)
endef

$(eval $(generic-package))
