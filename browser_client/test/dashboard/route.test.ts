import { expect, test } from 'vitest';
import { hrefOf, parseRoute, type Route, runOf } from '../../src/dashboard/route';

const routes: readonly (readonly [string, Route])[] = [
  ['#/', { view: 'runs' }],
  ['#/runs/shop', { view: 'run', run: 'shop' }],
  ['#/runs/shop/rounds/3', { view: 'round', run: 'shop', round: 3 }],
  ['#/runs/shop/rounds/3/users/user-014', { view: 'user', run: 'shop', round: 3, user: 'user-014' }],
  ['#/runs/shop/events', { view: 'events', run: 'shop', filter: '', sequence: null }],
  [
    '#/runs/shop/events/12?filter=update%20tab-1',
    { view: 'events', run: 'shop', filter: 'update tab-1', sequence: 12 },
  ],
  ['#/runs/shop/settings', { view: 'settings', run: 'shop' }],
  ['#/compare/a/b', { view: 'compare', runs: ['a', 'b'] }],
  ['#/sweep', { view: 'sweep' }],
  ['#/new', { view: 'new', like: '', data: '' }],
  ['#/new/sites', { view: 'new', like: '', data: '', way: 'sites' }],
  ['#/new/visitors/shop', { view: 'new', like: '', data: '', way: 'visitors', requested: 'shop' }],
  ['#/new?like=shop', { view: 'new', like: 'shop', data: '' }],
  ['#/new?data=0a1b', { view: 'new', like: '', data: '0a1b' }],
  ['#/train', { view: 'train' }],
  ['#/train/own', { view: 'own' }],
  ['#/train/own/shop', { view: 'own', first: 'shop' }],
];

test.each(routes)('%s is parsed to a view and back', (address, route) => {
  expect(parseRoute(address)).toEqual(route);
  expect(hrefOf(route)).toBe(address);
});

test.each(['#/runs/shop/rounds/0', '#/runs/shop/rounds/x', '#/nowhere', '#/runs/shop/none'])(
  '%s leads to no view',
  (address) => {
    expect(parseRoute(address)).toEqual({ view: 'unknown', address });
  },
);

test('shortened addresses still lead to a view', () => {
  expect(['', '#', '#/runs', '#/runs/'].map((address) => parseRoute(address).view)).toEqual([
    'runs',
    'runs',
    'runs',
    'runs',
  ]);
  expect(parseRoute('#/runs/shop/rounds/3/users')).toEqual({ view: 'round', run: 'shop', round: 3 });
  expect(parseRoute('#/runs/%')).toEqual({ view: 'run', run: '%' });
  expect([runOf({ view: 'runs' }), runOf({ view: 'settings', run: 'a' })]).toEqual([null, 'a']);
});
