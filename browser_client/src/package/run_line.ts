/** Checks what a gateway says about a run before the page trains for it. */
import { type Checked, flag, list, named, optional, record, text, withDefault } from '../schemas/checks';
import { Ref, SignedStatement } from '../schemas/generated/protocol';

/** The fields of a run in the gateway's list that a client needs. */
export const RunLine = record({
  run: text(),
  status: text(),
  // This maps each helper's name to its signed statement, or to null until it has signed.
  helpers: optional(named(optional(SignedStatement))),
  artifacts: optional(Ref),
  is_at_sites: optional(flag),
  has_visitors: optional(flag),
  has_class_sums: optional(flag),
  started_at: withDefault(text(), ''),
});
export type RunLine = Checked<typeof RunLine>;

/** The part of a model's manifest that gives the size of the download, and the classes. */
export const ManifestFiles = record({
  files: named(optional(Ref)),
  engines: withDefault(named(list(text())), {}),
  model: optional(record({ classes: list(text()) })),
});
export type ManifestFiles = Checked<typeof ManifestFiles>;
