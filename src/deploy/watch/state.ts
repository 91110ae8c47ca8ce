/** The watch in a definition, and how deployments begin and end it. Pure. */
import { z } from 'zod';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Op } from '../../ports/store.ts';
import type { Outcomes } from '../../ports/traffic.ts';
import type { QuarantineEntry } from '../../rollout/journal/quarantine.ts';
import { releaseFailureKinds } from '../../rollout/record.ts';
import { addTallies } from '../../services/errors.ts';
import { tally } from '../../services/messages/reports.ts';
import type { DeploymentRecord } from '../model/record.ts';

const cause = z.enum(['errors', 'crash-loop']);

const watchSchema = z.looseObject({
  /** The watched deployment, and the buildHashes of its release and of the one before it. */
  updateId: z.string(),
  release: z.string(),
  previous: z.string(),
  /** The period that is judged, ISO 8601. After the rollback, it is that of the previous release. */
  since: z.string(),
  until: z.string(),
  /** The previous release's last hour on all hosts. Absent if only crash loops count. */
  before: tally.exactOptional(),
  /** The deployment had --accept-breaking. Releases before 0.10.0 ignore this. */
  breaksPrevious: z.literal(true).exactOptional(),
  /** The automatic rollback, and why it began. `nodeId` is null if all hosts together showed that. */
  rollback: z
    .object({
      id: z.string(),
      cause,
      nodeId: z.string().nullable(),
      /** The previous release did not pass its trial. */
      failed: z.literal(true).exactOptional(),
    })
    .exactOptional(),
  /** The rollback was refused, or has failed because of a host. */
  retry: z
    .object({
      verdict: z.object({ why: z.string(), cause, nodeId: z.string().nullable(), excuse: z.string().exactOptional() }),
      /** The first setback, and the earliest next attempt, ISO 8601. `at` is absent during an attempt. */
      since: z.string(),
      at: z.string().exactOptional(),
    })
    .exactOptional(),
  /** The watch has ended with this note for the operator. */
  note: z.string().exactOptional(),
});
export type Watch = z.infer<typeof watchSchema>;

/** The part of a definition that matters here. */
interface Watched {
  current: string | null;
  watch?: Watch;
}

/** A watch that this build cannot read must not make the service unreadable. */
export const storedWatchSchema = watchSchema.optional().catch(undefined);

/** How long the previous release is observed after an automatic rollback, ms. */
const afterRollbackMs = 5 * 60_000;

/** After a failed deployment, a watch lasts at least this long, unless all of it is shorter, ms. */
const resumedMs = 60_000;

/** The least pause between two attempts of a rollback, and the time after the first setback in which they begin. */
export const retries = { pauseMs: 10_000, withinMs: 30 * 60_000 };

export const awaitsRetry = ({ watch, current }: Watched): boolean =>
  watch?.retry?.at !== undefined && current === watch.release;

export const mayRollBack = (definition: Watched): boolean =>
  watchedUntil(definition) !== undefined || awaitsRetry(definition);

const periodFrom = (since: string, ms: number): Pick<Watch, 'since' | 'until'> => ({
  since,
  until: new Date(Date.parse(since) + ms).toISOString(),
});

/** Returns the time until which the committed release may still be rolled back, ISO 8601. */
export const watchedUntil = ({ watch }: Watched): string | undefined =>
  watch?.rollback === undefined && watch?.note === undefined ? watch?.until : undefined;

/**
 * Returns the watch and the block that are stored as an automatic rollback begins, or null for any other deployment.
 * Throws ClusterError 'update-running' if the watch has ended since the verdict, so that it rolls back at most once.
 */
export function beginRollback(
  definition: Watched | null,
  { id, service, startedAt, deployment: { automatic } }: DeploymentRecord,
): { watch: Watch; blocks: Op[] } | null {
  if (automatic === undefined) return null;
  const { updateId, why, cause, nodeId } = automatic;
  if (definition?.watch?.updateId !== updateId || !mayRollBack(definition))
    throw new ClusterError('update-running', `${updateId} is no longer watched`);
  const { note: _, retry, ...watch } = definition.watch;
  const buildHash = watch.release;
  const entry: QuarantineEntry = {
    buildHash,
    why: `failed after ${updateId}: ${why}`,
    at: startedAt,
    by: id,
    evidence: null,
  };
  return {
    watch: {
      ...watch,
      rollback: { id, cause, nodeId },
      ...(retry && { retry: { verdict: retry.verdict, since: retry.since } }),
    },
    blocks: automatic.excuse
      ? []
      : [{ put: keys.journalOf(service).quarantined(buildHash), value: JSON.stringify(entry) }],
  };
}

/** Returns the watch after a deployment that has ended. `before` is the definition during that deployment. */
export function watchAfter({ watch, current }: Watched, record: DeploymentRecord): Watch | undefined {
  const { action, automatic, ignoreErrors, acceptBreaking, jobs = {}, settings } = record.deployment;
  if (record.kind === 'straggler' || action === 'restart' || action === 'start') return watch;
  if (record.deployment.renewsLogin) return watch;
  if (automatic !== undefined) return afterRollback(watch, record);
  // After new secrets, a failure may not be the fault of the release. The requests of their trial count for it too.
  if (action === 'secrets') return undefined;
  if (record.outcome !== 'committed') {
    // The watch continues only if every host has the watched release again, and no migration has run.
    const latest = [...new Map(record.tasks.map((task) => [task.nodeId, task])).values()];
    const keptSome = latest.some(({ direction, phase }) => (direction === 'forward') === (phase === 'committed'));
    return keptSome || Object.keys(jobs).length > 0 ? undefined : resumedAt(watch, record.endedAt);
  }
  if (action !== 'deploy' || ignoreErrors) return undefined;
  const release = record.target.buildHash;
  if (release === current) return watch;
  if (current === null || settings?.watchMs === undefined) return undefined;
  const hours = record.tasks.flatMap(({ requests }): Outcomes[] => (requests === undefined ? [] : [requests.before]));
  return {
    updateId: record.id,
    release,
    previous: current,
    ...periodFrom(record.endedAt, settings.watchMs),
    ...(hours.length > 0 && { before: hours.reduce(addTallies) }),
    ...(acceptBreaking && { breaksPrevious: true }),
  };
}

/** The failed release may have starved the watched one, as of connections, so earlier requests no longer count. */
function resumedAt(watch: Watch | undefined, at: string): Watch | undefined {
  if (watch === undefined || watch.rollback !== undefined || watch.note !== undefined) return watch;
  const leftMs = Date.parse(watch.until) - Date.parse(at);
  const wholeMs = Date.parse(watch.until) - Date.parse(watch.since);
  return { ...watch, ...periodFrom(at, Math.max(leftMs, Math.min(wholeMs, resumedMs))) };
}

function afterRollback(watch: Watch | undefined, record: DeploymentRecord): Watch | undefined {
  if (watch?.rollback === undefined) return undefined;
  const failures = [record.failure, ...record.tasks.map(({ failure }) => failure)];
  const failed = failures.some((failure) => failure !== null && releaseFailureKinds.includes(failure.kind));
  const rollback = { ...watch.rollback, ...(failed && { failed }) };
  const { retry: earlier, ...rest } = watch;
  const isCancelled = record.requested !== null || failures.some((failure) => failure?.kind === 'operator');
  const retry = failed || isCancelled ? undefined : retryAfter(record, earlier?.since);
  return { ...rest, ...periodFrom(record.endedAt, afterRollbackMs), rollback, ...(retry && { retry }) };
}

/** Each attempt may interrupt the service and sends notifications, so the pauses grow. */
function retryAfter({ outcome, failure, endedAt, deployment }: DeploymentRecord, since = endedAt): Watch['retry'] {
  if (outcome === 'committed' || failure === null || deployment.automatic === undefined) return undefined;
  const { updateId: _, ...verdict } = deployment.automatic;
  const spentMs = Date.parse(endedAt) - Date.parse(since);
  const pauseMs = Math.max(retries.pauseMs, 2 * spentMs);
  return spentMs + pauseMs < retries.withinMs ? { verdict, since, at: periodFrom(endedAt, pauseMs).until } : undefined;
}
