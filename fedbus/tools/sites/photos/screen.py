"""Say in plain words what leaves a site in a run whose teacher labels its photos, and what stays."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.class_sums.taught import LABELS_OF_A_REVIEW
from fedbus.tools.sites.learner import SiteSetup


def taught_lines(setup: SiteSetup, config: RunConfig, on_groups: Iterable[str]) -> Iterator[str]:
    """Yield the lines for the operator's approval. ``on_groups`` say what groups of photos hide and reveal."""
    yield "stays here: the photos, their file names, each photo's vector from the encoder, and each of your labels"
    yield "sends on joining: whether it has enough photos, or the kind of a problem. If too few, after each change too"
    times = "once" if config.rounds == 1 else f"in each round that it takes part in, up to {config.rounds:,} times"
    yield (
        f"sends {times}: for each class, the number of photos and the sum of their vectors; over all vectors, the "
        "total length and the sums of products (the Gram matrix). New labels and photos need no further approval"
    )
    yield (
        "sends with these sums: which classes you have given to any photo, whether you have given at least "
        f"{LABELS_OF_A_REVIEW} labels (if not, your photos count less), and how many photos keep the teacher's class"
    )
    yield from on_groups
    yield (
        "reveals over time: the difference of two rounds shows in which groups your labels have changed the classes, "
        "and the means of new groups"
    )
    if config.protection:
        yield (
            "reveals despite secure aggregation: the coordinator can subtract two totals. If only your site has "
            "joined, left or changed its labels between them, it sees your sums or their change"
        )
    yield "if you refuse later: the next model is made without your sums; what was sent stays with the coordinator"
    if setup.keeps_scores:
        yield "scores: stay at the site"
        return
    yield (
        f"sends for each model: four counts, namely a number of photos (at least {setup.min_count}), and how many of "
        "them get the class of their label from the teacher, from this site's own model and from the shared model"
    )
