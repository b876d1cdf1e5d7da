/** The controls of the replay, which shows a run as it was after any of its events. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Playback } from '../../runs/playback';
import { useModel } from '../context';
import { counted, runTime } from '../format';

/** Factors of the replay's speed. The highest are for simulated runs, which can take days of virtual time. */
const SPEEDS = [1, 5, 20, 100, 1_000, 10_000];
/** Milliseconds between two steps while the replay plays. */
const STEP_MS = 50;

/** Keys of the slider, and the share of the run's duration by which they move it. */
const KEYS: Readonly<Record<string, number>> = {
  ArrowLeft: -0.01,
  ArrowDown: -0.01,
  ArrowRight: 0.01,
  ArrowUp: 0.01,
  PageDown: -0.1,
  PageUp: 0.1,
};

export function ReplayButton({ playback }: { playback: Playback }): JSX.Element {
  const dashboard = useModel();
  const toggle = (): void => {
    dashboard.toggleReplay(playback);
    // The controls are at the end of the page, which a keyboard would take long to reach.
    document.querySelector<HTMLElement>('.scrubber input')?.focus({ preventScroll: true });
  };
  return (
    <button type="button" class="quiet" id="replay" aria-expanded={dashboard.isReplaying(playback)} onClick={toggle}>
      Replay
    </button>
  );
}

/** The controls of the replay, while it is open. */
export function Scrubber({ playback }: { playback: Playback }): JSX.Element | null {
  return useModel().isReplaying(playback) ? <Controls playback={playback} /> : null;
}

function Controls({ playback }: { playback: Playback }): JSX.Element | null {
  const dashboard = useModel();
  const [playing, setPlaying] = useState(false);
  const [speed, setSpeed] = useState(5);
  const { entries, isLive, position } = playback;
  useEffect(() => {
    if (!playing) return undefined;
    // `time` is the replay's clock in the run's time. It advances `speed` times as fast as real time.
    let time = Date.parse(playback.current?.time ?? '');
    let previous = performance.now();
    const timer = setInterval(() => {
      const now = performance.now();
      time += speed * (now - previous);
      previous = now;
      const next = playback.positionAt(time);
      const isAtEnd = next >= playback.entries.length;
      // At the last event, stop the replay and follow the run live.
      if (isAtEnd) setPlaying(false);
      if (next > playback.position) dashboard.seek(playback, isAtEnd ? null : next);
    }, STEP_MS);
    return () => clearInterval(timer);
  }, [playing, speed, playback]);
  if (entries.length < 2) return null;
  const seek = (to: number | null): void => {
    setPlaying(false);
    dashboard.seek(playback, to);
  };
  const close = (): void => {
    dashboard.toggleReplay(playback);
    document.getElementById('replay')?.focus({ preventScroll: true });
  };
  const togglePlaying = (): void => {
    // At the end of the run, playing starts again from the first event.
    const from = position >= entries.length ? 1 : position;
    if (!playing) dashboard.seek(playback, from);
    setPlaying(!playing);
  };
  const first = Date.parse(entries[0]!.time);
  const last = Date.parse(entries.at(-1)!.time);
  const current = playback.current;
  const shownTime = current === null ? '' : runTime(current.time, entries[0]!.time);
  const onKeyDown = (event: KeyboardEvent): void => {
    const share = KEYS[event.key];
    if (share === undefined) return;
    event.preventDefault();
    // Ignore a step forward at the last event, because seeking would stop the page from following the run live.
    if (share < 0 || position < entries.length) seek(playback.positionAfter(share * (last - first)));
  };
  return (
    <section class="scrubber" aria-label="Replay" data-live={isLive}>
      <b class="wide">Replay</b>
      <button type="button" class="icon" aria-label={playing ? 'Pause' : 'Play'} onClick={togglePlaying}>
        {playing ? '❚❚' : '▶'}
      </button>
      <button
        type="button"
        class="icon step"
        aria-label="Previous event"
        data-repeatable
        disabled={position <= 1}
        onClick={() => seek(position - 1)}
      >
        ‹
      </button>
      <button
        type="button"
        class="icon step"
        aria-label="Next event"
        data-repeatable
        disabled={position >= entries.length}
        onClick={() => seek(position + 1)}
      >
        ›
      </button>
      <input
        type="range"
        aria-label="Time of the run"
        aria-valuetext={current === null ? '' : `${shownTime}, ${current.type}`}
        min={first}
        max={Math.max(last, first + 1)}
        step="any"
        value={isLive ? last : Date.parse(current?.time ?? '')}
        onInput={(event) => seek(playback.positionAt(Number(event.currentTarget.value)))}
        onKeyDown={onKeyDown}
      />
      {/* By default, screen readers announce each change of an output, which is several a second in a running run. */}
      <output aria-live="off">
        {shownTime}
        <small>
          event {counted(position)} of {counted(entries.length)}
        </small>
      </output>
      <label>
        <span class="soft">Speed </span>
        <select value={speed} onChange={(event) => setSpeed(Number(event.currentTarget.value))}>
          {SPEEDS.map((factor) => (
            <option key={factor} value={factor}>
              {factor}×
            </option>
          ))}
        </select>
      </label>
      <button type="button" class="icon" aria-label="Back to the present" title="Back to the present" onClick={close}>
        ✕
      </button>
    </section>
  );
}
