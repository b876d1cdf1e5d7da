/** What has become of a visitor's answers, as facts. words.ts puts them into a sentence. */

/**
 * - `none`: the browser keeps no answer.
 * - `sending`: the device works on an update.
 * - `waiting`: answers wait for a connection or a place, so the page must stay open.
 * - `next-round`: this round takes no more from this visitor. Newer answers follow while the page is open.
 * - `counted`: the server has all answers, and the visitor may leave.
 * - `in-model`: they are also in the model that the page gets.
 * - `lost`: some answers will never count.
 */
export type Stage = 'none' | 'sending' | 'waiting' | 'next-round' | 'counted' | 'in-model' | 'lost';

export interface Status {
  readonly stage: Stage;
  /** The number of kept answers. */
  readonly answers: number;
  /** The visitors for whom the next model waits. */
  readonly missing: number;
  /** Why no further answer can count: the run is over, or its protection allows this browser no more. */
  readonly end: 'over' | 'spent' | null;
}
