/** Draws a link as a QR code, in one SVG path with a unit square for each dark cell. */
import type { JSX } from 'preact';
import { encode } from 'uqr';

/** Draw dark on light even in the dark colour scheme, because cameras expect that. */
export function QrCode({ text: shown }: { text: string }): JSX.Element {
  const { data, size } = encode(shown, { border: 2 });
  let path = '';
  for (const [y, row] of data.entries()) {
    for (const [x, isDark] of row.entries()) {
      if (isDark) path += `M${x} ${y}h1v1h-1z`;
    }
  }
  return (
    <svg class="qr" viewBox={`0 0 ${size} ${size}`} role="img" aria-label="QR code of the link">
      <rect width={size} height={size} fill="#fff" />
      <path d={path} fill="#000" />
    </svg>
  );
}
