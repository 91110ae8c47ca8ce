/** A project that keeps each entry in all four kinds of data. Its worker and its schedule log the name of their host. */
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fetchFrom, type Site } from './domains.ts';
import type { Host } from './host.ts';

export const ledgerPackages = ['postgresql', 'redis-server'];
/** For `underWrites`. */
export const ledgerPath = '/add/ID';

export function writeLedger(dir: string, fields: object): void {
  const manifest = {
    name: 'ledger',
    run: 'node server.mjs',
    health: '/',
    database: 'postgres',
    redis: true,
    data: ['uploads'],
    processes: { worker: { run: 'node server.mjs worker', singleton: true } },
    schedule: { report: { at: '* * * * *', run: 'node server.mjs report' } },
    ...fields,
  };
  mkdirSync(dir, { recursive: true });
  writeFileSync(join(dir, 'claudecluster.yaml'), JSON.stringify(manifest));
  cpSync(new URL('ledger-server.js', import.meta.url), join(dir, 'server.mjs'));
}

/** Asks the host's proxy. Returns each id that a store lacks or has twice, with the store's name. */
export async function findWrongEntries(host: Host, site: Site, acknowledged: string[]): Promise<string[]> {
  const stores = JSON.parse(await fetchFrom(host, site, '/entries')) as Record<string, string[]>;
  return ['postgres', 'redis', 'sqlite', 'uploads'].flatMap((store) => {
    const ids = stores[store] ?? [];
    const isThereOnce = (id: string): boolean => ids.includes(id) && ids.indexOf(id) === ids.lastIndexOf(id);
    return acknowledged.filter((id) => !isThereOnce(id)).map((id) => `${store} ${id}`);
  });
}
