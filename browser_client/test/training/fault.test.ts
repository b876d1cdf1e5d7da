import { expect, test } from 'vitest';
import { blamesCrash, choose, CRASHED, type EngineChoiceError, ruledOut } from '../../src/training/choice';
import type { EngineMaker } from '../../src/training/engine';
import { asReason, faultOf } from '../../src/training/fault';
import { EngineFileError } from '../../src/training/ort_binary';
import { STALLED } from '../../src/training/start_worker';

test('a fault comes back from its reason', () => {
  const fault = { code: 'engine_unknown', message: 'unknown engine; available: a' };
  expect(faultOf(asReason(fault))).toEqual(fault);
});

test('a missing file is recognised, even inside another reason', () => {
  const { message } = new EngineFileError('a.wasm', new Error('status 404'));
  const reasons = [asReason({ code: 'engine_unavailable', message }), `the training worker stopped: ${STALLED}`];
  expect(reasons.map((reason) => faultOf(reason).code)).toEqual(['files', 'files']);
});

test.each([
  [CRASHED, true],
  ['the browser has no WebGPU', false],
])('the obstacle "%s" blames a crash: %s', async (obstacle, isBlamed) => {
  const engines = ruledOut(new Map([['a', {} as EngineMaker]]), () => obstacle);
  const reason = await choose('', null, engines).then(String, (error: EngineChoiceError) => asReason(error));
  expect(blamesCrash(`3 tasks failed: ${reason}`)).toBe(isBlamed);
});
