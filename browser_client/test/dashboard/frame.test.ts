// @vitest-environment happy-dom
/** The frame around every view, and the choice of the view. */
import { readFileSync } from 'node:fs';
import { h } from 'preact';
import { expect, test } from 'vitest';
import { App } from '../../src/dashboard/app';
import { readRecording } from '../../src/runs/recording_file';
import { newModel, show, texts, useDom } from '../dom';

useDom();

test('a recording opens without a gateway, and offers no training', async () => {
  const model = newModel();
  const recording = await readRecording(new Blob([readFileSync('../tests/replay/outputs/two-classes.jsonl.gz')]));
  recording.playback.work(Infinity);
  model.route = { view: 'run', run: model.add(recording) };
  show(() => h(App, { model }), model);
  expect(texts('h1')).toEqual([recording.playback.run]);
  expect(texts('header nav a')).toEqual(['Runs', 'Compare']);
});
