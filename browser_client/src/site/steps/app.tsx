/** The frame of the page: the steps at the top, what holds in all of them, and the present one. */
import type { JSX } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { Labelling } from '../labelling/labelling';
import { type Site, type Step, STEPS } from '../state/site';
import type { Visit } from '../state/visit';
import { Banners } from './banners';
import { useDrops } from './choosing';
import { Footer, Header } from './frame';
import { ModelStep } from './model';
import { NoStudy, Outside } from './notices';
import { PhotosStep } from './photos';
import { SendStep } from './send';
import { WayOn } from './way_on';

const NAMES: Readonly<Record<Step, string>> = { photos: 'Photos', label: 'Label', send: 'Send', model: 'Model' };

export function App({ visit }: { visit: Visit }): JSX.Element {
  const { stage } = visit;
  const site = stage.kind === 'open' ? stage.site : null;
  const isDropping = useDrops(site);
  return (
    <>
      {site === null ? <Outside visit={visit} /> : <Steps site={site} visit={visit} />}
      {isDropping && <div class="dropping">Drop your photos here</div>}
    </>
  );
}

function Steps({ site, visit }: { site: Site; visit: Visit }): JSX.Element {
  const { step, album } = site;
  const { study } = site.state;
  useFocusOnHeading(step);
  return (
    <>
      <Header site={site.login.site}>{step !== null && <Navigation site={site} />}</Header>
      <main class="step" data-step={step ?? 'waiting'}>
        <Banners site={site} />
        {step === 'label' && <h1 class="unseen">Label your photos</h1>}
        {step !== null && <WayOn site={site} />}
        {step === null && <NoStudy site={site} />}
        {step === 'photos' && <PhotosStep site={site} />}
        {step !== null && album.listed !== null && (
          <Labelling
            key={`${study?.id} ${site.reviewNumber}`}
            site={site.login.site}
            core={album.core}
            record={site.record}
            listing={album.listed}
            isActive={step === 'label'}
            onLabels={() => site.labelsHaveChanged()}
          />
        )}
        {step === 'send' && <SendStep site={site} />}
        {step === 'model' && <ModelStep site={site} />}
      </main>
      {step !== 'label' && <Footer visit={visit} />}
    </>
  );
}

const Navigation = ({ site }: { site: Site }): JSX.Element => (
  <nav aria-label="Steps">
    {STEPS.map((step, index) => (
      <button
        key={step}
        type="button"
        id={`to-${step}`}
        aria-current={step === site.step ? 'step' : undefined}
        data-done={site.isDone(step)}
        disabled={!site.mayOpen(step)}
        onClick={() => site.go(step)}
      >
        <span aria-hidden="true">{site.isDone(step) ? '✓' : index + 1}</span>
        {NAMES[step]}
      </button>
    ))}
  </nav>
);

/** Start each step at its top, for screen readers too. The review puts the focus on its photos. */
function useFocusOnHeading(step: Step | null): void {
  const before = useRef(step);
  useLayoutEffect(() => {
    const isFirst = before.current === null;
    before.current = step;
    if (step === null) return;
    document.title = `${NAMES[step]} – fedbus`;
    if (isFirst || step === 'label') return;
    scrollTo(0, 0);
    document.querySelector<HTMLElement>('main h1')?.focus({ preventScroll: true });
  }, [step]);
}
