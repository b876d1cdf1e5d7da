/** The table of a run's clients. */
import type { JSX } from 'preact';
import type { RunView } from '../../runs/run_view';
import { useModel } from '../context';
import { currentTask, NONE, quantity, toDecimals } from '../format';
import { Card, ExternalText } from '../parts/elements';
import { Table, useFirstRows } from '../parts/tables';

/** Number of clients to show at first. */
const MAX_CLIENTS = 100;

/**
 * The clients that took part in a run and, until it ends, all that are connected to the gateway: their training engine,
 * updates, speed and current tasks.
 */
export function Clients({ view }: { view: RunView }): JSX.Element | null {
  const connected = new Map(useModel().clients?.map((line) => [line.client, line]));
  const names = new Set([...view.clients.keys(), ...(view.finished_at === null ? connected.keys() : [])]);
  const rows = [...names].sort().map((name) => ({ name, seen: view.clients.get(name), line: connected.get(name) }));
  const [shown, more] = useFirstRows(rows, MAX_CLIENTS, 'devices');
  if (rows.length === 0) return null;
  const speed = {
    text: 'Examples/s',
    title: 'Training examples per second of training time, including augmented copies',
  };
  return (
    <Card title="Devices" id="clients" aside={<span class="soft">{rows.length}</span>}>
      <Table label="Devices" isTall head={['Device', 'Updates', view.has.user_figures && speed, 'Current tasks']}>
        {shown.map(({ name, seen, line }) => (
          <tr key={name}>
            <th scope="row">
              <ExternalText>{name}</ExternalText>
              <small>
                <ExternalText>{seen?.engine || line?.engine || 'connected'}</ExternalText>
              </small>
            </th>
            <td>{seen?.updates ?? 0}</td>
            {view.has.user_figures && (
              <td>
                {seen !== undefined && seen.train_s > 0 ? toDecimals(seen.trained_images / seen.train_s, 0) : NONE}
              </td>
            )}
            <td>{(seen && currentTask(view, seen)) || (line === undefined ? NONE : quantity(line.leases, 'tasks'))}</td>
          </tr>
        ))}
      </Table>
      {more}
    </Card>
  );
}
