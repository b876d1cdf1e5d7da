/** Shows the paper of a study. It is the run's report.html, which fedbus/statistics/paper/ writes. */
import type { JSX } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { useModel } from '../context';
import { useLoaded } from '../loading';
import type { OpenRun } from '../model';
import { Banner, Card } from '../parts/elements';
import { saveFile } from '../save_file';

/** `digest` is that of the study's result. */
export function StudyPaper({ run, digest }: { run: OpenRun; digest: string }): JSX.Element {
  const dashboard = useModel();
  const name = run.playback.view.run;
  const [attempt, setAttempt] = useState(0);
  const isServed = run.feed !== null && dashboard.may('report');
  const loaded = useLoaded(isServed ? `${name} ${digest} ${attempt}` : null, async () => {
    const file = await dashboard.api!.file(`runs/${name}/report.html`);
    return { file, page: await file.text() };
  });
  const report = loaded.value;
  const buttons = report && (
    <div class="tools">
      <button type="button" class="quiet" onClick={() => print()}>
        Print
      </button>
      <button type="button" onClick={() => saveFile(report.file, `${name}-report.html`)}>
        Download report
      </button>
    </div>
  );
  return (
    <>
      <Card title="Report" id="downloads" aside={buttons}>
        <p class="lead" hidden={dashboard.isViewer}>
          <code>fedbus report {run.feed === null ? 'RECORDING' : name} -o report</code> writes the report, with its
          tables as CSV and its figures as SVG.
        </p>
        <div role="status">{loaded.isLoading && 'Preparing the report …'}</div>
      </Card>
      {loaded.problem !== '' && (
        <Banner>
          The report cannot be shown: {loaded.problem}{' '}
          <button type="button" class="mini" onClick={() => setAttempt(attempt + 1)}>
            Try again
          </button>
        </Banner>
      )}
      {report && <Embedded page={report.page} />}
    </>
  );
}

/** Show a page with its own styles. The dashboard's Content-Security-Policy forbids frames and style elements. */
function Embedded({ page }: { page: string }): JSX.Element {
  const holder = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    const root = holder.current!.shadowRoot ?? holder.current!.attachShadow({ mode: 'open' });
    const styles = new CSSStyleSheet();
    styles.replaceSync(contentOf('style', page));
    root.adoptedStyleSheets = [styles];
    // The gateway has escaped every text, and the same policy would block any script.
    root.innerHTML = contentOf('main', page);
  }, [page]);
  return <div class="paper" ref={holder} />;
}

function contentOf(tag: string, page: string): string {
  const opening = `<${tag}>`;
  return page.slice(page.indexOf(opening) + opening.length, page.indexOf(`</${tag}>`));
}
