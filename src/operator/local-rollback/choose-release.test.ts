import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { createHost, type Host } from '../../../test/support/service-guard.ts';
import { markLocalRollback, readLocalRollback } from '../../guard/service/releases/local-rollback-mark.ts';
import { readServiceVersion } from '../../release/service-tree.ts';
import { serviceStampFile } from '../../release/tree-hash.js';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import { planLocalRollback } from './choose-release.ts';

async function commit(host: Host, release: string, id: string): Promise<void> {
  await host.activate(release, id);
  host.start();
  await host.commit(id);
}

function overwrite(host: Host, release: string, file: string, text: string): void {
  const path = join(host.base, 'releases', release, file);
  chmodSync(path, 0o644);
  writeFileSync(path, text);
}

const planOf = ({ base }: Host, given?: string) => planLocalRollback(base, 'shop', given);

it('a local rollback chooses the previous release, and never one that was only stored here', async () => {
  const host = await createHost();
  await expect(planOf(host)).rejects.toThrow('no earlier release');
  await expect(planOf(host, '2.0.0')).rejects.toThrow('this host has no shop 2.0.0');
  await commit(host, host.v2, 'd-2');
  expect(await planOf(host)).toMatchObject({ target: { buildHash: host.v1 }, knownGood: host.v2, endsTrial: null });
  await expect(planOf(host, '2.0.0')).rejects.toThrow('already runs');
});

it('a local rollback chooses a later release that was reverted only by its name', async () => {
  const host = await createHost();
  const stamp = readServiceVersion(join(host.base, 'releases', host.v2));
  overwrite(host, host.v2, serviceStampFile, JSON.stringify({ ...stamp, builtAt: '2999-01-01T00:00:00.000Z' }));
  await commit(host, host.v2, 'd-2');
  await commit(host, host.v1, 'd-3');
  await expect(planOf(host)).rejects.toMatchObject({ detail: { next: expect.stringContaining('one of 2.0.0') } });
  expect((await planOf(host, host.v2.slice(0, 8))).target.version).toBe('2.0.0');
});

it('a local rollback of a member warns that it checks no quorum', async () => {
  const host = await createHost();
  const spec = { v: 2 as const, version: '3.0.0', hosts: { names: ['n1'], roles: [] }, quorum: { status: ['status'] } };
  await commit(host, addServiceRelease(host.base, spec), 'd-3');
  expect((await planOf(host)).notes.join()).toContain('shop loses its quorum unless');
});

it('a local rollback ends the open trial of a deployment, and repeats one of its own', async () => {
  const host = await createHost();
  await host.activate(host.v2, 'd-2');
  expect(await planOf(host)).toMatchObject({ target: { buildHash: host.v1 }, knownGood: host.v1, endsTrial: 'd-2' });
  host.start();
  await host.commit();
  markLocalRollback(host.base, { id: 'local', release: host.v1 }, host.v2, host.deps.disk);
  await host.activate(host.v1, 'local');
  expect(await planOf(host)).toMatchObject({ target: { buildHash: host.v1 }, knownGood: host.v2, endsTrial: 'local' });
});

it('a local rollback is refused for a damaged release (P7) and for a stopped service', async () => {
  const host = await createHost();
  await commit(host, host.v2, 'd-2');
  overwrite(host, host.v1, '.claudecluster/service.json', '{}');
  await expect(planOf(host)).rejects.toThrow('damaged');
  await host.ask('stop', 'd-3');
  await expect(planOf(host)).rejects.toThrow('is stopped');
});

it('a second local rollback that fails leaves the mark of the first', async () => {
  const { base, v1, v2, deps } = await createHost();
  markLocalRollback(base, { id: 'first', release: v2 }, 'c'.repeat(64), deps.disk);
  markLocalRollback(base, { id: 'second', release: v1 }, v2, deps.disk);
  expect([readLocalRollback(base, v2), readLocalRollback(base, 'c'.repeat(64))]).toEqual(['first', undefined]);
});
