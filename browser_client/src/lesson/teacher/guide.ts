/**
 * The script of a lesson: the heading, the teacher's line and the buttons for each of its states.
 *
 * The step "cheat" has four stages:
 * 1. Nobody cheats yet (`none`), and the teacher lets the server choose saboteurs.
 * 2. They cheat quietly.
 * 3. They shout.
 * 4. The teacher switches on the defence.
 */
import { percent, quantity } from '../../dashboard/format';
import { type GoToStep, type Order, type TeacherView, WANTED_PHOTOS } from '../../schemas/generated/lesson';
import { type Damage, damageOf, firstCheatingRound } from './story';
import { strangerTo } from './things';

/** A button, which sends its orders to the lesson's server one after the other. Without orders, it is disabled. */
export interface Action {
  readonly label: string;
  readonly orders: readonly Order[];
}

export interface Guide {
  readonly title: string;
  /** What the teacher says or asks. The class reads it too. */
  readonly say: string;
  /** The main button, which continues the lesson. It is null in the last step, whose screen has its own buttons. */
  readonly next: Action | null;
  readonly others: readonly Action[];
}

const action = (label: string, ...orders: Order[]): Action => ({ label, orders });
const goTo = (label: string, step: GoToStep['step']): Action => action(label, { type: 'step', step });
const STOP_ORDER: Order = { type: 'train', training: 'stopped' };
const TRAIN_ORDER: Order = { type: 'train', training: 'on' };
const TRAIN_ONCE = action('Train one round', { type: 'train', training: 'once' });
const KEEP_TRAINING = action('Keep training', TRAIN_ORDER);
const STOP = action('Stop training', STOP_ORDER);
const SHOUT = action('Let them shout', { type: 'cheat', cheating: 'loud' });
/** Saboteurs normally start shouting with a button on their phones. This makes them shout without it. */
const FORCE_SHOUTING = action('Shout for them', { type: 'cheat', cheating: 'loud', is_forced: true });
const MAKE_HONEST = action('Make all honest', { type: 'cheat', cheating: 'none' });
const DEFEND = action('Defend the model', { type: 'defend', is_defended: true }, TRAIN_ORDER);
const FINISH = goTo('Next: the end', 'end');
/** Rounds after which the guide leads on, whatever the numbers show. */
const ENOUGH_ROUNDS = 3;
/** Rounds that the guide waits for the model to recover. */
const PATIENT_ROUNDS = 15;

/**
 * Return the script for the present state, with the buttons that start or stop the training. The teacher can choose new
 * saboteurs, so `saboteursFrom` is the first round of the present ones. Earlier cheating is ignored.
 */
export function guideOf(view: TeacherView, saboteursFrom: number): Guide {
  const guide = linesOf(view, saboteursFrom);
  const { step, training } = view;
  const trains = step === 'train' || step === 'cheat';
  // `training` is `on` for round after round, `once` for a single one, or `stopped`, which lets a running round finish.
  const isFinishingRound = training === 'once' || (training === 'stopped' && view.is_in_round);
  let { next } = guide;
  // While a last round finishes, disable the main button. During continuous training, a main button that would train
  // offers to stop instead. It is recognised by identity, so the scripts below must use these two constants.
  if (trains && isFinishingRound) next = action('Training…');
  else if (training === 'on' && (next === TRAIN_ONCE || next === KEEP_TRAINING)) next = STOP;
  const buttons = [...guide.others];
  if (training !== 'stopped') buttons.push(STOP);
  else if (trains) buttons.push(TRAIN_ONCE, KEEP_TRAINING);
  // Do not repeat the main button among the others. Here, buttons are compared by their labels.
  return { ...guide, next, others: buttons.filter(({ label }) => label !== next?.label) };
}

const lines = (title: string, say: string, next: Action | null, ...others: Action[]): Guide => ({
  title,
  say,
  next,
  others,
});

/** Return the script of the current step, regardless of whether a round is running. */
function linesOf(view: TeacherView, saboteursFrom: number): Guide {
  const trained = view.rounds.length - 1;
  switch (view.step) {
    case 'join':
      return lines(
        'Join with your phone',
        'Use the same Wi-Fi as this laptop. Point your camera at the code and open the link. You get an animal’s name. Keep the page open and the screen on.',
        goTo('Start with photos', 'photos'),
      );
    case 'photos':
      return lines(
        `Take ${WANTED_PHOTOS} photos of each thing`,
        'Only things, no people! Photograph every thing, from several sides. We go on when most phones are ready.',
        goTo('Next: train', 'train'),
      );
    case 'train':
      if (trained < 1) {
        const say = 'The model is a program that learns from examples. So far it can only guess. Let us teach it.';
        return lines('The model knows nothing yet', say, TRAIN_ONCE);
      }
      return trained < ENOUGH_ROUNDS
        ? lines(
            'Our class trains one model',
            'In a round, each phone improves the model with its photos and sends only the change. The laptop takes the average.',
            KEEP_TRAINING,
          )
        : lines(
            'Our class trains one model',
            'The laptop has seen none of your photos. How could the model learn from them?',
            goTo('Next: try it', 'try'),
          );
    case 'try':
      return lines(
        'Try the model',
        `Photograph one of our things in a new place. Is the model right? Then guess what it says to ${strangerTo(view.things)}, and try it.`,
        goTo('Next: cheat', 'cheat'),
      );
    case 'cheat':
      return cheatingLines(view, saboteursFrom);
    case 'end':
      return lines(
        'What left your phone?',
        'Where would you want a model to learn like this, without collecting the data?',
        null,
      );
  }
}

function cheatingLines(view: TeacherView, saboteursFrom: number): Guide {
  if (view.cheating === 'none') return linesBeforeCheating(view);
  return view.cheating === 'quiet' ? quietLines(view, saboteursFrom) : loudLines(view, saboteursFrom);
}

function linesBeforeCheating({ saboteurs }: TeacherView): Guide {
  // Before the cheating, `saboteurs` is the number that the server would choose.
  if (saboteurs === 0) {
    const say =
      'Saboteurs need an honest majority around them. Let more phones join and take photos, or skip this step.';
    return lines('Too few phones for cheating', say, FINISH);
  }
  const orders: Order[] = [STOP_ORDER, { type: 'defend', is_defended: false }, { type: 'cheat', cheating: 'quiet' }];
  return lines(
    'What if somebody cheats?',
    'Nobody can check your photos. The laptop will now pick saboteurs in secret. Hide your screen, and keep a straight face!',
    action(`Choose ${quantity(saboteurs, 'saboteurs')}`, ...orders),
    FINISH,
  );
}

/** Compare the accuracy before the cheating with the present one. `damage` is null until both are measured. */
function damageText(damage: Damage | null): string {
  return damage ? `Before the cheating ${percent(damage.before)} were right, now ${percent(damage.now)}.` : '';
}

/** Return the script while the saboteurs only swap labels. */
function quietLines({ rounds, saboteurs }: TeacherView, saboteursFrom: number): Guide {
  // No result shows cheating yet. If a round has nevertheless ended since the saboteurs were chosen, they all missed
  // it.
  if (firstCheatingRound(rounds, 'quiet', saboteursFrom) < 0) {
    const say =
      saboteursFrom > 0 && rounds.length > saboteursFrom
        ? 'No saboteur took part in that round. Everybody, wake your phone and keep the page open.'
        : 'The saboteurs’ phones now teach the model wrong names. What will happen to the right answers?';
    return lines(`${quantity(saboteurs, 'saboteurs')} among us`, say, TRAIN_ONCE, SHOUT, MAKE_HONEST);
  }
  const damage = damageOf(rounds, saboteursFrom);
  const question = damage?.isHarmed
    ? 'Could they do even more harm?'
    : 'They are too few. What could they do to be heard?';
  const title = damage && !damage.isHarmed ? 'Wrong names do little harm' : 'The saboteurs teach wrong names';
  return lines(title, `${damageText(damage)} ${question}`, SHOUT, MAKE_HONEST);
}

/**
 * Return the script while the saboteurs may shout. It leads to the defence once the harm shows, or after a few rounds.
 */
function loudLines(view: TeacherView, saboteursFrom: number): Guide {
  const { rounds, saboteurs, shouting } = view;
  const loudRounds = rounds.slice(saboteursFrom).filter((round) => round.cheating === 'loud').length;
  if (loudRounds === 0) {
    // No round has had a scaled update yet. `shouting` counts the saboteurs who have begun to shout.
    return lines(
      `Saboteurs who shout: ${shouting} of ${saboteurs}`,
      `Everybody, wake your phone and press its button. Honest phones only pretend. A saboteur’s change becomes ${view.loudness} times as big.`,
      shouting > 0 ? TRAIN_ONCE : FORCE_SHOUTING,
      FORCE_SHOUTING,
      MAKE_HONEST,
    );
  }
  if (view.is_defended) return defendedLines(view, saboteursFrom);
  const damage = damageOf(rounds, saboteursFrom);
  const numbers = damageText(damage);
  if (damage?.isHarmed) {
    const say = `${numbers} Who was it? The bars have no names. What could the laptop take instead of the average?`;
    return lines('Shouting harms the model', say, DEFEND, MAKE_HONEST);
  }
  const next = loudRounds < ENOUGH_ROUNDS ? TRAIN_ONCE : DEFEND;
  return lines('The saboteurs shout', `${numbers} Look at the bars: can you spot the shouting?`, next, MAKE_HONEST);
}

/** Explain the defence until a defended round has given an unharmed model, and then announce the success. */
function defendedLines({ rounds }: TeacherView, saboteursFrom: number): Guide {
  const damage = damageOf(rounds, saboteursFrom);
  const numbers = damageText(damage);
  const defendedRounds = rounds.slice(saboteursFrom).filter((round) => round.is_defended).length;
  if (damage === null || damage.isHarmed || !rounds.at(-1)!.is_defended) {
    const say =
      defendedRounds < PATIENT_ROUNDS
        ? 'Of 2, 3 and 100, the average is 35, but the middle value is 3. In that spirit, the laptop now averages only the half of the changes that are most alike.'
        : `${numbers} Even this defence has limits: it works best if the honest phones have similar photos.`;
    return lines(
      'The laptop ignores unusual changes',
      say,
      defendedRounds < PATIENT_ROUNDS ? KEEP_TRAINING : FINISH,
      MAKE_HONEST,
    );
  }
  const course = damage.wasHarmed
    ? `Right answers fell to ${percent(damage.lowest)} and are back at ${percent(damage.now)}.`
    : numbers;
  return lines(
    damage.wasHarmed ? 'The model has recovered' : 'The model holds',
    `${course} What if most of us cheated?`,
    FINISH,
    MAKE_HONEST,
  );
}
