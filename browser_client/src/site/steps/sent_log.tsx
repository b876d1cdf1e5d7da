/** The log of all that this browser has sent for the run. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { byteSize, quantity } from '../../dashboard/format';
import { inWords, type SentEntry } from '../coordinator/sent_log';
import type { Site } from '../state/site';
import { useLoaded } from './loaded';

const WHEN = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'short' });

export function SentLog({ site }: { site: Site }): JSX.Element {
  const [isOpen, setIsOpen] = useState(false);
  return (
    <details class="card" id="sent-log" onToggle={({ currentTarget }) => setIsOpen(currentTarget.open)}>
      <summary>
        <h2>What this browser has sent</h2>
      </summary>
      {isOpen && <Entries site={site} />}
    </details>
  );
}

function Entries({ site }: { site: Site }): JSX.Element {
  const { value: entries, problem } = useLoaded(() => site.coordinator.sent(), [site.state]);
  if (entries === null) return <p class="problem">{problem}</p>;
  const listed = entries.filter((entry) => !inWords(entry).isRoutine);
  const routine = entries.length - listed.length;
  return (
    <ol class="sent-log">
      {listed.map((entry, index) => <Entry key={index} entry={entry} />).reverse()}
      {routine > 0 && <li>And {quantity(routine, 'messages')} that only served the connection.</li>}
      {entries.length === 0 && <li>Nothing yet.</li>}
    </ol>
  );
}

function Entry({ entry }: { entry: SentEntry }): JSX.Element {
  const { sentence, bytes } = inWords(entry);
  return (
    <li>
      <details>
        <summary>
          {sentence}{' '}
          <small>
            <time dateTime={entry.time}>{WHEN.format(new Date(entry.time))}</time>, {byteSize(bytes)}
          </small>
        </summary>
        <pre tabIndex={0}>{JSON.stringify(entry.message, null, 2)}</pre>
      </details>
    </li>
  );
}
