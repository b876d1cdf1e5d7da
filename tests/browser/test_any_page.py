"""The pages of examples/any_page work on another site than the gateway's, whatever headers that site sends."""

from __future__ import annotations

import asyncio
import shlex
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from playwright.async_api import Browser, expect

from tests.browser.any_page import EXAMPLES, PERCEPTRON, School, school_with_site
from tests.browser.any_page_steps import (
    assert_counted,
    assert_threads,
    package_files,
    photo,
    teach_cats_and_dogs,
    until,
)
from tests.browser.conftest import ISOLATION
from tests.browser.in_firefox import RESULT, printed_in_firefox
from tests.conftest import wait_for

pytestmark = pytest.mark.asyncio(loop_scope="session")
CONNECT = "default-src 'none'; connect-src 'self' {http} {ws}; "
INSTALLED = CONNECT + "script-src 'self' 'wasm-unsafe-eval'; worker-src 'self'"
FROM_GATEWAY = CONNECT + "script-src 'self' 'wasm-unsafe-eval' {http} blob:; worker-src blob:"
BOTH_PARTS = """
import { env, join, Model } from 'PACKAGE/client.js';
env.threads = 2;
const code = ({ code, message }) => `${code}: ${message}`;
window.useModel = async () => {
  const model = await Model.load('perceptron/');
  await model.fit([new ImageData(28, 28)], [0]);
  model.close();
  return `${model.about.threads} threads`;
};
window.useClient = () => new Promise((resolve, reject) => {
  const client = join('https://school.example', { token: 'TOKEN', consent: () => true });
  client.subscribe(() => {
    const { error, updates, engine } = client.state;
    if (error || updates > 0) client.stop(), error ? reject(error) : resolve(engine.split(', ').at(-1));
  });
});
window.useBoth = async () => [await useModel().catch(code), await useClient().catch(code)];
"""
"""A script that returns the threads or the error of a model and of a client."""


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def school(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[School]:
    async with school_with_site(tmp_path_factory.mktemp("school"), client_page) as running:
        running.site.folders |= {"cnn/": PERCEPTRON, "installed/": client_page}
        running.site.texts["both.html"] = '<!doctype html><script type="module" src="both.js"></script>'
        yield running


@pytest.mark.parametrize("isolated", [False, pytest.param(True, marks=pytest.mark.large)])
@pytest.mark.in_ci("False")
async def test_a_visitor_takes_part_in_a_run(school: School, chromium: Browser, isolated: bool) -> None:
    run = f"join-{isolated}"
    async with school.site.visit(chromium, "join.html", token=await school.start(run), isolated=isolated) as visitor:
        before_consent: list[set[str]] = []
        visitor.page.on("dialog", lambda _: before_consent.append(package_files(visitor)))
        await visitor.page.get_by_role("button", name="Take part").click()
        await assert_counted(school, run, visitor, isolated=isolated)
        await assert_threads(visitor, isolated=isolated)
        sizes = {Path(each.url).name: (await each.sizes())["responseBodySize"] for each in visitor.requests[:2]}
    assert before_consent == [{"client.js"}]
    assert 0 < sizes["client.js"] <= 12_700
    later = {name for name in package_files(visitor) if not name.startswith("ort")} - {"client.js"}
    assert later == {"client-run.js", "client-worker.js"}
    assert sum((school.system.page / f"{name}.gz").stat().st_size for name in later) <= 104_000


@pytest.mark.parametrize("isolated", [False, pytest.param(True, marks=pytest.mark.large)])
@pytest.mark.in_ci("True")
async def test_a_visitor_teaches_a_model(school: School, chromium: Browser, isolated: bool) -> None:
    async with school.site.visit(chromium, "learn.html", isolated=isolated) as visitor:
        await teach_cats_and_dogs(visitor.page)
        await assert_threads(visitor, isolated=isolated)
    assert {name for name in package_files(visitor) if not name.startswith("ort")} == {"client.js", "client-worker.js"}


@pytest.mark.docs
@pytest.mark.full
async def test_the_cnn_is_built_as_its_file_says_and_learns(
    school: School, chromium: Browser, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    source = Path(shutil.copy(EXAMPLES / "cnn.py", tmp_path))
    program, *arguments = shlex.split(source.read_text().split('"""')[1].splitlines()[-1])
    command = [Path(sys.executable).with_name(program), *arguments]
    await asyncio.to_thread(subprocess.run, command, cwd=tmp_path, check=True, timeout=200)
    monkeypatch.setitem(school.site.folders, "cnn/", tmp_path / "cnn")
    for isolated in (False, True):
        async with school.site.visit(chromium, "learn.html", isolated=isolated) as visitor:
            await teach_cats_and_dogs(visitor.page)
            await assert_threads(visitor, isolated=isolated)


async def use_both(school: School, browser: Browser, run: str, package: str, policy: str = "") -> list[str]:
    """Return the threads or the error of a model and of a client, in an isolated page with this policy."""
    site = school.site
    site.texts["both.js"] = BOTH_PARTS.replace("PACKAGE", package or site.gateway)
    filled = policy.format(http=site.gateway, ws=site.gateway.replace("http", "ws"))
    async with site.visit(browser, "both.html", token=await school.start(run), isolated=True, policy=filled) as visitor:
        results: list[str] = await visitor.page.evaluate("useBoth()")
        if any(":" in result for result in results):
            visitor.errors.clear()
    return results


@pytest.mark.parametrize(
    ("package", "policy"),
    [pytest.param("/installed", INSTALLED, marks=pytest.mark.large), ("", FROM_GATEWAY)],
    ids=["own", "gateway"],
)
@pytest.mark.in_ci("gateway")
async def test_the_documented_policies_suffice_also_for_threads(
    school: School, chromium: Browser, package: str, policy: str
) -> None:
    assert await use_both(school, chromium, f"policy{len(package)}", package, policy) == ["2 threads"] * 2


STRICT = {
    "wasm": ("/installed", INSTALLED.replace(" 'wasm-unsafe-eval'", ""), ["wasm-eval (script-src)"] * 2),
    "socket": ("/installed", INSTALLED.replace(" {ws}", ""), [None, "/ws (connect-src)"]),
    "gateway": ("/installed", INSTALLED.replace(" {http}", ""), [None, "/client.json (connect-src)"]),
    "worker": ("/installed", INSTALLED.replace("worker-src 'self'", "worker-src 'none'"), ["(worker-src)"] * 2),
    "blob": ("", FROM_GATEWAY.replace(" blob:", ""), ["blob (worker-src)"] * 2),
    "threads": ("", FROM_GATEWAY.replace("{http} blob:; worker", "{http}; worker"), ["blob (script-src"] * 2),
}


@pytest.mark.parametrize(
    "case", [pytest.param(case, marks=[] if case in ("wasm", "blob") else pytest.mark.large) for case in STRICT]
)
@pytest.mark.in_ci("blob")
async def test_a_too_strict_policy_is_named(school: School, chromium: Browser, case: str) -> None:
    package, policy, blocked = STRICT[case]
    for result, expected in zip(await use_both(school, chromium, case, package, policy), blocked, strict=True):
        assert result.startswith("2 threads" if expected is None else "content_policy: "), result
        assert (expected or "") in result


@pytest.mark.parametrize(
    "name",
    [
        "client-worker.js",
        *(pytest.param(name, marks=pytest.mark.large) for name in ("ort.wasm.min.mjs", "ort-wasm-simd-threaded.wasm")),
        pytest.param("client-run.js", marks=pytest.mark.large),
    ],
)
@pytest.mark.in_ci("client-worker.js")
async def test_a_missing_file_is_named(
    school: School, chromium: Browser, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    for file in school.system.page.iterdir():
        if file.name != name:
            (tmp_path / file.name).symlink_to(file)
    monkeypatch.setitem(school.site.folders, "installed/", tmp_path)
    results = await use_both(school, chromium, name.replace(".", "-"), "/installed")
    for result in results[name == "client-run.js" :]:
        assert result.startswith("files: ")
        assert name in result


@pytest.mark.large
@pytest.mark.parametrize(
    "policy", [FROM_GATEWAY, FROM_GATEWAY.replace(" 'wasm-unsafe-eval'", "")], ids=["ok", "strict"]
)
@pytest.mark.full
async def test_firefox_trains_with_threads_or_names_the_policy(school: School, policy: str, tmp_path: Path) -> None:
    site, printing = school.site, f"dump(`{RESULT}${{JSON.stringify(await useBoth())}}\\n`);"
    site.texts["both.js"] = BOTH_PARTS.replace("PACKAGE", site.gateway) + printing
    site.token = await school.start(f"firefox{len(policy)}")
    filled = policy.format(http=site.gateway, ws=site.gateway.replace("http", "ws"))
    site.headers = ISOLATION | {"Content-Security-Policy": filled}
    results = await printed_in_firefox(f"{site.origin}/both.html", tmp_path)
    expected = "2 threads" if policy == FROM_GATEWAY else "content_policy"
    assert [result.partition(":")[0] for result in results] == [expected] * 2, results


async def test_a_page_with_https_cannot_use_addresses_without_it(school: School, chromium: Browser) -> None:
    """The browser gets the page from the test, and the package refuses the addresses before any request."""
    async with school.site.visit(chromium) as visitor:
        page = visitor.page
        await page.route("https://localhost/", lambda route: route.fulfill(content_type="text/html", body=""))
        await page.route("https://localhost/*.js", lambda route: route.fulfill(path=school.system.page / "client.js"))
        await page.route("http://school.example/**", lambda route: route.abort())
        await page.goto("https://localhost/")
        codes = await page.evaluate("""async () => {
          const { Client, Model } = await import('/client.js');
          const client = new Client('http://school.example', { consent: () => true });
          const failures = [Model.load('http://school.example/cnn/'), client.use([[0]], [0])];
          return Promise.all(failures.map((failure) => failure.catch(({ code }) => code)));
        }""")
    assert codes == ["mixed_content"] * 2


async def test_node_imports_the_package_and_is_told_to_use_a_browser(client_page: Path, tmp_path: Path) -> None:
    shutil.copy(client_page / "client.js", tmp_path / "client.mjs")
    script = """
      import { Client, Model } from './client.mjs';
      const client = new Client('https://school.example', { consent: () => true });
      const calls = [() => Model.load('cnn/'), () => client.start(), () => client.use([], [])];
      for (const call of calls) await (async () => call())().catch(({ code }) => console.log(code));
      client.stop();
      console.log(client.state.phase);
    """
    command = ["node", "--input-type=module", "--eval", script]
    done = await asyncio.to_thread(subprocess.run, command, cwd=tmp_path, capture_output=True, text=True, timeout=60)
    assert done.stdout.split() == ["platform", "platform", "platform", "idle"], done.stderr


KEPT = "caches.open('fedbus-pages').then((cache) => cache.keys()).then((keys) => keys.map(({ url }) => url))"


@pytest.mark.large
async def test_the_service_worker_isolates_a_page_and_keeps_it_for_offline_use(
    school: School, chromium: Browser
) -> None:
    site = school.site
    token = await school.start("offline", go=False)
    async with site.visit(chromium) as visitor:
        page = visitor.page
        async with page.expect_event("load", lambda _: len([r for r in visitor.requests if "offline" in r.url]) > 1):
            await page.goto(f"{site.origin}/offline.html#token=secret", wait_until="commit")
        await until(page, "photo.onchange")
        await assert_threads(visitor, isolated=True)
        private = "([url, token]) => fetch(url, { headers: { authorization: token } }).then(({ ok }) => ok)"
        assert await page.evaluate(private, ["perceptron/manifest.json", token])
        expected = {"offline.html", "client.js", "client-worker.js", "manifest.json", "ort.wasm.min.mjs"}
        expected |= {"ort-wasm-simd-threaded.mjs", "ort-wasm-simd-threaded.wasm"}

        async def kept() -> list[str]:
            urls = await page.evaluate(KEPT)
            return urls if len(urls) >= len(expected) else []

        assert sorted(Path(url).name for url in await wait_for(kept)) == sorted(expected)
        await page.context.set_offline(True)
        visitor.workers.clear()
        await page.reload()
        await until(page, "photo.onchange")
        await page.locator("#photo").set_input_files(photo("cat", 0))
        await expect(page.locator("#answer")).not_to_be_empty()
        await assert_threads(visitor, isolated=True)


@pytest.mark.large
@pytest.mark.full
async def test_a_copy_of_the_service_worker_keeps_the_latest_200_files(school: School, chromium: Browser) -> None:
    school.site.texts["installed/page.html"] = "<!doctype html><title>Page</title>"
    async with school.site.visit(chromium, "installed/page.html") as visitor:
        page = visitor.page
        await page.evaluate("void navigator.serviceWorker.register('client-sw.js')")
        await until(page, "navigator.serviceWorker.controller")
        await page.reload()
        assert not await page.evaluate("crossOriginIsolated")
        await page.evaluate(
            "async () => { for (let at = 0; at < 200; at++) await import(`/installed/client.js?${at}`) }"
        )
        await until(page, f"(await {KEPT}).length === 200 && !(await caches.match('page.html'))")
