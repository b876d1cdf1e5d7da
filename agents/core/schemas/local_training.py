"""Settings of methods that change how a client trains, beyond plain SGD from the round's model."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from fedbus.bus.schemas.values import Frozen


def _is_unset(value: object) -> bool:
    """Return whether a setting has its default. It is then left out of the JSON, so that old digests stay the same."""
    return not value


class LocalMethods(Frozen):
    """Changes to the steps of a client's SGD, which ``agents/core/learning/local_steps.py`` computes.

    They need artifacts whose optimizer is SGD, because they are applied to the parameters between two steps.
    """

    momentum: float = Field(default=0.0, ge=0, lt=1, description="momentum of the clients' SGD", exclude_if=_is_unset)
    weight_decay: float = Field(
        default=0.0, ge=0, le=1, description="weight decay (L2 penalty) of the clients' SGD", exclude_if=_is_unset
    )
    proximal: float = Field(
        default=0.0,
        ge=0,
        le=1_000,
        description="strength of FedProx's proximal term, which keeps a client near the model that the round starts "
        "from (Li et al. 2020, arXiv 1812.06127)",
        exclude_if=_is_unset,
    )
    personal: Annotated[tuple[str, ...], Field(max_length=64)] = Field(
        default=(),
        description="trained parameters whose names begin with one of these stay with their user and are not averaged, "
        "as in FedPer (Arivazhagan et al. 2019, arXiv 1912.00818)",
        exclude_if=_is_unset,
    )
    ditto: float = Field(
        default=0.0,
        ge=0,
        le=1_000,
        description="each user also trains a personal model, which this term keeps near the round's model, as in Ditto "
        "(Li et al. 2021, arXiv 2012.04221); 0: no personal model",
        exclude_if=_is_unset,
    )

    @property
    def has_personal_models(self) -> bool:
        """Whether each user has a personal model, or personal layers."""
        return bool(self.personal) or self.ditto > 0


class StragglerSpec(Frozen):
    """Slow clients that finish only a part of their epochs, as in the experiments of FedProx.

    Source: Li et al., Federated Optimization in Heterogeneous Networks (2020, arXiv 1812.06127), section 5.2.
    """

    fraction: float = Field(gt=0, le=1, description="fraction of each round's users that are stragglers, at random")
    drop: bool = Field(
        default=False,
        description="true: stragglers get no task, as if the server dropped their updates; false: each trains a random "
        "number of epochs, at least 1 and fewer than the run's",
    )
