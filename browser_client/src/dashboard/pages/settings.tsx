/** The page that lists the settings of a run in groups, each with its meaning. */
import type { JSX } from 'preact';
import { hasForm } from '../../runs/contents';
import { type Flat, keyOf, meaningOf, settingsOf } from '../../runs/settings_table';
import { useModel, useRunName } from '../context';
import { CopyBlock } from '../embed/copy_block';
import type { OpenRun } from '../model';
import { Card, Link } from '../parts/elements';
import { Heading } from '../parts/heading';
import { Sources } from '../parts/sources';
import { runStartOf } from '../run_objects';
import { groupOf, labelOf } from '../setting_names';

/**
 * Show the settings. An administrator can copy them into the form for a new run, if that form supports this kind of run
 * (`hasForm`). The command that saves them is left out for a run from a file, which has no `feed` from the gateway.
 */
export function SettingsPage({ run }: { run: OpenRun }): JSX.Element {
  const name = useRunName();
  const model = useModel();
  const settings = settingsOf(runStartOf(run));
  const groups = new Set([...settings.keys()].map(groupOf));
  return (
    <div class="one-column">
      <Heading title="Settings">
        <span class="actions">
          {model.mayManage && run.feed !== null && hasForm(run.playback.view.has) && (
            <Link to={{ view: 'new', like: name, data: '' }} class="button quiet">
              New run with these settings
            </Link>
          )}
        </span>
      </Heading>
      <Sources run={run} />
      {[...groups].map((group) => (
        <Group key={group} title={group} settings={settings} />
      ))}
      {run.feed !== null && (
        <Card title="Save them as a file for another run">
          <CopyBlock label="command" text={`fedbus run show ${name} --toml`} />
        </Card>
      )}
    </div>
  );
}

/** Show the settings of one group. `settings` has those of all groups, as texts by their dotted paths. */
function Group({ title, settings }: { title: string; settings: Flat }): JSX.Element {
  const rows = [...settings].filter(([path]) => groupOf(path) === title);
  return (
    <Card title={title}>
      <table class="setting-list">
        <tbody>
          {rows.map(([path, value]) => (
            <tr key={path}>
              <th scope="row">
                {labelOf(path)} <code class="wide">{keyOf(path)}</code>
                <small>{meaningOf(path, value, settings)}</small>
              </th>
              <td>{value}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </Card>
  );
}
