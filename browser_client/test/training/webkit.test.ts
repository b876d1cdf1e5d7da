import { afterEach, expect, test, vi } from 'vitest';
import { engines } from '../../src/training/all_engines';
import { choose } from '../../src/training/choice';

const WEBKIT = 'AppleWebKit/605.1.15 (KHTML, like Gecko)';
const MAC = 'Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7)';
const CHROME = `${MAC} AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36`;
const iPhone = (system: string, browser: string): string =>
  `Mozilla/5.0 (iPhone; CPU iPhone OS ${system} like Mac OS X) ${WEBKIT} ${browser} Mobile/15E148 Safari/604.1`;
/** An iPad sends this too. */
const desktop = (browser: string): string => `${MAC} ${WEBKIT} ${browser} Safari/605.1.15`;

/** Become a browser with a real GPU that computes in float16. */
function become(userAgent: string): void {
  const adapter = { info: { isFallbackAdapter: false }, features: new Set(['shader-f16']) };
  vi.stubGlobal('navigator', { userAgent, gpu: { requestAdapter: async () => adapter } });
}

const chosen = (wanted = ''): Promise<string> =>
  choose(wanted, null, engines()).then(
    ({ name }) => name,
    ({ code, message }) => `${code}: ${message}`,
  );

afterEach(() => void vi.unstubAllGlobals());

test.each([
  [iPhone('18_6', 'Version/26.0'), 'ort-wasm'],
  [iPhone('26_2_0', 'CriOS/140.0.7339.39'), 'ort-wasm'],
  [desktop('Version/26.2'), 'ort-wasm'],
  [desktop('CriOS/140 Version/11.1.1'), 'ort-wasm'],
  [desktop('Version/16.4'), 'ort-wasm'],
  [CHROME, 'ort-webgpu-half'],
  ['Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0', 'ort-webgpu-half'],
])('a current browser that says %s gets %s', async (userAgent, engine) => {
  become(userAgent);
  expect(await chosen()).toBe(engine);
});

test.each(['ort-webgpu', 'ort-webgpu-half'])('WebKit that poses as Chrome cannot request %s', async (engine) => {
  become(CHROME);
  vi.stubGlobal(
    'Error',
    class extends Error {
      line = 1;
    },
  );
  expect(await chosen(engine)).toMatch(/^engine_unavailable: .*Safari/);
});

test.each([
  [iPhone('16_4', 'Version/16.4'), false],
  [iPhone('16_4_1', 'CriOS/112.0.5615.70'), false],
  [iPhone('16_5', 'Version/16.5'), false],
  [desktop('Version/16.4'), false],
  [desktop('CriOS/112 Version/11.1.1'), false],
  [iPhone('16_5_1', 'Version/16.5'), true],
  [iPhone('16_7_10', 'CriOS/130.0.6723.90'), true],
  [desktop('Version/16.6'), true],
  [CHROME, true],
])('a browser from before Safari 17 that says %s may compute: %s', async (userAgent, mayCompute) => {
  become(userAgent);
  vi.stubGlobal('URL', class {});
  expect(await chosen('ort-wasm')).toMatch(mayCompute ? /^ort-wasm$/ : /^engine_unavailable: .*16\.5\.1/);
});
