/** Describes the rounds of one host from its heartbeat, and decides whether they are behind. Pure. */
import { outdatedPart } from '../../../cluster/control/targets.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import { type DataPart, dataParts, type RoundsState } from '../../../ports/rounds.ts';
import { describePart } from '../../../project/pack/target-nodes.ts';
import { protocol9Needs } from '../../../release/service-spec.ts';
import { isOnline, summaryOf } from '../../hosts.ts';
import type { HostRounds } from '../api.ts';
import { hourMs } from '../due.ts';
import type { HostRecord } from '../stored.ts';

/** A round may take this long, or fail once, ms. */
const marginMs = 120_000;
/** The first base and the first upload of all files may take this long, ms. */
const firstWithinMs = hourMs;

/** A part with a long interval is large, so its save takes longer too. */
const lateAfterMs = (everyMs = 0): number => everyMs + Math.max(marginMs, everyMs / 4);

const nothing = { spans: [], parts: {}, problem: '' };

/** `nowMs` is the leader's wall clock, which is `ownAheadMs` ahead of the other nodes'. */
export function viewRounds(
  service: string,
  node: NodeInfo,
  record: HostRecord,
  { nowMs, ownAheadMs }: { nowMs: number; ownAheadMs: number },
): HostRounds {
  if (!isOnline(node)) return { ...nothing, state: 'offline' };
  const outdated = outdatedPart(node);
  if (outdated !== undefined) {
    const { what, remedy } = describePart(outdated, node.nodeId);
    return { ...nothing, state: 'outdated', problem: `${what} is older than ${protocol9Needs.version}; ${remedy}` };
  }
  const reported = summaryOf(node, service)?.rounds;
  const { spans = [], parts = {}, problem: own } = reported ?? {};
  // A recovered record may lack the delivery of the host's plan.
  const { sinceMs = reported ? record.createdMs : nowMs, failure = '' } = record.rounds ?? {};
  const problem = own === undefined ? failure : [own.why, own.next].filter(Boolean).join('; ');
  // The times come from the host's clock.
  const hostNowMs = nowMs - ownAheadMs + (node.clockAheadMs ?? 0);
  const plannedMs = nowMs - sinceMs;
  const failingMs = own === undefined ? plannedMs : hostNowMs - Date.parse(own.since);
  const isFirstLate = (problem !== '' && failingMs > marginMs) || plannedMs > firstWithinMs;
  const last = spans.at(-1);
  if (last === undefined)
    return { state: 'starting', spans, parts, problem, ...(isFirstLate && { behind: { ageMs: null } }) };
  // After a move or a restore on a new cluster, the host first reports the moments of its predecessor.
  const awaitsFirst = hostNowMs - Date.parse(last.to) > plannedMs && !isFirstLate;
  const behind = awaitsFirst ? undefined : findBehind({ spans, parts }, hostNowMs);
  return { state: 'on', spans, parts, problem, ...(behind && { behind }) };
}

/** An idle round advances all times, so they only age while rounds fail or hang. */
function findBehind({ spans, parts }: Pick<RoundsState, 'spans' | 'parts'>, nowMs: number): HostRounds['behind'] {
  const ageOf = (at: string | undefined): number => nowMs - Date.parse(at ?? '');
  const ageMs = ageOf(spans.at(-1)?.to);
  // The log decides the last moment. Without one, the slowest part may.
  const everyMs = parts.log?.everyMs ?? Math.max(0, ...Object.values(parts).map((one) => one.everyMs));
  if (ageMs > lateAfterMs(everyMs)) return { ageMs };
  const isLate = (part: DataPart): boolean => ageOf(parts[part]?.savedUntil) > lateAfterMs(parts[part]?.everyMs);
  const part = dataParts.find(isLate);
  return part && { ageMs: ageOf(parts[part]?.savedUntil), part };
}
