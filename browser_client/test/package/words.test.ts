import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import type { ConsentFacts, VisitorStatus } from '../../src/package/api';
import { doubtAbout } from '../../src/package/element/verdict';
import { CONSENT_WORDS, consentOf } from '../../src/package/words/consent';
import * as ENGLISH from '../../src/package/words/english';
import { statusText } from '../../src/package/words/status';
import { Wording } from '../../src/package/words/wording';

const MASKS = { helpers: ['north'], visitors: 10, rounds: 3, epsilon: null };

test.each<[string, boolean, ConsentFacts['masks'], string, string]>([
  ['a plain run', false, null, 'may be reconstructed', 'up to 3 times'],
  ['noise', false, { ...MASKS, epsilon: 4 }, 'blurred', 'ε = 4, δ = 0.00001'],
  ['weak noise', false, { ...MASKS, epsilon: 80 }, 'may still reveal', 'too weak'],
  ['noise without an outside helper', false, { ...MASKS, epsilon: 4, helpers: [] }, 'may be reconstructed', 'all keys'],
  ['class sums', true, null, 'can be reconstructed', 'counts once'],
  ['masked class sums', true, MASKS, 'can still reveal your texts', 'nobody else in a round'],
  ['masked class sums without an outside helper', true, { ...MASKS, helpers: [] }, 'can be reconstructed', 'all keys'],
])('the consent for %s has at most 50 words, and names the risk', (_, hasClassSums, masks, risk, detail) => {
  const facts = { examples: 'texts', server: 'school.example', hasClassSums, masks } as const;
  const { summary, ...rest } = consentOf(facts, 'Acme', new Wording(CONSENT_WORDS));
  const { consentTitle, policy, details, agree, decline } = ENGLISH.CORRECTING;
  const visible = [consentTitle, summary, policy, details, agree, decline].join(' ');
  const folded = Object.values(rest).join(' ');
  expect(visible.split(' ').length).toBeLessThanOrEqual(50);
  expect(summary).toContain('Acme');
  expect(summary).toContain(risk);
  expect(folded).toContain(detail);
  expect(summary + folded).not.toMatch(/[{}∞]/);
});

test.each<[boolean, ConsentFacts['masks'], string]>([
  [false, null, 'consentPlain sendsChange sendsCounts riskChange riskOthers'],
  [true, null, 'consentSums sendsSums sendsCounts riskSums riskOthers'],
  [true, MASKS, 'consentMasked sendsSums sendsEncrypted riskHelpers riskAlone riskTiming'],
  [false, MASKS, 'consentPlain sendsChange sendsEncrypted riskHelpers riskAlone riskTiming roundLimit'],
  [false, { ...MASKS, epsilon: 4 }, 'consentNoise sendsChange sendsEncrypted riskHelpers noise riskTiming roundLimit'],
  [false, { ...MASKS, helpers: [] }, 'consentPlain sendsChange sendsEncrypted riskKeys riskTiming roundLimit'],
])('the consent with class sums (%s) and the masks %j has no other sentences than %s', (hasClassSums, masks, keys) => {
  const byKey = new Wording(CONSENT_WORDS, Object.fromEntries(Object.keys(CONSENT_WORDS).map((key) => [key, key])));
  const { summary, sends, unprotected } = consentOf({ examples: 'texts', server: '', hasClassSums, masks }, '', byKey);
  expect([summary, ...sends.slice(0, 2), ...unprotected].join(' ')).toBe(keys);
  expect(sends.slice(2)).toEqual(['sendsName', 'sendsDevice']);
});

const NOON = new Date(2026, 0, 1, 12).getTime();

test.each<[Partial<VisitorStatus>, string]>([
  [{ model: 'waiting', dropped: 1, end: 'spent' }, 'arrived(2) modelWaiting(3) dropped(1) spent'],
  [{ answers: null }, ''],
  [{ model: 'waiting', dueAt: NOON + 1 }, 'arrived(2) modelDueIf(3 12:01)'],
  [{ model: 'coming', dueAt: NOON, missing: 0 }, 'arrived(2) modelDue(0 12:00)'],
])('the status with %j is "%s"', (changes, expected) => {
  const status = {
    answers: 'arrived',
    arrived: 2,
    dropped: 0,
    model: null,
    missing: 3,
    dueAt: null,
    end: null,
  } as const;
  const text = (key: string, values?: object): string => (values ? `${key}(${Object.values(values).join(' ')})` : key);
  expect(statusText({ ...status, ...changes }, { text, language: 'de' })).toBe(expected);
});

test('plurals and numbers follow the language', () => {
  const arrived = { one: '{count} głos', few: '{count} głosy', other: '{count} głosów' };
  const polish = new Wording(ENGLISH.STATUS, { arrived }, 'pl');
  const texts = [1, 22, 10_000].map((count) => polish.text('arrived', { count }));
  expect(texts).toEqual(['1 głos', '22 głosy', '10\u00a0000 głosów']);
  expect(new Wording({}, {}, 'fr').size(39.4e6)).toMatch(/^39\sMo$/);
});

test('a class without a shown name keeps its own', () => {
  const wording = new Wording({}, { names: { billing: 'Rechnung' } });
  expect(['billing', 'constructor'].map((name) => wording.name(name))).toEqual(['Rechnung', 'constructor']);
});

test.each([
  [0.79, 9, 'guessing'],
  [0.8, 9, null],
  [0.59, 10, 'unsure'],
  [0.6, 10, null],
])('a probability of %d after %d answers for two classes is %s', (score, answers, doubt) => {
  expect(doubtAbout({ label: 'a', score }, { classes: ['a', 'b'], answers })).toBe(doubt);
});

test('words.json lists all words as they are', () => {
  const groups = JSON.parse(readFileSync(new URL('../../package/words.json', import.meta.url), 'utf8'));
  expect(new Set(Object.values(groups))).toEqual(new Set(Object.values(ENGLISH)));
});
