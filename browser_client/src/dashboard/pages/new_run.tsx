/**
 * The page "New run". It offers three ways to begin, or shows the form of the chosen `way`. A run can learn from
 * simulated users (`TryIt`), from the visitors of a website, or at sites such as hospitals.
 */
import type { JSX } from 'preact';
import { useModel } from '../context';
import { Link } from '../parts/elements';
import { Heading, Notice } from '../parts/heading';
import { newRun, type NewRunRoute } from '../route';
import { AtSites } from '../starting/at_sites';
import { TryIt } from '../starting/try_it';
import { VisitorForm } from '../starting/visitor_form';
import { VisitorProgress } from '../starting/visitor_progress';
import { Ways } from '../starting/ways';

export function NewRunPage({ route }: { route: NewRunRoute }): JSX.Element {
  const model = useModel();
  const { api, me } = model;
  // `like` names a run whose settings are the defaults, and `data` is the id of uploaded data. Either one implies
  // simulated users. `requested` names a run with visitors that the gateway is already preparing.
  const { way, like, data, requested } = route;
  if (api === null) return <Notice title="New run">This file has no gateway, so it cannot start runs.</Notice>;
  // `me` describes this tab's token. It is null until the gateway has answered, and the form is shown meanwhile.
  if (me !== null && !model.hasRole('admin')) {
    return (
      <Notice title="New run">
        Your token cannot start runs. Open the address that <code>fedbus dashboard</code> prints on the server.
      </Notice>
    );
  }
  if (way === 'sites') return <AtSites gateway={api.base} />;
  if (way === 'visitors') return requested ? <VisitorProgress api={api} run={requested} /> : <VisitorForm api={api} />;
  if (way || like || data) return <TryIt like={like} data={data} showsAll={way === 'settings'} />;
  return (
    <>
      <Heading title="New run" />
      <Ways />
      <p class="lead">
        For an experiment with strategies, privacy or attacks, <Link to={newRun('settings')}>open all settings</Link>.
      </p>
    </>
  );
}
