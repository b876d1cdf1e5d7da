"""A made-up trial at three sites, with a plan that declares all its columns."""

import numpy as np
import pandas as pd

SITES = ("bern", "lyon", "oslo")
VARIABLES = """
[variables]
age = { type = "number" }
days = { type = "number" }
ill = { type = "number" }
rare = { type = "number" }
arm = { categories = ["control", "drug"] }
"""
MAIN = '[models.main]\nformula = "ill ~ arm + age"\nfamily = "binomial"\n'
RARE = '[models.rare]\nformula = "days ~ rare"\nfamily = "gaussian"\n'
"""Only lyon has a small cell in it."""
WHOLE = f"""where = "age >= 50"
{VARIABLES}{MAIN}{RARE}
[baseline]
by = "arm"
columns = ["age"]
[models.cox]
formula = "Surv(days, ill) ~ arm + age"
[curves.survival]
formula = "Surv(days, ill) ~ arm"
every = 50
until = 100
"""


def trial_rows(site, count=400):
    random = np.random.default_rng(SITES.index(site))
    rows = pd.DataFrame(
        {"age": random.normal(60, 10, count).round(1), "arm": random.choice(["control", "drug"], count)}
    )
    rows["ill"] = (random.logistic(size=count) < (rows.age - 60) / 20 - 0.5 * (rows.arm == "drug")).astype(int)
    rows["days"] = random.integers(1, 100, count)
    rows["rare"] = (np.arange(count) < (5 if site == "lyon" else 60)).astype(int)
    return rows


def write_trial(folder, plan):
    """Write the tables and the plan, and return them as arguments of ``fedbus.simulate``."""
    files = {site: folder / f"{site}.csv" for site in SITES}
    for site, file in files.items():
        trial_rows(site).to_csv(file, index=False)
    (folder / "plan.toml").write_text(plan)
    return {"sites": files, "plan": folder / "plan.toml"}
