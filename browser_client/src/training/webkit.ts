/** Recognises WebKit, whose WebAssembly has faults that no trial reveals safely. It works in pages and in workers. */

/**
 * Return true in Safari, and in every browser on iOS and iPadOS. These can pose as a desktop's Chrome, but only WebKit
 * gives errors a `line`. Chromium's user agent also names AppleWebKit, always in version 537.
 */
export const isWebKit = (): boolean => 'line' in new Error() || /AppleWebKit\/6/.test(globalThis.navigator?.userAgent);

/** The versions 16.5.1 to 16.7, of iOS or of Safari. */
const MENDED_16 = /(OS |Version\/)16[._](5[._][1-9]|[67])/;

/**
 * Return why this browser's WebAssembly must not be trusted, or null. iOS 16.4 and 16.5 compute wrongly with SIMD,
 * without an error: https://github.com/microsoft/onnxruntime/issues/15644.
 */
export function whySimdIsWrong(): string | null {
  // `canParse` came with Safari 17. It tells the age also where the user agent states no version, or a false one.
  const isFaulty = isWebKit() && !('canParse' in URL) && !MENDED_16.test(navigator.userAgent);
  return isFaulty ? 'this browser computes wrongly, so update iOS or Safari to 16.5.1 or later' : null;
}
