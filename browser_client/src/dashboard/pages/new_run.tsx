/** The page "New run". It offers three ways to begin, or shows the form of the chosen `way`. */
import type { JSX } from 'preact';
import { useModel } from '../context';
import { Link } from '../parts/elements';
import { Heading, Notice } from '../parts/heading';
import { CannotManage } from '../parts/manage_run';
import { newRun, type NewRunRoute } from '../route';
import { AtSites } from '../starting/at_sites';
import { TryIt } from '../starting/try_it';
import { VisitorForm } from '../starting/visitor_form';
import { VisitorProgress } from '../starting/visitor_progress';
import { Ways } from '../starting/ways';

export function NewRunPage({ route }: { route: NewRunRoute }): JSX.Element {
  const model = useModel();
  const { api, me } = model;
  const { way, like, data, requested } = route;
  if (api === null) return <Notice title="New run">This file has no gateway, so it cannot start runs.</Notice>;
  // The form is also shown until the gateway has described the token.
  if (model.mayNot('administration')) {
    return (
      <Notice title="New run">
        Your token cannot start runs. Open the address that <code>fedbus dashboard</code> prints on the server.
      </Notice>
    );
  }
  if (way === 'sites') return <AtSites gateway={api.base} />;
  if (me?.steers === false) {
    return (
      <Notice title="New run">
        <CannotManage /> Use <code>fedbus run start</code> instead.
      </Notice>
    );
  }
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
