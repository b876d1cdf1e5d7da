"""Take the screenshots of README and docs from runs with a fixed seed: ``make screenshots``.

This script starts fedbus in a temporary folder, opens the dashboard in Chromium, and writes each view to docs/pictures
as a PNG with 256 colours. ``make screenshots ARGS="NAME …"`` takes only the screenshots with these names.
``ARGS=runs/NAME/report.html`` takes the picture of corrected photos from a report of ``make scenario``, and
``ARGS=labels/NAME.csv`` that of the review page from its labels.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import math
import os
import pty
import random
import re
import signal
import struct
import subprocess
import sys
import tempfile
import termios
from collections.abc import AsyncIterator, Awaitable, Callable
from fcntl import ioctl
from pathlib import Path
from urllib.parse import urljoin

from PIL import Image, ImageOps
from playwright.async_api import Page, async_playwright, expect
from rich.console import Console
from rich.terminal_theme import SVG_EXPORT_THEME
from rich.text import Text
from starlette.applications import Starlette
from starlette.responses import HTMLResponse
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles

from benchmarks.rehearsal.steps import give_lesson
from fedbus import simulate
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_USERS_DATA
from fedbus.agents.runtime.web import listening, serving
from fedbus.data.dataset import load_dataset
from fedbus.tools.cli.shared.redrawing import HOLD, SHOW
from fedbus.tools.lesson.model_folder import default_folder
from fedbus.tools.review.label_list import LabelList
from fedbus.tools.review.server import review_page
from fedbus.tools.sites.common_schema import merged_schema
from fedbus.tools.sites.learner import SiteSetup
from fedbus.tools.sites.summaries import summary_of
from fedbus.tools.system.chromium import find_chromium

FOLDER = Path(__file__).resolve().parent / "pictures"
WIDTH = 1200
HEIGHT = 800
COLUMNS = 112
LINES = 26
STUDY_SIDE_BY_SIDE = """
main { max-width: none !important }
article { display: grid !important; grid-template-columns: 1fr 1fr; gap: 12px; max-width: none !important }
section { margin: 0 !important }
section:nth-child(4) { grid-row: span 2 }
section:nth-child(-n + 3), section:nth-child(n + 7) { display: none }
"""
TRUE_LABELS = ("--label-noise", "0")
"""By default, some labels of the bundled sample are wrong on purpose. In a picture, that looks like a fault."""
SHOP = ("--name", "shop", "--users", "40", "--rounds", "6", "--seed", "7", *TRUE_LABELS)
BAZAAR = ("--name", "bazaar", "--users", "40", "--rounds", "6", "--seed", "7", *TRUE_LABELS, "--augmentations", "0")
CLINICS = ("--name", "clinics", "--users", "100", "--examples", "5", "--rounds", "6", "--train-on", "all")
PROTECTED = ("--helper", "own", "--helper", "north", "--epsilon", "8")
STREET = ("--name", "street", "--users", "100", "--rounds", "1000", "--seed", "7")
"""Options of a run with so many rounds that it does not end before the last screenshot. It shows clients at work."""
CLINIC = ("--name", "clinic", "--users", "100", "--epsilon", "8", "--helper", "own", "--helper", "north")

LEAK = ("--artifacts", "perceptron", "--users", "10", "--examples", "2", "--rounds", "1", "--include", "all")
LEAKS = {"leak": ("--name", "plain"), "leak_protected": ("--name", "protected", "--noise", "0.5", "--force")}
"""Options of the simulations that ``fedbus audit-privacy`` draws."""

OWN = ("trouser", "sneaker", "bag", "coat", "ankle boot")
"""Classes of the images that a visitor of the dashboard adds in one of the views."""
TAUGHT = ("dress", "sneaker", "bag")
"""Classes that a visitor of another site teaches a model."""
RISK_FACTORS = {
    "sex": {"female": 0.0, "male": 0.1},
    "admission": {"elective": 0.0, "emergency": 0.8, "transfer": 0.4},
    "smoking": {"current": 0.0, "former": -0.3, "never": -0.6},
    "diabetes": {"no": 0.0, "yes": 0.5},
}
"""What each category adds to the log-odds of a made-up patient."""


class Fedbus:
    """A running fedbus, and its command line."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    async def __call__(self, *words: str) -> str:
        """Return the output of ``fedbus WORDS``."""
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "fedbus.tools.cli", *words), cwd=self.folder, stdout=asyncio.subprocess.PIPE
        )
        output, _ = await process.communicate()
        if process.returncode:
            raise SystemExit(process.returncode)
        return output.decode()

    async def in_terminal(self, *words: str, until: str) -> str:
        """Run ``fedbus WORDS`` in a terminal. Return its first screen that contains ``until``, with colours."""
        ours, theirs = pty.openpty()
        ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", LINES, COLUMNS, 0, 0))
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "fedbus.tools.cli", *words),
            cwd=self.folder,
            env={**os.environ, "TERM": "xterm-256color", "COLORTERM": "truecolor"},
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
        )
        os.close(theirs)
        os.set_blocking(ours, False)
        output = b""
        async with contextlib.AsyncExitStack() as stack:
            stack.callback(os.close, ours)
            stack.callback(process.kill)
            await stack.enter_async_context(asyncio.timeout(120))
            while True:
                await asyncio.sleep(0.1)
                with contextlib.suppress(BlockingIOError):
                    output += os.read(ours, 1 << 20)
                # The command writes these control sequences before and after each screen.
                screens = re.findall(f"{re.escape(HOLD)}(.+?){re.escape(SHOW)}", output.decode(errors="ignore"), re.S)
                for screen in screens:
                    if until in screen:
                        return str(screen)


@contextlib.asynccontextmanager
async def started(clients: str, **variables: str) -> AsyncIterator[Fedbus]:
    """Start fedbus in a temporary folder, with these further environment variables."""
    with tempfile.TemporaryDirectory() as folder:
        fedbus = Fedbus(Path(folder))
        up = await asyncio.create_subprocess_exec(
            *(
                sys.executable,
                "-m",
                "fedbus.tools.cli",
                "up",
                "--port",
                "0",
                "--nats-port",
                "0",
                "--clients",
                clients,
            ),
            cwd=folder,
            env={**os.environ, **variables},
            stdout=asyncio.subprocess.PIPE,
        )
        try:
            assert up.stdout is not None
            while b"Ctrl-C" not in await up.stdout.readline():
                pass
            yield fedbus
        finally:
            up.send_signal(signal.SIGINT)
            await up.wait()


@contextlib.asynccontextmanager
async def running() -> AsyncIterator[tuple[Fedbus, str]]:
    """Start fedbus with three finished runs and an open one, and yield it with the dashboard's address."""
    async with started("native:2") as fedbus:
        for run in SHOP, BAZAAR:
            await fedbus("run", "start", "--start-round", *run)
            await fedbus("watch", run[1])
        await protected_run(fedbus)
        await fedbus("run", "start", "--start-round", *STREET)
        yield fedbus, (await fedbus("dashboard")).strip()


async def protected_run(fedbus: Fedbus) -> None:
    """Carry out a run with the operator's helper and a second one."""
    token = (await fedbus("token", "create", "--role", "help", "--name", "north")).strip()
    helper = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "fedbus.tools.cli", "helper", "--name", "north", "--token", token),
        cwd=fedbus.folder,
    )
    try:
        await fedbus("run", "start", "--start-round", *CLINICS, *PROTECTED)
        await fedbus("watch", CLINICS[1])
    finally:
        helper.send_signal(signal.SIGINT)
        await helper.wait()


def keep(name: str, picture: bytes) -> None:
    """Write a screenshot with 256 colours, which makes no visible difference."""
    FOLDER.mkdir(exist_ok=True)
    reduced = Image.open(io.BytesIO(picture)).convert("RGB").quantize(256, dither=Image.Dither.NONE)
    reduced.save(FOLDER / f"{name}.png", optimize=True)
    print(f"docs/pictures/{name}.png")


# The views


async def run(page: Page) -> None:
    """Show a finished run."""
    await go(page, "runs/shop")
    await page.set_viewport_size({"width": WIDTH, "height": 1060})
    await expect(page.locator(".correction canvas[width]")).to_have_count(7)
    await expect(page.locator(".heading .chip")).to_have_text("completed")


async def privacy(page: Page) -> None:
    """Show a finished protected run."""
    await go(page, "runs/clinics")
    await page.set_viewport_size({"width": WIDTH, "height": 872})
    await expect(page.locator(".heading .chip")).to_have_text(["completed", "secure aggregation"])


async def new_run(page: Page) -> None:
    """Show the three ways to start a run."""
    await go(page, "new")
    await page.set_viewport_size({"width": WIDTH, "height": 480})


async def own_data(page: Page) -> None:
    """Upload a table for a new run, and show what fedbus has understood."""
    await go(page, "new/try")
    draw = random.Random(3)
    rows = "".join(
        f"{1000 + row},{draw.randrange(29, 78)},{draw.choice(('yes', 'no'))},{draw.choice(('none', 'mild', 'strong'))},"
        f"{draw.gauss(130, 17):.0f},{draw.choice(('ill', 'well'))}\n"
        for row in range(300)
    )
    table = f"patient,age,smoker,pain,pressure,diagnosis\n{rows}"
    file = {"name": "heart.csv", "mimeType": "text/csv", "buffer": table.encode()}
    await page.locator(".drop-area input").first.set_input_files([file])  # type: ignore[list-item]
    await page.get_by_label("Predicted column").select_option("diagnosis")
    await expect(page.locator("#suggested-model")).to_contain_text("parameters", timeout=120_000)
    await page.set_viewport_size({"width": WIDTH, "height": 1060})


async def round_(page: Page) -> None:
    """Show a round."""
    await go(page, "runs/shop/rounds/1")
    await expect(page.locator(".heading .chip")).to_have_text("evaluated")


async def user(page: Page) -> None:
    """Show a user's examples, and the augmented copies of one."""
    await go(page, "runs/shop/rounds/1/users/user-003")
    await page.locator(".example .mini").first.click()
    await page.set_viewport_size({"width": WIDTH, "height": 900})


async def event(page: Page) -> None:
    """Show an event with its cause and effects."""
    await go(page, "runs/shop/events?filter=round.closed")
    await page.locator(".event").first.click()
    await expect(page.locator("#event")).to_contain_text("Caused")


async def time_machine(page: Page) -> None:
    """Show a run in the middle of a round."""
    await go(page, "runs/shop/events?filter=submitted user-021")
    # The list has one event per round, with the newest first. So the third is from round 4 of 6.
    await page.locator(".event").nth(2).click()
    await page.get_by_role("button", name="Show the run at this event").click()
    await go(page, "runs/shop")
    await page.set_viewport_size({"width": WIDTH, "height": 960})
    await expect(page.locator(".heading .chip").first).to_have_text("running")


async def compare(page: Page) -> None:
    """Compare two runs."""
    await go(page, "compare/shop/bazaar")
    await expect(page.locator("#differences")).to_contain_text("Augmented copies")


async def take_part(page: Page) -> None:
    """Show a tab that trains, and the QR code for other devices."""
    await go(page, "train")
    await page.set_viewport_size({"width": WIDTH, "height": 1000})
    # The gateway's own answer would contain this machine's address.
    invited = {"url": "https://fedbus.example/#/train?token=shown-once", "hours": 12, "clients": 20}
    await page.route("**/invitations", lambda route: route.fulfill(json=invited))
    await page.get_by_role("button", name="Show a QR code").click()
    await page.locator("#start").click()
    await expect(page.locator("#client .phase")).to_contain_text("Training", timeout=60_000)


async def own_pictures(page: Page) -> None:
    """Show own images with the model's predictions."""
    await go(page, "train/own")
    await page.get_by_label("Try a photo").set_input_files(photo(OWN[0]))  # type: ignore[arg-type]
    for name in OWN:
        await page.get_by_label(f"Add photos of {name}", exact=True).set_input_files(photo(name))  # type: ignore[arg-type]
    await expect(page.locator("#own small")).to_contain_text(["%"] * len(OWN), timeout=60_000)


def photo(name: str) -> dict[str, object]:
    """Return an image of this class as a camera takes it: dark on light."""
    file = io.BytesIO()
    taken = Image.open(min(Path("pictures/held_out", name).iterdir()))
    ImageOps.invert(taken).save(file, "PNG")
    return {"name": f"{name}.png", "mimeType": "image/png", "buffer": file.getvalue()}


async def steer(page: Page) -> None:
    """Open the dialog to manage a run."""
    await go(page, "runs/street")
    await page.locator("#steer").click()


async def go(page: Page, view: str) -> None:
    """Open a view by its URL."""
    await page.evaluate("view => { location.hash = '#/' + view }", view)
    await expect(page.locator("h1")).to_be_visible()


VIEWS: dict[str, Callable[[Page], Awaitable[None]]] = {
    "run": run,
    "privacy": privacy,
    "new_run": new_run,
    "own_data": own_data,
    "round": round_,
    "user": user,
    "event": event,
    "time_machine": time_machine,
    "compare": compare,
    "take_part": take_part,
    "own_pictures": own_pictures,
    "steer": steer,
}


async def terminal(page: Page, fedbus: Fedbus) -> None:
    """Take a screenshot of ``fedbus watch`` in a terminal."""
    drawn = re.sub(r"\x1b\[[0-9;?]*[A-HJ-Zh-l]", "", await fedbus.in_terminal("watch", "street", until="user-04"))
    console = Console(record=True, width=COLUMNS, file=io.StringIO(), force_terminal=True, color_system="truecolor")
    console.print(Text.from_ansi(drawn.replace("\r", "")))
    text = console.export_html(theme=SVG_EXPORT_THEME, code_format="<pre>{code}</pre>", inline_styles=True)
    style = (
        "margin: 0; padding: 1.2rem; width: fit-content; background: #0e1016; color: #e9ebf3; font: 15px/1.35 monospace"
    )
    await page.set_content(f'<body style="margin: 0"><div style="{style}">{text}</div>')
    keep("terminal", await page.locator("div").screenshot())


async def leak(name: str) -> None:
    """Keep the picture that ``fedbus audit-privacy`` writes for a simulation."""
    with tempfile.TemporaryDirectory() as folder:
        fedbus = Fedbus(Path(folder))
        await fedbus("simulate", *LEAK, *LEAKS[name], "-o", "run")
        await fedbus("audit-privacy", "run", "--user", "user-002", "-o", "leak.png")
        keep(name, await asyncio.to_thread(Path(folder, "leak.png").read_bytes))


async def consent(page: Page, fedbus: Fedbus, address: str) -> None:
    """Take a screenshot of the terms of a protected run with an outside helper. This ends the open plain run."""
    await fedbus("run", "cancel", "street")
    token = (await fedbus("token", "create", "--role", "help", "--name", "north")).strip()
    pin = (await fedbus("helper", "--name", "north", "--print-key")).split()[-1]
    helper = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "fedbus.tools.cli", "helper", "--name", "north"),
        cwd=fedbus.folder,
        env={**os.environ, "FEDBUS_HELPER_TOKEN": token},
    )
    try:
        await fedbus("run", "start", *CLINIC)
        await page.goto(address)
        await go(page, f"train?helpers={pin}")
        await page.get_by_text("What is not protected").click(timeout=60_000)
        keep("consent", await page.locator("#privacy").screenshot())
    finally:
        helper.terminate()
        await helper.wait()


async def element() -> None:
    """Take a screenshot of both kinds of ``<fedbus-client>`` in a plain page of another site."""
    async with contextlib.AsyncExitStack() as stack:
        site = stack.enter_context(listening("127.0.0.1", 0, hint=""))
        fedbus = await stack.enter_async_context(started("native:1", FEDBUS_GATEWAY_ORIGINS=site.url))
        await fedbus("data", "sample", "pictures", "-o", "pictures")
        await fedbus("run", "start", "--start-round", *STREET)
        token = (await fedbus("token", "create", "--role", "train", "--run", "street")).strip()
        gateway = urljoin((await fedbus("dashboard")).strip(), "/")
        html = f"""<!doctype html><body style="font: 15px/1.4 sans-serif; margin: 1em">
            <script type="module" src="{gateway}client-element.js"></script>
            <fedbus-client token="{token}"></fedbus-client>
            <fedbus-client model="model/" classes="{", ".join(TAUGHT)}"></fedbus-client>"""
        routes = [Route("/", HTMLResponse(html)), Mount("/model", StaticFiles(directory=DEFAULT_ARTIFACTS))]
        await stack.enter_async_context(serving(Starlette(routes=routes), site, stop=asyncio.Event()))
        playwright = await stack.enter_async_context(async_playwright())
        browser = await playwright.chromium.launch(executable_path=find_chromium(), args=["--no-sandbox"])
        page = await browser.new_page(viewport={"width": 720, "height": 400}, device_scale_factor=1.5)
        page.set_default_timeout(120_000)
        await page.goto(site.url)

        async def upload(card: str, folder: str, count: int) -> None:
            async with page.expect_file_chooser() as chooser:
                await page.get_by_role("group", name=card).get_by_text("Choose").click()
            await (await chooser.value).set_files(sorted((fedbus.folder / "pictures" / folder).iterdir())[:count])

        await page.get_by_role("button", name="Take part").click()
        for name in TAUGHT:
            await upload(name, f"users/{name}", 12)
        await page.locator("[part~=thumbnail]").nth(12 * len(TAUGHT) - 1).wait_for()
        await page.get_by_role("button", name="Train", exact=True).click()
        await page.get_by_text("Trained. Now test").wait_for()
        await upload("Test", "held_out/sneaker", 1)
        await page.locator("[part~=best] span").first.wait_for()
        await page.mouse.move(0, 0)
        await page.get_by_text(re.compile("Training in round .* updates")).wait_for()
        keep("element", await page.screenshot(full_page=True))
        await browser.close()


async def lesson() -> None:
    """Take a screenshot of the projector of a lesson, whose phones photograph the bundled images."""
    dataset = load_dataset(DEFAULT_USERS_DATA)

    def camera(thing: str, count: int, phone: int) -> list[bytes]:
        images = dataset.examples[dataset.labels == dataset.classes.index(thing)]
        files = []
        for index in range(phone * count, (phone + 1) * count):
            file = io.BytesIO()
            image = Image.fromarray(255 - images[index % len(images), :, :, 0])
            image.resize((224, 224), Image.Resampling.BICUBIC).save(file, "JPEG")
            files.append(file.getvalue())
        return files

    async def on_screen(name: str, page: Page) -> None:
        if name == "projector-5c-defended":
            keep("lesson", await page.screenshot())

    await give_lesson(default_folder(), ("sneaker", "bag"), camera, 12, on_screen)


async def sites() -> None:
    """Take a screenshot of a run at four hospitals with made-up patients, while it waits for one of them."""
    draw = random.Random(3)
    rows = {"bern": 160, "lyon": 420, "oslo": 300, "porto": 220}
    async with contextlib.AsyncExitStack() as stack:
        fedbus = await stack.enter_async_context(started("native:1"))
        playwright = await stack.enter_async_context(async_playwright())
        browser = await playwright.chromium.launch(executable_path=find_chromium(), args=["--no-sandbox"])
        page = await browser.new_page(viewport={"width": 1320, "height": 1190}, color_scheme="light")
        invitations = re.findall(r"site join \S+ --token \S+", await fedbus("site", "invite", *rows))
        for (name, count), invitation in zip(rows.items(), invitations, strict=True):
            patients = [[round(draw.gauss(0, 1), 2) for _ in range(40)] for _ in range(count)]
            table = [[*(f"lab_{index}" for index in range(40)), "diagnosis"]]
            table += [[*map(str, labs), "ill" if draw.gauss(sum(labs), 1) > 0 else "well"] for labs in patients]
            (fedbus.folder / f"{name}.csv").write_text("\n".join(map(",".join, table)))
            words = (*invitation.split(), "--no-ask", "--data", f"{name}.csv", "-o", name)
            site = await asyncio.create_subprocess_exec(
                sys.executable, "-m", "fedbus.tools.cli", *words, cwd=fedbus.folder
            )
            stack.push_async_callback(stop, site)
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
        await browser.close()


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
        playwright = await stack.enter_async_context(async_playwright())
        browser = await playwright.chromium.launch(executable_path=find_chromium(), args=["--no-sandbox"])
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
        await browser.close()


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
        playwright = await stack.enter_async_context(async_playwright())
        browser = await playwright.chromium.launch(executable_path=find_chromium(), args=["--no-sandbox"])
        page = await browser.new_page(viewport={"width": 1700, "height": HEIGHT})
        await page.goto((folder / "rehearsal" / "report.html").as_uri())
        await page.add_style_tag(content=STUDY_SIDE_BY_SIDE)
        keep("study", await page.locator("article").screenshot())
        await browser.close()


async def stop(process: asyncio.subprocess.Process) -> None:
    """End a process unless it has ended."""
    with contextlib.suppress(ProcessLookupError):
        process.terminate()
    await process.wait()


async def corrected(report: Path) -> None:
    """Take the card with the photos of a report, as a JPEG."""
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=find_chromium(), args=["--no-sandbox"])
        page = await browser.new_page(viewport={"width": WIDTH, "height": 1000}, color_scheme="light")
        await page.goto(report.resolve().as_uri())
        await expect(page.locator("#photos canvas").last).to_have_attribute("width", "224")
        await page.locator("#photos").screenshot(path=FOLDER / "corrected.jpg", quality=90)
        await browser.close()


async def review(file: Path) -> None:
    """Take the picture of the review page with this list. It changes no label."""
    async with async_playwright() as playwright, review_page(LabelList(file)) as address:
        browser = await playwright.chromium.launch(executable_path=find_chromium(), args=["--no-sandbox"])
        page = await browser.new_page(viewport={"width": 1280, "height": HEIGHT}, color_scheme="light")
        await page.goto(address)
        await page.locator(".tile").first.wait_for()
        await expect(page.locator("canvas:not([data-state])")).to_have_count(0)
        await page.screenshot(path=FOLDER / "review.jpg", quality=80)
        await browser.close()


async def main(names: list[str]) -> None:
    """Take the screenshots with these names, or all."""
    expect.set_options(timeout=120_000)
    if names and names[0].endswith(".html"):
        await corrected(Path(names[0]))
        return
    if names and names[0].endswith(".csv"):
        await review(Path(names[0]))
        return
    for name in LEAKS:
        if not names or name in names:
            await leak(name)
    for take in (element, lesson, sites, fit, study):
        if not names or take.__name__ in names:
            await take()
    if names and {*LEAKS, "element", "lesson", "sites", "fit", "study"} >= set(names):
        return
    async with contextlib.AsyncExitStack() as stack:
        fedbus, address = await stack.enter_async_context(running())
        playwright = await stack.enter_async_context(async_playwright())
        stack.enter_context(contextlib.chdir(fedbus.folder))
        await fedbus("data", "sample", "pictures", "-o", "pictures")
        browser = await playwright.chromium.launch(executable_path=find_chromium(), args=["--no-sandbox"])
        for name, open_view in VIEWS.items():
            if names and name not in names:
                continue
            page = await browser.new_page(viewport={"width": WIDTH, "height": HEIGHT}, color_scheme="light")
            await page.goto(address)
            await expect(page.locator(".top .chip")).to_have_text("connected")
            await open_view(page)
            await expect(page.locator(".quality[aria-busy]")).to_have_count(0)
            # Curves are drawn only after the layout is complete.
            await page.wait_for_timeout(500)
            keep(name, await page.screenshot())
            await page.close()
        if not names or "terminal" in names:
            await terminal(await browser.new_page(viewport={"width": WIDTH, "height": HEIGHT}), fedbus)
        if not names or "consent" in names:
            await consent(await browser.new_page(viewport={"width": WIDTH, "height": 1000}), fedbus, address)
        await browser.close()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1:]))
