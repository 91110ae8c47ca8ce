/** What a database of etcd says of the cluster that it is of, before it is one again: values stand in it as they were written. */
import { createReadStream } from 'node:fs';

/** The overlap between chunks. It is longer than any match. */
const overlap = 400;

export interface Inside {
  /** The creation times of the cluster. Two clusters may share an id. */
  created: string[];
  /** The ids of its initialisation and recoveries, where they have one. */
  foundings: string[];
}

/**
 * Scans a database for the records of a cluster; bbolt stores values verbatim. Returns null if the database belongs to
 * another cluster. Throws errno errors.
 */
export async function lookInside(file: string, clusterId: string): Promise<Inside | null> {
  const value = new RegExp(`"clusterId":"${clusterId}","createdAt":"([^"]*)"(?:,"founding":"([0-9a-f-]+)")?`, 'g');
  const [created, foundings] = [new Set<string>(), new Set<string>()];
  let held = '';
  for await (const chunk of createReadStream(file, { highWaterMark: 1 << 20, encoding: 'latin1' })) {
    held += chunk as string;
    for (const [, at = '', founding] of held.matchAll(value)) {
      created.add(at);
      if (founding !== undefined) foundings.add(founding);
    }
    held = held.slice(-overlap);
  }
  return created.size === 0 ? null : { created: [...created], foundings: [...foundings] };
}
