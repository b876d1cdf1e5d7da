/** Lets a person check the model's predictions for own images, rows or texts, correct them, and train on the result. */
import type { ComponentChildren, JSX } from 'preact';
import { useContext, useEffect } from 'preact/hooks';
import { trainsOnAll } from '../../runs/settings_table';
import type { Guess } from '../../training/own_examples';
import { nearest } from '../../training/selection';
import { runStartOf, useDroppedFiles, useModel } from '../context';
import { percent, quantity } from '../format';
import type { OpenRun } from '../model';
import { obstacleOf, RunOffer } from '../parts/consent';
import { Card, Problem } from '../parts/elements';
import type { OwnList } from './examples';

/** The types of examples that a person can add, in the words of the page. */
export type Noun = 'images' | 'rows' | 'texts';

interface Props<Item> {
  readonly run: OpenRun;
  readonly noun: Noun;
  readonly own: OwnList<Item>;
  readonly classes: readonly string[];
  /** The quantities that the classes stand for, if the model estimates a quantity. */
  readonly levels?: readonly number[] | undefined;
  /** Add dropped files. */
  readonly onFiles: (files: readonly File[]) => void;
  /** Return the name of an example for screen readers. */
  readonly titleOf: (item: Item, index: number) => string;
  readonly renderItem: (item: Item, index: number) => JSX.Element;
  /** The controls with which the person adds examples. */
  readonly children: ComponentChildren;
}

export function OwnTraining<Item>(props: Props<Item>): JSX.Element {
  const { run, noun, own, classes, levels, onFiles, titleOf, renderItem, children } = props;
  const model = useModel();
  const name = run.playback.run;
  const participation = model.tab?.participation ?? null;
  const guesses = participation?.guessesFor(name, own.shard) ?? null;
  const isTraining = model.own.isTraining(name, own);
  // The person agrees to the terms that the page shows at the moment of the click.
  const offer = useContext(RunOffer);
  const agreed = offer?.state === 'open' && !obstacleOf(offer.terms, model.tab!.demands.policy, true) ? offer : null;
  const unused = isTraining ? (participation?.view.ownProblem ?? '') : '';
  const planned = run.playback.latestData('fedbus.round.planned') ?? null;

  useDroppedFiles(onFiles, own);
  useEffect(() => {
    const { shard } = own;
    if (shard === null || planned === null) return;
    void model.tab!.load().then((loaded) => loaded.guess(name, planned.spec, shard));
  }, [own.shard, planned]);

  const predictions = own.chosen.map((_, at) => guesses?.[at]?.[0]?.index ?? null);
  const labels = own.labels(classes, predictions);
  const corrected = labels.filter((label, at) => label !== predictions[at]).length;
  const all = trainsOnAll(runStartOf(run));
  const train = async (): Promise<void> => {
    const loaded = await model.tab!.load();
    own.accept(classes, predictions);
    const examples = { shard: own.shard!, labels: own.labels(classes, predictions) };
    loaded.trainOn({ ...examples, run: name, terms: agreed!.terms, isPublic: Boolean(model.me?.run) });
    model.own.train(name, own);
    loaded.start();
    model.drawNow();
  };
  const stop = (): void => {
    model.own.stopTraining();
    model.drawNow();
  };
  return (
    <Card title={own.chosen.length === 0 ? `Add ${noun}` : 'Check the labels'} id="own">
      {children}
      <Problem>{own.problem}</Problem>
      <Problem>{guesses === null ? (participation?.view.problem ?? '') : ''}</Problem>
      <Problem>{unused && `The tab does not use your ${noun} any more, because ${unused}.`}</Problem>
      {own.shard !== null && (
        <>
          <ol class="gallery own" data-type={noun} aria-label={`Your ${noun}`}>
            {own.chosen.map(({ item, label }, index) => {
              const title = titleOf(item, index);
              // An estimated quantity is neither right nor wrong.
              const isComparable = label !== null && guesses !== null && levels === undefined;
              return (
                <li
                  key={index}
                  class="example"
                  data-match={isComparable && labels[index] !== predictions[index] ? 'no' : 'unknown'}
                >
                  {renderItem(item, index)}
                  <LabelInput
                    title={title}
                    classes={classes}
                    levels={levels}
                    chosen={labels[index]!}
                    onChoose={(chosen) => own.label(index, chosen)}
                  />
                  <small>{guessText(guesses?.[index] ?? null, classes, levels !== undefined)}</small>
                  <button
                    type="button"
                    class="mini"
                    aria-label={`Remove ${title}`}
                    onClick={() => void own.remove(index)}
                  >
                    Remove
                  </button>
                </li>
              );
            })}
          </ol>
          <div class="tools reach">
            <p class="lead">
              {planned === null
                ? 'The model makes its predictions as soon as the first round starts.'
                : guesses === null
                  ? 'The model is making its predictions.'
                  : agreed === null
                    ? `The tab cannot use your ${noun} for this run. The reason is at the top of the page.`
                    : trainingHint(noun, corrected, all)}
            </p>
            <button
              type="button"
              id="train-own"
              disabled={agreed === null || guesses === null || (corrected === 0 && !all) || (isTraining && !unused)}
              onClick={() => void train()}
            >
              {isTraining && !unused ? 'Training on them once per round' : `Train on these ${noun}`}
            </button>
            {isTraining && (
              <button type="button" class="quiet" onClick={stop}>
                Stop using them
              </button>
            )}
          </div>
        </>
      )}
    </Card>
  );
}

function trainingHint(noun: Noun, corrected: number, trainsOnAll: boolean): string {
  if (corrected > 0) return `You have corrected the label of ${quantity(corrected, noun)}.`;
  if (trainsOnAll)
    return `Correct the labels that are wrong. The tab trains on all ${noun} with the labels shown here.`;
  return `If a prediction is wrong, choose the correct class. Then the tab can train on the ${noun.replace(/s$/, '')}.`;
}

function guessText(guesses: readonly Guess[] | null, classes: readonly string[], isQuantity: boolean): string {
  if (guesses === null) return 'predicting …';
  // The levels of a quantity have no probabilities.
  if (isQuantity) return `estimate: ${classes[guesses[0]!.index]}`;
  return guesses.map(({ index, share }) => `${classes[index]} ${percent(share)}`).join(', ');
}

/** Choose the true class of an example, or enter its true quantity. */
function LabelInput(props: {
  title: string;
  classes: readonly string[];
  levels: readonly number[] | undefined;
  /** Index of the chosen or predicted class, or null before the prediction. */
  chosen: number | null;
  onChoose: (name: string) => void;
}): JSX.Element {
  const { title, classes, levels, chosen, onChoose } = props;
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
      {chosen === null && <option value="">…</option>}
      {classes.map((name, index) => (
        <option key={name} value={index}>
          {name}
        </option>
      ))}
    </select>
  );
}
