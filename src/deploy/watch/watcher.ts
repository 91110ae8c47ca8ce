/**
 * Watches a release after its deployment, and rolls it back once if it fails. The definition has the whole state
 * (state.ts), so the next leader continues. verdict.ts judges the requests.
 */

import pMap from 'p-map';
import { PreflightError } from '../../base/refusal.ts';
import { shorten } from '../../base/shorten.ts';
import { keys } from '../../base/store-keys.ts';
import type { NotificationType } from '../../cluster/notifications/notification.ts';
import { asClusterError } from '../../errors.ts';
import type { Deployment } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { crashCounting } from '../../ports/services.ts';
import type { Op } from '../../ports/store.ts';
import type { Outcomes } from '../../ports/traffic.ts';
import { defaultRolloutOptions } from '../../rollout/record.ts';
import { findExcuse } from '../../services/blame/causes.ts';
import { factsOfCrash } from '../../services/blame/excuses.ts';
import { describeErrors, errorLimitsOf } from '../../services/errors.ts';
import { matchesPlacement } from '../../services/spec.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { isBelowFloor } from '../2-preflight/one-way.ts';
import { amendDefinition } from '../5-record/amend-definition.ts';
import type { Snapshot } from '../7-reconcile/reconcile.ts';
import { isReachable } from '../domains/rules.ts';
import { concurrency, isOnline, reportTimeoutMs, summaryOf } from '../hosts.ts';
import { manageable, scopeOf } from '../model/adopted.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import { breaksOlderReleases } from '../model/jobs.ts';
import { summarisedWeb } from '../model/processes.ts';
import type { DeployRequest } from '../service-api.ts';
import { awaitsRetry, retries, type Watch } from './state.ts';
import { type HostRequests, judgeRequests } from './verdict.ts';

/** The least time between two checks, and the time for each host that a check asks, ms. */
const rest = { leastMs: 1_500, perHostMs: 20 };
/** A check that comes this much too late follows an interruption, ms. */
const lateMs = 10_000;
/** A watch ends only after it has run this long without an interruption, or all of its time if that is shorter, ms. */
const unbrokenMs = 60_000;
const hourMs = 3_600_000;
/** A rollback waits at most this long for the hash of the copy that failed, ms. */
const hashMs = 5_000;

export interface Watcher {
  /** Reads nothing, so that an idle service costs no request (P12). */
  isDue(definition: Definition | null): boolean;
  check(definition: Definition | null, snapshot: Snapshot): Promise<void>;
}

export type Automatic = NonNullable<Deployment['automatic']>;
type Verdict = Omit<Automatic, 'updateId'>;

/** How a watch ends, if there is something to say. */
interface Ending {
  type: NotificationType;
  text: string;
  ops?: Op[];
  retry?: Watch['retry'];
}

const lengthMs = ({ since, until }: Watch): number => Date.parse(until) - Date.parse(since);

const versionOf = (definition: Definition, hash: string): string =>
  findRelease(definition, hash)?.version.version ?? hash.slice(0, 12);

/** Returns why a failure of the watched release only causes a notification, or null if it causes a rollback. */
export function whyNoRollback(definition: Definition): { reason: string; next?: string } | null {
  const { watch, floor, domains } = definition;
  const { version: previous, settings } = findRelease(definition, watch?.previous) ?? {};
  if (isBelowFloor(previous, floor))
    return { reason: `${previous?.version} is below the minimum version ${floor}`, next: 'Deploy a fixed release' };
  if (settings !== undefined && !isReachable(settings, domains)) {
    const reason = `${previous?.version} would get no requests since \`domain\` has changed`;
    return { reason, next: 'Deploy that version again, or a fixed release' };
  }
  if (watch?.breaksPrevious) {
    const reason = `it was deployed with --accept-breaking, so ${previous?.version} may fail on the new schema`;
    return { reason, next: 'Deploy a fixed release' };
  }
  const jobs = findRelease(definition, watch?.release)?.settings.jobs;
  return breaksOlderReleases(jobs) ? { reason: 'it has an afterCommand' } : null;
}

/** Only the placement makes a node a host, so no other node can cause a rollback (P9). */
function hostsRunning(definition: Definition, release: string, members: NodeInfo[]): NodeInfo[] {
  return manageable(scopeOf(definition), members).filter((node) => {
    const summary = summaryOf(node, definition.name);
    return (
      isOnline(node) && matchesPlacement(definition.hosts, node) && summary?.release === release && !summary.onTrial
    );
  });
}

function findCrashLoop(service: string, hosts: NodeInfo[]): Verdict | null {
  for (const node of hosts) {
    const { restarts = 0, lastCrash, state } = summaryOf(node, service) ?? {};
    const why = `it crashed ${restarts} times on ${node.nodeId} (last: ${lastCrash})`;
    if (restarts >= crashCounting.loop && state !== 'stopped') return { cause: 'crash-loop', nodeId: node.nodeId, why };
  }
  return null;
}

/** @param start begins a deployment like `Deployer.start` */
export function createWatcher(
  deps: GatherDeps,
  service: string,
  start: (request: DeployRequest, automatic: Automatic) => Promise<unknown>,
): Watcher {
  const { clock } = deps;
  const journal = deps.journalOf(service);
  let nextMs = Number.NEGATIVE_INFINITY;
  /** When the rollback of a watched deployment first failed to begin. */
  let refused = { updateId: '', sinceMs: 0 };
  /** The previous release's last hour by nodeId, from the record of the watched deployment. */
  let hours = { updateId: '', byHost: new Map<string, Outcomes | undefined>() };

  /** Since when this leader has seen the watched release healthy, without an interruption. */
  let unbroken: { updateId: string; epoch: number; sinceMs: number } | null = null;

  const startRollback = ({ previous: release, updateId }: Watch, verdict: Verdict): Promise<unknown> =>
    start(
      { service, action: 'rollback', release, by: 'the leader, automatically', isOperator: true },
      { updateId, ...verdict },
    );

  const findErrors = async (definition: Definition, watch: Watch, hosts: NodeInfo[], forMs: number) => {
    const { updateId, before, rollback } = watch;
    const limits = errorLimitsOf(findRelease(definition, watch.release)?.settings ?? {});
    if (limits === null || before === undefined) return null;
    if (hours.updateId !== updateId) {
      const { tasks = [] } = (await journal.get(updateId)) ?? {};
      hours = { updateId, byHost: new Map(tasks.map(({ nodeId, requests }) => [nodeId, requests?.before])) };
    }
    const request = { release: rollback ? watch.previous : watch.release, forMs: Math.min(Math.max(forMs, 0), hourMs) };
    const { percent, factor } = limits;
    const requestFor = (nodeId: string) => ({
      ...request,
      watch: { percent, factor, before: hours.byHost.get(nodeId) ?? before },
    });
    const ask = ({ nodeId, address }: NodeInfo): Promise<HostRequests[]> =>
      deps
        .agents({ nodeId, address })
        .call(service, 'requests', requestFor(nodeId), { timeoutMs: reportTimeoutMs })
        .then(
          ({ seen, lastMinute }) => [{ nodeId, since: seen, lastMinute, before: hours.byHost.get(nodeId) }],
          // The other hosts decide without a silent one.
          () => [],
        );
    const found = judgeRequests(limits, (await pMap(hosts, ask, { concurrency })).flat(), before);
    if (found === null) return null;
    const { nodeId, period } = found;
    const where = `${nodeId === null ? '' : ` on ${nodeId}`}${period === 'lastMinute' ? ' in the last minute' : ''}`;
    const why = describeErrors(found, rollback ? 'before' : versionOf(definition, watch.previous), limits) + where;
    return { cause: 'errors', nodeId, why } satisfies Verdict;
  };

  /** Returns null if the rollback has begun. An obstacle that may pass is thrown, unless this is the last check. */
  const rollBack = async (
    definition: Definition,
    watch: Watch,
    verdict: Verdict,
    isLast: boolean,
  ): Promise<Ending | null> => {
    const notRolledBack = (reason: string, next = `Check: claudecluster rollback ${service} --dry-run`): Ending => ({
      type: 'deployment.watch-failed',
      text: `${service} ${versionOf(definition, watch.release)} failed after its deployment: ${verdict.why}. It was not rolled back, because ${reason}. ${next}`,
    });
    const obstacle = whyNoRollback(definition);
    if (obstacle !== null) return notRolledBack(obstacle.reason, obstacle.next);
    try {
      await startRollback(watch, verdict);
      return null;
    } catch (thrown) {
      const { code } = asClusterError(thrown);
      // The text of a refusal may quote the application, so only its code goes into a notification.
      const why = thrown instanceof PreflightError ? thrown.refusals[0]?.code : code;
      if (refused.updateId !== watch.updateId) refused = { updateId: watch.updateId, sinceMs: clock.nowMs() };
      // The failure itself may have caused an election, or a gap in a member's answers.
      const mayOpen = why === 'quorum-unsafe' && clock.nowMs() - refused.sinceMs < defaultRolloutOptions.gateTimeoutMs;
      if ((code !== 'refused' || mayOpen) && !isLast) throw thrown;
      const since = clock.wallIso();
      const ending = notRolledBack(`the rollback was refused${why === 'refused' ? '' : ` (${why})`}`);
      return { ...ending, retry: { verdict, since, at: since } };
    }
  };

  /** The operator has been told about the first refusal, so further ones are silent. */
  const retryRollback = async (
    watch: Watch,
    { verdict, since, at = since }: NonNullable<Watch['retry']>,
    epoch: number,
  ) => {
    const wallMs = Date.parse(clock.wallIso());
    if (Math.abs(wallMs - Date.parse(since)) > retries.withinMs)
      return amendDefinition(deps, service, epoch, (now) => {
        if (now.watch?.retry?.at !== at) return null;
        const { retry: _, ...rest } = now.watch;
        return { definition: { ...now, watch: rest } };
      });
    if (wallMs < Date.parse(at)) return;
    nextMs = clock.nowMs() + retries.pauseMs;
    await startRollback(watch, verdict).catch((thrown: unknown) => {
      if (asClusterError(thrown).code !== 'refused') throw thrown;
    });
  };

  /** Call it once for each check. A reboot or a stopped daemon must not let a release pass unseen. */
  const hasSeenEnough = (definition: Definition, watch: Watch, { members, epoch }: Snapshot): boolean => {
    const { updateId, release } = watch;
    const nowMs = clock.nowMs();
    // An unhealthy `web` gets no requests that it could fail.
    const runs = hostsRunning(definition, release, members)
      .map((node) => summaryOf(node, service))
      .some((summary) => summary?.state === 'healthy' || summarisedWeb(summary) === 'healthy');
    if (!runs) unbroken = null;
    else if (unbroken?.updateId !== updateId || unbroken.epoch !== epoch || nowMs > nextMs + lateMs)
      unbroken = { updateId, epoch, sinceMs: nowMs };
    return unbroken !== null && nowMs - unbroken.sinceMs >= Math.min(unbrokenMs, lengthMs(watch));
  };

  /** Lifts the blocks that the rollback has caused. */
  const unblock = async (definition: Definition, watch: Watch, why: string): Promise<Ending> => {
    const blocked = (await journal.quarantined()).filter(({ by }) => by === watch.rollback?.id);
    const [version, previous] = [watch.release, watch.previous].map((hash) => versionOf(definition, hash));
    return {
      type: 'deployment.unblocked',
      text: `${service} ${previous} failed in the same way as ${version}: ${why}. A dependency is probably down, so ${version} is not blocked`,
      ops: blocked.map(({ buildHash }) => ({ remove: keys.journalOf(service).quarantined(buildHash) })),
    };
  };

  /** One bad host must not block a release (P10). A host can prevent only a block that its own reports cause (P9). */
  const withExcuse = async (verdict: Verdict, release: string, hosts: NodeInfo[]): Promise<Verdict> => {
    const node = hosts.find(({ nodeId }) => nodeId === verdict.nodeId || hosts.length === 1);
    if (node === undefined) return verdict;
    const hash = () => deps.agents(node).call(service, 'inspect', { release, rehash: true }, { timeoutMs: hashMs });
    const isDamaged =
      summaryOf(node, service)?.damaged?.includes(release) ||
      (await hash().then(
        () => false,
        (thrown: unknown) => asClusterError(thrown).code === 'verify-failed',
      ));
    // The report follows the hash, so it shows a repair that has overtaken the hash.
    const report = () => deps.agents(node).call(service, 'report', {}, { timeoutMs: reportTimeoutMs });
    const facts = isDamaged
      ? { watch: { isDamaged } }
      : await report().then(
          (found) => ({ ...factsOfCrash(found), watch: {} }),
          () => ({ watch: { isDaemonSilent: true } }),
        );
    const excuse = findExcuse(service, facts);
    return excuse ? { ...verdict, excuse: `${node.nodeId}: ${shorten(excuse.seen, 200)}` } : verdict;
  };

  /** Returns null if the watch continues. */
  const judge = async (definition: Definition, watch: Watch, members: NodeInfo[], forMs: number) => {
    const { rollback } = watch;
    if (rollback?.cause === 'crash-loop' && rollback.failed) return unblock(definition, watch, 'it failed its trial');
    const release = rollback ? watch.previous : watch.release;
    // A host can lift only the block that its own reports caused (P9).
    const hosts = hostsRunning(definition, release, members).filter(
      ({ nodeId }) => nodeId === (rollback?.nodeId ?? nodeId),
    );
    nextMs = clock.nowMs() + Math.max(rest.leastMs, hosts.length * rest.perHostMs);
    const verdict =
      (rollback?.cause === 'errors' ? null : findCrashLoop(service, hosts)) ??
      (rollback?.cause === 'crash-loop' ? null : await findErrors(definition, watch, hosts, forMs));
    if (verdict === null) return null;
    return rollback
      ? unblock(definition, watch, verdict.why)
      : rollBack(definition, watch, await withExcuse(verdict, release, hosts), forMs >= lengthMs(watch));
  };

  const end = (watch: Watch, epoch: number, ending: Ending | null): Promise<void> =>
    amendDefinition(deps, service, epoch, (now) => {
      const { watch: stored, ...definition } = now;
      if (stored?.since !== watch.since || stored.rollback?.id !== watch.rollback?.id || stored.note) return null;
      if (ending === null) return { definition };
      const { type, text, ops = [], retry } = ending;
      const { updateId, release: buildHash } = watch;
      const data = { service, updateId, version: versionOf(now, buildHash), buildHash };
      const then = retry ? `. The leader retries for ${retries.withinMs / 60_000} minutes` : '';
      const notification = { type, subject: updateId, text: text + then, data };
      return {
        definition: { ...definition, watch: { ...watch, note: text, ...(retry && { retry }) } },
        notification,
        ops,
      };
    });

  return {
    isDue: (definition) =>
      definition?.watch !== undefined &&
      (definition.watch.note === undefined || awaitsRetry(definition)) &&
      (definition.running === null || definition.last?.kind === 'straggler') &&
      clock.nowMs() >= nextMs,

    async check(definition, snapshot) {
      const { members, epoch } = snapshot;
      const watch = definition?.watch;
      if (definition === null || watch === undefined) return;
      if (watch.retry && awaitsRetry(definition)) return retryRollback(watch, watch.retry, epoch);
      const forMs = Date.parse(clock.wallIso()) - Date.parse(watch.since);
      // A clock that is set back must not prolong the watch without end.
      const leftMs = lengthMs(watch) - Math.abs(forMs);
      // After a recovery, the definition may have followed the hosts to another release.
      const isValid = watch.rollback ? leftMs > -lateMs : leftMs > -hourMs && definition.current === watch.release;
      const isOver = (watch.rollback !== undefined || hasSeenEnough(definition, watch, snapshot)) && leftMs <= 0;
      const ending = isValid ? await judge(definition, watch, members, forMs) : null;
      if (ending !== null || !isValid || isOver) await end(watch, epoch, ending);
    },
  };
}
