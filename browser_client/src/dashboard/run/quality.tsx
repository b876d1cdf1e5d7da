/**
 * The card that says how good a run's model is, with one leading figure, a learning curve, and a row of lesser figures.
 */
import type { JSX } from 'preact';
import { agreementOf } from '../../runs/agreement';
import { resultOf } from '../../runs/best';
import { NO_CLEAR_CHANGE, shownChange, verdictOn } from '../../runs/chance';
import { type Baseline, comparisonOf, gainsInWords } from '../../runs/comparison';
import { hasEvaluations } from '../../runs/contents';
import type { ClassResults } from '../../runs/details';
import { formatSeconds } from '../../runs/durations';
import { epsilonSoFar } from '../../runs/privacy';
import { shownModel } from '../../runs/result';
import { roundsDone, type RunView } from '../../runs/run_view';
import { usualSeconds } from '../../runs/timing';
import { asSentence, capital } from '../format';
import { ACCURACY, errorText } from '../metric';
import type { OpenRun } from '../model';
import { Change } from '../parts/change';
import { ExternalText, Figure } from '../parts/elements';
import { Curves } from '../parts/learning_curves';
import { VisitorCounts, VisitorCurve } from '../parts/visitors';
import { roundName } from '../run_texts';
import { wordingOf } from '../wording';
import { AgreementFigures } from './agreement';
import { useBaseName } from './base_name';
import { LabelsByClass, useBaseline } from './labels';
import { roundsText } from './progress_text';
import { type Reading, readingsOf } from './readings';
import { SideBySideCard } from './side_by_side';

interface Props {
  readonly run: OpenRun;
  readonly details: ClassResults | null;
}

export function Quality({ run, details }: Props): JSX.Element {
  const baseline = useBaseline(run);
  if (run.playback.view.has.side_by_side) return <SideBySideCard run={run} />;
  return (
    <>
      <QualityCard {...{ run, details, baseline }} />
      {details && <LabelsByClass {...{ run, details }} />}
    </>
  );
}

function QualityCard({ run, details, baseline }: Props & { baseline: Baseline | null }): JSX.Element {
  const { view } = run.playback;
  const baseName = useBaseName(run);
  // The figures of a completed run with a labeller replace all readings.
  const agreement = agreementOf(view);
  const labeller = run.playback.latestData('fedbus.run.started')?.labeller_score ?? null;
  const [first, ...others] = agreement ? [] : readingsOf(view, details, baseName);
  const comparison = comparisonOf(run.playback, baseline);
  const gains = comparison ? gainsInWords(comparison, ACCURACY.text).join(' ') : '';
  const isScored = view.base !== null;
  // Only the last model of a fit counts, so there is no curve.
  const hasCurve = view.has.interim_models && hasTwoScores(view) && !isSingleStep(view);
  const awaitsFirstVisitor = view.visitors?.totals.size === 0;
  return (
    <section class="card quality" id="quality" aria-label="Quality of the model" data-curve={hasCurve}>
      {agreement && <AgreementFigures title={titleOf(view)} {...{ view, agreement, labeller, baseline, gains }} />}
      {first && <Verdict view={view} reading={first} />}
      {!agreement && !first && <NoScore run={run} />}
      {hasCurve && (isScored ? <Curves view={view} baseName={baseName} /> : <VisitorCurve view={view} />)}
      <dl class="figures">
        {others.map(({ metric, label, value, examples, alternatives: [strongest] }) => (
          <Change
            key={label}
            {...{ metric, label, value, examples }}
            before={strongest?.value}
            against={strongest?.name}
          />
        ))}
        {baseline && !agreement && (
          <Figure value={ACCURACY.text(baseline.accuracy)} label="baseline without training" />
        )}
        {labeller && !agreement && (
          <Figure value={ACCURACY.text(labeller.right / labeller.images)} label="accuracy of the labeller" />
        )}
        {view.has.interim_models && !awaitsFirstVisitor && <Counts view={view} />}
      </dl>
      {!agreement && gains && <p class="gains">{gains}</p>}
    </section>
  );
}

/** Return true if one round has made a new head. A curve would then have a single point. */
const isSingleStep = (view: RunView): boolean => view.has.untrained_base && roundsDone(view) === 1;

/** Return whether there is enough for a curve, from evaluations or else from what visitors report. */
function hasTwoScores(view: RunView): boolean {
  if (view.base !== null) return roundsDone(view) > 0;
  return (view.visitors?.pools.length ?? 0) > 1;
}

/** The leading figure, with a bar for the model and one for each alternative. */
function Verdict({ view, reading }: { view: RunView; reading: Reading }): JSX.Element {
  const { metric, value, label, model, alternatives } = reading;
  const rows = [{ name: model, value }, ...alternatives];
  // A full bar stands for 1, which is 100%, unless a value such as a loss is larger.
  const fullLength = Math.max(1, ...rows.map((row) => row.value));
  return (
    <div class="verdict">
      <div>
        <h2>{titleOf(view)}</h2>
        <dl class="leading">
          <Figure value={metric.text(value)} label={label} />
        </dl>
        <Margin reading={reading} />
      </div>
      {alternatives.length > 0 && (
        <ul class="plain alternatives" aria-label="The model and its alternatives">
          {rows.map((row) => (
            <li key={row.name} style={{ '--length': `${(100 * Math.max(0, row.value)) / fullLength}%` }}>
              <ExternalText>{capital(row.name.replace(/^the /, ''))}</ExternalText>
              <span>{metric.text(row.value)}</span>
            </li>
          ))}
        </ul>
      )}
    </div>
  );
}

/** Name the model that the card is about. */
function titleOf(view: RunView): string {
  const round = shownModel(view)?.round;
  // Without any evaluation, the figure comes from the visitors' reports.
  if (round === undefined) return 'The model, as visitors found it';
  if (round === view.visitors?.shared_round) return `The model on your pages: ${roundName(round)}`;
  return wordingOf(view.has).modelTitle(round);
}

/** Say how far the model is from its strongest alternative. */
function Margin({ reading: { metric, value, examples, alternatives } }: { reading: Reading }): JSX.Element | null {
  const [strongest] = alternatives;
  if (strongest === undefined) return null;
  const change = shownChange(metric, strongest.value, value);
  // A difference of percentages is given in points. This relies on the "%" in the metric's formatted text.
  const size = metric
    .text(Math.abs(change))
    .replace('%', ' points')
    .replace(/^1 points/, '1 point');
  const direction = change > 0 ? 'above' : 'below';
  const distance = change === 0 ? 'The same as' : `${size} ${direction}`;
  const tone = verdictOn(metric.spread, strongest.value, value, examples);
  return (
    <p class="margin">
      <b data-tone={tone}>{tone === 'unclear' ? `${capital(NO_CLEAR_CHANGE)} from` : distance}</b>{' '}
      <ExternalText>{strongest.name}</ExternalText>
    </p>
  );
}

/** The figures that say what the score rests on, and what it has cost. */
function Counts({ view }: { view: RunView }): JSX.Element {
  const shown = shownModel(view);
  const scoringSites = shown && view.pooled.get(shown.round);
  const rounds = [...view.rounds.values()];
  const trained = rounds.reduce((sum, round) => sum + round.trained_examples, 0);
  const usual = view.has.pace ? usualSeconds(rounds) : null;
  const spent = view.has.masks ? epsilonSoFar(view) : null;
  const countsExamples = view.has.labels && view.has.user_figures;
  return (
    <>
      {view.has.regression && shown && (
        <Figure value={errorText(resultOf(view, shown).mean_absolute_error)} label="mean absolute error" />
      )}
      {scoringSites && <Figure value={`${scoringSites.length} of ${view.users}`} label="sites in the score" />}
      <VisitorCounts view={view} />
      {spent !== null && (
        <Figure value={`ε = ${spent}`} label={`privacy spent${view.simulated ? ' (simulated)' : ''}`} />
      )}
      <Figure value={roundsText(view)} label={roundsText(view) === '1' ? 'round completed' : 'rounds completed'} />
      {countsExamples && trained > 0 && <Figure value={trained} label="training examples processed" />}
      {usual !== null && (
        <Figure value={formatSeconds(usual)} label={isSingleStep(view) ? 'for the round' : 'for a typical round'} />
      )}
    </>
  );
}

function NoScore({ run }: { run: OpenRun }): JSX.Element {
  return (
    <div id="no-scores">
      <h2>No score{run.playback.view.finished_at === null && ' yet'}</h2>
      <p class="lead">
        <ExternalText>{whyNoScore(run)}</ExternalText>
      </p>
    </div>
  );
}

function whyNoScore({ playback }: OpenRun): string {
  const { has, finished_at, base } = playback.view;
  const failure = playback.latestData('fedbus.evaluation.failed');
  if (failure) return `${asSentence(failure.reason)} Training does not need scores.`;
  // Only a run with visitors and without held-out examples is never evaluated.
  if (!hasEvaluations(has)) {
    // Visitors can report right and wrong only for a classifier, and only if no masks hide their figures.
    const reports = has.classes && has.user_figures ? 'Visitors report how often the model is right. ' : '';
    return `${reports}For a score of your own, start a run with test examples (--held-out).`;
  }
  if (has.untrained_base && base !== null) return 'The base model has a new head, which can only guess.';
  if (finished_at !== null) return 'The run ended before a model was measured.';
  if (has.held_out) return 'The base model has yet to be measured.';
  // The server has no held-out examples, so sites measure the model.
  return 'The score appears when every site has measured the model or is excused.';
}
