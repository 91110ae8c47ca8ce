/** The daemon's access to root's program for reboots (root/reboot/). */
import { existsSync, statSync } from 'node:fs';
import { machine } from 'node:os';
import { join } from 'node:path';
import { orElse, readOrEmpty } from '../../base/files.ts';
import type { Clock } from '../../ports/clock.ts';
import type { RebootFacts } from '../../ports/reboots.ts';
import { databaseRestartMarkOf, type HostPaths, rebootMarkOf, rebootNeedOf } from '../../systemd/host-paths.ts';
import { callOnDemand } from '../../systemd/on-demand.ts';
import type { RebootHost } from '../services/commands/reboot.ts';
import { readAnswer } from './helper-client.ts';

export interface InstalledRebootHost extends Omit<RebootHost, 'quorumCheck'> {
  /** For each heartbeat: why the host needed a reboot at the last scan, or ''. It begins a scan if one is due. */
  need(): string;
}

/** It is shorter than the hold. */
const answerMs = 45_000;
/** A scan starts a program, so it waits until one of these has changed, or the last result is old. */
const changedByUpgrades = ['/var/lib/dpkg/status', '/boot', '/usr/bin', '/usr/sbin', `/usr/lib/${machine()}-linux-gnu`];
const compareMs = 30_000;
/** A restart of a service can end the need. */
const resultMs = { needed: 300_000, otherwise: 6 * 3_600_000 };

export function createInstalledRebootHost(paths: HostPaths, clock: Pick<Clock, 'nowMs'>): InstalledRebootHost {
  const ask = async <T>(verb: string): Promise<T> =>
    readAnswer<T>(await callOnDemand(join(paths.run, 'reboot.sock'), 'claudecluster-reboot', { verb }, answerMs));
  const stamped = [...changedByUpgrades, databaseRestartMarkOf(paths.run)];
  const readStamp = (): string => stamped.map((path) => orElse(() => statSync(path).ctimeMs, 0)).join();
  let last = { need: readOrEmpty(rebootNeedOf(paths.run)) ?? '', stamp: '', untilMs: 0 };
  let comparedMs = clock.nowMs();
  const scan = async (): Promise<string> => {
    const stamp = readStamp();
    const { need } = await ask<{ need: string }>('need');
    last = { need, stamp, untilMs: clock.nowMs() + (need ? resultMs.needed : resultMs.otherwise) };
    return need;
  };
  return {
    async inspect(withNeed) {
      const need = withNeed && (await scan());
      return { ...(await ask<Pick<RebootFacts, 'forbidden' | 'busy'>>('inspect')), ...(need && { need }) };
    },
    // A proxy that hangs has no request to lose, and may be the reason for the reboot.
    drainProxy: () => ask<void>('drain').catch(() => {}),
    request: () => ask('reboot'),
    isRequested: () => existsSync(rebootMarkOf(paths.run)),
    need() {
      if (clock.nowMs() - comparedMs < compareMs) return last.need;
      comparedMs = clock.nowMs();
      // A scan that fails stays due.
      if (comparedMs >= last.untilMs || readStamp() !== last.stamp) void scan().catch(() => {});
      return last.need;
    },
  };
}
