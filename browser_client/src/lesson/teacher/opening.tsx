/** The teacher's screens that open a lesson, from naming the things until the phones have joined. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { askFirst } from '../../ask_first';
import { quantity } from '../../dashboard/format';
import { QrCode } from '../../dashboard/parts/qr_code';
import { FEWEST_THINGS, MAX_THING_NAME, MOST_THINGS } from '../../schemas/generated/lesson';
import { DialogButton } from './dialog_button';
import { type Lesson, Screen } from './screen';
import { isRenaming, problemWith } from './things';

const ADDRESS_KEY = 'fedbus.lesson.address';
/** More phones than this get smaller names, so that a whole class fits on the projector. */
const MANY_PHONES = 12;

const STARTING_AGAIN = {
  title: 'Start again with other things?',
  details: 'This deletes your test photos and what the model has learned.',
  action: 'Start again',
};

const Unreachable = (): JSX.Element => (
  <p class="advice">
    <b>Phones cannot reach this laptop.</b> Connect it to the pupils’ Wi-Fi. Then start <code>fedbus lesson</code>{' '}
    again, without <code>--host</code>.
  </p>
);

/** The form in which the teacher names the things, at the start or to correct them later. */
export function Setup({ view, send, problem, onDone }: Lesson & { onDone: () => void }): JSX.Element {
  const isCorrecting = view.things.length > 0;
  const [things, setThings] = useState(isCorrecting ? view.things : ['cup', 'pen']);
  // `mistake` is what this form finds wrong with the names, while `problem` comes from the server.
  const [mistake, setMistake] = useState('');
  const open = async (event: Event): Promise<void> => {
    event.preventDefault();
    const found = problemWith(things);
    setMistake(found);
    if (found !== '') return;
    if (isCorrecting && !isRenaming(view.things, things) && !(await askFirst(STARTING_AGAIN))) return;
    if (await send({ type: 'open', things })) onDone();
  };
  const rename = (renamed: number, name: string): void => {
    setThings(things.map((old, index) => (index === renamed ? name : old)));
  };
  return (
    <Screen step="setup" title="What shall the class teach the model?" problem={mistake || problem}>
      <p>
        Your class teaches a program, the <b>model</b>, to tell things apart, while all photos stay on the phones.
        Choose things that every pupil has at hand. The lesson takes about 45 minutes, and each screen tells you what to
        say.
      </p>
      <form onSubmit={(event) => void open(event)}>
        <div class="things">
          {things.map((name, index) => (
            <div key={index}>
              <input
                aria-label={`Thing ${index + 1}`}
                value={name}
                maxLength={MAX_THING_NAME}
                onInput={(event) => rename(index, event.currentTarget.value)}
              />
              {things.length > FEWEST_THINGS && (
                <button
                  type="button"
                  class="quiet"
                  aria-label={`Remove thing ${index + 1}`}
                  onClick={() => setThings(things.filter((_, other) => other !== index))}
                >
                  ×
                </button>
              )}
            </div>
          ))}
          {things.length < MOST_THINGS && (
            <button type="button" class="quiet" onClick={() => setThings([...things, ''])}>
              + another thing
            </button>
          )}
        </div>
        {isCorrecting && <p>A corrected name keeps its photos. Adding or removing a thing removes your test photos.</p>}
        {view.addresses.length === 0 && <Unreachable />}
        <div class="buttons">
          {isCorrecting && (
            <button type="button" class="quiet" onClick={onDone}>
              Cancel
            </button>
          )}
          <button class="next">{isCorrecting ? 'Save the things' : 'Open the lesson'}</button>
        </div>
      </form>
    </Screen>
  );
}

const short = (url: string): string => url.replace(/^http:\/\/|\/$/g, '');

/** Return the link with which phones join, and a menu of the laptop's addresses if it has several. */
function useLink({ addresses, code }: Lesson['view']): { link: string; menu: JSX.Element | false } {
  // The choice is in the session storage, so that later screens show the same link. This state only forces a render.
  const [, redraw] = useState('');
  const address = addresses.find((candidate) => candidate === sessionStorage.getItem(ADDRESS_KEY)) ?? addresses[0];
  const choose = (chosen: string): void => {
    sessionStorage.setItem(ADDRESS_KEY, chosen);
    redraw(chosen);
  };
  const menu = addresses.length > 1 && (
    <label class="soft">
      If the link does not open, try another address:{' '}
      <select value={address} onChange={(event) => choose(event.currentTarget.value)}>
        {addresses.map((candidate) => (
          <option key={candidate} value={candidate}>
            {short(candidate)}
          </option>
        ))}
      </select>
    </label>
  );
  // Without an address, other windows of this laptop can still join.
  return { link: new URL(code, address ?? location.href).href, menu };
}

const Invitation = ({ link }: { link: string }): JSX.Element => (
  <div class="invitation">
    <QrCode text={link} />
    <p>{short(link)}</p>
  </div>
);

/** The QR code, beside the phones that have joined. */
export function Join({ view }: Lesson): JSX.Element {
  const { link, menu } = useLink(view);
  const { phones } = view;
  const verb = phones.length === 1 ? 'is' : 'are';
  return (
    <>
      <Invitation link={link} />
      <section class="join">
        <h2>
          {phones.length === 0 ? 'Test with one phone first' : `${quantity(phones.length, 'phones')} ${verb} here`}
        </h2>
        {phones.length === 0 ? (
          <FirstPhoneHelp view={view} />
        ) : (
          <ul class="animals" aria-label="Phones" data-many={phones.length > MANY_PHONES}>
            {phones.map(({ animal, state }) => (
              <li key={animal} data-away={state === 'away'}>
                {animal}
              </li>
            ))}
          </ul>
        )}
        {menu}
      </section>
    </>
  );
}

function FirstPhoneHelp({ view }: Pick<Lesson, 'view'>): JSX.Element {
  if (view.addresses.length === 0) return <Unreachable />;
  return (
    <>
      {' '}
      <p>Connect it to the same Wi-Fi as this laptop, and scan the code. Its animal appears here.</p>
      <p class="advice">
        <b>No animal?</b> Turn off the phone’s mobile data, and allow its browser “Nearby devices”. If the laptop’s
        firewall asks, allow the connection. Many school networks keep devices apart: then use a Wi-Fi router of your
        own. A hotspot admits only about 8 phones.
      </p>
    </>
  );
}

/** A button that shows the QR code again in later steps. */
export function Latecomers({ view }: Lesson): JSX.Element {
  const { link } = useLink(view);
  return (
    <DialogButton label={`Late? ${short(link)}`} title="Join with your phone">
      <Invitation link={link} />
    </DialogButton>
  );
}
