/**
 * Computes the next steps of a retirement, or every reason to refuse. It has two stages, and one run never does both:
 * between them, the user changes DNS and the files of other clients. Pure.
 * - services.ts: which services move; vote.ts: whether the vote can
 * - domains.ts and leftovers.ts: what keeps the node from being removed
 */
import { type Refusal, refusal } from '../../base/refusal.ts';
import { sumBy } from '../../base/sum.ts';
import { formatBytes, formatDuration } from '../../client/duration.ts';
import { listText } from '../../client/services/words.ts';
import { continueRotationCommand } from '../../cluster/members/ca-steps.ts';
import { hostsLine } from '../../deploy/2-preflight/data-notes.ts';
import type { MovePlan } from '../../deploy/snapshots/move/api.ts';
import { type DomainState, dnsAdvice, judgeDomains } from './domains.ts';
import { statesDir } from './host-files.ts';
import { findLeftovers } from './leftovers.ts';
import { fateOf } from './services.ts';
import { hasVote, isHandingOver, isVoter, recordOf, type Situation } from './situation.ts';
import { copySettingsAdvice, differingSettings, refuseHandOver } from './vote.ts';

/** Each step can be repeated. */
export type Step =
  | { do: 'packages'; packages: string[] }
  | ({ do: 'move'; service: string } & Pick<MovePlan, 'services' | 'bytes' | 'pauseMs'>)
  | { do: 'follow'; service: string }
  | { do: 'mark' | 'promote' | 'demote' | 'save' | 'backup' | 'remove' };

export interface RetirePlan {
  nodeId: string;
  to: string;
  stage: 'hand-over' | 'removal';
  /** Empty with any refusal. */
  steps: Step[];
  refusals: Refusal[];
  notes: string[];
  domains: DomainState[];
  /** What the user does between the stages, beside `clientFiles`. */
  tasks: string[];
  /** What operator's files must name once the old node has no vote, and who has one. Absent for a worker. */
  clientFiles?: { addresses: string[]; nodes: string[]; ssh: Record<string, string>; holders: string[] };
}

export interface Overrides {
  skipDnsCheck?: boolean | undefined;
  acceptLoss?: boolean | undefined;
}

type Stage = Pick<RetirePlan, 'stage' | 'steps' | 'refusals' | 'notes'>;

export function planRetirement(situation: Situation, overrides: Overrides = {}): RetirePlan {
  const { old, target } = situation;
  const domains = judgeDomains(situation);
  const leaving = situation.services
    .filter((one) => ['move', 'moving'].includes(fateOf(situation, one, old.nodeId, target.nodeId).kind))
    .map(({ name }) => name);
  const leftovers = findLeftovers(situation, leaving);
  const { steps, ...stage } = planHandOver(situation) ?? planRemoval(situation, domains, leftovers, overrides);
  return {
    nodeId: old.nodeId,
    to: target.nodeId,
    ...stage,
    steps: stage.refusals.length > 0 ? [] : steps,
    domains,
    tasks: [
      ...domains.filter(({ leadsTo }) => leadsTo !== 'new').map(dnsAdvice),
      ...leftovers.map(({ next }) => next),
      ...manifestTasks(situation),
    ],
    ...(wasVoter(situation) && { clientFiles: clientFilesOf(situation) }),
  };
}

const wasVoter = ({ old }: Situation): boolean => hasVote(old) || old.facts.retirement?.wasVoter === true;

/** Returns null if the old node has nothing left to hand over. */
function planHandOver(situation: Situation): Stage | null {
  const { old, target, services, moves } = situation;
  if (recordOf(situation, old.nodeId) === undefined) return null;
  const voteSteps = voteStepsOf(situation);
  if (isHandingOver(situation)) return { stage: 'hand-over', steps: voteSteps, refusals: [], notes: [] };

  const fates = services.map((one) => ({ ...fateOf(situation, one, old.nodeId, target.nodeId), name: one.name }));
  const moveSteps = [
    ...fates.flatMap(({ kind, name }): Step[] => (kind === 'moving' ? [{ do: 'follow', service: name }] : [])),
    ...moves.map(({ service, services, bytes, pauseMs }): Step => ({ do: 'move', service, services, bytes, pauseMs })),
  ];
  const ofServices = fates.flatMap((fate) => (fate.kind === 'refused' ? [fate.refusal] : []));
  if (moveSteps.length + voteSteps.length + ofServices.length === 0) return null;

  const packages = [...new Set(moves.flatMap(({ missingPackages }) => missingPackages))].sort();
  const refusals = [
    ...refuseCluster(situation),
    ...ofServices,
    ...moves.flatMap((move) => move.refusals.filter(({ code }) => code !== 'missing-packages')),
    ...refuseSpace(situation),
    ...(hasVote(old) ? refuseHandOver(situation) : []),
  ];
  const settings = differingSettings(situation);
  return {
    stage: 'hand-over',
    steps: [
      ...(packages.length > 0 ? [{ do: 'packages', packages } as const] : []),
      ...(old.facts.retirement?.to === target.nodeId ? [] : [{ do: 'mark' } as const]),
      ...moveSteps,
      ...voteSteps,
    ],
    refusals: [...new Map(refusals.map((one) => [`${one.nodeId} ${one.seen}`, one])).values()],
    notes: [
      ...new Set(moves.flatMap(({ notes }) => notes)),
      ...fates.flatMap((fate) =>
        fate.kind === 'shared' ? `${fate.name} also runs on ${listText(fate.others)}, and needs no move` : [],
      ),
      ...(settings.length > 0 ? [`to keep the node's settings, ${copySettingsAdvice(situation, settings)}`] : []),
    ],
  };
}

function voteStepsOf(situation: Situation): Step[] {
  const { old, target, saved } = situation;
  const oldAddress = recordOf(situation, old.nodeId)?.address ?? '';
  const takesVote = hasVote(old) && !isVoter(target) && !old.facts.node?.isDemoting;
  const due = {
    promote: takesVote,
    demote: hasVote(old),
    save: hasVote(old) || saved.addresses.includes(oldAddress),
    // The backups of the store stay on the old server.
    backup: wasVoter(situation) && (takesVote || isVoter(target)) && !target.files.hasBackup,
  };
  return (['promote', 'demote', 'save', 'backup'] as const).flatMap((verb) => (due[verb] ? { do: verb } : []));
}

function refuseCluster(situation: Situation): Refusal[] {
  const { update, cas } = situation.status;
  const { nodeId } = situation.target;
  const record = recordOf(situation, nodeId);
  const found: Refusal[] = [];
  if (update !== null) {
    const next = 'wait for it: `claudecluster updates watch`';
    found.push(refusal('update-running', null, `${update.id} is ${update.state}`, 'no update or reboot', next));
  }
  if (cas !== undefined && cas.step !== 'done') {
    const next = `finish it: \`${continueRotationCommand(cas.step)}\``;
    found.push(refusal('new-cas', null, 'a CA rotation is running', 'no rotation', next));
  }
  if (record?.status !== 'active' || !record.healthy) {
    const seen = record?.reasons[0] ?? record?.status ?? 'offline';
    found.push(refusal('node-unhealthy', nodeId, seen, 'a healthy node', 'see `claudecluster status`'));
  }
  return found;
}

/** The plan of a move counts only its own data. */
function refuseSpace({ moves, target: { nodeId, facts } }: Situation): Refusal[] {
  const neededBytes = sumBy(moves, ({ bytes }) => bytes);
  if (moves.length < 2 || neededBytes <= facts.freeBytes) return [];
  const [seen, wanted] = [`${formatBytes(facts.freeBytes)} are free`, `${formatBytes(neededBytes)} for all services`];
  return [refusal('disk', nodeId, seen, wanted, `free up disk space on ${nodeId}`)];
}

function planRemoval(situation: Situation, domains: DomainState[], leftovers: Refusal[], overrides: Overrides): Stage {
  const { old } = situation;
  const { nodeId } = old;
  const steps: Step[] = [
    ...(old.facts.retirement === null ? [{ do: 'mark' } as const] : []),
    ...(old.facts.node === null ? [] : [{ do: 'remove' } as const]),
    { do: 'save' },
  ];
  const copies = `the old copies of the data stay on the machine, below ${statesDir}, and so do its snapshot repositories and its backups of the store. Erase its disk before you give it up`;
  // An earlier run has passed the checks, and the cluster has removed the node.
  if (recordOf(situation, nodeId) === undefined) return { stage: 'removal', steps, refusals: [], notes: [copies] };

  const ofDns = [...domains.flatMap((domain) => refuseDomain(domain, nodeId)), ...refuseCaches(situation, domains)];
  return {
    stage: 'removal',
    steps,
    refusals: [
      ...refuseCluster(situation),
      ...(overrides.skipDnsCheck ? [] : ofDns),
      ...(overrides.acceptLoss ? [] : leftovers.map((one) => ({ ...one, next: `${one.next}; or pass --accept-loss` }))),
    ],
    notes: [
      ...(overrides.skipDnsCheck ? ofDns.map(({ seen }) => `--skip-dns-check ignores that ${seen}`) : []),
      ...(overrides.acceptLoss ? leftovers.map(({ seen }) => `--accept-loss ignores that ${seen}`) : []),
      ...(domains.length > 0
        ? [`visitors reach ${nodeId} until the TTL of the former DNS records has passed since you changed them`]
        : []),
      copies,
    ],
  };
}

function refuseDomain(domain: DomainState, nodeId: string): Refusal[] {
  const { name, leadsTo, addresses, stale } = domain;
  const refuse = (seen: string, next: string): Refusal[] => [
    refusal('domain', nodeId, seen, `no visitors on ${nodeId}`, next),
  ];
  switch (leadsTo) {
    case 'new':
      return [];
    case 'old':
      return refuse(`${name} still resolves to ${nodeId} (${listText(stale)})`, dnsAdvice(domain));
    case 'elsewhere':
      return refuse(
        `${name} resolves to ${listText(addresses)}, which may pass its visitors to ${nodeId}`,
        `${dnsAdvice(domain)}, and then pass --skip-dns-check`,
      );
    case 'unresolved':
      return refuse(
        `${name} does not resolve on this computer`,
        `${dnsAdvice(domain)}. If it is unused, or resolves only in another network, pass --skip-dns-check`,
      );
  }
}

function refuseCaches({ old, nowMs }: Situation, domains: DomainState[]): Refusal[] {
  const leftMs = Date.parse(old.facts.retirement?.cachedUntil ?? '') - nowMs;
  if (!(leftMs > 0) || domains.length === 0 || domains.some(({ leadsTo }) => leadsTo === 'old')) return [];
  const seen = `resolvers may keep the former DNS records for another ${formatDuration(Math.ceil(leftMs / 1_000) * 1_000)}`;
  return [refusal('domain', old.nodeId, seen, 'that their TTL has passed', 'wait, or pass --skip-dns-check')];
}

/** `deploy` refuses a manifest that names a former host or a removed node. */
function manifestTasks({ old, services }: Situation): string[] {
  return services.flatMap(({ name, hosts, move, data }) => {
    const line = hostsLine(hosts.names.filter((one) => one !== old.nodeId));
    if (data?.pinned) return [];
    if (move?.from === old.nodeId && move.phase === 'moved')
      return `if the claudecluster.yaml of ${name} has \`hosts\`, set ${line}`;
    const isShared = hosts.names.includes(old.nodeId) && hosts.names.length > 1;
    return isShared ? `after the removal, set ${line} in the claudecluster.yaml of ${name}` : [];
  });
}

function clientFilesOf({ old, target, status, saved, people }: Situation): NonNullable<RetirePlan['clientFiles']> {
  const voters = status.nodes.filter(
    ({ nodeId, role }) => nodeId !== old.nodeId && (role === 'voter' || (nodeId === target.nodeId && hasVote(old))),
  );
  return {
    addresses: voters.map(({ address }) => address),
    nodes: voters.map(({ nodeId }) => nodeId),
    ssh: Object.fromEntries(
      voters.flatMap(({ nodeId, address }) => (saved.hosts[nodeId] ? [[address, saved.hosts[nodeId]]] : [])),
    ),
    holders: people,
  };
}
