import { expect, test } from 'vitest';
import { keyOf, meaningOf } from '../../src/runs/settings_table';

test('settings of training methods are explained, also by their value', () => {
  expect(meaningOf('training.proximal', '0.1')).toMatch('FedProx');
  expect(meaningOf('strategy', 'fedavg')).not.toMatch('SCAFFOLD');
  expect(meaningOf('strategy', 'scaffold')).toMatch('SCAFFOLD');
  expect(meaningOf('training.stragglers.drop', 'true')).toMatch('slow users get no task');
});

test.each([
  ['training.augmentation.flip', 'true'],
  ['constructor', ''],
])('%s = %s has no explanation', (name, value) => {
  expect(meaningOf(name, value)).toBe('');
});

test('a setting is listed under its documented key', () => {
  expect(['images_per_user', 'rounds'].map(keyOf)).toEqual(['examples_per_user', 'rounds']);
});
