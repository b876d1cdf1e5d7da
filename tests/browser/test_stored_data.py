"""What released pages have saved still opens. What later ones have stored is refused, and can only be deleted."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from playwright.async_api import Browser, Page, expect

from tests.browser.any_page import PERCEPTRON, School
from tests.browser.local_models import encoded, static_server
from tests.browser.test_element import button, hinted, page_with
from tests.browser.test_visitors_in_any_page import RECORDS, delete_all, part, start
from tests.browser.test_visitors_in_any_page import school as school
from tests.stored.unpacking import unpack_sample

pytestmark = pytest.mark.asyncio(loop_scope="session")

OPEN_MODELS = """async ({ weights, zip }) => {
  window.restored = await Model.load(`${other}/model`, { classes: ['left', 'right'], device: 'wasm' });
  await restored.restore(blobOf(weights));
  const models = [restored, await Model.load(blobOf(zip), { device: 'wasm' })];
  return Promise.all(models.map(model => model.predict([[-1, 0], [1, 0], [-2, 1], [2, 1]])));
}"""
RESTORE_LATER = """async () => {
  const saved = atob(await base64(await restored.save()));
  return failure(restored.restore(blobOf(btoa(saved.replace('"fedbus_format":"1"', '"fedbus_format":"2"')))));
}"""
STORE = """([json, version]) => new Promise((resolve) => {
  const revived = (_, value) => {
    if (value?.$ArrayBuffer) return Uint8Array.from(value.$ArrayBuffer).buffer;
    if (value?.$Uint8Array) return Uint8Array.from(value.$Uint8Array);
    return value?.$Map ? new Map(value.$Map) : value;
  };
  const request = indexedDB.open('fedbus-visitor', version);
  request.onupgradeneeded = () => {
    const store = request.result.createObjectStore('kept');
    for (const [key, value] of JSON.parse(json, revived)) store.put(value, key);
  };
  request.onsuccess = () => resolve(request.result.close());
})"""
JOIN = """async ([gateway, token]) => {
  const { join } = await import(`${gateway}/client.js`);
  window.client = join(gateway, { token, consent: () => true, device: 'wasm' });
}"""


async def test_saved_models_predict_the_same(chromium: Browser, client_page: Path, tmp_path: Path) -> None:
    sample = unpack_sample("browser-model", "c6f98618", tmp_path)
    files = {"weights": sample / "saved.safetensors", "zip": sample / "exported.zip"}
    expected = json.loads((sample / "predictions.json").read_bytes())
    async with static_server(sample, client_page) as server, server.page(chromium) as page:
        saved = {name: encoded(path.read_bytes()) for name, path in files.items()}
        for predictions in await page.evaluate(OPEN_MODELS, saved):
            for found, wanted in zip(predictions, expected, strict=True):
                assert found == [pytest.approx(each, abs=1e-6) for each in wanted]
        assert (await page.evaluate(RESTORE_LATER)).startswith("later_format: The weights have format 2")


async def visit_with_sample(
    school: School, page: Page, folder: Path, token: str, *, database: int = 1, **ledger_fields: object
) -> None:
    """Store the sample's records as those of the token's run."""
    runs = await page.request.get(f"{school.site.gateway}/runs", headers={"Authorization": f"Bearer {token}"})
    (run,) = await runs.json()
    (_, ledger), *examples = json.loads((unpack_sample("visitor", "09d6d0dc", folder) / "records.json").read_bytes())
    key = f"{school.site.gateway}/{run['run']}"
    records = [(key, {**ledger, "runStart": run["started_at"], **ledger_fields})]
    records += [((key, example_id), content) for (_, example_id), content in examples]
    await page.evaluate(STORE, [json.dumps(records), database])


async def test_a_visitor_keeps_their_examples_and_sends_the_waiting_one(
    school: School, chromium: Browser, tmp_path: Path
) -> None:
    token = (await start(school, "shop", model=PERCEPTRON)).token
    async with school.site.visit(chromium, token=token) as visitor:
        page = visitor.page
        await visit_with_sample(school, page, tmp_path, token)
        before, *examples = await page.evaluate(RECORDS)
        await page.goto(f"{school.site.origin}/{page_with(school, 'token="TOKEN"')}")
        await expect(part(page, "example")).to_contain_text(["bag✓ arrived", "trouser✓ arrived", "sneaker✓ arrived"])
        after, *kept = await page.evaluate(RECORDS)
        assert (after["version"], after["name"], kept) == (2, before["name"], examples)


@pytest.mark.parametrize("later", [{"version": 3}, {"database": 2}], ids=["ledger", "database"])
@pytest.mark.parametrize("deleter", ["element", "client"])
async def test_later_examples_are_refused_and_stay_until_the_visitor_deletes_them(
    school: School, chromium: Browser, tmp_path: Path, later: dict[str, int], deleter: str
) -> None:
    token = (await start(school, f"later-{deleter}-{next(iter(later))}", model=PERCEPTRON)).token
    async with school.site.visit(chromium, token=token) as visitor:
        page = visitor.page
        await visit_with_sample(school, page, tmp_path, token, **later)
        before = await page.evaluate(RECORDS)
        if deleter == "element":
            await page.goto(f"{school.site.origin}/{page_with(school, 'token="TOKEN" loading="eager"')}")
            await hinted(visitor, "[later_format]")
            assert await page.evaluate(RECORDS) == before
            await expect(button(page, "Delete all")).to_be_visible()
            await delete_all(page)
        else:
            await page.evaluate(JOIN, [school.site.gateway, token])
            await page.wait_for_function("client.state.error?.code === 'later_format'")
            assert await page.evaluate(RECORDS) == before
            await page.evaluate("client.forget()")
        assert await page.evaluate(RECORDS) == []
        visitor.errors[:] = [error for error in visitor.errors if "A later version" not in error]
