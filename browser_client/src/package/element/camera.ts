/** The camera with which a visitor records examples and tests a model, in the view of teaching.ts. */
import type { FedbusError } from '../client';
import type { TEACHING } from '../words/english';
import type { Wording } from '../words/wording';
import { button, h } from './dom';
import { VisitorMistake } from './problems';

/** Milliseconds between two pictures while the visitor holds the button. */
const BURST_MS = 250;
const MAIN_BUTTON = 0;

/** The one camera of a `<fedbus-client>` element. Several buttons can open it, each in its own container. */
export class Camera {
  readonly video = h('video', 'video', { autoplay: true, muted: true, playsInline: true });
  /** Lasts while the camera is open. Aborting it stops the stream, empties the container and resets the button. */
  #session: AbortController | null = null;

  constructor(
    private readonly wording: Wording<keyof typeof TEACHING>,
    signal: AbortSignal,
    private readonly onError: (error: FedbusError) => void,
  ) {
    this.video.ariaLabel = wording.text('camera');
    signal.addEventListener('abort', () => this.close());
    const closeIfHidden = (): void => {
      if (document.hidden) this.close();
    };
    document.addEventListener('visibilitychange', closeIfHidden, { signal });
  }

  close(): void {
    this.#session?.abort();
  }

  /**
   * Return a button that opens the camera in `container`, and closes it. `onOpen` runs when the video plays, and gets a
   * signal that aborts when the camera closes.
   */
  button(container: HTMLElement, onOpen: (closed: AbortSignal) => void): HTMLElement {
    const toggle = async (): Promise<void> => {
      const wasOpen = node.ariaPressed === 'true';
      this.close();
      if (wasOpen) return;
      this.#session = new AbortController();
      node.ariaPressed = 'true';
      container.replaceChildren();
      this.#session.signal.onabort = () => {
        node.ariaPressed = 'false';
        container.replaceChildren();
      };
      await this.#open(this.#session, container, onOpen);
    };
    const node = button(this.wording.text('camera'), toggle, 'camera');
    // Only secure pages may use a camera. A phone offers its own when the visitor chooses photos.
    return Object.assign(node, { ariaPressed: 'false', hidden: !navigator.mediaDevices });
  }

  /** Show the video in `container` until the session ends, which can happen while the browser asks for permission. */
  async #open(session: AbortController, container: HTMLElement, onOpen: (closed: AbortSignal) => void): Promise<void> {
    const { signal } = session;
    try {
      const stream = await navigator.mediaDevices.getUserMedia({ video: { facingMode: 'environment' } });
      const track = stream.getTracks()[0]!;
      if (signal.aborted) return track.stop();
      signal.addEventListener('abort', () => track.stop());
      track.onended = () => session.abort();
      // People expect a mirror from a camera that faces them.
      this.video.style.scale = track.getSettings().facingMode === 'environment' ? '' : '-1 1';
      this.video.srcObject = stream;
      container.append(this.video);
      await this.video.play();
      if (!signal.aborted) onOpen(signal);
    } catch {
      if (signal.aborted) return;
      session.abort();
      this.onError(new VisitorMistake('camera', this.wording.text('errorCamera')));
    }
  }

  /** Return a button that takes one picture for a click, and more while it is held. */
  shutter(onPicture: (picture: Blob) => void, closed: AbortSignal): HTMLElement {
    let timer: number | undefined;
    const release = (): void => clearInterval(timer);
    const take = (): void => {
      const canvas = h('canvas', '', { width: this.video.videoWidth, height: this.video.videoHeight });
      canvas.getContext('2d')!.drawImage(this.video, 0, 0);
      canvas.toBlob((picture) => picture && onPicture(picture), 'image/jpeg');
    };
    closed.addEventListener('abort', release);
    const node = button(this.wording.text('record'), take, 'primary');
    // Each quick click takes a picture, although the element ignores the second half of other double clicks.
    node.dataset.repeatable = '';
    node.onpointerdown = (event) => {
      release();
      if (event.button === MAIN_BUTTON) timer = window.setInterval(take, BURST_MS);
    };
    node.onpointerup = release;
    node.onpointerleave = release;
    node.onpointercancel = release;
    // On a phone, holding the button would open a menu.
    node.oncontextmenu = () => false;
    return node;
  }
}
