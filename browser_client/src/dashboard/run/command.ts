/** Send the commands of administrators to an open run. */
import { useState } from 'preact/hooks';
import { commandResult, GatewayError } from '../../gateway/api';
import { useModel } from '../context';
import type { OpenRun } from '../model';

export interface Commands {
  /** True if the run is open and shown live from the gateway, and this tab may manage runs. */
  readonly isAllowed: boolean;
  readonly isBusy: boolean;
  /** The gateway's response to the last command. */
  readonly response: { readonly text: string; readonly isError: boolean } | null;
  /** Post to a path below that of the run. Resolves to true if the gateway has accepted the command. */
  send(path: string, body: unknown): Promise<boolean>;
}

/** Clears the response in the card that has sent the last command. All cards share it, so a page shows one response. */
let dismissLastResponse = (): void => undefined;

/** Return the means to send commands from one card of a page. Only the card that sent the last one has a response. */
export function useCommands({ feed, playback }: OpenRun): Commands {
  const model = useModel();
  const [response, setResponse] = useState<Commands['response']>(null);
  const [isBusy, setBusy] = useState(false);
  const send: Commands['send'] = async (path, body) => {
    dismissLastResponse();
    dismissLastResponse = () => setResponse(null);
    setBusy(true);
    try {
      const result = await model.callGateway((api) => api.post(`runs/${playback.run}/${path}`, body, commandResult));
      setResponse({ text: result.said, isError: false });
      return true;
    } catch (error) {
      if (!(error instanceof GatewayError)) throw error;
      setResponse({ text: error.message, isError: true });
      return false;
    } finally {
      setBusy(false);
    }
  };
  const isOpen = feed !== null && playback.isLive && playback.view.finished_at === null;
  return { isAllowed: isOpen && model.mayManage, isBusy, response, send };
}
