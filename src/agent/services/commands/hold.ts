/**
 * The host hold: one host has at most one disruption at a time. Only side-by-side trials may share it
 * (shared-trials.ts). Every decision here is synchronous, which makes it atomic. Open trials are read from the disk, so
 * they hold the host across a restart of the daemon.
 */
import { existsSync } from 'node:fs';
import { readOrEmpty } from '../../../base/files.ts';
import { lockHolder } from '../../../base/lock.ts';
import { nodePaths } from '../../../base/paths.ts';
import { sum } from '../../../base/sum.ts';
import { ClusterError } from '../../../errors.ts';
import { parseTrial } from '../../../guard/trial/trial-file.ts';
import { openTrialText } from '../../../guard/trial/trial-view.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Holder, SharedTrials } from './shared-trials.ts';

export type { Holder };

export interface HostHoldDeps {
  nodeId: string;
  clock: Pick<Clock, 'nowMs'>;
  /** The services with an open trial or an unfinished rollback. */
  servicesOnTrial(): Holder[];
  /** claudecluster's own disruption. */
  ownUpdate(): Holder | null;
  shared: SharedTrials;
}

export interface HostHold {
  /** A deployment that holds the host. Of several, it is the one of `service`. */
  deployment(service?: string): Holder | null;
  /** Ends the holds that are over. */
  expire(): void;
  /** Takes or renews the hold. Throws ClusterError 'unavailable', and queues the service. */
  take(who: Holder, options?: { drainMs?: number | undefined; sharesHost?: boolean | undefined }): void;
  /** Gives up an unused hold, and the place in the queue. */
  release(who: Holder): void;
  /** Keeps the place of a queued service. */
  keepPlace(service: string): void;
  /**
   * Whether trials share the host, and a request of the service would join them or get a place in the queue. They may
   * never leave the host free for a service that only waits.
   */
  invites(service: string): boolean;
  /** Keeps the hold until `isOver`. Throws ClusterError 'unavailable' unless `who` has one that permits this use. */
  use(who: Holder, isOver: () => boolean, sharesHost?: boolean): void;
}

export const unusedMs = 30_000;
/** A queued service loses its place after this time without a call. */
const placeMs = 10_000;
/** A free host waits this long for the first service in the queue. */
const turnMs = 3_000;

/** The spare memory that a trial needs to share the host, in bytes. null: it must be alone. */
type Need = number | null;

interface Grant {
  who: Holder;
  need: Need;
  used: boolean;
  isOver(): boolean;
}

export function createHostHold(deps: HostHoldDeps): HostHold {
  const { nodeId, clock, shared } = deps;
  /** By service. */
  const grants = new Map<string, Grant>();
  /** By service, in the order of arrival. */
  const queue = new Map<string, { askedMs: number; need: Need }>();
  let turn: { service: string; untilMs: number } | null = null;

  const expire = (): void => {
    for (const [service, grant] of grants) if (grant.isOver()) grants.delete(service);
  };
  /** One for each service. Those on trial come first. */
  const holders = (): Holder[] => {
    expire();
    const trials = deps.servicesOnTrial();
    const granted = [...grants.values()].map(({ who }) => who);
    return [...trials, ...granted.filter((who) => !trials.some(({ service }) => service === who.service))];
  };
  const grantOf = (who: Holder): Grant | undefined => {
    const grant = grants.get(who.service);
    return grant && isSame(grant.who, who) ? grant : undefined;
  };
  const isOnTrial = (service: string): boolean => deps.servicesOnTrial().some((one) => one.service === service);
  /** A daemon that has restarted knows that a trial may be shared only if it has been. */
  const needOf = (holder: Holder): Need => {
    const grant = grantOf(holder);
    if (grant !== undefined) return grant.need;
    return shared.isShared(holder) ? shared.needOf(holder.service) : null;
  };

  const deployment = (service?: string): Holder | null => {
    const all = holders();
    const own = all.find((one) => one.service === service);
    if (own === undefined) return all[0] ?? null;
    // A trial that began without a grant, as just before a restart of the daemon, overrules a grant.
    const rival = all.find((one) => one !== own && !(shared.isShared(one) && shared.isShared(own)));
    return rival === undefined || isOnTrial(own.service) ? own : rival;
  };

  /** A trial passes only those in the queue that can share the host with it, so it starves none. */
  const mayJoin = (service: string, present: Holder[]): boolean => {
    if (present.some((one) => one.service === service) || deps.ownUpdate() !== null) return false;
    const waiting = [...queue].filter(([, { askedMs }]) => clock.nowMs() - askedMs <= placeMs);
    const upToOwn = waiting.slice(0, waiting.findIndex(([name]) => name === service) + 1);
    const needs = [...present.map(needOf), ...upToOwn.map(([, { need }]) => need)];
    if (needs.length < 2 || !needs.every((need) => need !== null)) return false;
    return !present.some((one) => shared.hasFailed(one)) && shared.hasSpareMemory(service, sum(needs));
  };
  const firstInQueue = (): string | undefined => {
    const nowMs = clock.nowMs();
    for (const [service, { askedMs }] of queue) {
      if (turn?.service !== service) turn = { service, untilMs: nowMs + turnMs };
      if (nowMs - askedMs <= placeMs && nowMs <= turn.untilMs) return service;
      queue.delete(service);
    }
    return undefined;
  };
  const recordShared = (who: Holder, [first, ...further]: Holder[]): void => {
    if (first === undefined) return;
    try {
      shared.record([first, ...further, who]);
    } catch {
      // Without the record a failure would block a release, so the trial waits for a free host.
      throw heldError(nodeId, first);
    }
  };
  const waitInQueue = (who: Holder, need: Need, present: Holder[]): void => {
    const { service } = who;
    const holder = present[0] ?? deps.ownUpdate();
    queue.set(service, { askedMs: clock.nowMs(), need });
    if (holder !== null || turn?.service === service) turn = null;
    if (mayJoin(service, present)) recordShared(who, present);
    else if (holder !== null) throw heldError(nodeId, holder);
    else {
      const first = firstInQueue() ?? service;
      if (first !== service) throw heldError(nodeId, { service: first, updateId: '' });
    }
    turn = null;
  };

  return {
    deployment,
    expire,
    take(who, { drainMs = 0, sharesHost = false } = {}) {
      const { service } = who;
      const present = holders();
      const holder = deployment(service);
      const renews = isSame(holder, who);
      // A service continues its own disruption: a fix or a revert must not wait for the broken release to settle.
      const continues = renews || (holder?.service === service && present.length === 1 && !isOnTrial(service));
      const asked = sharesHost && !continues ? shared.needOf(service) : null;
      const need = renews ? needOf(who) : asked;
      if (!continues) waitInQueue(who, need, present);
      queue.delete(service);
      // A repeated or late request must not outlast the disruption that it was meant for.
      if (renews && grants.get(service)?.used !== false) return;
      const untilMs = clock.nowMs() + drainMs + unusedMs;
      grants.set(service, { who, need, used: false, isOver: () => clock.nowMs() >= untilMs });
    },
    release(who) {
      queue.delete(who.service);
      if (grantOf(who)?.used === false) grants.delete(who.service);
    },
    keepPlace(service) {
      const place = queue.get(service);
      if (place !== undefined) place.askedMs = clock.nowMs();
    },
    invites(service) {
      const present = holders();
      if (present.length === 0 || present.some((one) => one.service === service)) return false;
      return queue.has(service) ? mayJoin(service, present) : present.every((one) => needOf(one) !== null);
    },
    use(who, isOver, sharesHost = false) {
      const { service } = who;
      const holder = deployment(service);
      if (holder === null) {
        const next = 'no action required: the leader takes the hold again';
        throw new ClusterError('unavailable', `${who.updateId} does not hold ${nodeId}`, { nodeId, next });
      }
      if (!isSame(holder, who)) throw heldError(nodeId, holder);
      // Nothing changes what an open trial is: this is its rollback, or a repeated command.
      const staysAsGranted = sharesHost || isOnTrial(service);
      if (!staysAsGranted) {
        // A revert, a restart in place or a leader of 0.9.0 has found the hold of a shared trial.
        const other = holders().find((one) => one.service !== service);
        if (other !== undefined) {
          grants.delete(service);
          throw heldError(nodeId, other);
        }
        shared.forget(who);
      }
      grants.set(service, { who, need: staysAsGranted ? needOf(who) : null, used: true, isOver });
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
