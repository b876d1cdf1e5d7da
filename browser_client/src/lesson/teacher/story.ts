/**
 * Reads from the rounds of a lesson how good the model is, and what cheating and the defence did to it.
 *
 * The teacher can choose new saboteurs. `saboteursFrom` is the first round of the present ones, so earlier cheating is
 * ignored.
 */
import type { RoundResult } from '../../schemas/generated/lesson';

/** A round whose right predictions are counted. `share` is their part of all predictions, from 0 to 1. */
export type CountedRound = RoundResult & { readonly round: number; readonly share: number };

/** The newest round is expected to reach the largest number of photos among this many latest rounds. */
const RECENT_ROUNDS = 4;

/**
 * Return the rounds that have a score. Phones report one by one, so the newest round is left out until it has half of
 * the expected photos.
 */
export function countedRounds(rounds: readonly RoundResult[]): readonly CountedRound[] {
  const expectedPhotos = Math.max(...rounds.slice(-RECENT_ROUNDS).map((result) => result.of));
  return rounds.flatMap((result, round) => {
    const awaitsPhones = round === rounds.length - 1 && result.of < expectedPhotos / 2;
    if (result.of === 0 || awaitsPhones) return [];
    return [{ ...result, round, share: result.right / result.of }];
  });
}

/** Return the first round from `saboteursFrom` on with this kind of cheating, or -1. */
export function firstCheatingRound(
  rounds: readonly RoundResult[],
  cheating: 'quiet' | 'loud',
  saboteursFrom: number,
): number {
  return rounds.findIndex((result, round) => round >= saboteursFrom && result.cheating === cheating);
}

/** The first round of something that the curve marks. */
export interface Mark {
  readonly round: number;
  readonly kind: 'quiet' | 'loud' | 'defended' | 'undefended';
}

/**
 * Return where the cheating from round `saboteursFrom` on began, and where the defence was last switched on and off.
 */
export function marksOf(rounds: readonly RoundResult[], saboteursFrom: number): readonly Mark[] {
  const switched = (to: boolean): number =>
    rounds
      .map((result, round) => result.is_defended === to && rounds[round - 1]?.is_defended === !to)
      .lastIndexOf(true);
  const marks: Mark[] = [
    { kind: 'quiet', round: firstCheatingRound(rounds, 'quiet', saboteursFrom) },
    { kind: 'loud', round: firstCheatingRound(rounds, 'loud', saboteursFrom) },
    { kind: 'defended', round: switched(true) },
    { kind: 'undefended', round: switched(false) },
  ];
  // This also drops the -1 of anything that never happened.
  return marks.filter(({ round }) => round >= Math.max(1, saboteursFrom)).sort((a, b) => a.round - b.round);
}

/** The share of right predictions that a model must lose before the page calls it harmed. One photo is never enough. */
const HARMFUL_DROP = 0.1;
/** Keeps a drop of exactly the limit from counting because of a rounding error. */
const TOLERANCE = 1e-9;

/** The shares of right predictions before the cheating, at their lowest since then, and now. */
export interface Damage {
  readonly before: number;
  readonly lowest: number;
  readonly now: number;
  readonly wasHarmed: boolean;
  readonly isHarmed: boolean;
}

/** Compare the models since the cheating began with the one before. Return null without cheating or without scores. */
export function damageOf(rounds: readonly RoundResult[], saboteursFrom: number): Damage | null {
  const start = rounds.findIndex(({ cheating }, round) => round >= saboteursFrom && cheating !== 'none');
  const scores = countedRounds(rounds);
  const before = scores.filter(({ round }) => round < start).at(-1)?.share;
  const after = scores.filter(({ round }) => round >= start).map(({ share }) => share);
  const now = after.at(-1);
  if (before === undefined || now === undefined) return null;
  const lowest = Math.min(...after);
  const onePhoto = 1 / scores.at(-1)!.of;
  const harms = (share: number): boolean => before - share > Math.max(HARMFUL_DROP, onePhoto) + TOLERANCE;
  return { before, lowest, now, wasHarmed: harms(lowest), isHarmed: harms(now) };
}
