import { readFileSync } from 'node:fs';
import { gunzipSync, gzipSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { readRecording } from '../../src/runs/recording_file';
import { vectors } from '../vectors';
import { runJson, shownOf } from './views';

const file = readFileSync(new URL('../../../tests/replay/small_run.jsonl.gz', import.meta.url));
const lines = gunzipSync(file).toString().split('\n');
const blob = (text: string): Blob => new Blob([text]);

describe('a recording', () => {
  test('produces the same view as in Python, compressed or not, with any valid JSON formatting', async () => {
    const cases = vectors<{ name: string; run: string; views: { view: Record<string, unknown> }[] }[]>('run_views');
    const reverseFields = (line: string): string =>
      JSON.stringify(Object.fromEntries(Object.entries(JSON.parse(line)).reverse()));
    const reversed = lines.map((line, at) => (at === 0 || line === '' ? line : reverseFields(line)));
    const spaced = lines.map((line) => line.replace(/,"event":/, ', "event": '));
    const texts = [lines.join('\n'), lines.join('\r\n'), reversed.join('\n'), spaced.join('\n')];
    for (const bytes of [new Blob([file]), ...texts.map(blob)]) {
      const { playback, objects } = await readRecording(bytes);
      while (playback.work(5));
      const expected = cases.find(({ run }) => run === playback.run)!;
      expect(JSON.parse(JSON.stringify(runJson(playback.view)))).toEqual(shownOf(expected.views.at(-1)!.view));
      expect(objects.size).toBe(19);
    }
  });

  test.each([
    ['no content', '', 'not a recording'],
    ['a text', 'hello\n', 'not a recording'],
    ['a missing end', lines.slice(0, 9).join('\n'), 'cut off'],
    ['half a line', lines.join('\n').slice(0, 5_000), 'cut off'],
    ['a line that is not an event', [lines[0], '{"sequence":0}', ''].join('\n'), 'line 2'],
    ['a later format', `${JSON.stringify({ 'fedbus-recording': 99, run: 'a', events: 0 })}\n`, 'Upgrade fedbus'],
  ])('with %s is rejected with a reason', async (_, text, words) => {
    await expect(readRecording(blob(text))).rejects.toThrow(words);
  });

  test('that is a folder is rejected with a reason', async () => {
    // This is how browsers present a folder that was dropped on the page.
    const folder = { slice: () => ({ arrayBuffer: () => Promise.reject(new DOMException('', 'NotFoundError')) }) };
    await expect(readRecording(folder as unknown as Blob)).rejects.toThrow('folder');
  });

  test('with incomplete compressed data is rejected with a reason', async () => {
    const cut = gzipSync(lines.join('\n')).subarray(0, 3_000);
    await expect(readRecording(new Blob([cut]))).rejects.toThrow('cut off');
  });
});
