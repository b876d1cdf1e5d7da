/** A WebSocket that writes each message to the site's log before it leaves. */
import type { Socket } from '../../gateway/connection';
import { decodeWhole } from '../../gateway/upload';
import type { Log } from './sent_log';

type Frame = string | Uint8Array<ArrayBuffer>;

/** Return what the log has of a frame. It has no pings and no token, and only the size and digest of sums. */
function entryOf(frame: Frame): object | null {
  if (typeof frame !== 'string') {
    // The digest of chunks is in their `upload.begin`.
    const whole = decodeWhole(frame);
    return whole && { ...whole.update, size: whole.size };
  }
  const { token: _, ...message } = JSON.parse(frame) as { token?: string; type: string };
  return message.type === 'ping' ? null : message;
}

/** Frames keep their order. Those that wait for the log are dropped when the socket closes, or if the log fails. */
export function loggedSocket(url: string, log: Log, onLogFailure: (error: unknown) => void): Socket {
  const socket = new WebSocket(url);
  const sendNow = socket.send.bind(socket);
  let queue = Promise.resolve();
  const sendLogged = async (frame: Frame): Promise<void> => {
    const message = entryOf(frame);
    try {
      if (message !== null && socket.readyState === WebSocket.OPEN) await log('/ws', message);
    } catch (error) {
      socket.close();
      onLogFailure(error);
    }
    if (socket.readyState === WebSocket.OPEN) sendNow(frame);
  };
  const send = (frame: Frame): void => {
    queue = queue.then(() => sendLogged(frame));
  };
  return Object.assign(socket, { send });
}
