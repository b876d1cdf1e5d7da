/** Shows the link with which an owner of photos takes part: a button that copies it, and a dialog with its QR code. */
import type { JSX } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { CopyBlock, CopyButton } from '../embed/copy_block';
import type { OwnerLink } from '../gateway_state';
import { Advice } from '../parts/advice';
import { QrCode } from '../parts/qr_code';
import { Fold } from '../starting/fields';
import { isThisMachine } from '../starting/site_commands';

export const LINKS_ADVICE =
  'Send each owner their own link, privately: whoever has it acts as that owner. A link does not expire, ' +
  'but this page forgets it when you reload or close it.';

/** One dialog shows one code, so that no owner scans that of another. */
export function LinkButtons({ link }: { link: OwnerLink }): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const open = (): void => setOpen(true);
  return (
    <>
      <CopyButton text={link.link} caption="Copy link" label={`of ${link.site}`} onFailure={open} />
      <button type="button" class="quiet" aria-label={`QR code of ${link.site}`} onClick={open}>
        QR code
      </button>
      {isOpen && <LinkDialog link={link} onClose={() => setOpen(false)} />}
    </>
  );
}

function LinkDialog({ link, onClose }: { link: OwnerLink; onClose: () => void }): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current!.showModal(), []);
  return (
    <dialog ref={dialog} class="owner-link" aria-label={`Link of ${link.site}`} onClose={onClose}>
      <form method="dialog">
        <h2>Link of {link.site}</h2>
        <button class="quiet">Close</button>
      </form>
      <QrCode text={link.link} />
      <CopyBlock id="owner-link" label="link" text={link.link} isMain />
      <AddressCaution address={link.link} />
      <Fold title="With Python instead of a browser">
        <p class="lead">The owner runs these lines with Python 3.14, and leaves the second running.</p>
        <CopyBlock id="owner-commands" label="commands" text={link.commands} />
      </Fold>
    </dialog>
  );
}

/** Say if other devices cannot use links to this address. Browsers give a site what it needs only with HTTPS. */
export function AddressCaution({ address }: { address: string }): JSX.Element | null {
  const { protocol, host, hostname } = new URL(address);
  const isLocal = isThisMachine(hostname);
  if (protocol === 'https:' && !isLocal) return null;
  return (
    <p class="caution">
      {isLocal
        ? `Links to ${host} work only on this machine.`
        : `Links to ${host} do not work, because a browser needs HTTPS to take part.`}{' '}
      <Advice>For other devices, open the dashboard at an https address; see docs/operate/deployment.md.</Advice>
    </p>
  );
}
