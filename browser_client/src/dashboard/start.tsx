/** Start the dashboard with a gateway. The training code is loaded when the tab first needs it. */
import { type FunctionComponent, render } from 'preact';
import { ignoreSecondClicks } from '../double_clicks';
import { GatewayApi } from '../gateway/api';
import { CHUNK_MS, within } from '../objects/stalls';
import { pageDemands } from '../tab/demands';
import { PROTOCOL_VERSION } from '../schemas/generated/constants';
import { PageVersion } from '../tab/page_version';
import { type Settings, trainedBefore } from '../tab/settings';
import type { Participation } from '../tab/participation';
import { crashedEngines } from '../training/crashes';
import { App } from './app';
import { Model, type LazyTab, titleOf } from './model';

/** This tab as a training client. The dashboard's pages call the `load…` methods when they first need that code. */
class Tab implements LazyTab {
  participation: Participation | null = null;
  readonly name: string;
  readonly isolated: boolean;
  readonly demands = pageDemands();
  #loading: Promise<Participation> | null = null;

  constructor(
    private readonly settings: Settings,
    private readonly onChange: () => void,
  ) {
    this.name = settings.client;
    this.isolated = settings.isolated;
  }

  load(): Promise<Participation> {
    this.#loading ??= within(CHUNK_MS, import('../tab/participation')).then(async (module) => {
      this.participation = new module.Participation(this.settings, await crashedEngines(), this.demands, this.onChange);
      return this.participation;
    });
    this.#loading.catch(() => {
      // The next call tries again.
      this.#loading = null;
      reloadIfReplaced();
    });
    return this.#loading;
  }

  loadOwnPage(isVisit: boolean): Promise<FunctionComponent> {
    const loading = isVisit
      ? within(CHUNK_MS, import('./pages/visit')).then((module) => module.VisitPage)
      : within(CHUNK_MS, import('./pages/own')).then((module) => module.OwnPage);
    loading.catch(reloadIfReplaced);
    return loading;
  }

  async loadConsent(): Promise<FunctionComponent> {
    const loading = within(CHUNK_MS, import('./parts/consent'));
    loading.catch(reloadIfReplaced);
    return (await loading).OpenRunsConsent;
  }
}

/** Reload the page if a file is missing because the gateway was upgraded. Its files then have new names. */
function reloadIfReplaced(): void {
  void new PageVersion().reloadIfReplaced();
}

export function start(settings: Settings): void {
  document.body.dataset.state = 'idle';
  ignoreSecondClicks(document);
  const root = document.getElementById('app')!;
  const api = new GatewayApi(settings.gateway, settings.token);
  let protocol = PROTOCOL_VERSION;
  const draw = (): void => {
    // An upgraded gateway serves a matching page. A tab that only watches sends no `hello` that it could refuse.
    const stated = model.me?.protocol ?? protocol;
    if (stated !== protocol) new PageVersion().reload();
    protocol = stated;
    document.title = tabTitle(model);
    render(<App model={model} />, root);
  };
  const model: Model = new Model(api, draw, (onChange) => new Tab(settings, onChange));
  model.tab!.demands.subscribe(model.drawNow);
  model.begin();
  // The person's own examples exist only in this tab, and a reload ends an upload. Ask before that.
  addEventListener('beforeunload', (event) => {
    if (!model.own.isEmpty || model.dataUpload.isSending) event.preventDefault();
  });
  // Start training if the address requests it, or continue after a reload.
  if (settings.autostart || trainedBefore()) void model.tab!.load().then((participation) => participation.start());
}

/** Name the current view. The title does not show training progress, because constant changes would distract. */
function tabTitle({ route }: Model): string {
  if ('run' in route) return `${titleOf(route.run)} – fedbus`;
  return {
    runs: 'fedbus',
    compare: 'Compare – fedbus',
    sweep: 'Sweep – fedbus',
    new: 'New run – fedbus',
    train: 'Take part – fedbus',
    own: 'Own examples – fedbus',
    unknown: 'fedbus',
  }[route.view];
}
