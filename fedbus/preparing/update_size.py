"""Refuse a model whose updates no gateway would accept, so that a simulation promises nothing that cannot run live."""

from __future__ import annotations

from fedbus.agents.core.learning.encodings import encoded_size
from fedbus.agents.core.rounds.settings import SettingsConflictError
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.gateway.settings import GatewaySettings


def check_update_size(config: RunConfig, parameters: int) -> None:
    """Raise SettingsConflictError if an update of this many trained parameters is above the gateway's limit."""
    size = encoded_size(config.encoding, parameters)
    limit = GatewaySettings().max_upload_bytes
    if size > limit:
        raise SettingsConflictError(
            f"an update of this model has {size:,} bytes, and the gateway accepts at most {limit:,}",
            hint="train fewer parameters, or raise FEDBUS_GATEWAY_MAX_UPLOAD_BYTES for the gateway and this command",
        )
