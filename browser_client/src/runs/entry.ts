/** Parses one event of a run into an `Entry`, which holds its original JSON and the data that the dashboard needs. */
import { anything, type Check, type Checked, optional, parseJson, record, text } from '../schemas/checks';
import {
  EVENTS,
  LARGEST_LOSS,
  ModelEvaluated,
  ReportedMetrics,
  type Score,
  UpdateSubmitted,
} from '../schemas/generated/events';

const { run, round, user } = UpdateSubmitted.shape;
const { predictions, losses: _, ...otherMetrics } = ReportedMetrics.shape;
/** Check a list of predictions, and keep only its length. */
const predictionCount: Check<number> = (value, where) => predictions(value, where).length;

/**
 * Parse an evaluation. Earlier versions wrote null for a loss that is not finite, which becomes `LARGEST_LOSS` here. A
 * null stays if the scores come from sites (listed in `users`) or from custom training code (`by_code`), because those
 * need not report a loss.
 */
const evaluation: Check<ModelEvaluated> = (value, where) => {
  const data = ModelEvaluated(value, where);
  if (data.users.length > 0 || data.by_code) return data;
  const finite = (score: Score): Score => ({ ...score, loss: score.loss ?? LARGEST_LOSS });
  return { ...data, base: finite(data.base), updated: finite(data.updated) };
};

/**
 * The data that the dashboard keeps of each type of event. A tab may hold a hundred thousand events, so it does not keep
 * the long lists of tasks and updates. `fullData` parses them when they are needed.
 */
const KEPT_FIELDS = {
  ...EVENTS,
  'fedbus.model.evaluated': evaluation,
  'fedbus.task.assigned': record({ run, round, user }),
  'fedbus.update.submitted': record({
    ...UpdateSubmitted.shape,
    metrics: record({ ...otherMetrics, predictions: predictionCount }),
  }),
};

export type EventType = keyof typeof KEPT_FIELDS;
export type DataOf<T extends EventType> = Checked<(typeof KEPT_FIELDS)[T]>;
/** An event of a type that the dashboard knows. */
export type KnownEvent = { [T in EventType]: { readonly type: T; readonly data: DataOf<T> } }[EventType];
/** An event about one round. */
export type RoundEvent = Extract<KnownEvent, { data: { round: number } }>;

export interface Entry {
  readonly sequence: number;
  /** When the broker stored it, ISO 8601. Events from the live feed have the time of their creation instead. */
  readonly time: string;
  /** Event type without the prefix, such as `round.closed`. */
  readonly type: string;
  readonly id: string;
  /** Id of the event that caused it, or empty. */
  readonly cause: string;
  /** The process that published it. */
  readonly source: string;
  /** The parsed event, or null if the dashboard does not use its type. */
  readonly event: KnownEvent | null;
  /** The whole CloudEvent. */
  readonly json: string;
}

const envelope = record({
  id: text(),
  type: text(/^fedbus\./),
  source: optional(text()),
  time: optional(text()),
  causationid: optional(text()),
  data: anything,
});

/** Parse an event. Without a `time`, it gets that of its creation. Throws CheckError if it is malformed. */
export function readEntry(json: string, sequence: number, time: string | null = null): Entry {
  const { id, type, source, time: created, causationid, data } = parseJson(json, envelope, 'event');
  const check = Object.hasOwn(KEPT_FIELDS, type) ? KEPT_FIELDS[type as EventType] : null;
  return {
    sequence,
    time: time ?? created ?? '',
    type: type.slice('fedbus.'.length),
    id,
    cause: causationid ?? '',
    source: source ?? '',
    event: check && ({ type, data: check(data, `${type}.data`) } as KnownEvent),
    json,
  };
}

/** Parse all data of an event with the check of its type. Throws CheckError if they are malformed. */
export const fullData = <T>({ json, type }: Entry, check: Check<T>): T =>
  parseJson(json, record({ data: check }), type).data;

/** Return the round and user that the event names. */
export function idsOf({ event }: Entry): { readonly round?: number; readonly user?: string } {
  return event === null ? {} : (event.data as { round?: number; user?: string });
}
