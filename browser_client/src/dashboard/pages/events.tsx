/** The page for browsing the events of a run. */
import type { JSX } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { Entry } from '../../runs/entry';
import { search } from '../../runs/event_filter';
import type { Playback } from '../../runs/playback';
import { BLANK_METRICS } from '../../schemas/generated/events';
import { useModel, useRunName } from '../context';
import { exactTime, quantity } from '../format';
import type { OpenRun } from '../model';
import { Banner, Card, Link } from '../parts/elements';
import { Objects } from '../parts/event_objects';
import { EventList, EventRow, eventTone } from '../parts/event_rows';
import { Heading } from '../parts/heading';
import { LongList } from '../parts/long_list';
import { ReplayButton } from '../parts/scrubber';
import { hrefOf } from '../route';
import { useSections } from '../sections';

/** Height of an event in the lists, in pixels. */
const ROW_HEIGHT = 30;

/** `filter` and `sequence` come from the URL. `sequence` is that of the opened event, or null. */
export function EventsPage(props: { run: OpenRun; filter: string; sequence: number | null }): JSX.Element {
  const { run, filter, sequence } = props;
  const { playback } = run;
  const name = useRunName();
  const [text, setText] = useState(filter);
  const drawnSections = useSections(3);
  const matching = useFiltered(playback, text);
  const opened = sequence === null ? null : playback.withSequence(sequence);
  const previous = useRef(sequence);
  useEffect(() => {
    // After an event was closed, move the keyboard focus back to its link in the list.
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
          {drawnSections > 1 && <Types playback={playback} selected={text} onChoose={change} />}
          {drawnSections > 2 && matching.length === 0 && (
            <p class="lead">{playback.entries.length === 0 ? 'Loading the run …' : 'No event matches the filter.'}</p>
          )}
          {drawnSections > 2 && matching.length > 0 && (
            <LongList
              label="Events"
              count={matching.length}
              rowHeight={ROW_HEIGHT}
              visibleRows={18}
              row={(index) => (
                <EventRow entry={matching[matching.length - 1 - index]!} filter={text} opened={sequence} />
              )}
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

/** A button for each type of event in the run, which sets the filter to that type or clears it. */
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
  const dashboard = useModel();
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
        <h2 data-tone={eventTone(entry)} tabIndex={-1}>
          {entry.type}
        </h2>
        <span class="actions">
          <button
            type="button"
            class="mini"
            onClick={() => dashboard.seek(playback, playback.entries.indexOf(entry) + 1)}
          >
            Show the run at this event
          </button>
          <Link to={{ view: 'events', run: name, filter, sequence: null }}>Close</Link>
        </span>
      </header>
      <p class="lead">
        Number {entry.sequence} in the event stream, {exactTime(entry.time)}, published by{' '}
        {entry.source || 'an unknown process'}.
      </p>
      {/* Without `user_figures`, updates are masked and report no real metrics. */}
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
          row={(index) => <EventRow entry={effects[index]!} filter={filter} />}
        />
      )}
      <Objects run={run} data={body.data} />
      <h3>JSON</h3>
      <pre tabIndex={0}>{JSON.stringify(body, null, 1)}</pre>
    </section>
  );
}
