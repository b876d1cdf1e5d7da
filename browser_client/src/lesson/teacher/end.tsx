/** The teacher's screens at the end of a lesson. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { askFirst } from '../../ask_first';
import { byteSize, counted, quantity } from '../../dashboard/format';
import { GatewayError, readResponse } from '../../gateway/responses';
import { anything } from '../../schemas/checks';
import type { Deleted } from '../../schemas/generated/lesson';
import { type Lesson, Screen } from './screen';
import { damageOf } from './story';

const MODEL_FILE = 'our-model.html';
const MODEL_TIMEOUT_MS = 60_000;

/** Sum up what has left the phones. */
export const End = ({ view }: Lesson): JSX.Element => (
  <>
    <div class="halves totals">
      <section class="card">
        <p class="score">
          <b>0</b> photos
        </p>
        <p>
          The laptop saw your phone in the network. It heard how many photos you took, how many the model got right, and
          whether you cheated.
        </p>
      </section>
      <section class="card">
        <p class="score">
          <b>{counted(view.updates)}</b> {view.updates === 1 ? 'change' : 'changes'}
        </p>
        <p>From all phones together. A change is only a list of numbers: {byteSize(view.update_bytes)}.</p>
      </section>
    </div>
    <p class="advice">
      <b>To be honest:</b> somebody with the laptop and much patience could guess something about your photos from these
      changes.
    </p>
    {view.revealed.length > 0 && (
      <p class="revealed">
        {view.revealed.length === 1 ? 'The saboteur was' : 'The saboteurs were'} <b>{view.revealed.join(', ')}</b>.
      </p>
    )}
  </>
);

/** Download the model as one HTML file. Throws GatewayError if that fails. */
async function saveModel(api: Lesson['api']): Promise<void> {
  const lost = (): never => {
    throw new GatewayError('unreachable', 'The lesson cannot be reached.');
  };
  const response = await api
    .fetchFrom('lesson/model.html', { signal: AbortSignal.timeout(MODEL_TIMEOUT_MS) })
    .catch(lost);
  if (!response.ok) await readResponse(async () => response, anything, MODEL_FILE);
  const href = URL.createObjectURL(await response.blob().catch(lost));
  Object.assign(document.createElement('a'), { href, download: MODEL_FILE }).click();
  // Keep the URL valid for a while, because the browser may first ask where to put the file.
  setTimeout(() => URL.revokeObjectURL(href), MODEL_TIMEOUT_MS);
}

/** The buttons that download the model, and that delete everything else. */
export function EndButtons({
  view,
  since,
  api,
  attempt,
  send,
  onEnded,
}: Lesson & { onEnded: () => void }): JSX.Element {
  const [kept, setKept] = useState<'no' | 'saving' | 'yes'>('no');
  const advice = damageOf(view.rounds, since)?.isHarmed
    ? 'The cheating has harmed this model. Repair it in step 5 before you keep it.'
    : 'The model is one file that works offline.';
  const keep = async (): Promise<void> => {
    setKept('saving');
    const isSaved = await attempt(() => saveModel(api));
    setKept(isSaved ? 'yes' : 'no');
  };
  const end = async (): Promise<void> => {
    const details = (
      <>
        <ul>
          <li>
            <b>On this laptop:</b> the model, {quantity(view.updates, 'changes')},{' '}
            {quantity(view.test_photos.length, 'test photos')} and {quantity(view.phones.length, 'animal names')}.
          </li>
          <li>
            <b>On the phones:</b> the photos in the lesson’s page, and the access to the lesson. Ask all to wake their
            phones first: a sleeping phone keeps its photos until it next reaches this laptop, or its tab is closed.
          </li>
        </ul>
        <p>
          Photos in a phone’s own gallery stay.{' '}
          {kept === 'yes' ? `So does ${MODEL_FILE}.` : 'To use the model later, keep it first.'}
        </p>
      </>
    );
    const isAgreed = await askFirst({ title: 'Delete everything?', details, action: 'Delete everything' });
    if (isAgreed && (await send({ type: 'end' }))) onEnded();
  };
  return (
    <>
      <p class="soft" role="status">
        {kept === 'yes' ? `Look for ${MODEL_FILE} in your downloads.` : advice}
      </p>
      <button type="button" class="quiet" disabled={kept === 'saving'} onClick={() => void keep()}>
        Keep the model
      </button>
      <button type="button" class="next" onClick={() => void end()}>
        End the lesson and delete everything
      </button>
    </>
  );
}

/** List what the laptop has deleted. */
export const Receipt = ({ deleted, onNew }: { deleted: Deleted; onNew: () => void }): JSX.Element => (
  <Screen step="deleted" title="The lesson is deleted">
    <p>The laptop has deleted the lesson’s folder of {byteSize(deleted.bytes)}:</p>
    <ul class="receipt" aria-label="Deleted">
      <li>{quantity(deleted.updates, 'changes')} from the phones</li>
      <li>{quantity(deleted.models, 'versions')} of the model</li>
      <li>{quantity(deleted.test_photos, 'test photos')}</li>
      <li>the animal names and access of {quantity(deleted.phones, 'phones')}</li>
    </ul>
    <p>
      Does every phone say “The lesson is over”? If not, wake it or close its tab. Then you can close this page and the
      window in which <code>fedbus lesson</code> runs.
    </p>
    <div class="buttons">
      <button type="button" class="next" onClick={onNew}>
        Start a new lesson
      </button>
    </div>
  </Screen>
);
