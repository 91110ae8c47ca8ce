/** Samples the memory of claudecluster's units on a host. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { orElse } from '../../src/base/files.ts';
import type { Host } from '../../test/hosts/support/host.ts';

export interface ProcessMemory {
  /** The directory of its cgroup. */
  unit: string;
  program: string;
  mb: number;
}

const read = (path: string): string => orElse(() => readFileSync(path, 'utf8'), '');

const ourUnits = /\/claudecluster(?!-service@)[^/]*\.service$/;

/**
 * The anonymous memory of each process. Unlike PSS, it is cheap enough to sample.
 * @param units default: ours, without the services' own
 */
export function sampleMemory({ cgroup: unit }: Pick<Host, 'cgroup'>, units = ourUnits): ProcessMemory[] {
  const pids = units.test(unit) ? read(join(unit, 'cgroup.procs')).split('\n') : [];
  const children = orElse(() => readdirSync(unit, { withFileTypes: true }), []).filter((entry) => entry.isDirectory());
  return [
    ...pids.map((pid) => {
      const status = read(`/proc/${pid}/status`);
      const kib = Number(/RssAnon:\s+(\d+)/.exec(status)?.[1] ?? 0);
      return { unit, program: /^Name:\t(.*)/.exec(status)?.[1] ?? '', mb: (kib * 1024) / 1e6 };
    }),
    ...children.flatMap(({ name }) => sampleMemory({ cgroup: join(unit, name) }, units)),
  ];
}
