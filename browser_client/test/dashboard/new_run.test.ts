import { expect, test } from 'vitest';
import { knownSettings, problemAt } from '../../src/dashboard/starting/try_it';
import { DataUpload } from '../../src/dashboard/data/upload';
import { type GatewayApi, GatewayError } from '../../src/gateway/api';

test('a draft has no effect on fields that the form no longer has', () => {
  const fields = [{ name: 'rounds' }, { name: 'users' }];
  expect(knownSettings(fields, { rounds: '3', 'training.augmentations': '6' })).toEqual({ rounds: '3' });
});

test('the problem of an upload is not shown for other data', async () => {
  const post = (path: string): Promise<unknown> =>
    path === 'data' ? Promise.resolve({ id: 'a' }) : Promise.reject(new GatewayError('full', 'The disk is full.'));
  const upload = new DataUpload({ post, upload: post } as unknown as GatewayApi, () => undefined);
  await upload.start({ name: 'a.csv', files: [{ path: 'a.csv', file: new Blob(['a']) }], hidden: 0 }, () => undefined);
  expect([upload.problemOf('a'), upload.problemOf('b'), upload.problemOf('')]).toEqual(['The disk is full.', '', '']);
});

test('a problem belongs to the field whose option and value it quotes', () => {
  const message = 'no model reaches “Stop at” 80 (write “Stop at” 0.8)';
  expect(problemAt('Stop at', '80', message)).toBe('no model reaches 80 (write 0.8)');
  expect([problemAt('Stop at', '', message), problemAt('Users', '80', message)]).toEqual(['', '']);
});
