"""Limit the size of a plan. The analyst's command and each site check the same limits."""

MAX_ANALYSES = 100
MAX_COLUMNS = 500
MAX_CRITERIA = 50
"""Most criteria of the plan, and most further ones of an analysis."""
MAX_TERMS = 100
"""Most terms of a formula after its products are expanded, and most variables of a baseline table."""
MAX_INTERACTION = 4
"""Most variables in one term."""
MAX_MODEL_COEFFICIENTS = 200
MAX_OPERANDS = MAX_MODEL_COEFFICIENTS + 2
"""The longest sum is the linear predictor of a validation, with its intercept and its offset."""
MAX_LEVELS = 500
MAX_LISTED_VALUES = 1_000
MAX_NESTING = 32
MAX_NODES = 100_000
"""Most operations, names and listed values in all expressions. A derived variable counts wherever it is used."""
MAX_NAME = 200
"""Most characters of a name, a level or a label."""
MAX_TEXT = 10_000
"""Most characters of a formula or a criterion."""
MAX_STUDY_ROUNDS = 25
"""Each round reveals more about a site's rows, so sites enforce this too. Most plans need fewer than half as many."""
MAX_GROUPS = 50
"""Most levels by which a baseline table or curves are divided."""
MAX_BASELINE_COUNTS = 2_500
"""Most levels times groups. The time to hide small cells grows with its square."""
MAX_BASELINE_MEANS = 500
MAX_CURVE_STEPS = 20_000
"""Most steps of all groups' curves together."""
MAX_OPEN_STEPS = 2_000
"""Most steps of a curve without ``until``. Sites send all of them, because the longest time is unknown."""
