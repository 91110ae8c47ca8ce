/** Repairs the damaged releases that hosts report, by staging them again from a host with an intact copy (P7). */
import pMap from 'p-map';
import { asClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { defaultRolloutOptions } from '../../rollout/record.ts';
import { type DeploymentsDeps, isOnline, pollReports, summaryOf } from '../hosts.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';

export interface DamagedCopy {
  node: NodeInfo;
  release: string;
}

export interface Repairer {
  /** Reads nothing, so that an idle service costs no request (P12). */
  due(definition: Definition | null, members: NodeInfo[]): DamagedCopy[];
  /** Never rejects. */
  apply(copies: DamagedCopy[], members: NodeInfo[]): Promise<void>;
}

/** The delay before the next attempt, by the number of failed transfers, ms. */
const retryMs = [10_000, 60_000, 600_000];
/** One attempt asks this many nodes for an intact copy, and the next attempt asks others. */
const askedMax = 8;
const repairsAtOnce = 2;

const keyOf = ({ node, release }: DamagedCopy): string => `${node.nodeId} ${release}`;
const damagedOn = (node: NodeInfo, service: string): string[] => summaryOf(node, service)?.damaged ?? [];

const damagedCopies = (service: string, members: NodeInfo[]): DamagedCopy[] =>
  members.filter(isOnline).flatMap((node) => damagedOn(node, service).map((release) => ({ node, release })));

/** The nodes that may have an intact copy. Heartbeats do not list the releases on a disk. */
const candidatesFor = (service: string, release: string, members: NodeInfo[]): NodeInfo[] =>
  members.filter(
    (node) => isOnline(node) && summaryOf(node, service) !== undefined && !damagedOn(node, service).includes(release),
  );

export function createRepairer(deps: DeploymentsDeps, service: string): Repairer {
  const { clock, logger } = deps;
  const attempts = new Map<string, { count: number; failures: number; nextMs: number }>();

  const findSource = async (release: string, members: NodeInfo[], turn: number): Promise<NodeInfo | undefined> => {
    const all = candidatesFor(service, release, members);
    // Only the leader may have a release that was just uploaded, and its heartbeat may not show that.
    const self = members.filter((node) => node.nodeId === deps.selfNodeId && summaryOf(node, service) === undefined);
    const first = (turn * askedMax) % Math.max(1, all.length);
    const asked = [...[...all.slice(first), ...all.slice(0, first)].slice(0, askedMax), ...self];
    const { reports } = await pollReports(deps, service, asked);
    const sources = asked.filter(({ nodeId }) => reports.get(nodeId)?.staged.includes(release));
    // Sources take turns, because a source may not know yet that its copy is damaged too.
    return sources[turn % Math.max(1, sources.length)];
  };

  const repair = async (copy: DamagedCopy, members: NodeInfo[]): Promise<void> => {
    const { node, release } = copy;
    const { count = 0, failures: before = 0 } = attempts.get(keyOf(copy)) ?? {};
    const about = { service, nodeId: node.nodeId, release };
    let failures = before;
    try {
      const source = await findSource(release, members, count);
      if (source === undefined) {
        if (count === 0) logger.warn(about, 'no intact copy of a damaged release found; deploy it again');
        return;
      }
      const { stageTimeoutMs: timeoutMs } = defaultRolloutOptions;
      const from = { nodeId: source.nodeId, address: source.address };
      await deps.agents(node).call(service, 'stage', { release, from, timeoutMs }, { timeoutMs });
      logger.info({ ...about, from: from.nodeId }, 'damaged release repaired');
    } catch (thrown) {
      failures = Math.min(before + 1, retryMs.length - 1);
      logger.warn({ ...about, err: asClusterError(thrown).toJSON() }, 'damaged release not repaired, retrying later');
    } finally {
      attempts.set(keyOf(copy), { count: count + 1, failures, nextMs: clock.nowMs() + (retryMs[failures] ?? 0) });
    }
  };

  return {
    due(definition, members) {
      const copies = definition?.removedAt === null ? damagedCopies(service, members) : [];
      const reported = new Set(copies.map(keyOf));
      for (const key of attempts.keys()) if (!reported.has(key)) attempts.delete(key);
      return copies.filter((copy) => {
        const { onTrial, state } = summaryOf(copy.node, service) ?? {};
        // Notifications poll at every third heartbeat. They must see the damage, because the disk may be failing.
        const firstMs = clock.nowMs() + (state === 'healthy' ? 5 * deps.heartbeatMs : 0);
        const attempt = attempts.getOrInsert(keyOf(copy), { count: 0, failures: 0, nextMs: firstMs });
        // An import would delay the commands of a deployment, which only an instance that is down justifies.
        const mustWait = onTrial || (definition?.running !== null && state === 'healthy');
        return !mustWait && clock.nowMs() >= attempt.nextMs;
      });
    },
    async apply(copies, members) {
      await pMap(copies, (copy) => repair(copy, members), { concurrency: repairsAtOnce });
    },
  };
}

/** Tells the operator which releases are damaged, and what follows. */
export function damageNotes(definition: Definition, members: NodeInfo[]): string[] {
  const { name } = definition;
  const copies = damagedCopies(name, members);
  const releases = [...new Set(copies.map(({ release }) => release))].slice(0, askedMax);
  return releases.map((release) => {
    const nodes = copies.filter((copy) => copy.release === release).map(({ node }) => node);
    const version = findRelease(definition, release)?.version.version ?? release.slice(0, 12);
    const why = nodes.map((node) => summaryOf(node, name)).find((one) => one?.damaged?.[0] === release)?.damage;
    const isUsed = release === definition.current;
    const remedy = isUsed ? `deploy ${version} again` : `deploy ${version} again if you need it`;
    const next =
      candidatesFor(name, release, members).length === 0
        ? `No other online host has an intact copy: ${remedy}`
        : `The leader repairs it if another host has an intact copy; otherwise ${remedy}`;
    return `${version} is damaged on ${nameSome(nodes.map(({ nodeId }) => nodeId))}${why ? ` (${why})` : ''}. ${next}`;
  });
}
