import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { build } from 'vite';
import { describe, expect, test } from 'vitest';
import { ortFolder } from '../../plugins/copy-ort';
import { PATCHED_FILE, patchOrt, REPLACEMENTS, SMALLER_MEMORY } from '../../plugins/patch-ort';

const original = readFileSync(join(ortFolder('onnxruntime-web-training'), PATCHED_FILE), 'utf-8');
const count = (code: string, part: string): number => code.split(part).length - 1;

describe('the patch of onnxruntime-web', () => {
  test('removes exactly the two wrong calls from the installed file', () => {
    const patched = patchOrt(original, PATCHED_FILE);
    expect(patched).toHaveLength(original.length - ',n._free(l)'.length - ',o._free(f)'.length);
    for (const { from, to } of REPLACEMENTS) {
      expect(count(patched, from)).toBe(0);
      expect(count(patched, to)).toBe(1);
    }
  });

  test.each(REPLACEMENTS)('throws if $from is missing or occurs twice', ({ from }) => {
    expect(() => patchOrt(original.replace(from, ''), PATCHED_FILE)).toThrow('0 times');
    expect(() => patchOrt(original + from, PATCHED_FILE)).toThrow('2 times');
  });

  test('reserves 4 GiB where it can, less where it must, and else passes on the refusal', () => {
    const reserved = (granted: number): number => {
      function Memory(limits: { maximum: number }): object {
        if (limits.maximum > granted) throw new RangeError('Out of memory');
        return limits;
      }
      return runInNewContext(SMALLER_MEMORY.to, { WebAssembly: { Memory } }).maximum;
    };
    expect([65_536, 65_535, 3_000].map(reserved)).toEqual([65_536, 16_384, 2_048]);
    expect(() => reserved(0)).toThrow('Out of memory');
  });

  test('is part of the built worker, and no unpatched code is left', { timeout: 60_000 }, async () => {
    const outDir = mkdtempSync(join(tmpdir(), 'fedbus-dist-'));
    try {
      await build({
        root: join(import.meta.dirname, '../..'),
        logLevel: 'error',
        build: { outDir, emptyOutDir: true },
      });
      const scripts = readdirSync(join(outDir, 'assets')).filter((name) => name.endsWith('.js'));
      const code = scripts.map((name) => readFileSync(join(outDir, 'assets', name), 'utf-8')).join('\n');
      // The minifier renames variables, so the test looks for the calls around the two places.
      expect(code).toMatch(/\w\._free\(\w\),\w\.stackRestore\(\w\)\}/);
      expect(code).toMatch(/\w\.stackRestore\(\w\),\w\._free\(\w\)\}/);
      expect(code).not.toMatch(/\w\._free\(\w\),\w\._free\(\w\),\w\.stackRestore\(\w\)/);
      expect(code).not.toMatch(/\w\.stackRestore\(\w\),\w\._free\(\w\),\w\._free\(\w\)/);
      const root = readdirSync(outDir);
      const loaders = root.filter((name) => name.endsWith('.mjs')).map((name) => readFileSync(join(outDir, name)));
      expect([SMALLER_MEMORY.from, SMALLER_MEMORY.to].map((part) => count(code + loaders.join(), part))).toEqual([
        0, 3,
      ]);
      expect(root).toEqual(expect.arrayContaining(['index.html', 'ort-training-wasm-simd-threaded.wasm']));
      expect(readFileSync(join(outDir, 'index.html'), 'utf-8')).not.toMatch(/<script(?![^>]*src=)|<style|style=/);
    } finally {
      rmSync(outDir, { recursive: true });
    }
  });
});
