"""Find held-out examples that are exact copies of training examples, which a model can score on from memory.

A probe's *twin* is the training example that may equal it.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from fedbus.data.checks.advice import finding
from fedbus.data.checks.survey import Indices, Mask, Survey, sketch_of
from fedbus.data.findings import Finding

_PROBES = 400
"""Most held-out examples that are looked up. At `_MIN_SHARE`, about 20 of them are copies."""
_MIN_SHARE = 0.05
"""Share of the held-out examples from which copies change a score visibly. Most published data have a few."""
_MIN_COPIES = 4
"""Fewest copies, because one or two already exceed `_MIN_SHARE` in a small dataset."""
_MIN_SAME_LABEL = 0.7
"""Share of the equal examples that must have equal labels. It allows for some copies whose label was changed."""
_MANY_INPUTS = 15
"""With fewer inputs, imputation can make different rows equal, so rows with missing values do not count."""
_MAX_CHANCE = 0.01
"""A row counts as copied if chance alone would put fewer than this many equal rows into the training data."""


def find_copies(survey: Survey) -> Iterator[Finding]:
    """Find copies of training examples among the held-out ones.

    Evidence: inputs and label are equal. In a table, the rows must also be too unusual to be equal by chance.
    Limits: it misses copies with any edit, and copies in tables with few possible rows. It treats columns as
    independent, so it can be wrong where they follow from each other.
    """
    # `new_split` is empty if fedbus has divided the data itself, which keeps copies on one side.
    if not survey.new_split:
        return
    probes = survey.held_out_sample[:_PROBES]
    twins = _possible_twins(survey, probes)
    is_equal = (survey.examples(probes) == survey.examples(twins)).reshape(len(probes), -1).all(axis=1)
    # Only a table has `inputs`.
    if 0 < len(survey.inputs) < _MANY_INPUTS:
        # In the examples, a missing value among numbers was filled with a value that other rows can have too. A missing
        # value among words was not.
        missing = [np.isinf(column.values[probes]) for column in survey.inputs if column.content.kind != "words"]
        is_equal &= ~np.any(missing, axis=0)
    is_copy = is_equal & (survey.labels[probes] == survey.labels[twins])
    # Inputs that are equal by chance would often have different labels.
    if is_copy.sum() < max(_MIN_COPIES, _MIN_SHARE * len(probes), _MIN_SAME_LABEL * is_equal.sum()):
        return
    if survey.inputs and not _exceed_chance(survey, probes, is_copy):
        return
    evidence = f"about {is_copy.mean():.0%} of the held-out examples are copies of training examples"
    yield finding("copies", evidence, "divide all examples anew with", *survey.new_split)


def _possible_twins(survey: Survey, probes: Indices) -> Indices:
    """Return for each probe a training example that may equal it. A random projection serves as a fast hash."""
    sketches = sketch_of(survey.parts[0].values)
    weights = np.random.default_rng(0).random(sketches.shape[1], np.float32)
    training_keys = np.einsum("ij,j->i", sketches, weights)
    probe_keys = np.einsum("ij,j->i", sketch_of(survey.examples(probes)), weights)
    # A probe without an equal key gets a neighbour, which the caller's exact comparison rules out.
    order = np.argsort(training_keys)
    ranks = np.searchsorted(training_keys[order], probe_keys).clip(max=len(order) - 1)
    return np.asarray(order[ranks])


def _exceed_chance(survey: Survey, probes: Indices, is_copy: Mask) -> bool:
    """Return whether rows were copied. Chance repeats the usual rows, while copying also repeats the unusual ones."""
    # Estimate the probability of each probe as the product of the frequencies of its cells in their columns.
    log_likelihood = np.zeros(len(probes))
    for column in survey.inputs:
        if column.distinct:
            values, counts = column.tally
            indices = np.searchsorted(values, column.values[probes]).clip(max=len(counts) - 1)
            log_likelihood += np.log(counts[indices] / counts.sum())
    # The typical copy must be too improbable to occur among this many training rows by chance. And the less probable
    # half of the probes must contain copies too, at more than half of the overall rate.
    are_unlikely = np.median(log_likelihood[is_copy]) < np.log(_MAX_CHANCE / len(survey.parts[0]))
    is_unusual = log_likelihood <= np.median(log_likelihood)
    return bool(are_unlikely and is_copy[is_unusual].mean() > max(_MIN_SHARE, is_copy.mean() / 2))
