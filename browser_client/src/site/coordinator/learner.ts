/** What the protocol needs from the rest of the tab: the checks, the sums and the scores. */
import type { Scored, Study as StudyTerms } from '../../schemas/generated/tab';
import type { Core, RoundModel } from '../core';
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
  readonly sums: BigInt64Array<ArrayBuffer>;
  readonly examples: number;
  /** That of the `Photos` from which they were computed. */
  readonly stamp: string;
}

/** What an approval is given for, and how much it covers. */
export type Scope = Pick<StudyTerms, 'digest' | 'most_tasks' | 'most_models'>;

/**
 * `Core` with the stored photos, labels and groups. Its `SiteProblem` passes through. Only `open` is called before the
 * approval. An error's message is shown to the owner, and never leaves.
 */
export interface Learner {
  /** Read a study, to which all later calls refer. Rejects with `SiteProblem` if a tab cannot take part in it. */
  open(study: Study): Promise<Scope>;
  readonly admit: Core['admit'];
  /** Return the sums with the latest labels, after storing any new groups. */
  sums(): Promise<Sums>;
  scores(model: RoundModel): Promise<Pick<Scored, 'digest' | 'message'>>;
}
