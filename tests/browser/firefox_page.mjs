/** Open a page in Firefox, and print the value of an expression as JSON: `node firefox_page.mjs BROWSER URL CODE`. */
import { createRequire } from 'node:module';

const puppeteer = createRequire(new URL('../../browser_client/package.json', import.meta.url))('puppeteer-core');
const [executablePath, url, code] = process.argv.slice(2);
const browser = await puppeteer.launch({ browser: 'firefox', executablePath, headless: true });
try {
  const page = await browser.newPage();
  await page.goto(url);
  console.log(JSON.stringify(await page.evaluate(code)));
} finally {
  await browser.close();
}
