/** The table of a run's clients. The page calls them devices. */
import type { JSX } from 'preact';
import type { ClientLine } from '../../gateway/api';
import type { RunClient, RunView } from '../../runs/run_view';
import { useModel } from '../context';
import { NONE, quantity, toDecimals } from '../format';
import { Card, ExternalText } from '../parts/elements';
import { Table, useFirstRows } from '../parts/tables';
import { currentTask } from './client_activity';

/** Number of clients to show at first. */
const MAX_CLIENTS = 100;
/** Examples per second below which a whole number would be too rough. */
const SLOW_SPEED = 10;

/** Show the clients that took part in a run and, until it ends, all that are connected to the gateway. */
export function Clients({ view }: { view: RunView }): JSX.Element | null {
  // The gateway reports who is connected now, while `view.clients` comes from the run's events. A client can be in
  // either or both.
  const connected = new Map(useModel().clients?.map((line) => [line.client, line]));
  const names = new Set([...view.clients.keys(), ...(view.finished_at === null ? connected.keys() : [])]);
  const rows = [...names]
    .sort()
    .map((name) => ({ name, inRun: view.clients.get(name), connection: connected.get(name) }));
  const [shown, showAllButton] = useFirstRows(rows, MAX_CLIENTS, 'devices');
  if (rows.length === 0) return null;
  // Masked updates report no counts or times, from which the speed would follow.
  const hasSpeeds = view.has.user_figures;
  const speed = {
    text: 'Examples/s',
    title: 'Training examples per second of predicting and training, including augmented copies',
  };
  return (
    <Card title="Devices" id="clients" aside={<span class="soft">{rows.length}</span>}>
      <Table label="Devices" isTall head={['Device', 'Updates', hasSpeeds && speed, 'Current tasks']}>
        {shown.map(({ name, inRun, connection }) => (
          <tr key={name}>
            <th scope="row">
              <ExternalText>{name}</ExternalText>
              <small>
                <ExternalText>{inRun?.engine || connection?.engine || 'connected'}</ExternalText>
              </small>
            </th>
            <td>{inRun?.updates ?? 0}</td>
            {hasSpeeds && <td>{speedText(inRun)}</td>}
            <td>{tasksText(view, inRun, connection)}</td>
          </tr>
        ))}
      </Table>
      {showAllButton}
    </Card>
  );
}

/** Format the examples per second. Predicting counts too, because it computes the frozen layers for the training. */
export function speedText(client: RunClient | undefined): string {
  if (client === undefined) return NONE;
  const seconds = client.predict_s + client.train_s;
  if (seconds <= 0) return NONE;
  const speed = client.trained_examples / seconds;
  return toDecimals(speed, speed < SLOW_SPEED ? 1 : 0);
}

/** Describe a client's task in this run. Without one, show its number of leases in any run. */
function tasksText(view: RunView, inRun: RunClient | undefined, connection: ClientLine | undefined): string {
  const task = inRun && currentTask(view, inRun);
  if (task) return task;
  return connection === undefined ? NONE : quantity(connection.leases, 'tasks');
}
