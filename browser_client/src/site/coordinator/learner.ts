/** What the protocol needs from the rest of the tab: the checks, the sums and the scores. */
import type { Study } from './state';

/** The owner's photos and labels at one moment. */
export interface Photos {
  /** Any text that is equal exactly if the photos and their labels are. It is stored, and never leaves. */
  readonly stamp: string;
  /** Whether the site has a group, or can form one. */
  readonly areEnough: boolean;
  /** Whether photos are being passed. Neither sums nor scores are computed meanwhile. */
  readonly arePassing: boolean;
}

export interface Sums {
  /** The bytes of little-endian 64-bit integers, as Python wrote them. They never pass through a `number`. */
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly examples: number;
  /** That of the `Photos` from which they were computed. */
  readonly stamp: string;
}

/** A task, and the document of its settings. Both are the gateway's JSON, with all fields. */
export interface TaskTexts {
  readonly task: string;
  readonly spec: string;
}

export interface ModelToScore {
  readonly round: number;
  readonly sha256: string;
  readonly bytes: Uint8Array<ArrayBuffer>;
}

/** Only `open` is called before the approval. An error's message is shown to the owner, and never leaves. */
export interface Learner {
  /** Read a study, to which all later calls refer. Return why a tab cannot take part in it, or null. */
  open(study: Study): Promise<string | null>;
  /** Return how a task departs from the approved start of the run, or null if it does not. */
  checkTask(task: TaskTexts): Promise<string | null>;
  /** Return the sums with the latest labels, or null if the photos fill no group. Store new groups first. */
  sums(): Promise<Sums | null>;
  /** Return the JSON of Python's `SiteEvaluation` for a model. Store new groups first. */
  scores(model: ModelToScore): Promise<string>;
}
