"""Open each view of the dashboard that the manual shows. ``dashboard`` starts the runs that they name."""

from __future__ import annotations

import io
import random
from collections.abc import Awaitable, Callable
from pathlib import Path

from PIL import Image, ImageOps
from playwright.async_api import Page, expect

from docs.screenshots.camera import WIDTH

OWN = ("trouser", "sneaker", "bag", "coat", "ankle boot")
"""Classes of the images that a visitor of the dashboard adds in one of the views."""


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
