"""The settings and demands of a native client, from the environment."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from pydantic import Field, SecretStr, ValidationError, field_validator
from pydantic_settings import BaseSettings, SettingsConfigDict

from fedbus.agents.runtime.connection import DEFAULT_GATEWAY_URL
from fedbus.agents.runtime.environment_checks import misspelled
from fedbus.agents.runtime.settings import PREFIX, SettingsError, TextList, variable, variables
from fedbus.bus.schemas.problems import first_problem
from fedbus.bus.schemas.values import NAME_PATTERN

REFUSED_RUN = "not training for the run"
"""Start of the log line in which a client gives its reason to refuse a run. ``fedbus client`` prints these lines."""
_PIN = re.compile(NAME_PATTERN.pattern + ":[A-Za-z0-9_-]{43}")
"""``NAME:KEY``. A key of 32 bytes takes 43 characters in URL-safe base64."""


class ClientSettings(BaseSettings):
    """Settings of a native client. Each field comes from ``FEDBUS_GATEWAY_<FIELD>``, unless the caller sets it."""

    model_config = SettingsConfigDict(env_prefix="FEDBUS_GATEWAY_", env_ignore_empty=True, frozen=True, extra="ignore")

    url: str = Field(default=DEFAULT_GATEWAY_URL, description="address of the gateway")
    join_token: SecretStr = Field(
        default=SecretStr(""),
        description="for the gateway: a [token](../operate/tokens.md) that allows training. For a client: its token",
    )
    admin_token: SecretStr = Field(
        default=SecretStr(""), description="admin token for `fedbus clients` and `fedbus top`. Default: a new one"
    )
    ca: Path | None = Field(default=None, description="PEM file of the authority that signed the gateway's certificate")


class DemandSettings(BaseSettings):
    """What a native client demands of runs. Each field comes from ``FEDBUS_<FIELD>``, and rules out plain runs."""

    model_config = SettingsConfigDict(env_prefix=PREFIX, env_ignore_empty=True, frozen=True, extra="ignore")

    require_protection: bool = Field(
        default=False, description="`1`: native clients train only for runs with secure aggregation"
    )
    helpers: TextList = Field(
        default=(),
        description="native clients train only for runs that have all these helpers: `NAME:KEY`, separated by commas",
    )
    min_noise: float = Field(
        default=0.0,
        ge=0,
        allow_inf_nan=False,
        description="native clients train only for runs with at least this noise multiplier",
    )
    min_users: int = Field(
        default=0, ge=0, description="native clients train only for runs whose sums have at least this many users"
    )
    # "Compared with zeros" defines the neighbouring case of the differential privacy: the user's updates are all zero.
    max_epsilon: float | None = Field(
        default=None,
        gt=0,
        allow_inf_nan=False,
        description="native clients train only for runs with at most this ε, at δ = 0.00001 and compared with zeros",
    )

    @field_validator("helpers")
    @classmethod
    def _are_pins(cls, pins: tuple[str, ...]) -> tuple[str, ...]:
        for pin in pins:
            if not _PIN.fullmatch(pin):
                raise ValueError(f"{pin!r} is not NAME:KEY with the 43 characters of the key that fedbus helper prints")
        if len({pin.partition(":")[0] for pin in pins}) < len(pins):
            raise ValueError("a helper is named twice")
        return pins

    @property
    def pins(self) -> dict[str, str]:
        """The keys of the helpers, by name."""
        parts = [pin.partition(":") for pin in self.helpers]
        return {name: key for name, _, key in parts}

    def environment(self) -> dict[str, str]:
        """Return the variables that give a child process these demands."""
        values = self.model_dump() | {"helpers": ",".join(self.helpers)}
        return {variable(DemandSettings, name): "" if value is None else str(value) for name, value in values.items()}


def read_demands(**options: Any) -> DemandSettings:
    """Return the demands of the environment. Each option that is not None replaces its variable.

    Raises:
        SettingsError: a value is invalid, or a variable is misspelled. The client would demand less than was meant.
    """
    for name, meant in misspelled().items():
        if meant in variables(DemandSettings):
            raise SettingsError(f"{name} is not a setting", hint=f"did you mean {meant}?")
    set_options = {name: value for name, value in options.items() if value is not None}
    try:
        return DemandSettings(**set_options)
    except ValidationError as error:
        # The path is like "helpers.0". Name the option or variable that the value came from instead.
        path, problem = first_problem(error)
        field = path.partition(".")[0]
        option = "--helper" if field == "helpers" else f"--{field.replace('_', '-')}"
        source = option if field in set_options else variable(DemandSettings, field)
        raise SettingsError(f"{source}: {problem}") from None
