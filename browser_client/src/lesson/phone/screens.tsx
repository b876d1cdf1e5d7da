/**
 * The screens of a pupil's phone, for each step of a lesson. `view` comes from the laptop, and `phone` is the local
 * state.
 */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { askFirst } from '../../ask_first';
import { byteSize, capital, quantity } from '../../dashboard/format';
import { MAX_PHOTOS, type PhoneView, STEPS, WANTED_PHOTOS } from '../../schemas/generated/lesson';
import { blamesCrash } from '../../training/choice';
import { forgetCrashes } from '../../training/crashes';
import { Bars, PhotoButton, Picture } from '../bars';
import type { Phone } from './phone';
import type { Photo } from './storage';

interface Props {
  readonly phone: Phone;
  readonly view: PhoneView;
}

/** Over plain HTTP, a page cannot keep the screen on. */
const STAY_AWAKE = 'A locked phone cannot train. In its display settings, turn up “Auto-Lock” or “Screen timeout”.';
const AFTER_CRASH = 'This page has crashed, so it has stopped training. Close other tabs and apps first.';
/** The bar of the model's download starts a little filled, and leaves a rest for starting the model. */
const BAR_AT_START = 0.1;
const BAR_OF_DOWNLOAD = 0.85;

/** Reload the page. A phone has only one engine, so the pupil's tap also lets it start again after a crash. */
function tryAgain(): void {
  forgetCrashes();
  location.reload();
}

async function leave(phone: Phone): Promise<void> {
  const details = 'You also leave the lesson. If it still goes on, you must join again and take new photos.';
  const isAgreed = await askFirst({ title: 'Delete your photos?', details, action: 'Delete them' });
  // The lesson may have ended meanwhile.
  if (isAgreed && phone.deleted === null) phone.end();
}

async function remove(phone: Phone, photo: Photo, name: string): Promise<void> {
  const details = <Picture photo={photo.jpeg} name={name} side={128} />;
  if (await askFirst({ title: 'Remove this photo?', details, action: 'Remove it' })) phone.remove(photo);
}

/** The whole page of a phone that has joined the lesson. */
export function Seated({ phone }: { phone: Phone }): JSX.Element {
  const { view, problem, deleted } = phone;
  const isOver = deleted !== null;
  const isLoading = !isOver && phone.checked === null;
  // Scroll up when the teacher moves on, because the new instructions appear at the top.
  useEffect(() => void scrollTo(0, 0), [view?.step, view?.cheating, isOver]);
  return (
    <>
      <header>
        <b>{view?.animal}</b>
        {view && !isOver && <span>{`${capital(view.step)} · ${STEPS.indexOf(view.step) + 1} of ${STEPS.length}`}</span>}
        {/* A bar without a value is animated, which costs battery. */}
        {isLoading && <progress aria-label="Loading the model" value={BAR_AT_START + BAR_OF_DOWNLOAD * phone.loaded} />}
      </header>
      <main>
        {phone.isOffline && (
          <section class="alarm" role="alert">
            <p>No connection to the laptop. Are you in the right Wi-Fi?</p>
            <details>
              <summary>Is the lesson over?</summary>
              <button onClick={() => void leave(phone)}>Delete my photos</button>
            </details>
          </section>
        )}
        {/* The page reaches the laptop, but its WebSocket does not. */}
        {phone.isBlocked && !phone.isOffline && (
          <p class="alarm" role="alert">
            This browser or the Wi-Fi blocks the connection for training. Open the address at the front in another
            browser, such as Chrome.
          </p>
        )}
        {/* The pupil has scanned the QR code again, which opened this second tab. */}
        {phone.hasOtherTab && (
          <p class="alarm" role="alert">
            Your photos are in another tab. Go back to it, or take them again here.
          </p>
        )}
        {problem !== '' && (
          <section class="alarm" role="alert">
            <p>{blamesCrash(problem) ? AFTER_CRASH : 'Something went wrong on this phone.'}</p>
            <button onClick={tryAgain}>Try again</button>
            <small>{problem}</small>
          </section>
        )}
        <Content phone={phone} />
      </main>
    </>
  );
}

function Content({ phone }: { phone: Phone }): JSX.Element {
  if (phone.deleted !== null) return <Over phone={phone} />;
  if (phone.view === null) return <Hero title="Joining …" />;
  return <Step phone={phone} view={phone.view} />;
}

/** A large message, with an emoji or a sign as its `mark`. */
export function Hero({ title, text, mark }: { title: string; text?: string; mark?: string }): JSX.Element {
  return (
    <section class="hero">
      {mark && <span aria-hidden="true">{mark}</span>}
      <h1>{title}</h1>
      {text && <p>{text}</p>}
    </section>
  );
}

function Step(props: Props): JSX.Element {
  const { phone, view } = props;
  const { step, animal } = view;
  if (step === 'join') {
    // An animal is an emoji, a space and a name.
    const [picture, name] = animal.split(' ');
    return <Hero mark={picture!} title={`You are ${name}.`} text={`Look at the front. ${STAY_AWAKE}`} />;
  }
  const fewest = Math.min(...phone.counts);
  const cards = view.things.map((thing, thingIndex) => (
    <Thing key={thing} {...props} thing={thing} thingIndex={thingIndex} />
  ));
  // The card `Try` is below the things in the step "train", and above them later. The keys keep the file inputs mounted
  // if the teacher changes the step while the camera is open. Otherwise that photo would be lost.
  return (
    <>
      {step === 'photos' && (
        <Hero
          title={`Take ${WANTED_PHOTOS} photos of each thing`}
          text="Only things, no people. Your photos stay on your phone."
        />
      )}
      {step === 'end' ? <Summary {...props} /> : view.cheating !== 'none' && <Cheat {...props} />}
      {step !== 'photos' && step !== 'end' && <Progress {...props} />}
      <div class="cards">
        {step !== 'photos' && step !== 'train' && <Try key="try" phone={phone} />}
        {step !== 'end' && (
          <div key="things" class="cards">
            {cards}
          </div>
        )}
        {step === 'train' && <Try key="try" phone={phone} />}
      </div>
      {step === 'photos' && (
        <p class="done" role="status" aria-label="Photos" data-done={fewest >= WANTED_PHOTOS}>
          {photosHint(fewest)}
        </p>
      )}
    </>
  );
}

/** Encourage the pupil. `fewest` is the smallest number of photos that any thing has. */
function photosHint(fewest: number): string {
  if (fewest >= WANTED_PHOTOS) return '✓ Done! Look at the front.';
  return fewest > 0 ? 'Good. More photos teach more.' : 'Every thing needs a photo.';
}

/** The card with the photos of one thing. Once the model is trained, it marks those that the model gets right. */
function Thing({ phone, view, thing, thingIndex }: Props & { thing: string; thingIndex: number }): JSX.Element {
  const photos = phone.photos.filter((photo) => photo.thing === thing);
  const isDone = photos.length >= WANTED_PHOTOS;
  // `checked.view.round` is the round of the model that has classified the photos. Round 0 is untrained: show no marks.
  const checked = view.step !== 'photos' && phone.checked?.view.round ? phone.checked : null;
  const add = (files: readonly File[]): void => void phone.add(thing, files);
  // The style gives each thing its own colour from the palette `--run-N`.
  return (
    <section class="card thing" aria-label={thing} style={{ '--here': `var(--run-${thingIndex})` }}>
      <h2>
        <bdi>{thing}</bdi>
        <span data-done={isDone}>{isDone ? `✓ ${photos.length}` : `${photos.length} / ${WANTED_PHOTOS}`}</span>
      </h2>
      <ul>
        {photos.map((photo, index) => {
          // Photos are matched by identity. One that was added since the check is not found, and gets no mark.
          const isRight = checked?.right[checked.photos.indexOf(photo)];
          const name = `photo ${index + 1} of ${thing}`;
          return (
            <li key={photo.jpeg}>
              <Picture photo={photo.jpeg} name={name} side={128} />
              {isRight !== undefined && (
                <span role="img" aria-label={isRight ? 'right' : 'wrong'} data-right={isRight}>
                  {isRight ? '✓' : '✗'}
                </span>
              )}
              <button aria-label={`Remove ${name}`} onClick={() => void remove(phone, photo, name)}>
                <span>×</span>
              </button>
            </li>
          );
        })}
      </ul>
      <Notice phone={phone} thing={thing} />
      {photos.length < MAX_PHOTOS && (
        <div class="pair">
          <PhotoButton
            text="Take a photo"
            name={`Take a photo of ${thing}`}
            source="camera"
            isQuiet={isDone}
            onChoose={add}
          />
          <PhotoButton text="Choose" name={`Choose photos of ${thing}`} source="several" isQuiet onChoose={add} />
        </div>
      )}
    </section>
  );
}

/** Show why a file was left out, in the card of its thing. Null stands for the card "Try the model". */
function Notice({ phone: { notice }, thing }: { phone: Phone; thing: string | null }): JSX.Element | null {
  return notice?.thing === thing ? (
    <p class="problem" role="alert">
      {notice.text}
    </p>
  ) : null;
}

/** Say what the phone is doing, after the name of its animal. */
function activityOf(phone: Phone, state: PhoneView['state']): string {
  if (state === 'learning') return `is learning from your ${quantity(phone.photos.length, 'photos')}`;
  if (state === 'sent') return 'has sent what it learned';
  if (phone.isLoaded) return 'is ready';
  return phone.isBlocked ? 'cannot connect' : 'is getting ready';
}

/** Show what the phone has learned and sent, or ask for photos while a thing has none. */
function Progress({ phone, view }: Props): JSX.Element {
  // `sent` is the number of updates that this phone has sent.
  const { animal, sent, state } = view;
  const { score } = phone;
  const missing = view.things.filter((_, index) => phone.counts[index] === 0);
  if (missing.length > 0) {
    return (
      <Hero title="Join in with your photos" text={`Take a photo of: ${missing.join(', ')}. Only things, no people.`} />
    );
  }
  return (
    <section class="card progress" aria-label="Training">
      <h1>{`${animal} ${activityOf(phone, state)}`}</h1>
      {score !== null && score.round > 0 && (
        <p>
          <b>{`${score.right} of ${score.of}`}</b> of your photos right
        </p>
      )}
      <p>{`Sent: ${sent === 0 ? '0 kB' : byteSize(sent * view.update_bytes)}. Photos sent: 0.`}</p>
      <p class="soft">Keep this page open, and the screen on.</p>
    </section>
  );
}

/** The card that classifies a new photo. `tried` is the latest such photo, with the model's guesses once it has any. */
function Try({ phone }: { phone: Phone }): JSX.Element {
  const { tried, checked } = phone;
  const choose = ([file]: readonly File[]): void => void phone.tryPhoto(file!);
  return (
    <section class="card" aria-label="Try the model">
      <h2>Try the model</h2>
      {tried && <Bars photo={tried.jpeg} things={phone.view!.things} guesses={tried.guesses ?? null} />}
      <Notice phone={phone} thing={null} />
      <PhotoButton text="Photograph something new" source="camera" onChoose={choose} />
      <PhotoButton text="Choose a photo to try" source="one" isQuiet onChoose={choose} />
      <p class="soft">
        {checked?.view.round === 0
          ? 'The model has not learned anything yet.'
          : 'The model does not learn from this photo.'}
      </p>
    </section>
  );
}

/**
 * The card that tells a pupil their secret role. Honest phones get a similar card and button, so that neither a look
 * nor a tap betrays a saboteur.
 *
 * These values decide how the phone cheats, in this order:
 * 1. `view.cheating` is what the teacher allows the saboteurs.
 * 2. `view.may_cheat` is what this phone may do, so it is `none` unless the phone is a saboteur.
 * 3. The pupil chooses within that limit with `phone.wish`, unless the teacher shouts for them (`is_forced`).
 * 4. `phone.cheats` is the result.
 */
function Cheat({ phone, view }: Props): JSX.Element {
  const { things, loudness, is_forced } = view;
  const [pretends, setPretends] = useState(false);
  const isHonest = phone.cheats === 'none';
  const isLoud = phone.cheats === 'loud';
  const shout = (): void => {
    if (isHonest) setPretends(!pretends);
    else phone.wish(isLoud ? 'quiet' : 'loud');
  };
  // `is_ignored` means that the robust aggregation has left this phone's update out of the newest model.
  const saboteurTitle = view.is_ignored ? 'The class ignored you.' : 'You cheat now. Tell nobody!';
  const shoutLabel = isHonest ? 'Pretend to shout' : `Shout ${loudness} times louder`;
  const isPressed = isHonest ? pretends : isLoud;
  return (
    <section class="card secret" aria-label="Secret">
      <h2>{isHonest ? 'You are honest. Tell nobody!' : saboteurTitle}</h2>
      <p>
        All your labels are {isHonest ? 'true' : 'swapped'}: for <bdi>{things[0]}</bdi>, your phone says{' '}
        <bdi>{things[isHonest ? 0 : 1]}</bdi>.
        {isPressed && (isHonest ? ' You only pretend to shout.' : ` You shout ${loudness} times louder.`)}
      </p>
      {view.cheating === 'loud' && !is_forced && (
        <button class={isPressed ? 'quiet' : ''} onClick={shout}>
          {isPressed ? 'Stop shouting' : shoutLabel}
        </button>
      )}
      {view.may_cheat !== 'none' && !is_forced && (
        <button class="quiet" onClick={() => phone.wish(isHonest ? 'quiet' : 'none')}>
          {isHonest ? 'Cheat again' : 'Stop cheating'}
        </button>
      )}
    </section>
  );
}

function Summary({ view }: Props): JSX.Element {
  return (
    <section class="card progress">
      <h1>What left your phone?</h1>
      <p>
        <b>0 photos</b>
      </p>
      <p>
        <b>{quantity(view.sent, 'changes')}</b> to the model
      </p>
      <p class="soft">
        Each change has {byteSize(view.update_bytes)}. Your phone also told how many photos you took, how many the model
        got right, and if you cheated.
      </p>
    </section>
  );
}

function Over({ phone }: { phone: Phone }): JSX.Element {
  const photos =
    phone.deleted === 0 ? '' : `your ${quantity(phone.deleted!, 'photos')}, the numbers made from them, and `;
  return (
    <>
      <Hero mark="✓" title="The lesson is over" text={`Deleted from this page: ${photos}your seat in the class.`} />
      {phone.checked && <Try phone={phone} />}
      {phone.checked && <p class="soft">You can try the model until you close this page.</p>}
      <button class="quiet" onClick={() => location.reload()}>
        Join another lesson
      </button>
    </>
  );
}
