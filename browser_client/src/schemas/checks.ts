/**
 * Runtime checks that turn unknown JSON into typed values, or report where it is invalid. The functions that create a
 * check are marked as free of side effects, so that a bundle leaves out the checks that it does not use.
 */

/** A value from outside the page is invalid. */
export class CheckError extends Error {
  override readonly name = 'CheckError';
}

/** Return the value with its type, or throw CheckError. `where` is the path of the value for the error message. */
export type Check<T> = (value: unknown, where: string) => T;
export type Checked<C> = C extends Check<infer T> ? T : never;

function fail(where: string, expected: string): never {
  throw new CheckError(`${where}: expected ${expected}`);
}

/**
 * Return whether a text has at most `maximum` code points, which is how the Python side counts. `length` counts some
 * code points twice, so the slow exact count is needed only between the maximum and its double.
 */
const hasAtMost = (value: string, maximum: number): boolean =>
  value.length <= maximum || (value.length <= 2 * maximum && [...value].length <= maximum);

// @__NO_SIDE_EFFECTS__
export const text =
  (pattern: RegExp | null = null, maximum = 65_536): Check<string> =>
  (value, where) => {
    const isText = typeof value === 'string' && hasAtMost(value, maximum);
    if (isText && (pattern === null || pattern.test(value))) return value;
    return fail(where, pattern === null ? `text of at most ${maximum} characters` : `text like ${pattern.source}`);
  };

// @__NO_SIDE_EFFECTS__
export const integer =
  (minimum: number, maximum = Number.MAX_SAFE_INTEGER): Check<number> =>
  (value, where) => {
    const isValid = Number.isSafeInteger(value) && (value as number) >= minimum && (value as number) <= maximum;
    return isValid ? (value as number) : fail(where, `an integer from ${minimum} to ${maximum}`);
  };

export const real: Check<number> = (value, where) =>
  typeof value === 'number' && Number.isFinite(value) ? value : fail(where, 'a finite number');

export const flag: Check<boolean> = (value, where) =>
  typeof value === 'boolean' ? value : fail(where, 'true or false');

// @__NO_SIDE_EFFECTS__
export const literal =
  <const T extends string | number>(...expected: readonly T[]): Check<T> =>
  (value, where) =>
    expected.find((option) => option === value) ??
    fail(where, expected.map((option) => JSON.stringify(option)).join(' or '));

/** Accept a text, a number, or true or false. */
export const scalar: Check<string | number | boolean> = (value, where) =>
  typeof value === 'number' || typeof value === 'boolean' ? value : text()(value, where);

/** Accept any value, which the caller examines itself. */
export const anything: Check<unknown> = (value) => value;

/** Accept null and a missing value, which both become the default. */
// @__NO_SIDE_EFFECTS__
export const withDefault =
  <T>(check: Check<T>, fallback: NoInfer<T>): Check<T> =>
  (value, where) =>
    value === null || value === undefined ? fallback : check(value, where);

/** Accept null and a missing value, which both become null. */
// @__NO_SIDE_EFFECTS__
export const optional = <T>(check: Check<T>): Check<T | null> => withDefault<T | null>(check, null);

// @__NO_SIDE_EFFECTS__
export const list =
  <T>(check: Check<T>, minimum = 0, maximum = 100_000): Check<readonly T[]> =>
  (value, where) => {
    if (!Array.isArray(value) || value.length < minimum || value.length > maximum) {
      fail(where, `a list of ${minimum} to ${maximum} items`);
    }
    return (value as unknown[]).map((item, index) => check(item, `${where}[${index}]`));
  };

// @__NO_SIDE_EFFECTS__
export const pair = <T>(check: Check<T>): Check<readonly [T, T]> => list(check, 2, 2) as Check<readonly [T, T]>;

/** Check a list with the first check, and any other value with the second. */
// @__NO_SIDE_EFFECTS__
export const listOr =
  <L, T>(ofList: Check<L>, other: Check<T>): Check<L | T> =>
  (value, where) =>
    (Array.isArray(value) ? ofList : other)(value, where);

type Shape = Readonly<Record<string, Check<unknown>>>;

function objectAt(value: unknown, where: string): Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) fail(where, 'an object');
  return value as Record<string, unknown>;
}

/**
 * Check an object with at least these fields. Other fields are dropped, so that a reader names only what it needs. The
 * check keeps its `shape`, from which another one can be derived.
 */
// @__NO_SIDE_EFFECTS__
export function record<S extends Shape>(shape: S): Check<{ readonly [K in keyof S]: Checked<S[K]> }> & { shape: S } {
  const fields = Object.entries(shape);
  const check = (value: unknown, where: string): { readonly [K in keyof S]: Checked<S[K]> } => {
    const object = objectAt(value, where);
    const result: Record<string, unknown> = {};
    for (const [key, checkField] of fields) result[key] = checkField(object[key], `${where}.${key}`);
    return result as { readonly [K in keyof S]: Checked<S[K]> };
  };
  return Object.assign(check, { shape });
}

/** Check an object with any field names, whose values all pass the same check. */
// @__NO_SIDE_EFFECTS__
export const named =
  <T>(check: Check<T>, maximum = 1_000): Check<Readonly<Record<string, T>>> =>
  (value, where) => {
    const entries = Object.entries(objectAt(value, where));
    if (entries.length > maximum) fail(where, `an object of at most ${maximum} fields`);
    return Object.fromEntries(entries.map(([key, item]) => [key, check(item, `${where}.${key}`)]));
  };

/** Choose the check for an object by the value of its field `type`. */
// @__NO_SIDE_EFFECTS__
export const byType =
  <S extends Shape>(checks: S): Check<Checked<S[keyof S]>> =>
  (value, where) => {
    const type = text()(objectAt(value, where).type, `${where}.type`);
    if (!Object.hasOwn(checks, type)) throw new CheckError(`${where}.type: unknown type ${JSON.stringify(type)}`);
    return checks[type]!(value, where) as Checked<S[keyof S]>;
  };

/** Choose the check for an object by the first of these fields that it has. Without any of them, use `other`. */
// @__NO_SIDE_EFFECTS__
export const byField =
  <S extends Shape, T>(checks: S, other: Check<T>): Check<Checked<S[keyof S]> | T> =>
  (value, where) => {
    const field = Object.keys(checks).find((name) => name in objectAt(value, where));
    const check = field === undefined ? other : checks[field]!;
    return check(value, where) as Checked<S[keyof S]> | T;
  };

/** Parse JSON, as text or in UTF-8, and check the value. Throws CheckError. */
export function parseJson<T>(body: string | Uint8Array, check: Check<T>, where: string): T {
  let value: unknown;
  try {
    value = JSON.parse(typeof body === 'string' ? body : new TextDecoder().decode(body));
  } catch {
    fail(where, 'JSON');
  }
  return check(value, where);
}
