/**
 * The page of a privacy audit. The gateway tries to rebuild a user's images from one update and from the sums of its
 * round, and the page shows the results beside the true images. No gateway can audit a recording, so the page then
 * names the command.
 */
import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import { fromBase64 } from '../../schemas/bytes';
import { Audit, type AuditColumn } from '../../schemas/generated/audit';
import { useModel, useRunName } from '../context';
import { asSentence, capital, toDecimals } from '../format';
import { useLoaded } from '../loading';
import { inCommands, type OpenRun } from '../model';
import { Banner, Card, Chip, ExternalText, Link } from '../parts/elements';
import { Heading, Notice } from '../parts/heading';
import { ImageCanvas } from '../parts/image_canvas';

interface AuditProps {
  readonly run: OpenRun;
  readonly round: number;
  readonly user: string;
}

const TITLE = 'What the update reveals';

/** The link from a user's page to the audit. It appears for runs on images, once the round has produced its model. */
export function AuditLink({ run, round, user }: AuditProps): JSX.Element | null {
  const dashboard = useModel();
  const name = useRunName();
  if (!run.playback.view.has.images || run.playback.latest('model.published', round) === null) return null;
  if (run.feed !== null && !dashboard.may('exports')) return null;
  return (
    <p class="lead" id="audit-link">
      {run.feed === null ? (
        <Command run={run} round={round} user={user} />
      ) : (
        <Link to={{ view: 'audit', run: name, round, user }} class="button quiet">
          Try to rebuild the images from this update
        </Link>
      )}
    </p>
  );
}

const Command = ({ run, round, user }: AuditProps): JSX.Element => (
  <>
    To see what this update reveals, run{' '}
    <code>{`fedbus audit-privacy ${inCommands(run)} --user ${user} --round ${round}`}</code>.
  </>
);

export function AuditPage({ run, round, user }: AuditProps): JSX.Element {
  const { api } = useModel();
  const path = `runs/${useRunName()}/rounds/${round}/users/${encodeURIComponent(user)}/audit`;
  const { value: audit, problem } = useLoaded(run.feed && path, () => api!.compute(path, Audit));
  if (audit === null) {
    const status = problem === '' ? 'The gateway is attacking the update …' : asSentence(problem);
    return (
      <Notice title={TITLE}>{run.feed === null ? <Command run={run} round={round} user={user} /> : status}</Notice>
    );
  }
  const verdict = <ExternalText>{audit.verdict}</ExternalText>;
  return (
    <>
      <Heading title={TITLE}>
        <Chip kind="protection">protection {audit.is_protected ? 'on' : 'off'}</Chip>
      </Heading>
      {audit.has_leak ? (
        <Banner id="verdict">{verdict}</Banner>
      ) : (
        <p class="banner" id="verdict">
          {verdict}
        </p>
      )}
      <div class="audit">
        {audit.columns.length > 0 && (
          <Card title="Images">
            <Pictures audit={audit} />
          </Card>
        )}
        <Card title="Settings and method" id="method">
          <dl>
            {audit.settings.map(([name, value]) => (
              <div key={name}>
                <dt>{capital(name)}</dt>
                <dd>
                  <ExternalText>{value}</ExternalText>
                </dd>
              </div>
            ))}
          </dl>
          <details open={!audit.has_leak}>
            <summary>How to read this</summary>
            {audit.notes.map((note) => (
              <p key={note} class="lead">
                {note}
              </p>
            ))}
          </details>
        </Card>
      </div>
    </>
  );
}

/**
 * A table with a row for each true image, and a column for each update or sum that was attacked. Its footer helps to
 * judge the correlations: `baseline` is what the mean image reaches, and `control` is the result for strangers' images.
 */
function Pictures({ audit }: { audit: Audit }): JSX.Element {
  return (
    <table id="pictures">
      <thead>
        <tr>
          <th scope="col">True image</th>
          {audit.columns.map(({ title, origin }) => (
            <th key={title} scope="col">
              {title} <small>{origin}</small>
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {audit.images.map(({ label, pixels }, row) => (
          <tr key={row}>
            <td>
              <Picture audit={audit} pixels={pixels} label="true image" />
              <ExternalText>{label}</ExternalText>
            </td>
            {audit.columns.map((column) => (
              <Candidate key={column.title} audit={audit} column={column} row={row} />
            ))}
          </tr>
        ))}
      </tbody>
      <tfoot>
        <tr>
          <td>
            <small>the mean image, which is no secret, reaches {toDecimals(audit.baseline ?? 0, 2)}</small>
          </td>
          {audit.columns.map(({ title, has_leak, result, control }) => (
            <td key={title} data-finding={has_leak ? 'rebuilt' : undefined}>
              <b>{result}</b> <small>{control}</small>
            </td>
          ))}
        </tr>
      </tfoot>
    </table>
  );
}

/**
 * The rebuilt image that comes closest to a true one. The gateway withholds its pixels if they may show a real person's
 * examples.
 */
function Candidate({ audit, column, row }: { audit: Audit; column: AuditColumn; row: number }): JSX.Element {
  const picture = column.pictures[row];
  if (picture === undefined) {
    return (
      <td>
        <div class="blank">nothing to attack</div>
      </td>
    );
  }
  return (
    <td data-finding={picture.finding}>
      {picture.pixels === '' ? (
        <div class="blank">withheld</div>
      ) : (
        <Picture audit={audit} pixels={picture.pixels} label="closest candidate" />
      )}
      {toDecimals(picture.correlation, 2)}: {picture.finding}
    </td>
  );
}

function Picture({ audit, pixels, label }: { audit: Audit; pixels: string; label: string }): JSX.Element {
  const { height, width, channels } = audit;
  const images = useMemo(() => ({ count: 1, height, width, channels, data: fromBase64(pixels) }), [pixels]);
  return <ImageCanvas images={images} index={0} label={label} />;
}
