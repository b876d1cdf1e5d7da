/** What the page draws of the coordinator. Each `message` is a text for the owner, and says what to do next. */
import type { RunStarted } from '../../schemas/generated/events';
import type { RunDocuments } from '../core';

/** What a run asks of the site. */
export interface Study {
  readonly site: string;
  readonly run: string;
  /** The ID of the run's first event. Unlike the name, no other run has it. */
  readonly id: string;
  readonly started: RunStarted;
  readonly classes: readonly string[];
  /** For `Core.open`. `parseManifest` reads the manifest. */
  readonly documents: RunDocuments;
}

export interface SharedModel {
  readonly round: number;
  readonly sha256: string;
  /** The head's parameters as little-endian float32. */
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** The sites whose sums it has. */
  readonly sites: readonly string[];
  /** The indices of the classes that no owner has confirmed. */
  readonly unconfirmed: readonly number[];
}

/**
 * The gateway does not serve this tab, which then sends no more requests. `token` is a wrong, revoked or expired
 * link, `role` one that is not a site's, and `elsewhere` one that another device is using.
 */
export class Refusal extends Error {
  override readonly name = 'Refusal';
  constructor(
    readonly kind: 'token' | 'role' | 'version' | 'elsewhere',
    message: string,
  ) {
    super(message);
  }

  /** Whether a reload can end it. */
  get mayReload(): boolean {
    return this.kind === 'version' || this.kind === 'elsewhere';
  }
}

export interface RunEnd {
  readonly kind: 'completed' | 'cancelled' | 'failed' | 'deleted';
  readonly message: string;
}

/** How far the owner's labels are on their way into a model. */
export type Sending =
  /** The coordinator lacks the present labels, and the owner has not asked to send them. */
  | { readonly stage: 'unsent' }
  /** The owner has asked. This lasts through a reload and an outage. `message` says what it waits for. */
  | { readonly stage: 'sending'; readonly message: string }
  /** The sums were accepted, and the model is being made. */
  | { readonly stage: 'sent' }
  /** The sums were accepted, and the round is open for other sites. Masks need all of `sites`, if it names any. */
  | { readonly stage: 'waiting'; readonly sites: readonly string[]; readonly message: string }
  /** The model of this round, and each later one, has the present labels. */
  | { readonly stage: 'included'; readonly round: number };

export interface CoordinatorState {
  /** `offline` reconnects by itself. */
  readonly connection: 'connecting' | 'online' | 'offline';
  readonly refusal: Refusal | null;
  /** The newest run that a tab can do. It stays after its end, until there is another. */
  readonly study: Study | null;
  /** Why there is no study: no run yet, only runs that a tab cannot do, or an error. Null while that is unknown. */
  readonly noStudy: { readonly kind: 'none' | 'unfit' | 'failed'; readonly message: string } | null;
  readonly end: RunEnd | null;
  /** Whether the coordinator has gone back to a backup, and lacks the latest rounds. The run goes on from there. */
  readonly isRewound: boolean;
  readonly decision: 'undecided' | 'approved' | 'withdrawn';
  /** Whether the site has sent sums whose groups this browser lacks. Only `declareOtherPhotos` ends that. */
  readonly lacksGroups: boolean;
  readonly sending: Sending;
  /** The stamp of the `Photos` in the last sums that were accepted, or null. */
  readonly sentStamp: string | null;
  readonly model: SharedModel | null;
  /** Why the last attempt to send or to score has failed, or an empty text. `send` tries again. */
  readonly problem: string;
}

export const FIRST_STATE: CoordinatorState = {
  connection: 'connecting',
  refusal: null,
  study: null,
  noStudy: null,
  end: null,
  isRewound: false,
  decision: 'undecided',
  lacksGroups: false,
  sending: { stage: 'unsent' },
  sentStamp: null,
  model: null,
  problem: '',
};
