/**
 * The card in which a person trains a run's model on examples from this device. It shows the model's prediction for
 * each example, and the person corrects it before training. images.tsx, rows.tsx and texts.tsx add the examples.
 *
 * The examples go through these steps:
 * 1. They are added to `list.chosen`. `list.shard` gets their bytes for the worker, and is null during that conversion.
 * 2. The model predicts them. `guesses` is null until then, and later has each one's probable classes, the best first.
 * 3. A click on "Train" hands them to the tab's training client, which uses them once per round.
 * 4. "Stop using them" ends that. So does any edit of the list, which sets `wasEndedByEdit`.
 */
import type { ComponentChildren, JSX } from 'preact';
import { useContext } from 'preact/hooks';
import { askFirst } from '../../ask_first';
import { ownRisk } from '../../privacy/wording';
import { displayName } from '../../runs/details';
import { trainsOnAll } from '../../runs/processed_examples';
import { newestRound, resultRound } from '../../runs/result';
import { askToKeepScreenOn } from '../../tab/screen_permission';
import { nearest } from '../../training/levels';
import { useDroppedFiles, useModel } from '../context';
import { quantity } from '../format';
import type { OpenRun } from '../model';
import { Card, ExternalText, FileButton, Problem } from '../parts/elements';
import { obstacleOf, RunOffer } from '../parts/offer';
import { runStartOf } from '../run_objects';
import { modelName } from '../run_texts';
import type { OwnList } from './examples';
import { type Guesses, guessText, useGuesses } from './guesses';

/** The most classes that a card names in its text. A model such as ViT has a thousand. */
export const MAX_LISTED_CLASSES = 40;

/** The types of examples that a person can add, in the words of the page. */
export type Noun = 'images' | 'rows' | 'texts';

interface Props<Item> {
  readonly run: OpenRun;
  readonly noun: Noun;
  /** The person's examples of this type. */
  readonly list: OwnList<Item>;
  readonly classes: readonly string[];
  /** Only for a regression model: the numeric value that each class stands for. */
  readonly levels?: readonly number[] | undefined;
  /** Add dropped files. */
  readonly onFiles: (files: readonly File[]) => void;
  /** Add files as examples of one class. If this is given, each class gets a card with its own button and gallery. */
  readonly onCardFiles?: ((files: readonly File[], label: string) => void) | undefined;
  /** Return the name of an example for screen readers. */
  readonly titleOf: (item: Item, index: number) => string;
  readonly renderItem: (item: Item, index: number) => JSX.Element;
  /** The controls with which the person adds examples. */
  readonly children: ComponentChildren;
}

export function OwnTraining<Item>(props: Props<Item>): JSX.Element {
  const { run, noun, list, classes, onFiles, onCardFiles, children } = props;
  const dashboard = useModel();
  const name = run.playback.run;
  const participation = dashboard.tab?.participation ?? null;
  const { view } = run.playback;
  const hasEnded = view.finished_at !== null;
  // The person corrects the model that the training continues from, which may not be evaluated yet.
  const round = hasEnded ? resultRound(view) : newestRound(view);
  const { guesses, status } = useGuesses(run, round, list.shard);
  const isTraining = !hasEnded && dashboard.own.isTraining(name, list);
  // The page shows the offer's terms, and a click on "Train" agrees to exactly those.
  const offer = useContext(RunOffer);
  const areOwnExamples = true;
  const isAcceptable =
    offer?.state === 'open' && !obstacleOf(offer.terms, dashboard.tab!.demands.policy, areOwnExamples);
  const acceptableOffer = isAcceptable ? offer : null;
  // The training client can still refuse the examples later, as when the run's privacy budget is spent.
  const whyUnused = isTraining ? (participation?.view.ownProblem ?? '') : '';

  useDroppedFiles(onFiles, list);

  // An example that the person has not labelled takes its predicted class as its label.
  const predictions = list.chosen.map((_, index) => guesses?.[index]?.[0]?.index ?? null);
  const labels = list.labels(classes, predictions);
  const wrong = labels.filter((label, index) => label !== null && label !== predictions[index]).length;
  const unknown = list.chosen.filter(({ label }, index) => label !== null && labels[index] === null).length;
  const hasNoLabel = unknown === list.chosen.length;
  // Some runs train only on misclassified examples.
  const hasNothingToLearn = wrong === 0 && !trainsOnAll(runStartOf(run));
  const train = async (): Promise<void> => {
    askToKeepScreenOn();
    const client = await dashboard.tab!.load();
    // Store the predicted labels as chosen ones, so that a later model cannot change them.
    list.accept(classes, predictions);
    const examples = { shard: list.shard!, labels: list.labels(classes, predictions) };
    // A token that is limited to one run (`me.run`) counts as public: strangers may have the same one.
    client.trainOn({ ...examples, run: name, terms: acceptableOffer!.terms, isPublic: Boolean(dashboard.me?.run) });
    // This only records the choice for `isTraining`.
    dashboard.own.train(name, list);
    client.start();
    dashboard.drawNow();
  };
  const stop = (): void => {
    dashboard.own.stopTraining();
    dashboard.drawNow();
  };
  // These are the names of the classes that get a small card of their own within this one.
  const cards = onCardFiles === undefined ? [] : classes;
  const gallery = (card: string | null): JSX.Element => (
    <OwnGallery {...props} {...{ card, cards, guesses, predictions, labels }} />
  );
  // `isTraining` is what the person has asked for, and `isUsed` whether the client also does it.
  const isUsed = isTraining && !whyUnused;
  const hint = (): string => {
    if (status !== '') return status;
    if (acceptableOffer === null) return `The tab cannot use your ${noun} for this run. The reason is below.`;
    if (hasNoLabel) return 'Choose a label for at least one.';
    if (hasNothingToLearn && !isUsed)
      return `This run trains only on ${noun} that the model gets wrong. Add or correct one.`;
    const risk = ownRisk(acceptableOffer.terms, noun);
    if (isUsed) return `${aboutUpdates(participation?.view.ownDone ?? 0)} ${risk}`;
    return dashboard.own.wasEndedByEdit
      ? `After your change, the tab does not use them until you press the button. ${risk}`
      : risk;
  };
  return (
    <Card
      title={hasEnded ? 'Try the model' : `Add ${noun}`}
      id="own"
      aside={wrong > 0 && guesses !== null && <span class="soft">{quantity(wrong, noun)} with another prediction</span>}
    >
      <Problem>{[list.problem, hasEnded ? '' : aboutUnknown(unknown, noun)].join(' ').trim()}</Problem>
      {cards.length > 0 && (
        <ul class="class-cards plain" aria-label="Classes">
          {cards.map((card) => (
            <li key={card}>
              <h3>
                <ExternalText>{displayName(card)}</ExternalText>
              </h3>
              <FileButton
                label={
                  <>
                    Add photos<span class="unseen"> of {card}</span>
                  </>
                }
                accept="image/*"
                onChoose={(files) => onCardFiles!(files, card)}
              />
              {gallery(card)}
            </li>
          ))}
        </ul>
      )}
      {children}
      <Problem>{guesses === null ? (participation?.view.problem ?? '') : ''}</Problem>
      <Problem>{whyUnused && `The tab does not use your ${noun} any more, because ${whyUnused}.`}</Problem>
      {gallery(null)}
      {guesses !== null && <p class="lead">The predictions come from {modelName(round)}.</p>}
      {list.shard !== null && !hasEnded && (
        <div class="tools reach">
          <p class="lead">{hint()}</p>
          {!isUsed && (
            <button
              type="button"
              id="train-own"
              disabled={acceptableOffer === null || guesses === null || hasNoLabel || hasNothingToLearn}
              onClick={() => void train()}
            >
              Train on these {noun}
            </button>
          )}
          {isTraining && (
            <button type="button" class="quiet" onClick={stop}>
              Stop using them
            </button>
          )}
        </div>
      )}
    </Card>
  );
}

/** Say what has become of the examples, which get into a round only if the tab finishes one of its tasks. */
function aboutUpdates(accepted: number): string {
  if (accepted === 0) return 'No update from them has reached the run yet. The tab trains on them in its next task.';
  return `The tab trains on them once per round, and the run has accepted ${quantity(accepted, 'updates')} from them.`;
}

function aboutUnknown(count: number, noun: Noun): string {
  if (count === 0) return '';
  return `The training leaves out ${quantity(count, noun)} whose label the model does not know, until you choose one.`;
}

interface GalleryProps<Item> extends Props<Item> {
  /** The class whose card contains this gallery, or null for the examples that are in no card. */
  readonly card: string | null;
  /** All classes that have a card. */
  readonly cards: readonly string[];
  readonly guesses: Guesses['guesses'];
  /** The predicted and the chosen class index of each example. */
  readonly predictions: readonly (number | null)[];
  readonly labels: readonly (number | null)[];
}

/** The examples in one class's card, or those outside all cards. Only the latter have a control for their label. */
function OwnGallery<Item>(props: GalleryProps<Item>): JSX.Element | null {
  const { noun, list, classes, levels, titleOf, renderItem, card, cards, guesses, predictions, labels } = props;
  // An example stays where the person has added it, so that choosing a class does not move it away.
  const cardOfExample = list.chosen.map(({ label, isInCard }) => {
    return isInCard && cards.includes(label!) ? label : null;
  });
  if (list.shard === null || !cardOfExample.includes(card)) return null;
  const remove = async (title: string, index: number): Promise<void> => {
    const details = 'This tab forgets the example and its label.';
    if (await askFirst({ title: `Remove ${title}?`, details, action: 'Remove it' })) await list.remove(index);
  };
  const mostGuesses = card === null ? Infinity : 1;
  return (
    <ol class="gallery own" data-type={noun} aria-label={card === null ? `Your ${noun}` : `Your ${noun} of ${card}`}>
      {list.chosen.map(({ item, label }, index) => {
        if (cardOfExample[index] !== card) return null;
        const title = titleOf(item, index);
        // An estimated number is neither right nor wrong.
        const isComparable = label !== null && labels[index] !== null && guesses !== null && levels === undefined;
        const shown = guesses?.[index]?.slice(0, mostGuesses) ?? null;
        return (
          <li
            key={index}
            class="example"
            data-match={isComparable && labels[index] !== predictions[index] ? 'no' : 'unknown'}
          >
            {renderItem(item, index)}
            {card === null && (
              <LabelInput
                title={title}
                classes={classes}
                levels={levels}
                chosen={labels[index]!}
                label={label}
                onChoose={(chosen) => list.label(index, chosen)}
              />
            )}
            <small>{guessText(shown, classes)}</small>
            <button type="button" class="mini" aria-label={`Remove ${title}`} onClick={() => void remove(title, index)}>
              Remove
            </button>
          </li>
        );
      })}
    </ol>
  );
}

/**
 * Let the person choose an example's class. For a regression model, they enter a number, which picks the nearest level.
 */
function LabelInput(props: {
  title: string;
  classes: readonly string[];
  levels: readonly number[] | undefined;
  /** Index of the chosen or predicted class, or null before the prediction and for an unknown label. */
  chosen: number | null;
  label: string | null;
  onChoose: (name: string) => void;
}): JSX.Element {
  const { title, classes, levels, chosen, label, onChoose } = props;
  if (levels !== undefined) {
    return (
      <input
        type="number"
        step="any"
        aria-label={`True value of ${title}`}
        value={chosen === null ? '' : levels[chosen]}
        onChange={({ currentTarget: { value } }) => value !== '' && onChoose(classes[nearest(levels, Number(value))]!)}
      />
    );
  }
  return (
    <select
      aria-label={`Class of ${title}`}
      value={chosen ?? ''}
      onChange={(event) => onChoose(classes[Number(event.currentTarget.value)]!)}
    >
      {chosen === null && (
        <option value="" disabled>
          {label ? `unknown: ${label}` : '…'}
        </option>
      )}
      {classes.map((name, index) => (
        <option key={name} value={index}>
          {name}
        </option>
      ))}
    </select>
  );
}
