/** The events of a run with a filter. An opened event shows its cause, its effects, its objects and its JSON. */
import type { JSX } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { type Entry, idsOf, search } from '../../runs/entry';
import type { Playback } from '../../runs/playback';
import { problemOf } from '../../runs/real_users';
import { BLANK_METRICS, EXCUSED } from '../../schemas/generated/events';
import type { Ref } from '../../schemas/generated/protocol';
import { messageOf } from '../../training/engine';
import { useModel, useRunName, useSections } from '../context';
import { byteSize, clockTime, endReason, exactTime, quantity, shortList } from '../format';
import { scoreText } from '../metric';
import type { OpenRun } from '../model';
import { Banner, Card, ExternalText, Heading, Link } from '../parts/elements';
import { ReplayButton } from '../parts/scrubber';
import { LongList } from '../parts/tables';
import { hrefOf } from '../route';

/** Height of an event in the lists, in pixels. */
const ROW_HEIGHT = 30;

export function EventsPage(props: { run: OpenRun; filter: string; sequence: number | null }): JSX.Element {
  const { run, filter, sequence } = props;
  const { playback } = run;
  const name = useRunName();
  const [text, setText] = useState(filter);
  const sections = useSections(3);
  const matching = useFiltered(playback, text);
  const opened = sequence === null ? null : playback.withSequence(sequence);
  const previous = useRef(sequence);
  useEffect(() => {
    // After an event was closed, the keyboard goes on at its place in the list.
    const closed = hrefOf({ view: 'events', run: name, filter: text, sequence: previous.current });
    if (sequence === null) document.querySelector<HTMLElement>(`.long [href="${closed}"]`)?.focus();
    previous.current = sequence;
  }, [sequence]);
  const change = (changed: string): void => {
    setText(changed);
    // Keep the filter in the URL. Replace the history entry, so that the back button does not undo single letters.
    history.replaceState(null, '', hrefOf({ view: 'events', run: name, filter: changed, sequence }));
  };
  return (
    <>
      <Heading title="Events">
        <span class="actions run-menu">
          <ReplayButton playback={playback} />
        </span>
      </Heading>
      {sequence !== null && opened === null && (
        <Banner role="alert">
          This run has no event number {sequence}. The number may belong to another run. Choose an event from the list.
        </Banner>
      )}
      <div class="columns">
        <Card title="Newest first" aside={<span class="soft">{quantity(matching.length, 'events')}</span>}>
          <div class="tools">
            <input
              type="search"
              aria-label="Filter"
              placeholder="Filter by event type, round 3, user, client or any text"
              value={text}
              onInput={(event) => change(event.currentTarget.value)}
            />
          </div>
          {sections > 1 && <Types playback={playback} selected={text} onChoose={change} />}
          {sections < 3 ? null : matching.length === 0 ? (
            <p class="lead">{playback.entries.length === 0 ? 'Loading the run …' : 'No event matches the filter.'}</p>
          ) : (
            <LongList
              label="Events"
              count={matching.length}
              rowHeight={ROW_HEIGHT}
              visibleRows={18}
              row={(at) => <EventRow entry={matching[matching.length - 1 - at]!} filter={text} opened={sequence} />}
            />
          )}
        </Card>
        {opened !== null && <EventDetails run={run} entry={opened} filter={text} />}
      </div>
    </>
  );
}

/** Return the events that match the filter. Only new events are tested, because testing a hundred thousand is slow. */
function useFiltered(playback: Playback, text: string): readonly Entry[] {
  const matches = useMemo(() => search(text), [text]);
  const kept = useRef<{ text: string; seen: number; matching: Entry[] }>({ text: '', seen: 0, matching: [] });
  const { entries, position } = playback;
  if (kept.current.text !== text || kept.current.seen > position) kept.current = { text, seen: 0, matching: [] };
  const state = kept.current;
  for (; state.seen < position; state.seen++) {
    const entry = entries[state.seen]!;
    if (matches(entry)) state.matching.push(entry);
  }
  return state.matching;
}

function Types(props: { playback: Playback; selected: string; onChoose: (type: string) => void }): JSX.Element {
  const { playback, selected, onChoose } = props;
  const types = useMemo(() => [...new Set(playback.entries.map(({ type }) => type))].sort(), [playback.entries.length]);
  return (
    <div class="types" role="group" aria-label="Event types">
      {types.map((type) => (
        <button
          key={type}
          type="button"
          class="mini"
          aria-pressed={selected === type}
          onClick={() => onChoose(selected === type ? '' : type)}
        >
          {type}
        </button>
      ))}
    </div>
  );
}

function EventDetails({ run, entry, filter }: { run: OpenRun; entry: Entry; filter: string }): JSX.Element {
  const name = useRunName();
  const { playback } = run;
  const model = useModel();
  const cause = playback.causeOf(entry);
  const effects = playback.effectsOf(entry);
  const card = useRef<HTMLElement>(null);
  const body = JSON.parse(entry.json) as { data: unknown };
  useEffect(() => {
    card.current?.scrollIntoView({ block: 'nearest' });
    card.current?.querySelector('h2')?.focus({ preventScroll: true });
  }, [entry.sequence]);
  return (
    <section class="card" ref={card} aria-label={entry.type} id="event">
      <header>
        <h2 data-tone={toneOf(entry)} tabIndex={-1}>
          {entry.type}
        </h2>
        <span class="actions">
          <button type="button" class="mini" onClick={() => model.seek(playback, playback.entries.indexOf(entry) + 1)}>
            Show the run at this event
          </button>
          <Link to={{ view: 'events', run: name, filter, sequence: null }}>Close</Link>
        </span>
      </header>
      <p class="lead">
        Number {entry.sequence} in the event stream, {exactTime(entry.time)}, published by{' '}
        {entry.source || 'an unknown process'}.
      </p>
      {entry.type === 'update.submitted' && !playback.view.has.user_figures && (
        <p class="lead">The metrics in this event are placeholders. {BLANK_METRICS}</p>
      )}
      <h3>Caused by</h3>
      {cause === null ? (
        <p class="lead">
          {entry.cause === ''
            ? 'No other event: it came from outside, for example from an operator.'
            : 'An event that is not part of this run.'}
        </p>
      ) : (
        <EventList entries={[cause]} />
      )}
      <h3>Caused {effects.length > 0 && quantity(effects.length, 'events')}</h3>
      {effects.length === 0 ? (
        <p class="lead">No events yet.</p>
      ) : (
        <LongList
          label="Caused events"
          count={effects.length}
          rowHeight={ROW_HEIGHT}
          visibleRows={6}
          row={(at) => <EventRow entry={effects[at]!} filter={filter} />}
        />
      )}
      <Objects run={run} data={body.data} />
      <h3>JSON</h3>
      <pre tabIndex={0}>{JSON.stringify(body, null, 1)}</pre>
    </section>
  );
}

interface NamedRef extends Ref {
  readonly path: string;
}

/** Return all object references inside an event's data, with the dotted name of their field. */
function refsIn(value: unknown, path = ''): readonly NamedRef[] {
  if (typeof value !== 'object' || value === null) return [];
  const { sha256, size: bytes } = value as { sha256?: unknown; size?: unknown };
  if (typeof sha256 === 'string' && typeof bytes === 'number') return [{ path, sha256, size: bytes }];
  return Object.entries(value).flatMap(([name, inner]) => refsIn(inner, path === '' ? name : `${path}.${name}`));
}

function Objects({ run, data }: { run: OpenRun; data: unknown }): JSX.Element | null {
  const refs = refsIn(data);
  const [shown, setShown] = useState<{ readonly sha256: string; readonly text: string } | null>(null);
  if (refs.length === 0) return null;
  const open = async (ref: NamedRef): Promise<void> => {
    const bytes = await run.object(ref).catch(messageOf);
    const text =
      typeof bytes === 'string'
        ? bytes
        : bytes === null
          ? 'The recording does not contain this object.'
          : objectText(bytes);
    setShown({ sha256: ref.sha256, text });
  };
  return (
    <>
      <h3>Objects</h3>
      <ul class="objects">
        {refs.map((ref) => (
          <li key={ref.path}>
            <b>{ref.path}</b> {byteSize(ref.size)} <code title={ref.sha256}>{ref.sha256.slice(0, 12)}</code>{' '}
            <button type="button" class="mini" onClick={() => void open(ref)}>
              Show content
            </button>
            {shown?.sha256 === ref.sha256 && <pre tabIndex={0}>{shown.text}</pre>}
          </li>
        ))}
      </ul>
    </>
  );
}

/** Format an object: JSON as text, anything else as its first bytes in hexadecimal. */
function objectText(bytes: Uint8Array): string {
  try {
    return JSON.stringify(JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes)), null, 1).slice(
      0,
      100_000,
    );
  } catch {
    const hex = [...bytes.subarray(0, 256)].map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    return `${hex}${bytes.length > 256 ? ` … ${byteSize(bytes.length)} in total` : ''}`;
  }
}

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

function EventRow(props: {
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
      <b data-tone={toneOf(entry)}>{entry.type}</b>
      <span>
        <ExternalText>{summaryOf(entry)}</ExternalText>
      </span>
    </Link>
  );
}

function toneOf({ type, event }: Entry): 'loss' | 'gain' | undefined {
  if (event?.type === 'fedbus.run.finished') return event.data.status === 'completed' ? 'gain' : 'loss';
  if (event?.type === 'fedbus.user.joined') return event.data.problem === null ? undefined : 'loss';
  if (event?.type === 'fedbus.user.evaluated') return undefined;
  if (event?.type === 'fedbus.update.rejected' && event.data.attempt === EXCUSED) return undefined;
  if (event?.type === 'fedbus.evaluation.failed' && event.data.reason.startsWith('no scores')) return undefined;
  return /rejected|failed/.test(type) ? 'loss' : /published|evaluated/.test(type) ? 'gain' : undefined;
}

/** Summarise the event's data. Types without a summary of their own show only the round and user. */
export function summaryOf(entry: Entry): string {
  const { event } = entry;
  const { round, user } = idsOf(entry);
  const where = [round === undefined ? '' : `round ${round}`, user ?? ''].filter((part) => part !== '').join(', ');
  switch (event?.type) {
    case 'fedbus.run.started':
      if (event.data.config.visitors) return `rounds of ${quantity(event.data.users, 'visitors')}`;
      if (event.data.config.fit) return `${quantity(event.data.users, 'users')}, ${event.data.config.fit} model`;
      return `${quantity(event.data.users, 'users')}, ${quantity(event.data.config.rounds, 'rounds')}`;
    case 'fedbus.update.submitted':
      return event.data.client === user ? where : `${where} by ${event.data.client}`;
    case 'fedbus.user.joined':
      return `${where}: ${problemOf(event.data) || 'takes part'}`;
    case 'fedbus.user.evaluated':
      return `${where}: ${event.data.score ? scoreText(event.data.score) : problemOf(event.data)}`;
    case 'fedbus.update.rejected':
      if (event.data.attempt === EXCUSED) return `${where} is excused: ${event.data.reason}`;
      return `${where}: ${event.data.reason} [${event.data.code}]`;
    case 'fedbus.round.planned':
      return `${where}: ${quantity(event.data.users, 'tasks')}${event.data.users === 0 ? `, ${event.data.carried} of earlier rounds` : ''}, quorum ${event.data.quorum}`;
    case 'fedbus.helper.joined':
      return event.data.helper;
    case 'fedbus.seals.checked': {
      const { helper, bad, refusal } = event.data;
      return `${where} by ${helper}: ${refusal || (bad.length === 0 ? 'no bad seal' : `leaves out ${shortList(bad, 3)}`)}`;
    }
    case 'fedbus.masks.summed':
      return `${where} by ${event.data.helper}`;
    case 'fedbus.model.published':
      return event.data.privacy?.epsilon ? `${where}: ε ${event.data.privacy.epsilon} so far` : where;
    case 'fedbus.round.closed':
    case 'fedbus.round.failed':
    case 'fedbus.evaluation.failed':
      return `${where}: ${endReason(event.data.reason)}`;
    case 'fedbus.model.evaluated':
      return `${where}: ${scoreText(event.data.updated)}`;
    case 'fedbus.run.finished':
      return event.data.reason === '' ? event.data.status : `${event.data.status}: ${event.data.reason}`;
    default:
      return where;
  }
}
