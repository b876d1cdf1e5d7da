/**
 * Open views of the dashboard in Firefox and train in the last one: `node firefox.mjs BROWSER FOLDER URL...`.
 *
 * Prints one JSON line for each view, with its heading and the errors that the page threw.
 */
import { createRequire } from 'node:module';
import { join } from 'node:path';

const require = createRequire(new URL('../../browser_client/package.json', import.meta.url));
const puppeteer = require('puppeteer-core');
const [executablePath, folder, ...views] = process.argv.slice(2);
const browser = await puppeteer.launch({ browser: 'firefox', executablePath, headless: true });
const page = await browser.newPage();
await page.setViewport({ width: 1280, height: 900 });
const thrown = [];
page.on('pageerror', (error) => thrown.push(String(error)));
for (const [index, view] of views.entries()) {
  await page.goto(view);
  await page.waitForFunction(
    'document.querySelector("h1")?.textContent && !document.body.innerText.includes("Loading the run")',
  );
  if (index === views.length - 1) {
    // A locator waits until the button is enabled, which it is not while the page loads its code for training.
    await page.locator('#start').click();
    try {
      await page.waitForFunction('document.querySelector("#client dd")?.textContent >= 3', { timeout: 120_000 });
    } catch (error) {
      const frame = 'new Promise(end => { requestAnimationFrame(() => end(true)); setTimeout(end, 5000, false); })';
      console.error({ thrown, drawsFrames: await page.evaluate(frame) });
      console.error(await page.evaluate('`${document.visibilityState} page: ${document.body.innerText}`'));
      throw error;
    }
  }
  await page.screenshot({ path: join(folder, `firefox-${index}.png`) });
  const heading = await page.$eval('h1', (element) => element.textContent);
  console.log(JSON.stringify({ heading, thrown: thrown.splice(0) }));
}
await browser.close();
