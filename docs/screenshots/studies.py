"""Take the screenshots of runs, fits and studies at sites, with made-up patients."""

from __future__ import annotations

import asyncio
import contextlib
import math
import random
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from playwright.async_api import expect

from docs.screenshots.camera import FOLDER, HEIGHT, chromium, keep
from docs.screenshots.instance import Fedbus, started, stop
from docs.screenshots.views import go
from fedbus import simulate
from fedbus.coordinator.common_schema import merged_schema
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteSetup

STUDY_SIDE_BY_SIDE = """
main { max-width: none !important }
article { display: grid !important; grid-template-columns: 1fr 1fr; gap: 12px; max-width: none !important }
section { margin: 0 !important }
section:nth-child(4) { grid-row: span 2 }
section:nth-child(-n + 3), section:nth-child(n + 7) { display: none }
"""
RISK_FACTORS = {
    "sex": {"female": 0.0, "male": 0.1},
    "admission": {"elective": 0.0, "emergency": 0.8, "transfer": 0.4},
    "smoking": {"current": 0.0, "former": -0.3, "never": -0.6},
    "diabetes": {"no": 0.0, "yes": 0.5},
}
"""What each category adds to the log-odds of a made-up patient."""


async def sites() -> None:
    """Take a screenshot of a run at four hospitals with made-up patients, while it waits for one of them."""
    draw = random.Random(3)
    rows = {"bern": 160, "lyon": 420, "oslo": 300, "porto": 220}
    async with contextlib.AsyncExitStack() as stack:
        fedbus = await stack.enter_async_context(started("native:1"))
        browser = await stack.enter_async_context(chromium())
        page = await browser.new_page(viewport={"width": 1320, "height": 1190}, color_scheme="light")
        invitations = re.findall(r"site join \S+ --token \S+", await fedbus("site", "invite", *rows))
        for (name, count), invitation in zip(rows.items(), invitations, strict=True):
            patients = [[round(draw.gauss(0, 1), 2) for _ in range(40)] for _ in range(count)]
            table = [[*(f"lab_{index}" for index in range(40)), "diagnosis"]]
            table += [[*map(str, labs), "ill" if draw.gauss(sum(labs), 1) > 0 else "well"] for labs in patients]
            (fedbus.folder / f"{name}.csv").write_text("\n".join(map(",".join, table)))
            words = (*invitation.split(), "--no-ask", "--data", f"{name}.csv", "-o", name)
            site = await stack.enter_async_context(fedbus.beside(*words))
        await page.goto((await fedbus("dashboard")).strip())
        await expect(page.locator("#invited")).to_contain_text("4 connected", timeout=120_000)
        await fedbus("site", "schema", "--label", "diagnosis", "-o", "schema.json")
        options = ("--sites", "all", "--like", "schema.json", "--rounds", "100", "--seed", "7")
        await fedbus("run", "start", "--name", "heart", "--start-round", *options)
        await go(page, "runs/heart")
        await page.locator("#rounds tbody tr").nth(7).wait_for(timeout=120_000)
        await stop(site)
        await expect(page.locator("#sites")).to_contain_text("1 away", timeout=120_000)
        await expect(page.locator("#sites [data-kind=awaited]")).to_have_count(1, timeout=120_000)
        keep("sites", await page.screenshot())


def patient(draw: random.Random) -> dict[str, object]:
    """Return a made-up patient. Age, BMI and CRP have nonlinear effects."""
    age = draw.randint(30, 90)
    bmi = round(draw.triangular(16, 40, 25), 1)
    crp = round(draw.lognormvariate(1.5, 1.1), 2)
    cells: dict[str, object] = {"age": age, "BMI": bmi, "CRP": crp}
    log_odds = -2.5 + 0.05 * max(0, age - 55) + 0.012 * (bmi - 26) ** 2 + 0.5 * math.log1p(crp)
    for column, effects in RISK_FACTORS.items():
        level = draw.choice(list(effects))
        cells[column] = level
        log_odds += effects[level]
    risk = 1 / (1 + math.exp(-log_odds))
    return {**cells, "readmitted": "yes" if draw.random() < risk else "no"}


def record_fit(folder: Path) -> None:
    """Write run.jsonl.gz, the recording of an additive model at three hospitals."""
    draw = random.Random(3)
    files = {site: folder / f"{site}.csv" for site in ("bern", "lyon", "oslo")}
    for file in files.values():
        patients = [patient(draw) for _ in range(2_000)]
        rows = [",".join(map(str, cells.values())) for cells in patients]
        file.write_text("\n".join([",".join(patients[0]), *rows]))
    summaries = {site: summary_of(SiteSetup(file)) for site, file in files.items()}
    schema = folder / "schema.json"
    schema.write_bytes(merged_schema(summaries, "readmitted", None)[0])
    simulate(sites=files, like=schema, model="additive", name="readmission").record(folder / "run.jsonl.gz")


async def fit() -> None:
    """Take a screenshot of the forest plot and the curves in the report of a fit."""
    async with contextlib.AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        await asyncio.to_thread(record_fit, folder)
        await Fedbus(folder)("report", "run.jsonl.gz", "-o", ".")
        browser = await stack.enter_async_context(chromium())
        # Fit the whole report into the window, so that no bar covers a figure.
        page = await browser.new_page(viewport={"width": 960, "height": 3000}, device_scale_factor=1.5)
        await page.goto((folder / "report.html").as_uri())
        await expect(page.locator("#calibration svg")).to_be_visible()
        area = await page.locator("#forest").bounding_box()
        curves = await page.locator("#effect-curves").bounding_box()
        assert area is not None
        assert curves is not None
        area["height"] = curves["y"] + curves["height"] - area["y"]
        keep("fit", await page.screenshot(clip=area))


def rehearse_study(folder: Path) -> None:
    """Run the example of the manual's page on studies, which writes its report into ``rehearsal``."""
    page = (FOLDER.parent / "sites" / "studies.md").read_text()
    (folder / "plan.toml").write_text(re.findall("```toml\n(.*?)```", page, re.DOTALL)[0])
    program = "\n".join(re.findall("```python\n(.*?)```", page, re.DOTALL))
    subprocess.run([sys.executable, "-c", program], cwd=folder, check=True, stdout=subprocess.DEVNULL)


async def study() -> None:
    """Take a screenshot of a study's survival curves, beside their medians and a model."""
    async with contextlib.AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        await asyncio.to_thread(rehearse_study, folder)
        browser = await stack.enter_async_context(chromium())
        page = await browser.new_page(viewport={"width": 1700, "height": HEIGHT})
        await page.goto((folder / "rehearsal" / "report.html").as_uri())
        await page.add_style_tag(content=STUDY_SIDE_BY_SIDE)
        keep("study", await page.locator("article").screenshot())
