/** The teacher's screen while the pupils take photos. It counts the photos of each thing that the model will learn. */
import type { JSX } from 'preact';
import { quantity } from '../../dashboard/format';
import { WANTED_PHOTOS } from '../../schemas/generated/lesson';
import { Dots } from './dots';
import { readyPhones } from './readiness';
import type { Lesson } from './screen';

export function Photos({ view }: Lesson): JSX.Element {
  const { things, photos, phones } = view;
  // A bar is full when each phone has taken the wanted photos, unless some class has even more.
  const fullBar = Math.max(1, WANTED_PHOTOS * phones.length, ...photos);
  return (
    <>
      <div class="halves">
        <section class="card">
          <h2>
            {readyPhones(view)} of {quantity(phones.length, 'phones')} ready
          </h2>
          <ul class="counts" aria-label="Photos of each thing">
            {things.map((name, thing) => (
              <li key={name} style={{ '--share': (photos[thing] ?? 0) / fullBar, '--here': `var(--run-${thing})` }}>
                <bdi>{name}</bdi> <b>{quantity(photos[thing] ?? 0, 'photos')}</b>
              </li>
            ))}
          </ul>
        </section>
        <section class="card">
          <h2>Your photos stay on your phone</h2>
          <DataFlow />
        </section>
      </div>
      <Dots view={view} />
    </>
  );
}

/** A drawing of a phone (left) and the laptop (right), with arrows for what they send each other. */
const DataFlow = (): JSX.Element => (
  <svg
    class="flow"
    viewBox="0 0 400 220"
    role="img"
    aria-label="The laptop sends the model to each phone. The phone keeps its photos and sends back only a change of the model."
  >
    <rect x="8" y="14" width="96" height="166" rx="14" />
    <rect x="276" y="52" width="108" height="76" rx="6" />
    <path d="M264 140h132M44 26h24M305 72l25 18-25 18M330 90h27" />
    {[38, 82, 126].map((y) => (
      <path key={y} class="picture" d={`M26 ${y}h60v38h-60zm0 32l18-18 14 14 8-8 20 16`} />
    ))}
    <path class="nodes" d="M305 72h0M305 108h0M330 90h0M357 90h0" />
    <path class="arrow" d="M258 68H120l12-9m-12 9l12 9M120 114h138l-12-9m12 9l-12 9" />
    <text x="190" y="52">
      the model
    </text>
    <text x="190" y="142">
      a change
    </text>
    <text x="56" y="206">
      photos
    </text>
    <text x="330" y="206">
      no photos
    </text>
  </svg>
);
