/**
 * The dashboard as a single file without a gateway. It shows the runs embedded in it, and recordings that are opened.
 */
import { render } from 'preact';
import { App } from './dashboard/app';
import { SiteReport } from './dashboard/fit/site_report';
import { Model, type ReportParts } from './dashboard/model';
import { hrefOf, parseRoute, runsOf } from './dashboard/route';
import { hasSweep, ServedSweep } from './dashboard/served_sweep';
import { ignoreSecondClicks } from './double_clicks';
import { readRecording } from './runs/recording_file';
import { fromBase64 } from './schemas/bytes';
import { parseJson } from './schemas/checks';
import { Photos } from './schemas/generated/photos';
import { UserSummary } from './schemas/generated/results';
import './dashboard/style.css';

const root = document.getElementById('app')!;
/** The name of the site whose own report this file is. Empty for any other file. */
const site = new TextDecoder().decode(embedded('site'));
const model: Model = new Model(null, () => {
  document.title = 'run' in model.route ? `${model.route.run} – fedbus` : 'fedbus';
  const [run] = model.opened.values();
  render(site === '' ? <App model={model} /> : run && <SiteReport run={run} site={site} />, root);
});

/** Return the bytes of a part that Python has embedded in this HTML file as base64, or undefined if there is none. */
function embedded(name: string): Uint8Array<ArrayBuffer> | undefined {
  const script = document.querySelector(`script[type="application/fedbus-${name}"]`);
  return script === null ? undefined : fromBase64(script.textContent!.trim());
}

/** Return the optional attachments of the report. They all belong to its first run. */
function reportParts(): ReportParts {
  const users = embedded('users');
  const photos = embedded('photos');
  const rounds = embedded('rounds');
  const recording = embedded('recording');
  return {
    measured: users && parseJson(users, UserSummary, 'the accuracy for each user'),
    photos: photos && parseJson(photos, Photos, 'the photos'),
    table: rounds && new Blob([rounds], { type: 'text/csv' }),
    recording: recording && new TextDecoder().decode(recording),
  };
}

/** Load the embedded runs and start the dashboard. Unless the URL names a view, show the run, or compare several. */
async function showEmbeddedRuns(): Promise<void> {
  const names: string[] = [];
  for (const script of document.querySelectorAll('script[type="application/fedbus"]')) {
    const recorded = await readRecording(new Blob([fromBase64(script.textContent!.trim())]));
    model.add(recorded, names.length === 0 ? reportParts() : {});
    names.push(recorded.playback.run);
  }
  // `fedbus sweep --dashboard` also serves this page, and the sweep's runs are then fetched from its server.
  if (hasSweep()) {
    model.sweep = new ServedSweep(() => model.changed());
    model.sweep.begin();
    if (location.hash === '') history.replaceState(null, '', hrefOf({ view: 'sweep' }));
    // After a reload, load the runs in the URL again. If a file is missing, the view reports it.
    await Promise.allSettled(runsOf(parseRoute(location.hash)).map((run) => model.openSweptRun(run)));
  } else if (location.hash === '' && names.length > 0) {
    const route =
      names.length === 1 ? ({ view: 'run', run: names[0]! } as const) : ({ view: 'compare', runs: names } as const);
    history.replaceState(null, '', hrefOf(route));
  }
  model.begin();
}

ignoreSecondClicks(document);
void showEmbeddedRuns();
