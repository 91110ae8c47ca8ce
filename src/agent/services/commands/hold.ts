/**
 * The host hold: one host has at most one disruption at a time. Every decision here is synchronous, which makes it
 * atomic. Open trials are read from the disk, so they hold the host across a restart of the daemon.
 */
import { existsSync } from 'node:fs';
import { readOrEmpty } from '../../../base/files.ts';
import { lockHolder } from '../../../base/lock.ts';
import { nodePaths } from '../../../base/paths.ts';
import { ClusterError } from '../../../errors.ts';
import { parseTrial } from '../../../guard/trial/trial-file.ts';
import { openTrialText } from '../../../guard/trial/trial-view.ts';
import type { Clock } from '../../../ports/clock.ts';

export interface Holder {
  service: string;
  updateId: string;
}

export interface HostHoldDeps {
  nodeId: string;
  clock: Pick<Clock, 'nowMs'>;
  /** A service with an open trial or an unfinished rollback. */
  serviceOnTrial(): Holder | null;
  /** claudecluster's own disruption. */
  ownUpdate(): Holder | null;
}

export interface HostHold {
  /** The deployment that holds the host. */
  deployment(): Holder | null;
  /** Ends a hold that is over. */
  expire(): void;
  /** Takes or renews the hold. Throws ClusterError 'unavailable', and queues the service. */
  take(who: Holder, drainMs?: number): void;
  /** Gives up an unused hold, and the place in the queue. */
  release(who: Holder): void;
  /** Keeps the place of a queued service. */
  keepPlace(service: string): void;
  /** Keeps the hold until `isOver`. Throws ClusterError 'unavailable' if `who` does not have it. */
  use(who: Holder, isOver: () => boolean): void;
}

export const unusedMs = 30_000;
/** A queued service loses its place after this time without a call. */
const placeMs = 10_000;
/** A free host waits this long for the first service in the queue. */
const turnMs = 3_000;

export function createHostHold(deps: HostHoldDeps): HostHold {
  const { nodeId, clock } = deps;
  let grant: { who: Holder; used: boolean; isOver(): boolean } | null = null;
  /** When each service last asked, in the order of arrival. */
  const queue = new Map<string, number>();
  let turn: { service: string; untilMs: number } | null = null;

  const expire = (): void => {
    if (grant?.isOver()) grant = null;
  };
  const deployment = (): Holder | null => {
    expire();
    return deps.serviceOnTrial() ?? grant?.who ?? null;
  };
  const firstInQueue = (): string | undefined => {
    const nowMs = clock.nowMs();
    for (const [service, askedMs] of queue) {
      if (turn?.service !== service) turn = { service, untilMs: nowMs + turnMs };
      if (nowMs - askedMs <= placeMs && nowMs <= turn.untilMs) return service;
      queue.delete(service);
    }
    return undefined;
  };
  const waitInQueue = ({ service }: Holder): void => {
    const holder = deployment() ?? deps.ownUpdate();
    queue.set(service, clock.nowMs());
    if (holder !== null || turn?.service === service) turn = null;
    if (holder !== null) throw heldError(nodeId, holder);
    const first = firstInQueue() ?? service;
    if (first !== service) throw heldError(nodeId, { service: first, updateId: '' });
    turn = null;
  };

  return {
    deployment,
    expire,
    take(who, drainMs = 0) {
      const holder = deployment();
      // A service continues its own disruption: a fix or a revert must not wait for the broken release to settle.
      const continues = holder?.service === who.service && (isSame(holder, who) || deps.serviceOnTrial() === null);
      if (!continues) waitInQueue(who);
      queue.delete(who.service);
      // A repeated or late request must not outlast the disruption that it was meant for.
      if (isSame(holder, who) && grant?.used !== false) return;
      const untilMs = clock.nowMs() + drainMs + unusedMs;
      grant = { who, used: false, isOver: () => clock.nowMs() >= untilMs };
    },
    release(who) {
      queue.delete(who.service);
      if (grant?.used === false && isSame(grant.who, who)) grant = null;
    },
    keepPlace(service) {
      if (queue.has(service)) queue.set(service, clock.nowMs());
    },
    use(who, isOver) {
      const holder = deployment();
      if (holder === null) {
        const next = 'no action required: the leader takes the hold again';
        throw new ClusterError('unavailable', `${who.updateId} does not hold ${nodeId}`, { nodeId, next });
      }
      if (!isSame(holder, who)) throw heldError(nodeId, holder);
      grant = { who, used: true, isOver };
    },
  };
}

const isSame = (one: Holder | null, two: Holder): boolean =>
  one?.service === two.service && one.updateId === two.updateId;

export const describeHolder = ({ service }: Holder): string =>
  service === 'claudecluster' ? 'an update of claudecluster' : `a deployment of ${service}`;

export function heldError(nodeId: string, holder: Holder): ClusterError {
  const [{ updateId }, what] = [holder, describeHolder(holder)];
  return new ClusterError('unavailable', `${nodeId} is busy with ${what}`, {
    nodeId,
    seen: updateId || what,
    wanted: 'one disruption at a time on a host',
    next: updateId === '' ? 'try again in a moment' : `wait for it: claudecluster updates watch ${updateId}`,
  });
}

/** The update id of an open trial or unfinished rollback: '' if it is unreadable, null if there is none. */
export function openTrialOf(base: string): string | null {
  // Each check of an instance asks, and a missing file costs less this way than as an error.
  const text = openTrialText(base, (path) => (existsSync(path) ? (readOrEmpty(path) ?? '') : null));
  return text === null ? null : (parseTrial(text)?.updateId ?? '');
}

/**
 * claudecluster's own disruption. `node activate` has its lock from before it asks the daemon until its trial is on the
 * disk, so reading the lock first leaves no gap.
 */
export function ownUpdateOf({
  base,
  own,
  draining,
}: {
  base: string;
  own: string;
  draining(): boolean;
}): Holder | null {
  // The released format of the lock has the command and its update in one field.
  const activating = /^activate (.+)$/.exec(lockHolder(nodePaths(own).commandLock)?.what ?? '')?.[1];
  const updateId = activating ?? openTrialOf(base) ?? (draining() ? '' : null);
  return updateId === null ? null : { service: 'claudecluster', updateId };
}
