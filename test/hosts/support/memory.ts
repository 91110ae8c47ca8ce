/** Measures the memory of claudecluster's own processes on a host, without the applications and their build commands. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Host } from './host.ts';

export interface Memory {
  /** Shared pages count once. */
  pssMb: number;
  /** One line for each process, and their sum. */
  table: string;
}

const applications = /^claudecluster-(service|process|job|run|check)[-@]/;
const builds = /^claudecluster-build-(?!watch@)/;

/** Returns the unit, name and sizes of each process below `dir`, a cgroup. */
function processesIn(dir: string, unit = ''): { name: string; pss: number; anonymous: number; rss: number }[] {
  const below = readdirSync(dir, { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .flatMap(({ name }) => processesIn(join(dir, name), name.endsWith('.service') ? name : unit));
  if (!unit.startsWith('claudecluster') || applications.test(unit)) return below;
  const pids = readFileSync(join(dir, 'cgroup.procs'), 'utf8').split('\n').filter(Boolean);
  const own = pids.flatMap((pid) => {
    const read = (file: string): string => readFileSync(`/proc/${pid}/${file}`, 'utf8');
    if (builds.test(unit) && !read('cmdline').startsWith('/usr/lib/claudecluster/')) return [];
    const sizes = read('smaps_rollup');
    const mb = (field: string): number =>
      (Number(new RegExp(`^${field}: +(\\d+)`, 'm').exec(sizes)?.[1]) * 1_024) / 1e6;
    return { name: `${unit} ${read('comm').trim()}`, pss: mb('Pss'), anonymous: mb('Pss_Anon'), rss: mb('Rss') };
  });
  return [...own, ...below];
}

/** Throws if a process ends meanwhile, so call it from `waitFor`. */
export function memoryOf(host: Host): Memory {
  const all = processesIn(host.cgroup);
  const sum = (field: 'pss' | 'anonymous' | 'rss'): number => all.reduce((total, one) => total + one[field], 0);
  const rows = [...all, { name: 'all', pss: sum('pss'), anonymous: sum('anonymous'), rss: sum('rss') }];
  const table = rows.map(
    ({ name, pss, anonymous, rss }) =>
      `${pss.toFixed(0)} MB PSS (${anonymous.toFixed(0)} anonymous), ${rss.toFixed(0)} MB RSS: ${name}`,
  );
  return { pssMb: sum('pss'), table: table.join('\n') };
}
