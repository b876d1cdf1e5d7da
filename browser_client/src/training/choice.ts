/**
 * Chooses the training engine: the requested one, or else the preferred one that can train the model in this browser.
 */
import { EngineError, type EngineMaker, moduleName } from './engine';

export type EngineErrorCode = 'engine_unknown' | 'engine_unavailable' | 'engine_crashed';

/** The obstacle of an engine that crashes.ts blames for a crash. */
export const CRASHED = 'the page has crashed with it in this tab';
/** Return true if a worker's reason names that obstacle. */
export const blamesCrash = (reason: string): boolean => reason.includes(CRASHED);

/**
 * No engine can be used, or the requested one cannot. docs/browsers/engines.md describes the code `engine_crashed`, and
 * docs/reference/errors.md the others.
 */
export class EngineChoiceError extends EngineError {
  constructor(
    readonly code: EngineErrorCode,
    message: string,
  ) {
    super(message);
  }
}

/** The chosen engine, and the reason for the choice. */
export interface EngineChoice {
  readonly name: string;
  readonly maker: EngineMaker;
  readonly reason: string;
}

export type Engines = ReadonlyMap<string, EngineMaker>;
/** Reasons why engines cannot be used, each with the names of these engines. */
type Obstacles = ReadonlyMap<string, readonly string[]>;

/** Return the engines of these modules by name, the preferred ones first. `ort_wasm.ts` has the engine `ort-wasm`. */
export function byPreference(modules: Readonly<Record<string, EngineMaker>>): Engines {
  const makers = Object.entries(modules).map(([path, maker]) => [moduleName(path), maker] as const);
  makers.sort(([firstName, first], [secondName, second]) => {
    if (first.preference !== second.preference) return second.preference - first.preference;
    return firstName < secondName ? -1 : 1;
  });
  return new Map(makers);
}

/**
 * Choose an engine. Throws EngineChoiceError if the requested engine cannot be used, or if none can.
 *
 * `wanted` is the name of the requested engine, or empty. `offered` names the sets of files in the artifacts, and is
 * null before those are known. An engine needs the set that `maker.opens` names. `engines` has the preferred ones
 * first.
 */
export async function choose(
  wanted: string,
  offered: readonly string[] | null,
  engines: Engines,
): Promise<EngineChoice> {
  const isRequested = wanted !== '';
  if (isRequested && !engines.has(wanted)) {
    const names = [...engines.keys()].join(', ');
    throw new EngineChoiceError('engine_unknown', `unknown engine ${JSON.stringify(wanted)}; available: ${names}`);
  }
  const skipped = new Map<string, string[]>();
  for (const [name, maker] of engines) {
    if (isRequested && name !== wanted) continue;
    // Few models have files for a specialised engine, so their absence is not worth listing as an obstacle.
    if (!isRequested && maker.isSpecialised && !offered?.includes(maker.opens)) continue;
    let obstacle = await obstacleOf(maker, offered);
    // An engine may work and still be a bad default, for example on an emulated GPU.
    if (obstacle === null && !isRequested) obstacle = (await maker.whyNotByDefault?.()) ?? null;
    if (obstacle === null) {
      return { name, maker, reason: isRequested ? 'it was requested' : reasonOf(engines, skipped) };
    }
    skipped.set(obstacle, [...(skipped.get(obstacle) ?? []), name]);
  }
  throw new EngineChoiceError(
    skipped.has(CRASHED) ? 'engine_crashed' : 'engine_unavailable',
    describeObstacles(skipped),
  );
}

/** Return all engines. Each one for which `reasonFor` gives a reason reports it as its obstacle. */
export function ruledOut(engines: Engines, reasonFor: (name: string) => string | undefined): Engines {
  const withReason = (name: string, maker: EngineMaker): EngineMaker => {
    const reason = reasonFor(name);
    return reason === undefined ? maker : { ...maker, whyNot: () => Promise.resolve(reason) };
  };
  return new Map([...engines].map(([name, maker]) => [name, withReason(name, maker)]));
}

/** Return why an engine cannot be used, for lack of its files or of support by the browser. Return null if it can. */
async function obstacleOf(maker: EngineMaker, offered: readonly string[] | null): Promise<string | null> {
  if (offered === null || offered.includes(maker.opens)) return maker.whyNot();
  return `the artifacts have files for ${offered.join(', ') || 'no engine'}, not for ${maker.opens}`;
}

function reasonOf(engines: Engines, skipped: Obstacles): string {
  if (engines.size === 1) return 'the only engine';
  return skipped.size > 0 ? describeObstacles(skipped) : 'the preferred engine';
}

function describeObstacles(skipped: Obstacles): string {
  return [...skipped].map(([obstacle, names]) => `${names.join(' and ')} cannot be used: ${obstacle}`).join('; ');
}
