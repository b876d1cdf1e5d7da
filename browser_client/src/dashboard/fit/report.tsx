/** Shows the result of a fit as the tables and figures of a paper. */
import type { ComponentChildren, JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import type { RunView } from '../../runs/run_view';
import { parseJson } from '../../schemas/checks';
import { FitResult } from '../../schemas/generated/results';
import { quantity } from '../format';
import { useLoaded } from '../loading';
import type { OpenRun } from '../model';
import { Banner, Card, ExternalText, Warning } from '../parts/elements';
import { Calibration } from './calibration';
import { Coefficients } from './coefficients';
import { EffectCurves } from './curves';
import { Description } from './description';
import { Forest } from './forest';
import { otherNotesOf, warningsOf } from './notes';
import { type Paper, paperOf, resultRef } from './paper';
import { Scores } from './scores';

interface ReportProps {
  readonly run: OpenRun;
  /** Tables with figures for each site show only this one. By default, all. */
  readonly site?: string;
  /** The page's own parts on the scores, such as doubts about them. */
  readonly onScores?: ComponentChildren;
}

/** Show the report once the fit has converged, and until then only `onScores`. */
export function FitReport({ run, site, onScores }: ReportProps): JSX.Element {
  const { playback } = run;
  const ref = resultRef(playback);
  const loaded = useLoaded(ref?.sha256 ?? null, async () => {
    const bytes = await run.object(ref!);
    return bytes && parseJson(bytes, FitResult, 'the result of the fit');
  });
  const result = loaded.value;
  // The dashboard renders several times a second, and the sections have thousands of cells. So they are rendered again
  // only after a new event, which changes `sequence`.
  const sections = useMemo(
    () => result && <Sections paper={paperOf(playback, result, site)} view={playback.view} />,
    [result, playback, playback.view.sequence],
  );
  if (ref === null) return <>{onScores}</>;
  if (result !== null) {
    // A linear model is about its estimates, and an additive one about its predictions.
    const leadsWithEstimates = result.effects.some(({ p_value }) => p_value !== null);
    return (
      <article class="paper">
        {warningsOf(result).map((text) => (
          <Warning key={text} text={text} />
        ))}
        {!leadsWithEstimates && onScores}
        <Summary result={result} view={playback.view} />
        {sections}
        {leadsWithEstimates && onScores}
      </article>
    );
  }
  if (loaded.isLoading) return <p class="lead">Loading the result …</p>;
  return <Banner>The result of the fit cannot be shown: {loaded.problem || 'the recording does not have it'}.</Banner>;
}

/** The tables and figures. With more than two classes, the calibration has several panels and takes the whole width. */
function Sections({ paper, view }: { paper: Paper; view: RunView }): JSX.Element {
  const { result } = paper;
  return (
    <>
      <Coefficients result={result} />
      <Forest result={result} />
      <EffectCurves result={result} />
      <Description paper={paper} />
      <div class={result.classes.length > 2 ? undefined : 'columns'}>
        <Calibration result={result} groups={paper.evaluation?.calibration ?? []} />
        <Scores paper={paper} view={view} />
      </div>
    </>
  );
}

/** The title and the method. */
function Summary({ result, view }: { result: FitResult; view: RunView }): JSX.Element {
  const nouns = view.real_users.size > 0 ? 'sites' : 'users';
  const participants = view.simulated === null ? nouns : `simulated ${nouns}`;
  const button = (
    <button type="button" class="mini" onClick={() => print()}>
      Print
    </button>
  );
  return (
    <Card title={result.title} id="fit" aside={button}>
      <p class="lead">
        From the {view.has.masks && 'masked '}sums of {quantity(result.description.rows, 'rows')}, in the run “
        {view.run}” with {quantity(view.users, participants)}.
      </p>
      <p>
        <ExternalText>{result.method}</ExternalText>
      </p>
      {otherNotesOf(result).map((note) => (
        <p key={note} class="banner" data-kind="note">
          <b>Note:</b> <ExternalText>{note}</ExternalText>
        </p>
      ))}
    </Card>
  );
}
