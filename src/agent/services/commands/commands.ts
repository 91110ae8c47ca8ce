/** The leader's commands that change an instance. They check epoch, deployment and host hold, then ask the host. */

import { ClusterError } from '../../../errors.ts';
import { admitEpoch, refuseStaleEpoch } from '../../../guard/epoch.ts';
import { isStopped } from '../../../guard/service/files.ts';
import { heldSingletons } from '../../../guard/service/replicas.ts';
import { readInstalled } from '../../../guard/trial/trial-view.ts';
import type { BuildOrder, BuildResult } from '../../../ports/builds.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Outcomes } from '../../../ports/traffic.ts';
import { readAssignment } from '../../../services/assignment.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { plainTally, tallyOf, withPeak } from '../../../services/errors.ts';
import type { Fenced, InstanceCommand, InstanceCommands } from '../../../services/messages.ts';
import type { HostRequest, ServiceHost } from '../../../services/service-host.ts';
import { instanceStopMs } from '../../../services/spec.ts';
import type { InstanceStatus } from '../health/instance-status.ts';
import { filesOf, type Monitor } from '../health/monitor.ts';
import { failedCheck } from '../health/probe.ts';
import type { InstanceRotation } from '../health/rotation.ts';
import type { SmokeTests } from '../pages/smoke.ts';
import { type HostHold, heldError, openTrialOf } from './hold.ts';

export type Handlers<C extends InstanceCommand = InstanceCommand> = {
  [K in C]: (
    service: string,
    request: InstanceCommands[K]['request'],
    signal?: AbortSignal,
  ) => Promise<InstanceCommands[K]['result']>;
};

/** What these commands need of builds.ts. */
export interface BuildOrders {
  /** Throws ClusterError 'refused', or 'unavailable' if another host should be tried. The caller has checked the epoch. */
  prepare(service: string, order: BuildOrder, secrets: string): Promise<void>;
  /** Returns the result of a build that has succeeded. Throws ClusterError 'not-found'. */
  result(service: string, id: string): BuildResult;
  /** Whether a build of the service is about to start, waits or runs. Default: of any service. */
  isActive(service?: string): boolean;
}

export interface CommandDeps {
  nodeId: string;
  /** The daemon's own directory, which has the epoch. */
  own: string;
  bootId: string;
  clock: Clock;
  host: ServiceHost;
  /** Both read linearizably, and throw ClusterError 'unavailable' without a quorum. */
  storeEpoch(): Promise<number>;
  updateEnded(updateId: string): Promise<boolean>;
  /** Default: this host does not build. */
  builds?: BuildOrders;
  smoke?: SmokeTests | undefined;
  /** Default: no release has had a request. */
  traffic?: { lastHour(service: string, release: string): Outcomes };
}

export interface CommandParts {
  hold: HostHold;
  monitorOf(service: string): Monitor | undefined;
  /** Passes a request on to the host, and announces its effect. */
  request(service: string, request: HostRequest): Promise<void>;
  /** Announces the effect of work that leaves the serving process alone. */
  announced<T>(service: string, work: Promise<T>): Promise<T>;
}

/** Added to `stop` and `ready` for the longest time that a restart holds the host. */
const marginMs = 10_000;

/** Both throw ClusterError for a command of a former leader (P6). */
export function createFences({ nodeId, own, storeEpoch, updateEnded }: CommandDeps) {
  const admit = (epoch: number): Promise<void> => admitEpoch({ base: own, nodeId, storeEpoch }, epoch);
  /** The epoch alone does not stop a delayed command of the current leader. */
  const fence = async ({ updateId, epoch }: Fenced): Promise<void> => {
    await admit(epoch);
    if (await updateEnded(updateId)) {
      const next = `claudecluster updates show ${updateId}`;
      throw new ClusterError('refused', `deployment ${updateId} has ended`, {
        nodeId,
        wanted: 'a running deployment',
        next,
      });
    }
    refuseStaleEpoch(own, epoch, nodeId);
  };
  return { admit, fence };
}

export function createChangeCommands(
  deps: CommandDeps,
  { hold, monitorOf, request, announced }: CommandParts,
): Handlers<
  | 'hold'
  | 'activate'
  | 'commit'
  | 'rollback'
  | 'operate'
  | 'acceptEmptyData'
  | 'assign'
  | 'remove'
  | 'lastResort'
  | 'startBeside'
  | 'stopBeside'
  | 'share'
> {
  const { nodeId, own, clock, host } = deps;
  const { admit, fence } = createFences(deps);
  /** The unanswered requests that need the hold. */
  const pending = new Set<{ service: string }>();
  /** By service: the deployment that has used its hold. It must take the hold again before another drain. */
  const usedBy = new Map<string, string>();

  const rotate = (service: string, change: (rotation: InstanceRotation, now: InstanceStatus) => void): void => {
    const monitor = monitorOf(service);
    if (monitor === undefined) return;
    change(monitor.rotation, monitor.status());
    monitor.status();
  };

  /** Keeps the hold until the instance has settled in an incarnation other than `replaces`. */
  const disrupt = async (
    service: string,
    change: HostRequest & Fenced,
    { replaces, sharesHost }: { replaces?: string | undefined; sharesHost?: boolean | undefined } = {},
  ): Promise<null> => {
    let untilMs: number | undefined;
    let failed = false;
    const isOver = (): boolean => {
      if (pending.values().some((one) => one.service === service)) return false;
      const monitor = monitorOf(service);
      if (monitor === undefined) return true;
      // Each report asks this of all trials that share the host, and a status would read many more files.
      if (openTrialOf(host.baseOf(service)) !== null) return false;
      const now = monitor.status();
      untilMs ??= clock.nowMs() + (now.spec === null ? 0 : instanceStopMs(now.spec) + now.spec.readyMs) + marginMs;
      if (clock.nowMs() >= untilMs) return true;
      if (now.state === 'absent') return true;
      if (isStopped(host.baseOf(service))) return now.state === 'stopped';
      const isReplaced = failed || replaces === undefined || now.process?.incarnation !== replaces;
      return isReplaced && now.state !== 'starting' && now.findings.web !== 'starting';
    };
    hold.use({ service, updateId: change.updateId }, isOver, sharesHost);
    usedBy.set(service, change.updateId);
    const unanswered = { service };
    pending.add(unanswered);
    try {
      await whileDrained(monitorOf(service), change, () => request(service, change));
      return null;
    } catch (thrown) {
      failed = true;
      throw thrown;
    } finally {
      pending.delete(unanswered);
    }
  };

  /** The guard judges without the daemon, so it gets the figures of the release that serves in advance. */
  const lastHour = (service: string, asked: { judge?: true; usual?: Outcomes }) => {
    if (!asked.judge) return {};
    const own = deps.traffic?.lastHour(service, readInstalled(host.baseOf(service)) ?? '');
    // Long requests stay with a process that turns unhealthy, so the other hosts may not have seen them.
    const usual = withPeak(tallyOf(asked.usual ?? own), own?.waiting);
    return { before: plainTally(usual), ...((asked.usual ?? usual.waiting) !== undefined && { usual }) };
  };

  /** Traffic moves only to a process that passes a check now. A repeated command finds that it has moved. */
  const requireHealthyBeside = async (service: string, updateId: string, incarnation: string): Promise<void> => {
    const outcome = await monitorOf(service)?.checkBeside(incarnation);
    const { passed, seen, cause } = outcome ?? failedCheck('not deployed on this node');
    if (passed || openTrialOf(host.baseOf(service)) === updateId) return;
    if (host.process(service)?.incarnation === incarnation || switchedBy.get(service) === updateId) return;
    // The leader tries again, because the process may only be busy.
    throw new ClusterError(
      cause === 'timeout' ? 'unavailable' : 'refused',
      `${service} cannot switch to its new process on ${nodeId}`,
      {
        nodeId,
        seen,
        wanted: 'a new process that passes its health check',
        next: `the traffic has not moved; see the output of the new process: claudecluster logs ${service}`,
      },
    );
  };
  /** By service: the latest restart that has moved the traffic. */
  const switchedBy = new Map<string, string>();

  /** The incarnation that each service's latest operation replaces. A repeated command must not choose another. */
  const operations = new Map<string, { updateId: string; replaces: string | undefined }>();

  return {
    async hold(service, { updateId, epoch, held, drainMs, sharesHost }) {
      if (held) {
        await fence({ updateId, epoch });
        // A delayed drain would take the new process out while the leader stops the next host.
        if (drainMs !== undefined && usedBy.get(service) === updateId) return null;
        // The trial of an ended deployment still holds the host. It drains before the leader rolls it back.
        const trial = openTrialOf(host.baseOf(service));
        if (drainMs !== undefined && trial && trial !== updateId)
          rotate(service, (rotation) => rotation.beginDrain(trial, drainMs, true));
        hold.take({ service, updateId }, { drainMs, sharesHost });
        usedBy.delete(service);
        monitorOf(service)?.rotation.endDrain((drain) => drain.updateId !== updateId && !drain.used);
        if (drainMs !== undefined)
          rotate(service, (rotation, now) => rotation.beginDrain(updateId, drainMs, now.onTrial));
      } else {
        refuseStaleEpoch(own, epoch, nodeId);
        hold.release({ service, updateId });
        rotate(service, (rotation) => rotation.endDrain((drain) => drain.updateId === updateId && !drain.used));
      }
      return null;
    },
    async lastResort(service, { epoch, on }) {
      await admit(epoch);
      rotate(service, (rotation) => {
        rotation.lastResort = on;
      });
      return null;
    },
    async startBeside(service, { smoke: scope, worked, checkPrivate, ...asked }) {
      const beginSmoke = await deps.smoke?.prepare(service, { ...asked, scope, worked, checkPrivate, inPlace: false });
      await fence(asked);
      beginSmoke?.();
      await announced(service, host.request(service, { verb: 'start-beside', ...asked }));
      return null;
    },
    async stopBeside(service, asked) {
      await admit(asked.epoch);
      await announced(service, host.request(service, { verb: 'stop-beside', ...asked }));
      await monitorOf(service)?.baseline.awaitQuickExit();
      return null;
    },
    async share(service, asked) {
      const { updateId, incarnation, percent } = asked;
      // The guard judges a process that has its share already.
      const isNew = percent > 0 && host.beside?.(service)?.share === undefined;
      if (isNew) await requireHealthyBeside(service, updateId, incarnation);
      await fence(asked);
      await announced(service, host.request(service, { verb: 'share', ...asked, ...lastHour(service, asked) }));
      return null;
    },
    async activate(service, { smoke: scope, worked, checkPrivate, sharesHost, ...trial }) {
      if (trial.beside !== undefined) await requireHealthyBeside(service, trial.updateId, trial.beside);
      const beginSmoke = await deps.smoke?.prepare(service, { ...trial, scope, worked, checkPrivate, inPlace: true });
      await fence(trial);
      beginSmoke?.();
      return disrupt(service, { verb: 'activate', ...trial, ...lastHour(service, trial) }, { sharesHost });
    },
    async commit(service, { updateId, epoch, incarnation }) {
      const monitor = monitorOf(service);
      const before = monitor?.status();
      if (before?.onTrial) await Promise.all([monitor?.check(0), before.spec?.quorum && monitor?.member.ask()]);
      await fence({ updateId, epoch });
      const now = monitor?.status();
      if (now?.onTrial) {
        requireSoaked(nodeId, service, now, incarnation);
        requireCaughtUp(nodeId, service, now);
        monitor?.rotation.endDrain((drain) => drain.updateId === updateId);
      }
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
      if (trial === updateId && hold.deployment(service)?.updateId === updateId) return disrupt(service, change);
      monitorOf(service)?.rotation.endDrain((drain) => drain.updateId === updateId && !drain.used);
      await request(service, change);
      return null;
    },
    async operate(service, { updateId, epoch, action, process: only, beside }) {
      if (beside !== undefined) await requireHealthyBeside(service, updateId, beside);
      await fence({ updateId, epoch });
      if (operations.get(service)?.updateId !== updateId) {
        const process = monitorOf(service)?.status().process;
        const stays = action === 'start' && process?.state === 'running';
        operations.set(service, { updateId, replaces: stays ? undefined : process?.incarnation });
      }
      const ofRestart = action === 'restart' && { ...(only && { process: only }), ...(beside && { beside }) };
      const replaces = operations.get(service)?.replaces;
      await disrupt(service, { verb: action, updateId, epoch, ...ofRestart }, { replaces });
      if (beside !== undefined) switchedBy.set(service, updateId);
      return null;
    },
    async acceptEmptyData(service, fenced) {
      await fence(fenced);
      if (host.remembersData) await host.request(service, { verb: 'check-data', acceptEmpty: true });
      return null;
    },
    async assign(service, assignment) {
      await admit(assignment.epoch);
      await request(service, { verb: 'assign', ...assignment });
      const stored = readAssignment(host.baseOf(service));
      if (stored === null)
        throw new ClusterError('disk', `cannot read the assignment of ${service}`, {
          next: `check the disk of ${nodeId}`,
        });
      return {
        assigned: [stored.epoch, stored.sequence],
        held: heldSingletons(filesOf(deps, service), stored.singletons),
      };
    },
    async remove(service, { epoch, keepData }) {
      await admit(epoch);
      const holder = hold.deployment(service);
      if (holder?.service === service) throw heldError(nodeId, holder);
      // The leader may have decided this before the build was admitted. It tries again later.
      if (deps.builds?.isActive(service)) throw new ClusterError('unavailable', `${nodeId} is building ${service}`);
      if (monitorOf(service) !== undefined) await request(service, { verb: 'remove', ...(keepData && { keepData }) });
      operations.delete(service);
      usedBy.delete(service);
      switchedBy.delete(service);
      deps.smoke?.forget(service);
      return null;
    },
  };
}

/** A drained process may pass its checks while it stops, so it stays out of rotation until it is replaced. */
async function whileDrained(
  monitor: Monitor | undefined,
  change: HostRequest & Fenced,
  work: () => Promise<void>,
): Promise<void> {
  const { verb, updateId } = change;
  if (!monitor?.rotation.isDrainedBy(updateId)) return work();
  const { rotation, status } = monitor;
  const stopMs = status().spec?.stopMs ?? 0;
  rotation.useDrain(updateId, Number.POSITIVE_INFINITY);
  try {
    await work();
  } finally {
    rotation.useDrain(updateId, stopMs + marginMs);
    // An activation that began no trial stops nothing.
    if (verb === 'activate' && !status().onTrial) rotation.endDrain((drain) => drain.updateId === updateId);
    status();
  }
}

/** P4. The empty release needs no checks and no soak. */
function requireSoaked(nodeId: string, service: string, now: InstanceStatus, incarnation: string): void {
  const { state, reason, healthyForMs, spec, process, installed } = now;
  const soakMs = spec?.soakMs ?? 0;
  const isProved = installed === emptyRelease ? state === 'absent' : state === 'healthy' && healthyForMs >= soakMs;
  const isSame = process?.incarnation === incarnation;
  const { unanswered } = now.findings;
  if (isProved && isSame && unanswered === undefined) return;
  throw new ClusterError('refused', `${service} cannot be committed on ${nodeId} yet`, {
    nodeId,
    seen: isSame ? reason || unanswered || `healthy for ${healthyForMs} ms` : 'it was restarted',
    wanted: `one process that stays healthy for ${soakMs} ms`,
    next: 'wait until the service is stable; otherwise it rolls back automatically',
  });
}

/** The next member stops after a commit, so this one must be able to take its place in the quorum. */
function requireCaughtUp(nodeId: string, service: string, { spec, findings: { member } }: InstanceStatus): void {
  if (spec?.quorum === undefined || (member?.status?.caughtUp && member.caughtUpForMs >= spec.soakMs)) return;
  const progress = member?.status?.caughtUp ? `caught up for ${member.caughtUpForMs} ms` : 'not caught up';
  throw new ClusterError('refused', `${service} cannot be committed on ${nodeId} yet`, {
    nodeId,
    seen: member?.problem ? `no answer from its status command: ${member.problem}` : progress,
    wanted: `a member that stays caught up for ${spec.soakMs} ms`,
    next: 'wait until the member has caught up; otherwise it rolls back automatically',
  });
}
