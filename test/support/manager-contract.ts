/** Contract tests for service managers. They run against both the supervisor and systemd. */
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { monotonicMs, readBootId } from '../../src/base/boot.ts';
import { readLinkHash, readTextOrNull } from '../../src/base/files.ts';
import { nodePaths } from '../../src/base/paths.ts';
import { armTrial, switchTo } from '../../src/guard/trial/arm.ts';
import type { ServiceManager } from '../../src/ports/service-manager.ts';
import { createHostDisk } from '../../src/systemd/program-ports.ts';
import type { Build } from './builds.ts';
import { waitFor } from './wait.ts';

export interface ManagedNode {
  /** The node's base directory, as seen from the test. */
  base: string;
  manager: ServiceManager;
  /** The daemon's pid and command line, or null if it is not running. */
  daemon(): Promise<{ pid: string; argv: string } | null>;
  /** A build whose daemon does nothing. */
  hangs(): Promise<Build>;
  /** Runs `work` with a service manager that is unavailable or does not watch trials. */
  without(work: (manager: ServiceManager) => Promise<void>): Promise<void>;
}

export function managerContract(kind: ServiceManager['kind'], node: () => ManagedNode): void {
  const running = (): Promise<{ pid: string; argv: string }> =>
    waitFor('a daemon', () => node().daemon(), { timeoutMs: 60_000 });

  describe(`the service manager ${kind}`, () => {
    it('reports its kind', () => expect(node().manager.kind).toBe(kind));

    it('starts a new process of the same release when a restart is requested', async () => {
      const before = await running();
      await node().manager.requestRestart('a test');
      await waitFor('another process', async () => ![undefined, before.pid].includes((await node().daemon())?.pid), {
        timeoutMs: 60_000,
      });
      expect((await running()).argv).toBe(before.argv);
    });

    it('keeps the daemon running when the end of a trial is reported twice', async () => {
      const before = await running();
      for (const _ of [1, 2]) await node().manager.disarmTrial();
      expect((await running()).pid).toBe(before.pid);
    });

    it('ends a failed trial without a command from the leader', async () => {
      const { base, manager, hangs } = node();
      const { dir, version } = await hangs();
      const { dist, releases, trial } = nodePaths(base);
      const knownGood = readLinkHash(dist) ?? '';
      const { buildHash: release } = version;
      cpSync(dir, join(releases, release), { recursive: true });
      const names = { id: 't', service: 'claudecluster', updateId: 'contract', release, knownGood, epoch: 0 };
      const since = { bootId: readBootId(), startedAtMs: monotonicMs(), armedAt: 'now' };
      const arm = (healthTimeoutMs: number): void => {
        const limits = { healthTimeoutMs, trialMs: 600_000, bootsMax: 3 };
        armTrial(base, { v: 1, ...names, ...limits, ...since }, createHostDisk());
      };
      // The reverse of a node command's order, so that the guard never sees a trial that was never switched.
      switchTo(base, release, createHostDisk());
      arm(600_000);
      // A node command that is repeated arms again.
      for (const _ of [1, 2]) await manager.armTrial();
      await manager.requestRestart('a trial');
      const runs = async (hash: string): Promise<boolean> => (await node().daemon())?.argv.includes(hash) === true;
      await waitFor('the release on trial', () => runs(release), { timeoutMs: 60_000 });
      // Expire the deadline only once the release runs. On a busy machine a fixed deadline could pass before it starts.
      arm(monotonicMs() - since.startedAtMs + 2_000);
      await waitFor('the one before', () => runs(knownGood), { timeoutMs: 60_000 });
      expect([readLinkHash(dist), readTextOrNull(trial)]).toEqual([knownGood, null]);
    });

    it('reports before the switch that it cannot watch a trial', async () => {
      await node().without(async (manager) => {
        await expect(manager.armTrial()).rejects.toMatchObject({ code: 'service-manager' });
        await manager.disarmTrial();
      });
    });
  });
}
