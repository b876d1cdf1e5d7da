/** Send the commands of administrators to an open run. */
import { useState } from 'preact/hooks';
import { GatewayError } from '../../gateway/api';
import { record, text } from '../../schemas/checks';
import { useModel } from '../context';
import type { OpenRun } from '../model';

/** The gateway confirms a command with a sentence to show. */
const commandResult = record({ said: text() });

export interface Commands {
  /**
   * True if the run is open and shown live from the gateway, the token is an administrator's, and the gateway has the
   * password for managing runs (`me.steers`).
   */
  readonly isAllowed: boolean;
  readonly isBusy: boolean;
  /** The gateway's answer to the last command. */
  readonly answer: { readonly text: string; readonly isError: boolean } | null;
  /** Post to a path below that of the run. Resolves to true if the gateway has accepted the command. */
  send(path: string, body: unknown): Promise<boolean>;
}

/** Clears the answer in the card that has sent the last command. All cards share it, so a page shows one answer. */
let dismissLastAnswer = (): void => undefined;

/** Return the means to send commands from one card of a page. Only the card that sent the last one has an answer. */
export function useCommands({ feed, playback }: OpenRun): Commands {
  const model = useModel();
  const [answer, setAnswer] = useState<Commands['answer']>(null);
  const [isBusy, setBusy] = useState(false);
  const send: Commands['send'] = async (path, body) => {
    dismissLastAnswer();
    dismissLastAnswer = () => setAnswer(null);
    setBusy(true);
    try {
      const result = await model.callGateway((api) => api.post(`runs/${playback.run}/${path}`, body, commandResult));
      setAnswer({ text: result.said, isError: false });
      return true;
    } catch (error) {
      if (!(error instanceof GatewayError)) throw error;
      setAnswer({ text: error.message, isError: true });
      return false;
    } finally {
      setBusy(false);
    }
  };
  const isOpen = feed !== null && playback.isLive && playback.view.finished_at === null;
  return { isAllowed: isOpen && model.hasRole('admin') && model.me!.steers, isBusy, answer, send };
}
