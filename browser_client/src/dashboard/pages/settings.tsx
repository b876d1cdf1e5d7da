/** All settings of a run, and a link to start another run with them. */
import type { JSX } from 'preact';
import { keyOf, meaningOf, settingsOf } from '../../runs/settings_table';
import { runStartOf, useModel, useRunName } from '../context';
import type { OpenRun } from '../model';
import { Card, Heading, Link } from '../parts/elements';
import { Sources } from '../data/choose_data';

export function SettingsPage({ run }: { run: OpenRun }): JSX.Element {
  const name = useRunName();
  const model = useModel();
  const settings = settingsOf(runStartOf(run));
  return (
    <>
      <Heading title="Settings">
        <span class="actions">
          {model.hasRole('admin') && run.playback.view.has.labels && !run.playback.view.has.fit && (
            <Link to={{ view: 'new', like: name, data: '' }}>New run with these settings</Link>
          )}
        </span>
      </Heading>
      <Card title="Configuration of this run">
        <Sources run={run} />
        <p class="lead">
          To save these settings as a file for another run: <code>fedbus run show {name} --toml</code>
        </p>
        <table class="settings">
          <tbody>
            {[...settings].map(([path, value]) => (
              <tr key={path}>
                <th scope="row">
                  {keyOf(path)}
                  {meaningOf(path, value, settings) && <small>{meaningOf(path, value, settings)}</small>}
                </th>
                <td>{value}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </Card>
    </>
  );
}
