/** Lets an administrator invite other devices to train, with a QR code that contains a temporary token. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { GatewayError } from '../../gateway/responses';
import { type Checked, integer, record, text } from '../../schemas/checks';
import { useModel } from '../context';
import { Problem } from './elements';
import { QrCode } from './qr_code';

const invitation = record({ url: text(), hours: integer(1), clients: integer(1) });

export function Invitation(): JSX.Element {
  const model = useModel();
  const [created, setCreated] = useState<Checked<typeof invitation> | null>(null);
  const [problem, setProblem] = useState('');
  const invite = async (): Promise<void> => {
    setProblem('');
    try {
      const address = location.origin + location.pathname;
      setCreated(await model.callGateway((api) => api.post('invitations', { address }, invitation)));
    } catch (error) {
      if (!(error instanceof GatewayError)) throw error;
      setProblem(error.message);
    }
  };
  return (
    <>
      {created === null ? (
        <>
          <p class="lead">
            Let phones or other people train. Anyone with the link can download the models and the simulated users'
            examples of open runs, but nothing of runs at sites.
          </p>
          <button type="button" class="quiet" onClick={() => void invite()}>
            Show a QR code
          </button>
        </>
      ) : (
        <>
          <QrCode text={created.url} />
          <p class="lead">
            For up to {created.clients} devices, valid for {created.hours} hours.{' '}
            <a href={created.url} target="_blank">
              Open the link
            </a>
          </p>
          <p class="caution">Share it only with people you trust: hostile devices can harm a model.</p>
        </>
      )}
      <Problem>{problem}</Problem>
    </>
  );
}
