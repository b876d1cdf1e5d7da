"""In Firefox and WebKitGTK, a visitor of another site corrects the shared model and gets the next one."""

from __future__ import annotations

import io
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
from PIL import Image

from fedbus.agents.core.schemas.events import UpdateSubmitted
from fedbus.agents.core.schemas.visitors import VISITOR_ROUNDS
from fedbus.runs.lookup import events_so_far
from tests.browser.any_page import school_with_site
from tests.browser.in_firefox import RESULT, printed_in_firefox
from tests.browser.in_webkit import result_in_webkit
from tests.browser.test_element import page_with, pictures
from tests.support.visitors import start_visitor_run

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.full, pytest.mark.timeout(900)]

VISIT = """<script type="module">
const all = (selector) => [...(document.querySelector('fedbus-client').shadowRoot?.querySelectorAll(selector) ?? [])];
async function shown(selector, text = '') {
  for (const end = Date.now() + 180_000; Date.now() < end; await new Promise((next) => setTimeout(next, 100))) {
    const found = all(selector).find((node) => node.textContent.includes(text) && !node.closest('[hidden]'));
    if (found) return found;
  }
  throw new Error(`no ${selector} with "${text}" in: ${all('[part~=box]')[0]?.innerText}`);
}
const read = async (part, text) => (await shown(`[part~=${part}]`, text)).textContent;
const finish = (result) => window.dump?.(`$RESULT${JSON.stringify(result)}\\n`) ?? (window.result = result);
window.onerror = window.onunhandledrejection = (error) => finish({ error: String(error.reason ?? error) });

async function correct() {
  const chosen = new DataTransfer();
  chosen.items.add(new File([await (await fetch('own/photo.jpg')).blob()], 'photo.jpg', { type: 'image/jpeg' }));
  await shown('button', 'Choose a photo');
  Object.assign(all('input[type=file]')[0], { files: chosen.files }).dispatchEvent(new Event('change'));
  sessionStorage.first = await read('answer');
  for (const name of ['Wrong', 'bag', 'Agree']) (await shown('button', name)).click();
  await read('status', 'has arrived');
  await read('version', 'Version $ROUNDS');
  await read('verdict', 'bagBefore');
  location.reload();
}
async function comeBack() {
  await read('example', '✓');
  await shown('[part~=example] canvas');
  finish({ first: sessionStorage.first, now: await read('answer'), kept: await read('opener') });
}
(sessionStorage.first ? comeBack() : correct()).catch(window.onerror);
</script>""".replace("$RESULT", RESULT).replace("$ROUNDS", str(VISITOR_ROUNDS))
"""Uses the element, and then visits the page again. The page drives itself, so Firefox needs no driver."""


@pytest.mark.parametrize("result_of", [printed_in_firefox, result_in_webkit], ids=["firefox", "webkit"])
async def test_a_correction_is_counted_and_kept_and_the_new_model_agrees(
    result_of: Callable[[str, Path], Awaitable[Any]], client_page: Path, tmp_path: Path
) -> None:
    (own := tmp_path / "visitor").mkdir()
    Image.open(io.BytesIO(pictures("sneaker")[0]["buffer"])).resize((1200, 1200)).save(own / "photo.jpg")
    async with school_with_site(tmp_path, client_page) as school:
        site, path = school.site, page_with(school, 'token="TOKEN"')
        await start_visitor_run(school.system.bus, "shoes", 1)
        site.token, site.folders["own/"] = await school.token("shoes"), own
        site.texts[path] += VISIT
        result = await result_of(f"{site.origin}/{path}", own)
        updates = [each.event.data for each in await events_so_far(school.system.bus, "shoes", UpdateSubmitted)]
    assert "error" not in result, result["error"]
    assert result.pop("first") != "bag"
    assert result == {"now": "bag", "kept": "bag✓ arrived"}
    assert [(each.metrics.judged, each.metrics.corrected) for each in updates] == [(1, 1)] * VISITOR_ROUNDS
    assert updates[0].metrics.trained_images == 7
