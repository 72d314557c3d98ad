################################################################################
#
# vault-guardian
#
################################################################################

VAULT_GUARDIAN_LICENSE = AGPL-3.0-or-later
VAULT_GUARDIAN_DEPENDENCIES = orama-agent

define VAULT_GUARDIAN_INSTALL_TARGET_CMDS
	$(call orama-install-service,$(ORAMA_AGENT_BUILT)/vault-guardian)
endef

$(eval $(generic-package))
