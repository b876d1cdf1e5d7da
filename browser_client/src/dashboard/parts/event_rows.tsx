/** Shows each event of a run as one line, with its time, its type and a summary. */
import type { JSX } from 'preact';
import { contentsOf } from '../../runs/contents';
import { type Entry, idsOf } from '../../runs/entry';
import { lacksScores, problemOf } from '../../runs/real_users';
import { EXCUSED } from '../../schemas/generated/events';
import { useRunName } from '../context';
import { clockTime, NAMES_IN_A_LINE, quantity, shortList } from '../format';
import { scoreText } from '../metric';
import { endReason } from '../run/progress_text';
import { sideBySideText } from '../run/side_by_side';
import { wordingOf } from '../wording';
import { ExternalText, Link } from './elements';

export function EventList({ entries }: { entries: readonly Entry[] }): JSX.Element {
  return (
    <ol class="events">
      {entries.map((entry) => (
        <li key={entry.sequence}>
          <EventRow entry={entry} />
        </li>
      ))}
    </ol>
  );
}

export function EventRow(props: {
  entry: Entry;
  filter?: string;
  /** Sequence of the event whose details are open. */
  opened?: number | null;
}): JSX.Element {
  const { entry, filter = '', opened = null } = props;
  const run = useRunName();
  return (
    <Link
      to={{ view: 'events', run, filter, sequence: entry.sequence }}
      class="event"
      aria-current={opened === entry.sequence ? 'page' : undefined}
    >
      <time>{clockTime(entry.time)}</time>
      <b data-tone={eventTone(entry)}>{entry.type}</b>
      <span>
        <ExternalText>{summaryOf(entry)}</ExternalText>
      </span>
    </Link>
  );
}

/** Return the colour of an event: `gain` for good news, `loss` for bad news, or undefined for neither. */
export function eventTone({ type, event }: Entry): 'loss' | 'gain' | undefined {
  if (event?.type === 'fedbus.run.finished') return event.data.status === 'completed' ? 'gain' : 'loss';
  if (event?.type === 'fedbus.user.joined') return event.data.problem === null ? undefined : 'loss';
  // The next three are neutral in spite of their types: a single site's evaluation, an excuse, and an evaluation for
  // which the sites have sent no scores.
  if (event?.type === 'fedbus.user.evaluated') return undefined;
  if (event?.type === 'fedbus.update.rejected' && event.data.attempt === EXCUSED) return undefined;
  if (event?.type === 'fedbus.evaluation.failed' && lacksScores(event.data)) return undefined;
  if (/rejected|failed/.test(type)) return 'loss';
  return /published|evaluated/.test(type) ? 'gain' : undefined;
}

/** Summarise the event's data. Types without a summary of their own show only the round and user. */
export function summaryOf(entry: Entry): string {
  const { event } = entry;
  const { round, user } = idsOf(entry);
  const ids = [];
  if (round !== undefined) ids.push(`round ${round}`);
  if (user) ids.push(user);
  const where = ids.join(', ');
  switch (event?.type) {
    case 'fedbus.run.started':
      return wordingOf(contentsOf(event.data)).outline(event.data);
    case 'fedbus.update.submitted':
      // A site is both user and client, and is named only once.
      return event.data.client === user ? where : `${where} by ${event.data.client}`;
    case 'fedbus.user.joined':
      return `${where}: ${problemOf(event.data) || 'takes part'}`;
    case 'fedbus.user.evaluated':
      if (event.data.side_by_side) return `${where}: ${sideBySideText(event.data.side_by_side)}`;
      return `${where}: ${event.data.score ? scoreText(event.data.score) : problemOf(event.data)}`;
    case 'fedbus.update.rejected':
      // This type also records an excuse, with a special value in `attempt`.
      if (event.data.attempt === EXCUSED) return `${where} is excused: ${event.data.reason}`;
      return `${where}: ${event.data.reason} [${event.data.code}]`;
    case 'fedbus.round.planned': {
      const { users, carried, quorum } = event.data;
      // An asynchronous round can assign no new tasks, and only wait for those carried over from earlier rounds.
      const earlier = users === 0 ? `, ${carried} of earlier rounds` : '';
      return `${where}: ${quantity(users, 'tasks')}${earlier}, quorum ${quorum}`;
    }
    case 'fedbus.helper.joined':
      return event.data.helper;
    case 'fedbus.seals.checked': {
      // `bad` lists the users whose seals the helper does not accept. `refusal` is empty unless the helper refuses the
      // whole round.
      const { helper, bad, refusal } = event.data;
      const outcome = bad.length === 0 ? 'no bad seal' : `leaves out ${shortList(bad, NAMES_IN_A_LINE)}`;
      return `${where} by ${helper}: ${refusal || outcome}`;
    }
    case 'fedbus.masks.summed':
      return `${where} by ${event.data.helper}`;
    case 'fedbus.model.published':
      // Only a run with differential privacy reports the ε that it has spent.
      return event.data.privacy?.epsilon ? `${where}: ε ${event.data.privacy.epsilon} so far` : where;
    case 'fedbus.round.closed':
    case 'fedbus.round.failed':
    case 'fedbus.evaluation.failed':
      return `${where}: ${endReason(event.data.reason)}`;
    case 'fedbus.model.evaluated':
      return `${where}: ${event.data.side_by_side.map(sideBySideText).join('; ') || scoreText(event.data.updated)}`;
    case 'fedbus.run.finished':
      return event.data.reason === '' ? event.data.status : `${event.data.status}: ${event.data.reason}`;
    default:
      return where;
  }
}
