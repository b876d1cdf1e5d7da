/** Shows the owners' links while the gateway prepares their run, and then leads to the run's page. */
import type { JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import type { GatewayApi } from '../../gateway/api';
import { useModel } from '../context';
import { capital } from '../format';
import { AddressCaution, LinkButtons, LINKS_ADVICE } from '../owners/links';
import { Card, Link } from '../parts/elements';
import { useProgress, Working } from './build_progress';

interface Props {
  readonly api: GatewayApi;
  /** The path to which the form was posted. */
  readonly path: string;
  readonly run: string;
  /** The sites that the form has invited. */
  readonly owners: readonly string[];
  readonly onStarted: () => void;
  readonly onFailure: (reason: string) => void;
}

export function PhotoSitesProgress({ api, path, run, owners, onStarted, onFailure }: Props): JSX.Element {
  const dashboard = useModel();
  const { phase, detail } = useProgress(api, path, run);
  const links = owners.flatMap((site) => dashboard.ownerLinks.get(site) ?? []);
  useEffect(() => {
    if (phase === 'failed') onFailure(detail);
    if (phase !== 'started') return;
    onStarted();
    // The page must not change while the person copies links.
    if (links.length === 0) dashboard.go({ view: 'run', run });
  }, [phase]);
  return (
    <>
      <section class="card preparing" aria-label="Start of the run">
        {phase === 'started' ? (
          <div class="tools">
            <b role="status">{run} has started.</b>
            <Link class="button" to={{ view: 'run', run }}>
              Follow the run
            </Link>
          </div>
        ) : (
          <>
            <Working text={phase === 'building' ? capital(detail) || 'Getting ready' : 'Storing the model'} />
            <small>This can take a few minutes. The run also starts if you leave this page.</small>
          </>
        )}
      </section>
      {links.length < owners.length && (
        <p class="caution">Links are shown only once. Sent links still work, and the run’s page can make new ones.</p>
      )}
      {links.length > 0 && (
        <Card title="A link for each owner" id="owner-links">
          <p class="lead">{LINKS_ADVICE}</p>
          <AddressCaution address={api.base} />
          <ul class="plain owners">
            {links.map((link) => (
              <li key={link.site} data-site={link.site}>
                <b class="owner">{link.site}</b>
                <small class="address">{link.link}</small>
                <div class="tools">
                  <LinkButtons link={link} />
                </div>
              </li>
            ))}
          </ul>
        </Card>
      )}
    </>
  );
}
