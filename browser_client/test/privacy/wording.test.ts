import { expect, test } from 'vitest';
import { NO_DEMANDS } from '../../src/privacy/policy';
import type { Offer } from '../../src/privacy/offer';
import { explain } from '../../src/privacy/wording';
import { termsOf } from './helpers';

const open = (...args: Parameters<typeof termsOf>): Offer => ({ state: 'open', terms: termsOf(...args) });
const PLAIN: Offer = { state: 'open', terms: null };
const SEES = 'the server sees your update, and for simple models it can rebuild examples from it';
const TRIED = 'The noise stopped the reconstructions that we tried.';
const PROMISE = 'limits what the models reveal about your updates';
const METHOD = 'This run shows the method. Its examples are on the server.';
const EIGHT = { noise: 0.601, max_participations: 1 };
const FORBIDDEN = /anonym|end-to-end|zero-knowledge|nobody can see|cannot be rebuilt|complian|secure aggregation/i;

/** A name, the offer, the noun for own examples, and what the summary must and must not contain. */
const CASES: readonly [string, Offer, string | null, string[], string[]][] = [
  ['no run', { state: 'no run' }, null, ['no active run', SEES], []],
  ['no run for own examples', { state: 'no run' }, 'images', ['only after you have seen its terms'], []],
  ['a plain run', PLAIN, null, [SEES, 'examples from the server'], ['noise', 'reads no files']],
  ['a plain run with own examples', PLAIN, 'rows', [SEES, 'Your rows and their labels stay'], ['none of your files']],
  ['missing helpers', { state: 'awaiting', helpers: ['a', 'b'] }, null, ['waits for the helpers a and b'], ['masked']],
  ['a forged statement', { state: 'invalid', reason: 'it is forged' }, null, ['because it is forged'], ['masked']],
  [
    "only the operator's helper",
    open({ epsilon: 1, noise: 12 }, ['own']),
    null,
    [METHOD, 'Updates are masked in logs and recordings. The operator can unmask them.'],
    ['ε', 'only the sum', 'work together', TRIED],
  ],
  [
    'an outside helper',
    open(),
    null,
    [
      METHOD,
      'only the sum of at least 10 updates, with noise',
      'The operator and the helper north would have to work together to see yours without noise.',
      `${TRIED} It is too weak for a formal promise (ε = 47, δ = 0.00001, compared with updates of zeros).`,
      'Whoever serves the page controls its code, and the operator controls the users.',
    ],
    [PROMISE, 'asynchronous'],
  ],
  ['two outside helpers', open({}, ['north', 'south']), null, ['The operator and the helpers north and south'], []],
  [
    'ε of 8',
    open(EIGHT),
    null,
    [`${PROMISE} (ε = 7.988 for the whole run, δ = 0.00001, compared with updates of zeros)`],
    ['too weak'],
  ],
  ['ε of 8 for own examples', open(EIGHT), 'rows', ['(ε = 20, δ = 0.00001, compared with other rows)'], [PROMISE]],
  ['twice that noise', open({ ...EIGHT, noise: 1.202 }), 'rows', [`${PROMISE} (ε = 7.988 `, 'with other rows'], []],
  ['ε of just 10', open({ ...EIGHT, noise: 0.5 }), null, [`${PROMISE} (ε = 9.998 `], ['too weak']],
  ['ε above 10', open({ ...EIGHT, noise: 0.499 }), null, ['too weak for a formal promise (ε = 11,'], [PROMISE]],
  [
    'a large δ',
    open({ noise: 0.5, max_participations: 2, epsilon: 9.858, delta: 0.01 }),
    null,
    ['too weak for a formal promise (ε = 16, δ = 0.00001,'],
    [PROMISE],
  ],
  ['little noise', open({ noise: 0.4 }), null, ['The noise is too weak for a formal promise'], [TRIED]],
  ['many rounds', open({ max_participations: 12 }), null, ['may be able to rebuild examples'], [TRIED]],
  [
    'no noise',
    open({ noise: 0, epsilon: null }),
    null,
    ['has no differential privacy', 'to see yours.'],
    ['ε', 'with noise', TRIED],
  ],
  ['an asynchronous run', open({ max_staleness: 1 }), null, ['protects less from a cheating operator'], []],
  ['own examples', open(), 'texts', ['Your texts and their labels stay', 'only the noise hides yours'], [METHOD]],
];

test.each(CASES)('the wording for %s', (_, offer, own, present, absent) => {
  const wording = explain(offer, NO_DEMANDS, own);
  const summary = wording.summary.join(' ');
  for (const sentence of present) expect(summary).toContain(sentence);
  for (const sentence of absent) expect(summary).not.toContain(sentence);
  expect(JSON.stringify(wording)).not.toMatch(FORBIDDEN);
});

test('a tab that requires protection does not warn of the next run', () => {
  const { summary } = explain({ state: 'no run' }, { ...NO_DEMANDS, requiresProtection: true }, null);
  expect(summary.at(-1)).toBe('The tab refuses runs that do not mask updates.');
});

test('each helper is listed with its key, and with who has named it', () => {
  const terms = termsOf({}, ['own', 'north', 'south']);
  const pins = new Map([['north', terms.helpers[1]!.key]]);
  const { helpers, unprotected } = explain({ state: 'open', terms }, { ...NO_DEMANDS, pins }, null);
  expect(helpers.map(({ key }) => key)).toEqual(terms.helpers.map(({ key }) => key));
  expect(helpers.map(({ note }) => note).join(' ')).toMatch(/operator's helper.*Your link.*you have not checked it/);
  expect(unprotected.join(' ')).toMatch(/page's code.*Made-up users.*address.*model learns.*Timing/);
});
