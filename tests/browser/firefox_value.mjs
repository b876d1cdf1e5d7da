/** Print the value of an expression on a page in Firefox, as JSON: `node firefox_value.mjs BROWSER URL EXPRESSION`. */
import { createRequire } from 'node:module';

const require = createRequire(new URL('../../browser_client/package.json', import.meta.url));
const [executablePath, url, expression] = process.argv.slice(2);
const browser = await require('puppeteer-core').launch({ browser: 'firefox', executablePath, headless: true });
try {
  const page = await browser.newPage();
  await page.goto(url);
  console.log(await page.evaluate(`(async () => JSON.stringify(await ${expression}))()`));
} finally {
  await browser.close();
}
