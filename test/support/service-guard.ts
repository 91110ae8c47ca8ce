/** Runs the guard of a service on a real disk. The test plays the service manager. */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished, vi } from 'vitest';
import { createDisk } from '../../src/base/files.ts';
import { readProcess } from '../../src/guard/service/files.ts';
import { noFacts, readInstance } from '../../src/guard/service/instance.ts';
import type { ServiceGuardDeps } from '../../src/guard/service/ports.ts';
import { readInstanceStart } from '../../src/guard/service/replicas.ts';
import { applyRequest } from '../../src/guard/service/requests/requests.ts';
import { applySecretCommand } from '../../src/guard/service/requests/secret-commands.ts';
import { afterExit, type ServiceExit } from '../../src/guard/service/start/exit.ts';
import { beforeStart } from '../../src/guard/service/start/start.ts';
import { removeTree } from '../../src/release/tree.ts';
import { verifyRelease } from '../../src/release/verify.ts';
import { createServiceBase } from '../../src/services/base-directory.ts';
import { sealSecret } from '../../src/services/secrets/seal.ts';
import { addServiceRelease } from '../../src/services/testing/service-tree.ts';
import { jumpingClock } from './jumping-clock.ts';

/** A host that has committed v1 and stores v2. */
export async function createHost() {
  const dir = mkdtempSync(join(tmpdir(), 'service-guard-'));
  onTestFinished(() => removeTree(dir));
  const base = join(dir, 'shop');
  createServiceBase(base);
  const [v1 = '', v2 = ''] = ['1.0.0', '2.0.0'].map((version) => addServiceRelease(base, { version }));
  const world = {
    full: false,
    /** After this many changes the disk accepts none, as after a crash. */
    changesLeft: Infinity,
    healthy: false as boolean | null,
    facts: { ...noFacts },
    log: ['Cannot find module pg'],
  };
  const clock = jumpingClock();
  const restart = vi.fn(async () => {});
  const verify = vi.fn((hash: string) => verifyRelease(base, hash));
  const hash = vi.fn((release: string) => verifyRelease(base, release));
  const prune = vi.fn(async () => {});
  const readNote = (): string =>
    JSON.stringify({
      ...readProcess(deps),
      atMs: clock.nowMs(),
      watchingSinceMs: 0,
      healthy: world.healthy,
      seen: 'refused',
    });
  const disk = createDisk((change) => {
    if (world.changesLeft-- <= 0) throw Object.assign(new Error('read-only'), { code: 'EROFS' });
    if (world.full && (change === 'create' || change === 'symlink'))
      throw Object.assign(new Error('full'), { code: 'ENOSPC' });
  });
  const deps: ServiceGuardDeps = {
    base,
    service: 'shop',
    bootId: 'boot-1',
    clock,
    // A crash in these tests loses no written data.
    disk: { ...disk, fsyncDir: () => {} },
    keyFile: join(dir, 'secrets/host.key'),
    unit: { restart, watch: async () => {}, logTail: () => world.log, readNote, facts: () => world.facts },
    releases: { verify, hash, import: verify, prune, removeAll: () => removeTree(base) },
  };
  const activate = (release: string, updateId = 'd-2', secrets?: string) =>
    applyRequest(deps, {
      verb: 'activate',
      release,
      updateId,
      epoch: 1,
      trialMs: 9000,
      healthTimeoutMs: 5000,
      bootsMax: 3,
      ...(secrets === undefined ? {} : { secrets }),
    });
  const commit = (updateId = 'd-2') =>
    applyRequest(deps, { verb: 'commit', updateId, epoch: 1, incarnation: readInstanceStart(deps)?.incarnation ?? '' });
  const ask = (verb: 'rollback' | 'restart' | 'stop' | 'start', updateId = 'd-2') =>
    applyRequest(deps, { verb, updateId, epoch: 1 });
  const start = (how: ServiceExit['how'] = 'requested') => {
    afterExit(deps, { how, exitCode: 1, signal: null });
    return beforeStart(deps);
  };
  let revisions = 0;
  /** Stores a revision with this value of TOKEN. */
  const store = (value: string, revision = String(++revisions).padStart(16, '0')): string => {
    const secrets = [sealSecret('shop', 'TOKEN', value, [applySecretCommand(deps, 'hostKey', {}).publicKey])];
    applySecretCommand(deps, 'storeSecrets', { sealed: { revision, secrets } });
    return revision;
  };
  await activate(v1, 'd-1');
  start();
  await commit('d-1');
  restart.mockClear();
  return {
    base,
    deps,
    world,
    v1,
    v2,
    restart,
    verify,
    hash,
    prune,
    activate,
    commit,
    ask,
    start,
    store,
    view: () => readInstance(base, deps),
  };
}
export type Host = Awaited<ReturnType<typeof createHost>>;
