/**
 * The page "Your own examples", on which a person uses a run's model with examples from this device. The model of any
 * run can be tried, and that of an open run can also be trained.
 */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { openRuns } from '../../gateway/api';
import { useModel } from '../context';
import { isMissing, type OpenRun } from '../model';
import { OwnImages } from '../own/images';
import { OwnRows } from '../own/rows';
import { OwnTexts } from '../own/texts';
import type { Noun } from '../own/training';
import { OwnConsent } from '../parts/consent';
import { Link } from '../parts/elements';
import { Heading } from '../parts/heading';
import { RunOffer, useOffer } from '../parts/offer';
import { useManifest, useTableOrigin } from '../run_objects';

/** Number of ended runs whose models the page offers, the latest ones. */
const MAX_ENDED = 20;

export function OwnPage(): JSX.Element {
  const dashboard = useModel();
  const open = openRuns(dashboard.runsForTabs);
  const ended = dashboard.runsForTabs.map(({ run }) => run).filter((run) => !open.includes(run));
  const inAddress = dashboard.route.view === 'own' ? dashboard.route.first : undefined;
  const [chosen, setChosen] = useState(inAddress ?? '');
  // Prefer the run that already trains on the person's examples, then the newest open run, then the newest ended one.
  const training = open.find((run) => run === dashboard.own.run);
  const byDefault = training ?? open.at(-1) ?? ended.at(-1) ?? '';
  const name = chosen || byDefault;
  // Stay with this run when it ends or another one starts. Otherwise a half-filled form would be lost.
  useEffect(() => setChosen(name), [name]);
  const offered = [...new Set([...ended.slice(-MAX_ENDED), ...open, name])].reverse();
  const newestOpen = open.at(-1);
  return (
    <>
      <Heading title="Your own examples">
        {offered.length > 1 && (
          <label class="actions">
            Run
            <select value={name} onChange={(event) => setChosen(event.currentTarget.value)}>
              {offered.map((run) => (
                <option key={run} value={run}>
                  {open.includes(run) ? run : `${run} (ended)`}
                </option>
              ))}
            </select>
          </label>
        )}
      </Heading>
      {ended.includes(name) && (
        <p class="lead" id="ended">
          Run {name} has ended. You can still try its result.{' '}
          {newestOpen === undefined ? (
            !dashboard.own.isEmpty && 'The tab keeps your examples for the next run until you close it.'
          ) : (
            <button type="button" class="quiet" onClick={() => setChosen(newestOpen)}>
              Go to run {newestOpen}
            </button>
          )}
        </p>
      )}
      {name === '' ? (
        <>
          <p class="lead">
            There is no run yet. <Link to={{ view: 'runs' }}>All runs</Link>
          </p>
          <OwnConsent runs={[]} offer={{ state: 'no run' }} ownNoun="examples" />
        </>
      ) : (
        <OwnExamples key={name} name={name} run={dashboard.run(name)} isOpen={open.includes(name)} />
      )}
    </>
  );
}

/** Choose the controls by what the run's model takes: images, texts, or the values of a table's row. */
function OwnExamples({ name, run, isOpen }: { name: string; run: OpenRun; isOpen: boolean }): JSX.Element {
  const { value: manifest, problem } = useManifest(run);
  const model = manifest?.model;
  const origin = useTableOrigin(model !== undefined && 'values' in model ? name : null);
  const offer = useOffer(name);
  const schema = origin.value?.schema ?? null;
  if (isMissing(run)) return <p class="lead">This gateway has no run {name}. It may have been deleted.</p>;
  if (manifest === null || model === undefined) {
    return <p class="lead">{problem === '' ? 'Loading the run …' : `The run failed to load: ${problem}`}</p>;
  }
  const withPrivacy = (noun: Noun | 'examples', content: JSX.Element): JSX.Element => (
    // The gateway lists no terms for an ended run, so its offer would wrongly say that it did not mask updates.
    <RunOffer.Provider value={isOpen ? offer : null}>
      {content}
      {isOpen && <OwnConsent runs={[name]} offer={offer} ownNoun={noun} />}
    </RunOffer.Provider>
  );
  if ('image_size' in model) return withPrivacy('images', <OwnImages run={run} manifest={manifest} images={model} />);
  if ('vocabulary' in model) return withPrivacy('texts', <OwnTexts run={run} manifest={manifest} texts={model} />);
  if ('values' in model && schema !== null) {
    const { scaling } = origin.value!;
    return withPrivacy('rows', <OwnRows run={run} schema={schema} scaling={scaling} classes={model.classes} />);
  }
  const isLoading = 'values' in model && origin.value === null && origin.problem === '';
  const text = isLoading
    ? 'Loading the columns of the table …'
    : `You cannot add examples to run ${name}. It trains neither on images, nor on texts to classify, nor on a table whose columns are known.`;
  return withPrivacy('examples', <p class="lead">{text}</p>);
}
