"""Set heads from class sums beside pooled logistic regression, on the same answers."""

from __future__ import annotations

import asyncio

import numpy as np

from benchmarks.heads.study import Study
from benchmarks.visitors.rounds import Crowd
from fedbus.agents.core.schemas.protection import DEFAULT_MIN_USERS
from fedbus.data.partition import partition

CROWDS = ((10, 3), (50, 2), (250, 4))
"""Visitors, and the answers of each."""
SITES = 5
EXAMPLES_OF_A_SITE = 280
UNEVEN = "dirichlet:0.5"
"""The partition of sites, each of which has mostly a few of the classes."""


def with_visitors(study: Study, visitors: int, answers: int, seed: int) -> dict[str, float]:
    """Return the accuracies and calibration errors after this many visitors.

    Without masks, the size of the rounds does not change the last head. So that run has a single round.
    """
    owned = [np.array(own) for own in partition(study.users, visitors, answers, "iid", seed=seed)]
    settings = {"users": visitors, "examples_per_user": answers, "seed": seed}
    base, plain = study.simulate("iid", **settings)
    _, masked = study.simulate("iid", masked=True, fraction=DEFAULT_MIN_USERS / visitors, **settings)
    pooled = study.pooled(np.concatenate(owned))
    crowd = Crowd(study.artifacts, (study.held_out.examples, study.held_out.labels))
    labelled = [(study.users.examples[own], study.users.labels[own]) for own in owned]
    averaged = asyncio.run(crowd.teach(labelled, strategy="fedavg"))
    return {
        "no answer": base.accuracy,
        "class sums": plain.accuracy,
        "masked": masked.accuracy,
        "pooled": pooled.accuracy,
        "fedavg": study.score(averaged[-1]).accuracy,
        "error with no answer": base.calibration_error,
        "error of class sums": plain.calibration_error,
        "error of masked": masked.calibration_error,
        "error of pooled": pooled.calibration_error,
    }


def at_sites(study: Study, seed: int) -> dict[str, float]:
    """Return the accuracies after the one round of a few users, who send Gram matrices as sites do."""
    owned = [np.array(own) for own in partition(study.users, SITES, EXAMPLES_OF_A_SITE, UNEVEN, seed=seed)]
    _, together = study.simulate(UNEVEN, users=SITES, examples_per_user=EXAMPLES_OF_A_SITE, seed=seed)
    # Logistic regression needs two classes.
    alone = [study.pooled(own).accuracy for own in owned if len(set(study.users.labels[own])) > 1]
    return {
        "class sums": together.accuracy,
        "pooled": study.pooled(np.concatenate(owned)).accuracy,
        "median site alone": float(np.median(alone)),
        "error of class sums": together.calibration_error,
    }
