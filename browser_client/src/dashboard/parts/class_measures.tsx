/** A table of precision, recall, F1 and AUC of one model, for each class and as means. */
import type { ComponentChildren, JSX } from 'preact';
import { leadingClasses, meansOf, measuredClasses, type Measures, rareClasses } from '../../runs/class_measures';
import { CLASS_MEASURE_KEYS } from '../../runs/criterion';
import { displayName } from '../../runs/details';
import type { RunView } from '../../runs/run_view';
import { NO_LAST_ROUND } from '../../schemas/generated/events';
import { CLASS_MEASURES, FEW_CLASS_EXAMPLES } from '../../schemas/generated/results';
import { capital, counted, quantity, toDecimals } from '../format';
import { metricBy } from '../metric';
import type { OpenRun } from '../model';
import { useDetails } from '../run_objects';
import { thingsOf } from '../run_texts';
import { Chip, ExternalText } from './elements';
import { Table, useFirstRows } from './tables';

/** Maximum number of classes in a table or confusion matrix. More would make it too long. */
export const MAX_CLASSES = 24;

/** The table for the model of an evaluated round. */
export function ClassMeasures({ run, round }: { run: OpenRun; round: number }): JSX.Element {
  const { view } = run.playback;
  // Every evaluation also has the results of the base model, so round 0 loads the default one (null).
  const { value: details, isLoading, problem } = useDetails(run, round || null);
  const classes = details === null ? [] : measuredClasses(details, round === 0 ? 'base' : 'updated');
  const leading = leadingClasses(classes, view);
  // The classes of a language model are tokens. Most are rare, so none is marked.
  const rare = new Set(view.has.named_classes ? rareClasses(classes) : []);
  // If the table is cut short, the largest classes come next. The set below drops those that also lead.
  const ordered = classes.length > MAX_CLASSES ? [...classes].sort((a, b) => b.examples - a.examples) : classes;
  const [shown, showAllButton] = useFirstRows([...new Set([...leading, ...ordered])], MAX_CLASSES, 'classes');
  if (details === null) {
    return <p class="lead">{isLoading ? 'Loading …' : whyMissing(view, problem)}</p>;
  }
  const examplesNoun = thingsOf(view.kind);
  const means = meansOf(classes);
  const measures = CLASS_MEASURE_KEYS.filter((measure) => means[measure] !== null);
  const total = classes.reduce((sum, { examples }) => sum + examples, 0);
  const rarestLeading = [...leading].sort((a, b) => a.examples - b.examples)[0];
  const row = (key: number, name: ComponentChildren, examples: number, values: Measures): JSX.Element => (
    <tr key={key}>
      <th scope="row">{name}</th>
      {measures.map((measure) => (
        <td key={measure}>{metricBy(measure, view.kind).text(values[measure])}</td>
      ))}
      <td>{counted(examples)}</td>
    </tr>
  );
  return (
    <div aria-busy={isLoading}>
      <Table
        label="Measures by class"
        class="measures"
        head={['Class', ...measures.map((measure) => capital(CLASS_MEASURES[measure])), capital(examplesNoun)]}
      >
        {row(-1, 'Mean', total, means)}
        {shown.map((measured) =>
          row(
            measured.index,
            <>
              <ExternalText>{displayName(measured.name)}</ExternalText>{' '}
              {rare.has(measured) && <Chip kind="rare">rare</Chip>}
            </>,
            measured.examples,
            measured,
          ),
        )}
      </Table>
      {showAllButton}
      <p class="lead">
        Measured on all test {examplesNoun}. Each class counts the same in the mean.
        {rarestLeading !== undefined && rarestLeading.examples < FEW_CLASS_EXAMPLES && (
          <>
            {' '}
            The figures of <ExternalText>{displayName(rarestLeading.name)}</ExternalText> rest on only{' '}
            {quantity(rarestLeading.examples, examplesNoun)}: each is {toDecimals(100 / rarestLeading.examples, 1)}{' '}
            points of recall.
          </>
        )}
      </p>
    </div>
  );
}

/** Explain why there are no results by class. `problem` is the error of loading them, or empty. */
function whyMissing(view: RunView, problem: string): string {
  if (view.rounds_planned === NO_LAST_ROUND) {
    return 'A run without a last round keeps these only for its latest rounds.';
  }
  return problem || 'The recording has no results by class.';
}
