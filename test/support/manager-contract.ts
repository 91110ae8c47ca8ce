/** What every service manager owes a node, whatever stands behind the port: one list of cases, for our supervisor and for systemd. */
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { monotonicMs, readBootId } from '../../src/base/boot.ts';
import { readLinkHash, readTextOrNull } from '../../src/base/files.ts';
import { nodePaths } from '../../src/base/paths.ts';
import { createHostDisk } from '../../src/host/managers/systemd/root-ports.ts';
import type { ServiceManager } from '../../src/ports/service-manager.ts';
import { armTrial, switchTo } from '../../src/trial/arm.ts';
import type { Build } from './builds.ts';
import { waitFor } from './wait.ts';

export interface ManagedNode {
  /** Its releases, dist and trial, seen from here. */
  base: string;
  manager: ServiceManager;
  /** The daemon's process and its command line, as the system has them; null: none runs. */
  daemon(): Promise<{ pid: string; argv: string } | null>;
  /** A build whose daemon does nothing. */
  hangs(): Promise<Build>;
  /** Runs `work` with a manager that is not there, or does not watch. */
  without(work: (manager: ServiceManager) => Promise<void>): Promise<void>;
}

export function managerContract(kind: ServiceManager['kind'], node: () => ManagedNode): void {
  const running = (): Promise<{ pid: string; argv: string }> =>
    waitFor('a daemon', () => node().daemon(), { timeoutMs: 60_000 });

  describe(`the service manager ${kind}`, () => {
    it('is what it says', () => expect(node().manager.kind).toBe(kind));

    it('has a new process after a restart that was asked for, of the same release', async () => {
      const before = await running();
      await node().manager.requestRestart('a test');
      await waitFor('another process', async () => ![undefined, before.pid].includes((await node().daemon())?.pid), {
        timeoutMs: 60_000,
      });
      expect((await running()).argv).toBe(before.argv);
    });

    it('that is told twice of the end of a trial leaves what runs alone', async () => {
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
      // Its time ends only now that it runs: on a busy machine any other might be over before the release has begun.
      arm(monotonicMs() - since.startedAtMs + 2_000);
      await waitFor('the one before', () => runs(knownGood), { timeoutMs: 60_000 });
      expect([readLinkHash(dist), readTextOrNull(trial)]).toEqual([knownGood, null]);
    });

    it('that watches nothing says so before anything is switched', async () => {
      await node().without(async (manager) => {
        await expect(manager.armTrial()).rejects.toMatchObject({ code: 'service-manager' });
        await manager.disarmTrial();
      });
    });
  });
}
