/** A host whose guard conducts the tasks of snapshots in the test's own process. */
import { randomBytes } from 'node:crypto';
import { mkdirSync, readlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { vi } from 'vitest';
import { systemClock } from '../../src/adapters/system-clock.ts';
import { ownPaths } from '../../src/guard/proxy/files.ts';
import { applyRequest } from '../../src/guard/service/requests/requests.ts';
import { conductTask } from '../../src/guard/snapshots/conduct.ts';
import type { ConductorDeps } from '../../src/guard/snapshots/ports.ts';
import { snapshotTaskStatus } from '../../src/guard/snapshots/requests.ts';
import {
  defaultRetention,
  type RepositoryKeys,
  repositoryContext,
  type SnapshotTask,
} from '../../src/ports/snapshots.ts';
import { statusOfTask, taskStatusSchema } from '../../src/services/messages/snapshots.ts';
import { ensureHostKey } from '../../src/services/secrets/host-key.ts';
import { sealSecret } from '../../src/services/secrets/seal.ts';
import type { RunStep } from '../../src/services/snapshots/steps.ts';
import { createHost } from './service-guard.ts';

export function writeFiles(dir: string, files: Record<string, string>): void {
  mkdirSync(dir, { recursive: true });
  for (const [name, text] of Object.entries(files)) writeFileSync(join(dir, name), text);
}

export async function createSnapshotHost(keys: RepositoryKeys, runStep: RunStep) {
  const host = await createHost();
  const { deps } = host;
  deps.clock = systemClock;
  const dir = dirname(host.base);
  const keyFile = deps.keyFile ?? '';
  const hostKey = ensureHostKey(keyFile);
  const database = {
    start: vi.fn(async () => {}),
    stop: vi.fn(async () => {}),
    access: () => undefined,
    changeAccess: async () => {},
  };
  const redis = { ...database, start: vi.fn(async () => {}), stop: vi.fn(async () => {}) };
  const conductor: ConductorDeps = {
    ...deps,
    keyFile,
    keeper: () => ['keeper'],
    log: vi.fn(),
    databases: { postgres: database, redis },
    runStep,
    envFile: join(dir, 'shop.env'),
    proxy: { ...ownPaths(join(dir, '.proxy')), records: join(dir, '.records'), services: dir, keyFile },
    state: join(dir, 'state'),
    store: join(dir, 'store'),
    metaDir: join(dir, 'meta'),
    variables: { PATH: process.env.PATH ?? '' },
    reserveBytes: 0,
    imports: { bytesMax: 1 << 30, share: false, copies: 'release' },
    hostNetwork: readlinkSync('/proc/self/ns/net'),
  };
  const running = new Map<string, { stop: AbortController; ended: Promise<unknown> }>();
  deps.unit.snapshots = {
    async start(plan) {
      const stop = new AbortController();
      running.set(plan.id, {
        stop,
        ended: conductTask(conductor, plan, stop.signal).then(() => running.delete(plan.id)),
      });
    },
    stop: async (id) => running.get(id)?.stop.abort(),
    isRunning: async (id) => running.has(id),
  };
  const begin = async (task: SnapshotTask, id = randomBytes(8).toString('hex')): Promise<string> => {
    await applyRequest(deps, { verb: 'start-snapshot-task', id, task });
    return id;
  };
  const ended = async (id: string) => {
    await running.get(id)?.ended;
    return taskStatusSchema.parse(await snapshotTaskStatus(deps, id));
  };
  const sealed = sealSecret(repositoryContext('shop'), 'keys', JSON.stringify(keys), [hostKey.publicKey]);
  const order = { keys: sealed, cluster: 'c1', nodeId: 'host1' };
  const domains = ['shop.test'];
  const settings = {
    hosts: { names: [], roles: [] },
    domains,
    ownCertificates: domains,
    blocked: [],
    pausedSchedules: [],
  };
  const save: SnapshotTask & { does: 'save' } = {
    ...order,
    does: 'save',
    reason: 'manual',
    prune: 'own',
    platform: { arch: 'x64' },
    settings: { ...settings, at: '0 3 * * *', keep: defaultRetention },
  };
  return {
    ...host,
    ...{ conductor, database, hostKey, running, order, save, begin, ended },
    /** Throws the reason of a task that does not succeed. */
    async perform<Does extends SnapshotTask['does']>(task: SnapshotTask & { does: Does }, id?: string) {
      const status = statusOfTask<Does>(task.does, await ended(await begin(task, id)));
      if (status.state !== 'succeeded') throw new Error(JSON.stringify(status));
      return status.result;
    },
    stopService: () => host.ask('stop', 'd-stop').then(() => host.start()),
  };
}
