"""Say why a model has no result, and what to do."""

from fedbus.statistics.fits.clusters import FEWEST_CLUSTERS

WIDE_RISK_INTERVALS = (
    "The outcome is only 0 or 1, so Poisson's intervals are too wide. For robust ones, set cluster to a column that "
    "identifies patients."
)

REASONS = {
    "not_binary": "{subject} has other values than 0 and 1; write the event as a condition, such as `status == 2`",
    "negative_count": "{subject} has negative values, which are not counts; mark them as missing, or change `family`",
    "negative_time": "{subject} has negative times; correct them, or exclude their rows with `where`",
    "offset": "the offset is too far from 0 to be a logarithm; write it as offset(log(time))",
    "no_complete_rows": "no selected row has all variables; leave out those that are often missing, or widen `where`",
    "no_events": "no complete row has an event in {subject}; check how it is coded, or widen `where`",
    "constant_outcome": "the outcome {subject} is the same in all complete rows; check its coding, or widen `where`",
    "no_freedom": "the model has at least as many coefficients as complete rows; leave terms out, or widen `where`",
    "constant": "{subject} is the same in all complete rows; leave it out, or rescale it if it barely varies",
    "single_level": "{subject} has the same level in all complete rows; leave it out, or widen `where`",
    "constant_within": "{subject} does not vary within any site or stratum that adds to the estimates; leave it out",
    "empty_cell": "no complete row has {subject}; merge levels, or leave out the interaction",
    "collinear": (
        "one of {subject} follows from the others, so the model cannot tell them apart; leave one out, write a * b "
        "for a:b, or centre a number before taking its powers"
    ),
    "separated_cell": (
        "the rows with {subject} have no events or only events, so an estimate is infinite (separation); merge levels, "
        "or leave out the term"
    ),
    "separation": (
        "the coefficient of {subject} keeps growing, so it may predict some rows perfectly (separation); leave it out, "
        "merge its rare levels, or look for a huge value"
    ),
    "perfect_fit": "the terms give {subject} exactly, so it has no errors; leave out the term that contains it",
    "few_clusters": (
        f"clustered errors need at least {FEWEST_CLUSTERS} clusters, and more clusters than coefficients; "
        "check that {subject} identifies patients, or leave terms out"
    ),
}
