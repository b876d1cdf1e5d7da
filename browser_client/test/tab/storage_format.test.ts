// @vitest-environment happy-dom
import { expect, test } from 'vitest';
import { refuseLaterStorage } from '../../src/tab/storage_format';

test('a page stops at the items of a later version, and changes none', () => {
  refuseLaterStorage();
  expect(localStorage.length).toBe(0);
  localStorage.setItem('fedbus.format', '2');
  expect(refuseLaterStorage).toThrow('A later version of fedbus');
  expect(document.body.textContent).toContain('Nothing was changed.');
  expect([localStorage.length, localStorage.getItem('fedbus.format')]).toEqual([1, '2']);
});
