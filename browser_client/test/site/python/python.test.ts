/** Python of a tab answers calls, and computes what CPython computes. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { PyodideAPI } from 'pyodide';
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { PythonError, PythonStopped } from '../../../src/site/python/python.ts';
import { CPYTHON, nodeInterpreter, START_MS, startNodePython } from './node_python.ts';

const pathOf = (name: string): string => join(import.meta.dirname, name);
let pyodide: PyodideAPI;

/** Run a file of this folder, and return the value of an expression in it. */
function valueIn(name: string, expression: string): string {
  const globals = pyodide.toPy({ __name__: 'test' });
  return pyodide.runPython(`${readFileSync(pathOf(name), 'utf8')}\n${expression}`, { globals });
}

beforeAll(async () => {
  pyodide = await nodeInterpreter();
}, START_MS);

describe('numbers', { timeout: START_MS }, () => {
  test.each(['products', 'inverses', 'axes'])('%s are those of numpy', (name) => {
    expect(() => valueIn('matrices.py', `${name}()`)).not.toThrow();
  });

  test('the order, the guesses, the groups and the sums are those of CPython', () => {
    const inTab = JSON.parse(valueIn('lessons.py', 'outcomes()'));
    const native = JSON.parse(execFileSync(CPYTHON, ['-P', pathOf('lessons.py')], { encoding: 'utf8' }));
    for (const [index, { sums, ...choices }] of native.entries()) {
      expect(inTab[index]).toMatchObject(choices);
      const differences = sums.map((sum: number, at: number) => sum - inTab[index].sums[at]);
      expect(Math.hypot(...differences) / Math.hypot(...sums)).toBeLessThan(1e-4);
    }
  });

  test('the sums have the same bits after a reload, which loses the kept columns', () => {
    expect(valueIn('lessons.py', 'outcome(150, 30, [1, 2, 40, 35, 41]) == outcome(150, 30, [41])')).toBe(true);
  });
});

describe('calls', () => {
  const start = () => startNodePython(Promise.resolve(pyodide));

  beforeAll(() => {
    pyodide.runPython(`
import os
from fedbus.bus.errors import FedbusError
from fedbus.sites.tab import bridge

def call(method, text, buffers):
    if method == "refuse":
        raise FedbusError("too few photos", hint="choose more")
    if method == "allocate":
        bytearray(2**31 - 1), bytearray(2**31 - 1)
    if method == "abort":
        os.abort()
    return text, [bytes(buffer[::-1]) for buffer in buffers]

bridge.call = call`);
  });

  test('buffers cross in both directions, and a view stays with its owner', async () => {
    const view = Uint8Array.of(1, 2, 3, 4).subarray(1, 3);
    const { json, buffers } = await start().call('reverse', '"é😀"', [view, new ArrayBuffer(0)]);
    expect(json).toBe('"é😀"');
    expect(buffers.map((buffer) => [...new Uint8Array(buffer)])).toEqual([[3, 2], []]);
    expect([...view]).toEqual([2, 3]);
  });

  test('an exception rejects only its own call, with its hint', async () => {
    const python = start();
    const calls = ['refuse', 'allocate', 'reverse'].map((method) => python.call(method, '1').catch((error) => error));
    const [refused, tooLarge, answered] = await Promise.all(calls);
    expect(refused).toBeInstanceOf(PythonError);
    expect(refused).toMatchObject({ kind: 'FedbusError', message: 'too few photos', hint: 'choose more' });
    expect(tooLarge.message).toContain('too little memory');
    expect(answered.json).toBe('1');
  });

  test('closing rejects open and later calls', async () => {
    const python = start();
    const open = python.call('reverse', '1');
    python.close();
    await expect(open).rejects.toBeInstanceOf(PythonStopped);
    await expect(python.call('reverse', '1')).rejects.toBeInstanceOf(PythonStopped);
  });

  // This ends the interpreter, so it is the last test.
  test('a crash rejects all calls, and is announced', async () => {
    const logged = vi.spyOn(console, 'error').mockImplementation(() => {});
    onTestFinished(() => logged.mockRestore());
    const python = start();
    const calls = ['abort', 'reverse'].map((method) => python.call(method, '1').catch((error) => error));
    const stopped = await python.stopped;
    expect(stopped.message).toContain('reload the page');
    expect(await Promise.all(calls)).toEqual([stopped, stopped]);
  });
});
