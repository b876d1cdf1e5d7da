/** Show each user of a round as a coloured cell. It draws on a canvas, because there may be ten thousand users. */
import type { JSX } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { RoundView } from '../../runs/round_view';
import { useModel, useRunName } from '../context';
import { counted, percent } from '../format';
import type { OpenRun } from '../model';
import { runStartOf } from '../run_objects';
import { userName } from '../run_texts';
import { type Cell, STATE_MEANINGS, USER_STATES, userCells, type UserState } from '../user_states';
import { markedIn } from './elements';

interface Grid {
  readonly columns: number;
  readonly side: number;
  readonly gap: number;
}

/** Pixels: largest and smallest side of a cell, and largest height of the grid. */
const MAX_SIDE = 22;
const MIN_SIDE = 5;
const MAX_HEIGHT = 260;
/** Cells up to this side get thin gaps and square corners, so that enough of their colour remains. */
const SMALL_SIDE = 9;

/** Return the largest cells with which the grid fits into `width` and `MAX_HEIGHT`, or the smallest if none fit. */
export function gridFor(count: number, width: number): Grid {
  for (let side = MAX_SIDE; side > MIN_SIDE; side--) {
    const gap = side > SMALL_SIDE ? 3 : 1;
    const columns = Math.max(1, Math.floor((width + gap) / (side + gap)));
    if (Math.ceil(count / columns) * (side + gap) <= MAX_HEIGHT) return { columns, side, gap };
  }
  return { columns: Math.max(1, Math.floor((width + 1) / (MIN_SIDE + 1))), side: MIN_SIDE, gap: 1 };
}

/** Show the users of a round, or all users of the run if `round` is null. */
export function UserGrid({ run, round }: { run: OpenRun; round: RoundView | null }): JSX.Element {
  const dashboard = useModel();
  const name = useRunName();
  const { view, version } = run.playback;
  const cells = useMemo(() => userCells(view, round, runStartOf(run)), [version, round?.round]);
  const canvas = useRef<HTMLCanvasElement>(null);
  const [width, setWidth] = useState(0);
  const [selected, setSelected] = useState<number | null>(null);
  // A canvas does not follow the style sheet, so another colour scheme needs another drawing.
  const isDark = matchMedia('(prefers-color-scheme: dark)').matches;
  useLayoutEffect(() => {
    const box = canvas.current!.parentElement!;
    setWidth(box.clientWidth);
    const observer = new ResizeObserver(() => setWidth(box.clientWidth));
    observer.observe(box);
    return () => observer.disconnect();
  }, []);
  const grid = gridFor(cells.length, Math.max(1, width));
  const height = Math.max(1, Math.ceil(cells.length / grid.columns) * (grid.side + grid.gap));
  useEffect(() => {
    if (width > 0) draw(canvas.current!, cells, grid, width, height, selected);
  }, [cells, width, selected, isDark]);
  const indexAt = (event: MouseEvent): number | null => {
    const column = Math.floor(event.offsetX / (grid.side + grid.gap));
    const index = Math.floor(event.offsetY / (grid.side + grid.gap)) * grid.columns + column;
    return column < grid.columns && index < cells.length ? index : null;
  };
  const open = (index: number | null): void => {
    const user = index === null ? undefined : cells[index]?.user;
    if (user && round !== null) dashboard.go({ view: 'user', run: name, round: round.round, user });
  };
  const steps: Readonly<Record<string, number>> = {
    ArrowLeft: -1,
    ArrowRight: 1,
    ArrowUp: -grid.columns,
    ArrowDown: grid.columns,
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const step = steps[event.key];
    if (event.key === 'Enter') open(selected);
    if (step === undefined) return;
    event.preventDefault();
    setSelected(Math.max(0, Math.min(cells.length - 1, (selected ?? -1) + step)));
  };
  const counts = useMemo(() => countsOf(cells), [cells]);
  const hostile = useMemo(() => cells.filter(({ isHostile }) => isHostile).length, [cells]);
  const cell = selected === null ? undefined : cells[selected];
  return (
    <div class="grid">
      <canvas
        ref={canvas}
        style={width > 0 ? { width: `${width}px`, height: `${height}px` } : {}}
        tabIndex={0}
        role="img"
        aria-label={`Users: ${counts.map(([state, count]) => `${count} ${state}`).join(', ')}. Use the arrow keys to select a user and Enter to open it.`}
        onMouseMove={(event) => setSelected(indexAt(event))}
        onMouseLeave={() => setSelected(null)}
        onClick={(event) => open(indexAt(event))}
        onKeyDown={onKeyDown}
        onBlur={() => setSelected(null)}
      />
      <p class="pointed" aria-live="polite">
        {cell === undefined ? ' ' : describe(cell)}
      </p>
      <ul class="key">
        {counts.map(([state, count]) => (
          <li key={state} style={markedIn(`user-${state}`)} title={STATE_MEANINGS[state]}>
            {counted(count)} {state}
          </li>
        ))}
        {hostile > 0 && (
          <li style={markedIn('user-hostile')} title="users who attack the run, as its settings ask">
            {counted(hostile)} Byzantine
          </li>
        )}
      </ul>
    </div>
  );
}

/** Describe the selected cell. A user has no name here until the labels of its examples have arrived. */
function describe({ user, state, share, client, isHostile }: Cell): string {
  if (user === '') return 'a user without labels';
  let text = userName(user);
  if (isHostile) text += ' (Byzantine)';
  text += `: ${state}`;
  if (state === 'training' && share > 0) text += ` ${percent(share)}`;
  if (client !== '') text += `, ${client}`;
  return text;
}

/** Count the cells of each state that occurs, in the usual order of the states. */
export function countsOf(cells: readonly Cell[]): readonly (readonly [UserState, number])[] {
  const counts = new Map<UserState, number>();
  for (const { state } of cells) counts.set(state, (counts.get(state) ?? 0) + 1);
  return USER_STATES.flatMap((state) => (counts.has(state) ? [[state, counts.get(state)!] as const] : []));
}

/** Paint the cells. That of a training user fills from the bottom, and the `selected` one gets a frame. */
function draw(
  canvas: HTMLCanvasElement,
  cells: readonly Cell[],
  grid: Grid,
  width: number,
  height: number,
  selected: number | null,
): void {
  const ratio = devicePixelRatio;
  if (canvas.width !== Math.round(width * ratio) || canvas.height !== Math.round(height * ratio)) {
    canvas.width = Math.round(width * ratio);
    canvas.height = Math.round(height * ratio);
  }
  const style = getComputedStyle(canvas);
  const colours = new Map(USER_STATES.map((state) => [state, style.getPropertyValue(`--user-${state}`)]));
  const ink = style.getPropertyValue('--text');
  const track = style.getPropertyValue('--user-assigned');
  const card = style.getPropertyValue('--card');
  const context = canvas.getContext('2d')!;
  context.setTransform(ratio, 0, 0, ratio, 0, 0);
  context.clearRect(0, 0, width, height);
  const { columns, side, gap } = grid;
  const radius = side > SMALL_SIDE ? 4 : 0;
  let currentFill = '';
  for (const [index, { state, share, isHostile }] of cells.entries()) {
    const x = (index % columns) * (side + gap);
    const y = Math.floor(index / columns) * (side + gap);
    const box = (height: number, colour: string): void => {
      // Set the colour only when it changes, because the canvas parses it each time.
      if (colour !== currentFill) context.fillStyle = currentFill = colour;
      if (radius === 0) return context.fillRect(x, y + side - height, side, height);
      context.beginPath();
      context.roundRect(x, y + side - height, side, height, Math.min(radius, height / 2));
      context.fill();
    };
    if (state === 'training') {
      box(side, track);
      // A fill of at least 3 pixels shows that the training has begun.
      box(Math.max(3, side * share), colours.get(state)!);
    } else {
      box(side, colours.get(state)!);
    }
    if (isHostile) {
      // A dot stays visible on every colour: its rim has the colour of the card.
      context.beginPath();
      context.arc(x + side / 2, y + side / 2, side / 4, 0, 2 * Math.PI);
      context.fillStyle = currentFill = ink;
      context.fill();
      context.strokeStyle = card;
      context.lineWidth = 1;
      context.stroke();
    }
    if (index === selected) {
      context.strokeStyle = ink;
      context.lineWidth = 2;
      context.strokeRect(x + 0.5, y + 0.5, side - 1, side - 1);
    }
  }
}
