/** The log of all that a site has sent. Each entry is on the disk before its message leaves. */

export interface SentEntry {
  /** ISO 8601. */
  readonly time: string;
  /** The gateway's path. */
  readonly to: string;
  /** The whole message, without the token. Of sums, it has only the size and the digest. */
  readonly message: object;
}

export type Log = (to: string, message: object) => Promise<void>;

/** The fields that tell the messages apart. */
interface Fields {
  readonly type?: string;
  readonly size?: number;
  readonly seals?: readonly string[];
  readonly problem?: string | null;
  readonly event?: { readonly round: number; readonly side_by_side?: object | null };
}

export interface SentInWords {
  readonly sentence: string;
  /** The size of the message, with any sums. */
  readonly bytes: number;
  /** Whether it only serves the connection, and so need not be listed. */
  readonly isRoutine: boolean;
}

const ANSWERS: Readonly<Record<string, string>> = {
  undecided: 'That you have not decided yet',
  declined: 'That you have withdrawn your approval',
  few_photos: 'That you have too few photos for a group',
  held_back: 'That this browser holds back its summary',
};

export function inWords({ to, message }: SentEntry): SentInWords {
  const fields: Fields = message;
  const sentence = sentenceOf(to, fields);
  const bytes = new TextEncoder().encode(JSON.stringify(message)).length + (fields.size ?? 0);
  return { sentence: sentence ?? 'A message that serves the connection', bytes, isRoutine: sentence === null };
}

function sentenceOf(to: string, { type, seals, problem, event }: Fields): string | null {
  if (to === '/site/rounds') return 'A request for the next model';
  if (to === '/site/joined') {
    if (!problem) return 'That you take part';
    return ANSWERS[problem] ?? 'That this tab cannot do its task';
  }
  if (event?.side_by_side) {
    return `Four counts that compare model ${event.round} with the first guesses and a model of your photos alone`;
  }
  if (event) return `That there are no scores for model ${event.round}`;
  if (type === 'update' || type === 'upload.begin') return `Your ${seals?.length ? 'masked ' : ''}summary`;
  return null;
}
