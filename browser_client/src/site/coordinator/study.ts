/** Downloads what a run asks of the site. */
import type { ObjectStore } from '../../objects/store';
import { list, optional, parseJson, record, text } from '../../schemas/checks';
import { Ref } from '../../schemas/generated/protocol';
import type { RunEvents } from './run_events';
import type { Study } from './state';

const Dataset = record({ classes: list(text()), teacher: optional(Ref) });

/** Return null if no teacher labels the site's photos in this run. Throws ObjectError and CheckError. */
export async function readStudy(
  start: NonNullable<RunEvents['start']>,
  { site, gateway }: { readonly site: string; readonly gateway: string },
  objects: ObjectStore,
): Promise<Study | null> {
  const { id, data: started, whole } = start;
  const dataset = await objects.get(started.dataset);
  const { classes, teacher: teacherFile } = parseJson(dataset, Dataset, 'dataset');
  if (teacherFile === null) return null;
  const [manifest, teacher] = await Promise.all([objects.get(started.artifacts), objects.get(teacherFile)]);
  const coordinator = gateway.replace(/\/$/, '');
  const documents = { site, coordinator, startId: id, started: whole, dataset, manifest, teacher };
  return { site, run: started.run, id, started, classes, documents };
}
