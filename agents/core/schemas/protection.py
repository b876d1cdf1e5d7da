"""Settings of a protected run, and the values that its events and task specifications contain.

``fedbus.agents.core.privacy`` explains the method.
"""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import Field, StringConstraints, field_validator

from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.core.schemas.setting import setting
from fedbus.bus.schemas.values import MAX_SIMULATED_USERS, Frozen, Name, Sha256, optional

MASKED = "masked"
"""Encoding of the updates of a protected run."""
OWN_HELPER = "own"
"""Name of the helper that the operator runs. It does not protect anybody from the operator."""
MAX_HELPERS = 8
"""Most helpers of a run. Each adds noise, and a round needs all of them."""
DEFAULT_MIN_USERS = 10
"""Fewest users in a sum. Stored runs depend on this default and on the next three, so none may change."""
DEFAULT_NOISE = 0.5
"""Noise multiplier of a stored run that states neither noise nor a budget."""
DEFAULT_CLIP_NORM = 0.3
"""L2 norm to which clients clip by default. It errs on the small side, which only slows learning down. The noise grows
with the norm, so a norm that is too large ruins the model."""
DEFAULT_DELTA = 1e-5
"""The δ of (ε, δ)-differential privacy."""
DEFAULT_EPSILON = 8.0
"""Budget of a new run that names neither noise nor a budget. It is a formal promise, under which models still learn."""
FEWEST_MASKED_SITES = 3
"""The ``min_users`` that the setting ``masked`` implies. Of two sites, each could subtract its own update from the sum
and get the other's."""
MIN_CLIP_NORM, MAX_CLIP_NORM = 1e-3, 2.0**16
"""Limits of the norm to which clients clip. With a smaller norm, the rounding to fixed point would change an update by
more than the margin that the noise allows for it."""
MAX_NOISE = 10_000.0
"""Largest noise multiplier."""
MAX_BAD_SEALS = 1_000
"""Most users whom a helper can leave out of a round because of an invalid seal. With more, it refuses the round."""
MAX_LISTED_RUNS = 400
"""Most runs that the gateway lists for a helper."""

PublicKey = Annotated[str, StringConstraints(pattern="^[A-Za-z0-9_-]{43}$")]
"""32 bytes as base64url without padding."""
Signature = Annotated[str, StringConstraints(pattern="^[A-Za-z0-9_-]{86}$")]
"""64 bytes as base64url without padding."""
Seal = Annotated[str, StringConstraints(pattern="^[A-Za-z0-9_-]{107}$")]
"""A seed that is encrypted for one helper: 80 bytes as base64url without padding."""
Seals = Annotated[tuple[Seal, ...], Field(max_length=MAX_HELPERS)]
ClipNorm = Annotated[float, Field(ge=MIN_CLIP_NORM, le=MAX_CLIP_NORM)]


class ProtectionSpec(Frozen):
    """Settings of secure aggregation and differential privacy. Each of them switches protection on."""

    enabled: bool = setting(
        False,
        "Secure aggregation with differential privacy: the server gets only a round's noisy sum. The other settings "
        "of this group imply it.",
        option="--protect",
        label="Protect updates",
    )
    helpers: tuple[Name, ...] = setting(
        (OWN_HELPER,),
        f"Helpers that hold the seeds of the masks (fedbus helper). {OWN_HELPER} is the operator's. Updates are hidden "
        "from the operator only if somebody else runs one of them.",
        min_length=1,
        max_length=MAX_HELPERS,
        default_text=OWN_HELPER,
        option="--helper",
        metavar="NAME",
        label="Helpers",
    )
    min_users: int = setting(
        DEFAULT_MIN_USERS,
        "Fewest users whose sum the helpers reveal.",
        label="Fewest users in a sum",
        ge=2,
        le=MAX_SIMULATED_USERS,
    )
    epsilon: float | None = setting(
        None,
        "Privacy budget ε of each user for the whole run; smaller is more private. It determines the noise, and the "
        "run stops when it is spent.",
        label="Privacy budget ε",
        ge=0.01,
        le=1_000,
        default_text=f"{DEFAULT_EPSILON:g}, unless --noise is set",
    )
    delta: float = setting(
        DEFAULT_DELTA,
        "The δ of (ε, δ)-differential privacy, below 1 / users. From 100,000 users on, the default is 0.1 / users.",
        label="Delta (δ)",
        ge=1e-15,
        le=0.01,
    )
    noise: float | None = setting(
        None,
        "Noise multiplier: the standard deviation of each helper's noise, divided by the largest norm of an update.",
        ge=0,
        le=MAX_NOISE,
        default_text="what --epsilon needs",
    )
    max_participations: int | None = setting(
        None,
        "Most rounds in which one user takes part.",
        label="Most rounds for a user",
        ge=1,
        le=10_000,
        default_text="what the rounds need, within the budget; 3 for visitors",
    )
    adaptive_clipping: bool = setting(
        False,
        "Move the largest norm of an update towards the median norm, round by round (Andrew et al. 2021, "
        "arXiv 1905.03871).",
    )
    helper_wait_s: float = setting(
        3_600.0,
        "Seconds that a closed round waits for its helpers before it fails.",
        gt=0,
        le=604_800,
        option="--helper-wait",
    )
    force: bool = setting(False, "Start the run even if its noise is too strong for the model to learn.")

    @field_validator("helpers")
    @classmethod
    def _are_distinct(cls, helpers: tuple[str, ...]) -> tuple[str, ...]:
        if len(set(helpers)) < len(helpers):
            raise ValueError("a helper is named twice")
        return helpers

    @field_validator("noise")
    @classmethod
    def _is_measurable(cls, noise: float | None) -> float | None:
        if noise and noise < 1e-3:
            raise ValueError("it is 0, or at least 0.001")
        return noise


def switched(value: Any) -> Any:
    """Normalise the setting ``protection`` before its validation, to a dict with ``enabled`` or None for a plain run.

    The value can be a ``ProtectionSpec``, a dict, True or False. Anything else is returned for pydantic to judge.

    Raises:
        ValueError: protection is switched off, but has settings.
    """
    if isinstance(value, ProtectionSpec):
        # The dump omits ``enabled=False``, which is the default. An explicit False is restored, because a missing
        # ``enabled`` means True below.
        switch = {"enabled": value.enabled} if "enabled" in value.model_fields_set else {}
        value = value.model_dump() | switch
    if isinstance(value, bool):
        value = {"enabled": value}
    if not isinstance(value, dict):
        return value
    if value.get("enabled", True) is not False:
        return {"enabled": True, **value}
    if others := sorted(value.keys() - {"enabled"}):
        raise ValueError(f"it is switched off, but {others[0]} is set")
    return None


class Statement(Frozen):
    """What a helper promises for one run. Clients read it only after they have verified its signature."""

    version: Literal[1] = Field(default=1, description="version of the protocol: 1")
    run: Name = Field(description="name of the run")
    config: Sha256 = Field(description="config_digest of the run")
    helper: Name = Field(description="name of the helper")
    seal_key: PublicKey = Field(description="X25519 key for the seals of this run")
    min_users: int = Field(ge=2, description="fewest users in a sum that the helper answers for")
    noise: float = Field(ge=0, description="noise multiplier of the helper's own noise")
    max_participations: int = Field(ge=1, le=10_000, description="most sums in which one user counts")
    max_staleness: int = Field(
        ge=0,
        description="0: all updates of a sum were trained with the same model and settings; "
        "else the most rounds that a task may be old",
    )
    epsilon: float | None = Field(ge=0, description="ε of a user who takes part this often; null without noise")
    delta: float = Field(gt=0, lt=1, description="δ for this ε")


class SignedStatement(Frozen):
    """A helper's statement with its signature."""

    key: PublicKey = Field(description="Ed25519 key of the helper, which stays the same in all runs")
    statement: str = Field(max_length=1_000, description="JSON text: the Statement")
    signature: Signature = Field(description="Ed25519 signature of 'fedbus helper 1', a line feed and that text")


class HelpedRuns(Frozen):
    """The open runs that name a helper, oldest first."""

    runs: tuple[Name, ...] = Field(max_length=MAX_LISTED_RUNS)
    protocol: int = Field(default=PROTOCOL_VERSION, description="protocol version of the gateway")


class TaskProtection(Frozen):
    """What a client needs to mask the updates of a round."""

    config: Sha256 = Field(description="config_digest of the run")
    clip_norm: ClipNorm = Field(description="L2 norm to which the client scales a larger update down")
    helpers: tuple[SignedStatement, ...] = Field(
        min_length=1, max_length=MAX_HELPERS, description="statements of all helpers, in the order of the seals"
    )


class RoundProtection(Frozen):
    """The dispatcher's decisions on a round with secure aggregation."""

    clip_norm: ClipNorm = Field(description="L2 norm to which clients scale larger updates down")
    participations: int = Field(ge=1, description="most tasks that one user has got, including those of this round")


class RoundPrivacy(Frozen):
    """The privacy budget that a run has spent, and what its users have reported together.

    The reports are noisy means. They are null if the standard deviation of their noise is 0.1 or more.
    """

    noise: float = Field(ge=0, description="noise multiplier of each helper")
    clip_norm: ClipNorm = Field(description="L2 norm to which clients scaled larger updates down")
    epsilon: float | None = Field(
        default=None,
        ge=0,
        description="ε of all rounds so far, for the user who took part most often; null without noise",
    )
    delta: float = Field(gt=0, lt=1, description="δ for this ε")
    unclipped: float | None = optional(None, "fraction of the updates within clip_norm", ge=0, le=1)
    accuracy: float | None = optional(None, "fraction of right predictions on the users' examples", ge=0, le=1)
    loss: float | None = optional(None, "mean loss of the users' last steps, each at most 10", ge=0, le=10)
