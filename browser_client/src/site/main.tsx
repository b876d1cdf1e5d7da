/** Entry point of a site in a browser. */
import { render } from 'preact';
import { ignoreSecondClicks } from '../double_clicks';
import { refuseLaterStorage } from '../tab/storage_format';
import { Visit } from './state/visit';
import { App } from './steps/app';
import { followPastedLinks } from './storage/login';

refuseLaterStorage();
ignoreSecondClicks(document);
followPastedLinks();

const root = document.getElementById('app')!;
let isDrawingDue = false;

/** Changes that follow each other at once are drawn together. */
function draw(): void {
  if (isDrawingDue) return;
  isDrawingDue = true;
  queueMicrotask(() => {
    isDrawingDue = false;
    render(<App visit={visit} />, root);
  });
}

const visit: Visit = new Visit(draw);
void visit.open();
