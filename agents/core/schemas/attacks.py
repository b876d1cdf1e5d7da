"""Settings of attacks by hostile users, for experiments with defences."""

from __future__ import annotations

from typing import Any, Literal, get_args

from pydantic import Field, model_validator

from fedbus.agents.core.schemas.name_value import parse_setting
from fedbus.bus.schemas.values import Frozen

AttackKind = Literal["label-flip", "backdoor", "sign-flip", "noise", "little-is-enough", "min-max", "fang"]
"""The first two attacks change the data of hostile users, the others their updates."""
DATA_ATTACKS: frozenset[AttackKind] = frozenset({"label-flip", "backdoor"})
WITHOUT_STRENGTH: frozenset[AttackKind] = frozenset({"label-flip", "min-max", "fang"})
NO_ATTACK = "none"
"""The choice that means no attack: in a list of attacks to compare, or to switch off that of an earlier run."""
MAX_ATTACKERS = 2_000
"""Most hostile users. ``run.started`` lists them all, and 2,000 long names take 130 kB of a message's 1 MB."""


class AttackSpec(Frozen):
    """An attack, and how many users take part in it.

    It can also be written as a text: ``sign-flip``, or ``sign-flip,users=0.3,strength=10``.
    """

    kind: AttackKind = Field(
        description="label-flip: wrong labels; backdoor: images with a patch, all labelled as one class; sign-flip: "
        "reversed updates; noise: Gaussian noise in place of updates; little-is-enough: the mean of the honest "
        "updates, shifted by a few standard deviations (Baruch et al. 2019, arXiv 1902.06156); min-max: the same mean, "
        "shifted as far as the honest updates are apart (Shejwalkar and Houmansadr 2021, NDSS); fang: every value "
        "against the direction of the honest updates, as far as Krum allows (Fang et al. 2020, arXiv 1911.11815)"
    )
    users: float = Field(default=0.2, gt=0, lt=1, description="fraction of the run's users that are Byzantine")
    strength: float | None = Field(
        default=None,
        gt=0,
        le=1e6,
        description="sign-flip: factor of the reversed update; noise: standard deviation of a value; little-is-enough: "
        "number of standard deviations; backdoor: fraction of the images with a patch; null: the attack's default",
    )
    target: int = Field(default=0, ge=0, lt=10_000, description="backdoor: index of the class that patched images get")
    seed: int = Field(default=0, ge=0, lt=2**32, description="random seed that selects the Byzantine users")

    @property
    def changes_updates(self) -> bool:
        """Whether the attack replaces the updates of hostile users, instead of their data."""
        return self.kind not in DATA_ATTACKS

    @model_validator(mode="before")
    @classmethod
    def _parse_text(cls, value: Any) -> Any:
        """Convert ``KIND,SETTING=VALUE…`` to the settings."""
        if not isinstance(value, str):
            return value
        kind, *rest = (part.strip() for part in value.split(","))
        if kind not in get_args(AttackKind):
            raise ValueError(f"there is no attack {kind!r}, but {', '.join(get_args(AttackKind))}")
        settings = dict(map(parse_setting, rest))
        if unknown := settings.keys() - (cls.model_fields.keys() - {"kind"}):
            raise ValueError(f"an attack has no setting {min(unknown)}, but users, strength, target and seed")
        return {"kind": kind, **settings}

    @model_validator(mode="after")
    def _has_effect(self) -> AttackSpec:
        """Reject settings that would have no effect, or make no sense."""
        if self.strength is not None and self.kind in WITHOUT_STRENGTH:
            raise ValueError(f"the attack {self.kind} has no strength")
        if self.kind == "backdoor" and self.strength is not None and self.strength > 1:
            raise ValueError("the strength of a backdoor is the fraction of the images with a patch, so at most 1")
        if self.target and self.kind != "backdoor":
            raise ValueError(f"the attack {self.kind} has no target")
        return self
