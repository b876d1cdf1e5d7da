import { expect, test } from 'vitest';
import type { Agreement } from '../../src/package/offer';
import { consentState } from '../../src/package/visitor/consent_state';
import type { Kept } from '../../src/package/visitor/kept';
import type { Ledger } from '../../src/package/visitor/ledger';

const agreementTo = (text: string): Agreement => ({ offer: { text } }) as Agreement;
const ledger = { agreement: agreementTo('masked sums') } as Ledger;
const contents: Kept['contents'] = new Map([['id', { shard: new Uint8Array(), example: 'a text' }]]);

test('a browser without a ledger has not agreed', () => {
  expect(consentState({ ledger: null, contents: new Map() }, agreementTo('masked sums'))).toBe('missing');
});

test('a consent lasts until the last example is deleted', () => {
  expect(consentState({ ledger, contents }, agreementTo('masked sums'))).toBe('given');
  expect(consentState({ ledger, contents: new Map() }, agreementTo('masked sums'))).toBe('withdrawn');
});

test('a consent does not cover another offer', () => {
  expect(consentState({ ledger, contents }, agreementTo('plain sums'))).toBe('outdated');
});
