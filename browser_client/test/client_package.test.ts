import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { declarations } from '../plugins/client-package.ts';

function folderWith(files: Record<string, string>): string {
  const folder = mkdtempSync(join(tmpdir(), 'declarations-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  return folder;
}

test('the package gets only the declarations that its entries import', () => {
  const comment = "/**\n * import { A } from 'fedbus-client';\n * await import('fedbus-client');\n */\n";
  const folder = folderWith({
    'package/client.d.ts': `${comment}export { A } from './a.ts';`,
    'package/a.d.ts': `import './client.ts';\nexport declare const A: import("../b.ts").B;`,
    'b.d.ts': 'export type B = 1;',
    'unused.d.ts': "import 'preact';",
  });
  expect(Object.fromEntries(declarations(folder, ['package/client.d.ts']))).toEqual({
    'package/client.d.ts': `${comment}export { A } from './a.js';`,
    'package/a.d.ts': `import './client.js';\nexport declare const A: import("../b.js").B;`,
    'b.d.ts': 'export type B = 1;',
  });
});

test('public types that need a library stop the build', () => {
  const folder = folderWith({ 'client.d.ts': "import type { Tensor } from 'onnxruntime-web';" });
  expect(() => declarations(folder, ['client.d.ts'])).toThrow('client.d.ts must not depend on onnxruntime-web');
});
