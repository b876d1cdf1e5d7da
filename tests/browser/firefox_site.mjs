/**
 * Be the owner of a site in Firefox: `node firefox_site.mjs BROWSER LINK ALBUM CLASSES LABELS`.
 *
 * CLASSES is a JSON file with the class of each photo in the folder ALBUM. The owner labels LABELS photos, and reloads
 * the page after half of them and once the model is there. Prints what the page has shown and saved, as JSON.
 */
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { join } from 'node:path';

const PROBLEMS = '#stopped, #unfit, #pass-problem, #site-problem, #send-problem, #model-problem, #not-stored';
const WAIT_MS = 240_000;

const require = createRequire(new URL('../../browser_client/package.json', import.meta.url));
const [executablePath, link, album, classesFile, labels] = process.argv.slice(2);
const classes = JSON.parse(await readFile(classesFile, 'utf8'));
const browser = await require('puppeteer-core').launch({
  browser: 'firefox',
  executablePath,
  headless: true,
  protocolTimeout: 2 * WAIT_MS,
  // Under a driver, Firefox may hang with several threads: see in_firefox.py.
  extraPrefsFirefox: { 'dom.maxHardwareConcurrency': 1 },
});
const page = await browser.newPage();
const thrown = [];
page.on('pageerror', (error) => thrown.push(String(error)));
page.setDefaultTimeout(WAIT_MS);

const textOf = (selector) => page.$eval(selector, (element) => element.textContent);

async function shown(selector) {
  await page.waitForSelector(`${selector}, ${PROBLEMS}`);
  if ((await page.$(PROBLEMS)) !== null) throw new Error(await textOf(PROBLEMS));
}

async function click(selector) {
  await shown(selector);
  await page.locator(selector).click();
}

/** Label photos until the page counts this many labels, and return their files. */
async function labelUpTo(count) {
  await shown('.panel .file');
  const files = [];
  for (let given = await page.$eval('#label-count', ({ dataset }) => Number(dataset.count)); given < count; given++) {
    files.push(await textOf('.panel .file'));
    await page.locator(`.panel .choices button ::-p-text(${classes[files.at(-1)]})`).click();
    await shown(`#label-count[data-count="${given + 1}"]`);
  }
  return files;
}

async function roundOfModel() {
  await shown('#sending[data-stage=included]');
  await shown('#by-class');
  return page.$eval('#shared-model', ({ dataset }) => Number(dataset.round));
}

/** Return the text of the file that the page offers for download. */
async function savedPredictions() {
  await page.evaluate(() => {
    const { createObjectURL } = URL;
    window.saved = new Promise((resolve) => {
      URL.createObjectURL = (blob) => {
        resolve(blob.text());
        return createObjectURL(blob);
      };
    });
    // Otherwise Firefox would write into the user's folder for downloads.
    HTMLAnchorElement.prototype.click = () => {};
  });
  await page.locator('button::-p-text(Save predictions)').click();
  return page.evaluate(() => window.saved);
}

try {
  await page.setViewport({ width: 1280, height: 800 });
  await page.goto(link);
  await shown('#choose-photos');
  await (await page.$('#choose-photos')).uploadFile(...Object.keys(classes).map((file) => join(album, file)));
  const labelled = await labelUpTo(labels / 2);
  await page.reload();
  await shown(`#label-count[data-count="${labelled.length}"]`);
  labelled.push(...(await labelUpTo(Number(labels))));
  await click('#go-on');
  await click('#approve');
  const rounds = [await roundOfModel()];
  await page.reload();
  rounds.push(await roundOfModel());
  console.log(JSON.stringify({ labelled, rounds, predictions: await savedPredictions(), address: page.url(), thrown }));
} catch (error) {
  console.error({ thrown }, await page.evaluate('document.body.innerText'));
  throw error;
} finally {
  await browser.close();
}
