/** The leader's commands that change an instance. They check epoch, deployment and host hold, then ask the host. */
import { ClusterError } from '../../errors.ts';
import { admitEpoch, refuseStaleEpoch } from '../../host/epoch.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Fenced, InstanceCommand, InstanceCommands } from '../../ports/services.ts';
import { emptyRelease } from '../base.ts';
import { isStopped } from '../guard/files.ts';
import type { HostRequest, ServiceHost } from '../service-host.ts';
import { type HostHold, heldError, openTrialOf } from './hold.ts';
import type { InstanceStatus, Monitor } from './monitor.ts';

export type Handlers<C extends InstanceCommand = InstanceCommand> = {
  [K in C]: (
    service: string,
    request: InstanceCommands[K]['request'],
    signal?: AbortSignal,
  ) => Promise<InstanceCommands[K]['result']>;
};

export interface CommandDeps {
  nodeId: string;
  /** The daemon's own directory, which has the epoch. */
  own: string;
  clock: Clock;
  host: ServiceHost;
  /** Both read linearizably, and throw ClusterError 'unavailable' without a quorum. */
  storeEpoch(): Promise<number>;
  updateEnded(updateId: string): Promise<boolean>;
}

interface CommandParts {
  hold: HostHold;
  monitorOf(service: string): Monitor | undefined;
  /** Passes a request on to the host, and announces its effect. */
  request(service: string, request: HostRequest): Promise<void>;
}

/** Added to `stop` and `ready` for the longest time that a restart holds the host. */
const marginMs = 10_000;

export function createChangeCommands(
  deps: CommandDeps,
  { hold, monitorOf, request }: CommandParts,
): Handlers<'hold' | 'activate' | 'commit' | 'rollback' | 'operate' | 'remove'> {
  const { nodeId, own, clock, host, storeEpoch } = deps;
  const admit = (epoch: number): Promise<void> => admitEpoch({ base: own, nodeId, storeEpoch }, epoch);
  /** The number of unanswered requests that need the hold. */
  let pending = 0;

  /** The epoch alone does not stop a delayed command of the current leader. */
  const fence = async ({ updateId, epoch }: Fenced): Promise<void> => {
    await admit(epoch);
    if (await deps.updateEnded(updateId)) {
      const next = `claudecluster updates show ${updateId}`;
      throw new ClusterError('refused', `deployment ${updateId} has ended`, {
        nodeId,
        wanted: 'a running deployment',
        next,
      });
    }
    refuseStaleEpoch(own, epoch, nodeId);
  };

  /** Keeps the hold until the instance has settled in an incarnation other than `replaces`. */
  const disrupt = async (service: string, change: HostRequest & Fenced, replaces?: string): Promise<null> => {
    let untilMs: number | undefined;
    let failed = false;
    hold.use({ service, updateId: change.updateId }, () => {
      if (pending > 0) return false;
      const now = monitorOf(service)?.status();
      if (now === undefined) return true;
      if (now.onTrial) return false;
      untilMs ??= clock.nowMs() + (now.spec?.stopMs ?? 0) + (now.spec?.readyMs ?? 0) + marginMs;
      if (clock.nowMs() >= untilMs) return true;
      if (now.state === 'absent') return true;
      if (isStopped(host.baseOf(service))) return now.state === 'stopped';
      const isReplaced = failed || replaces === undefined || now.process?.incarnation !== replaces;
      return isReplaced && now.state !== 'starting';
    });
    pending += 1;
    try {
      await request(service, change);
      return null;
    } catch (thrown) {
      failed = true;
      throw thrown;
    } finally {
      pending -= 1;
    }
  };

  /** The incarnation that each service's latest operation replaces. A repeated command must not choose another. */
  const operations = new Map<string, { updateId: string; replaces: string | undefined }>();

  return {
    async hold(service, { updateId, epoch, held }) {
      if (held) {
        await fence({ updateId, epoch });
        hold.take({ service, updateId });
      } else {
        refuseStaleEpoch(own, epoch, nodeId);
        hold.release({ service, updateId });
      }
      return null;
    },
    async activate(service, { updateId, epoch, release, trialMs, healthTimeoutMs, bootsMax }) {
      await fence({ updateId, epoch });
      return disrupt(service, { verb: 'activate', updateId, epoch, release, trialMs, healthTimeoutMs, bootsMax });
    },
    async commit(service, { updateId, epoch, incarnation }) {
      const monitor = monitorOf(service);
      if (monitor?.status().onTrial) await monitor.check(0);
      await fence({ updateId, epoch });
      const now = monitor?.status();
      if (now?.onTrial) requireSoaked(nodeId, service, now, incarnation);
      await request(service, { verb: 'commit', updateId, epoch, incarnation });
      return null;
    },
    // It needs no quorum and never waits for the hold (P3).
    async rollback(service, { updateId, epoch }) {
      refuseStaleEpoch(own, epoch, nodeId);
      // An activation that this command has overtaken must find no hold.
      hold.release({ service, updateId });
      const trial = openTrialOf(host.baseOf(service));
      if (trial && trial !== updateId) return null;
      const change = { verb: 'rollback', updateId, epoch } as const;
      if (trial === updateId && hold.deployment()?.updateId === updateId) return disrupt(service, change);
      await request(service, change);
      return null;
    },
    async operate(service, { updateId, epoch, action }) {
      await fence({ updateId, epoch });
      if (operations.get(service)?.updateId !== updateId) {
        const process = monitorOf(service)?.status().process;
        const stays = action === 'start' && process?.state === 'running';
        operations.set(service, { updateId, replaces: stays ? undefined : process?.incarnation });
      }
      return disrupt(service, { verb: action, updateId, epoch }, operations.get(service)?.replaces);
    },
    async remove(service, { epoch }) {
      await admit(epoch);
      const holder = hold.deployment();
      if (holder?.service === service) throw heldError(nodeId, holder);
      if (monitorOf(service) !== undefined) await request(service, { verb: 'remove' });
      operations.delete(service);
      return null;
    },
  };
}

/** P4. The empty release needs no checks and no soak. */
function requireSoaked(nodeId: string, service: string, now: InstanceStatus, incarnation: string): void {
  const { state, reason, healthyForMs, spec, process, installed } = now;
  const soakMs = spec?.soakMs ?? 0;
  const isProved = installed === emptyRelease ? state === 'absent' : state === 'healthy' && healthyForMs >= soakMs;
  const isSame = process?.incarnation === incarnation;
  if (isProved && isSame) return;
  throw new ClusterError('refused', `${service} cannot be committed on ${nodeId} yet`, {
    nodeId,
    seen: isSame ? reason || `healthy for ${healthyForMs} ms` : 'it was restarted',
    wanted: `one process that stays healthy for ${soakMs} ms`,
    next: 'wait until the service is stable; otherwise it rolls back automatically',
  });
}
