/** What a site keeps about one run. */
import { resultOf } from '../../objects/database';
import { compact, type Connection, keysUnder } from './connection';

/** What must be on the disk together with the facts, before anything leaves. */
export interface Together<Sent> {
  /** Replace the site's groups, which all runs share. */
  readonly groups?: Uint8Array | null | undefined;
  /** A further entry for the log. */
  readonly sent?: Sent | undefined;
}

/**
 * `Facts` has a property for each thing to keep, such as the approval, the answered tasks with the last sums, and the
 * last model. `Sent` is an entry in the log of what was sent. Their shapes are part of the database's format.
 */
export class RunRecord<Facts extends object, Sent> {
  constructor(
    private readonly connection: Connection,
    private readonly start: string,
  ) {}

  get<Name extends keyof Facts & string>(name: Name): Promise<Facts[Name] | null> {
    return this.connection.read(['runs'], async (stores) => {
      return (await resultOf<Facts[Name] | undefined>(stores('runs').get([this.start, name]))) ?? null;
    });
  }

  /** Store all or nothing, and resolve once it is on the disk. Facts that are not named stay. */
  set(facts: Partial<Facts>, { groups, sent }: Together<Sent> = {}): Promise<void> {
    return this.connection.write(['runs', 'sent'], async (stores) => {
      for (const [name, value] of Object.entries(facts)) stores('runs').put(value, [this.start, name]);
      if (groups) stores('facts').put(compact(groups), 'groups');
      if (sent === undefined) return;
      const count = await resultOf(stores('sent').count(keysUnder(this.start)));
      stores('sent').add(sent, [this.start, count]);
    });
  }

  /** Return the log, the oldest entry first. */
  sent(): Promise<Sent[]> {
    return this.connection.read(['sent'], (stores) => resultOf(stores('sent').getAll(keysUnder(this.start))));
  }
}
