/** Finds the host that a service would leave, and the services that must go with it. Pure. */
import { type Refusal, refusal } from '../../../base/refusal.ts';
import { deployCommand } from '../../../base/service-names.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import { matchesPlacement } from '../../../services/spec.ts';
import { withoutMark } from '../../1-gather/data-hosts.ts';
import { hostsLine } from '../../2-preflight/data-notes.ts';
import { targetsOfService } from '../../domains/targets.ts';
import { summaryOf } from '../../hosts.ts';
import { type Definition, findRelease } from '../../model/definition.ts';
import { nameSome } from '../../model/task-rules.ts';
import { refuseDuringRestore, undoCommand } from '../restore/state.ts';
import type { MoveChoice } from './api.ts';
import { moveCommand } from './state.ts';

/** One transaction writes all their definitions. */
const servicesMax = 16;

export interface Group {
  from: string;
  /** A service comes after those that it calls. */
  definitions: Definition[];
  /** `from` has left the cluster, and the target has kept the old copies. */
  usesOldCopy: boolean;
  refusals: Refusal[];
}

interface Cluster {
  all: Definition[];
  members: NodeInfo[];
}

const refuse = (seen: string, wanted: string, next: string): Refusal => refusal('move', null, seen, wanted, next);
const refused = (one: Refusal): Group => ({ from: '', definitions: [], usesOldCopy: false, refusals: [one] });

/** The nodes that `hosts` matches. If all have left the cluster, their names. */
function hostsOf({ hosts }: Definition, members: NodeInfo[]): string[] {
  const placed = members.filter((node) => matchesPlacement(hosts, node)).map(({ nodeId }) => nodeId);
  return placed.length > 0 ? placed : hosts.names.map(withoutMark);
}

export function findGroup(definition: Definition, { to, acceptLoss }: MoveChoice, cluster: Cluster): Group {
  const { name } = definition;
  const { members } = cluster;
  const target = members.find(({ nodeId }) => nodeId === to);
  if (target === undefined) {
    const next = `choose one of ${nameSome(members.map(({ nodeId }) => nodeId))}; \`claudecluster setup\` adds a server`;
    return refused(refusal('unknown-node', to, `the cluster has no node ${to}`, 'a node of the cluster', next));
  }
  const [unfit] = refuseService(definition);
  if (unfit !== undefined) return refused(unfit);
  const hosts = hostsOf(definition, members);
  const [home] = hosts;
  if (home === undefined || hosts.length > 1) return refused(refuseSeveralHosts(name, hosts, to));

  // A recovered store may place the service on a host whose data has left.
  const sealOf = (service: string) => summaryOf(target, service)?.sealed;
  const from = home === to ? (sealOf(name)?.to ?? to) : home;
  if (from === to)
    return refused(refusal('already-at-target', to, `${name} is already on ${to}`, 'another host', 'nothing to do'));
  const tied = tiedTo(definition, home, cluster);
  if (members.some(({ nodeId }) => nodeId === from)) {
    if (home === to) return refused(refuseSealedHome(name, to, from));
    if (acceptLoss) return refused(refuseLoss(name, from));
    const refusals = [...tied.flatMap(refuseService), ...refuseTargets(tied, to, cluster), ...refuseMany(tied)];
    return { from, definitions: tied, usesOldCopy: false, refusals };
  }

  const lost = `the data of ${name} was on ${from}, which has left the cluster`;
  const hasOldCopy = (one: Definition): boolean => {
    const seal = sealOf(one.name);
    return (
      seal !== undefined &&
      !one.move?.copies.some(({ id, nodeId, state }) => id === seal.move && nodeId === to && state === 'discarded')
    );
  };
  if (!hasOldCopy(definition)) {
    const next = `run \`claudecluster services remove ${name} --keep-data\`, and \`claudecluster snapshots restore ${name} --from FILE --host ${to}\``;
    return refused(refuse(`${lost}, and ${to} has no old copy`, 'a host with the data', next));
  }
  const kept = tied.filter(hasOldCopy);
  const consent = `restore a snapshot if it is newer, or start on that copy: ${moveCommand(name, `--to ${to} --accept-loss`)}`;
  const refusals = acceptLoss ? [] : [refuse(`${lost}. ${to} has only an old copy`, 'consent to the loss', consent)];
  return { from, definitions: kept, usesOldCopy: true, refusals: [...refusals, ...kept.flatMap(refuseService)] };
}

/** Follows `uses` and `routes` in both directions, among the services that run only on `home`. */
function tiedTo(first: Definition, home: string, { all, members }: Cluster): Definition[] {
  const here = all.filter((one) => one.current !== null && hostsOf(one, members).join() === home);
  const calls = (caller: Definition, target: Definition): boolean => targetsOfService(caller).includes(target.name);
  const tied = new Map([[first.name, first]]);
  for (const known of tied.values())
    for (const other of here)
      if (!tied.has(other.name) && (calls(known, other) || calls(other, known))) tied.set(other.name, other);

  const ordered = new Set<Definition>();
  const visited = new Set<Definition>();
  const visit = (one: Definition): void => {
    if (visited.has(one)) return;
    visited.add(one);
    for (const target of tied.values()) if (calls(one, target)) visit(target);
    ordered.add(one);
  };
  for (const one of tied.values()) visit(one);
  return [...ordered];
}

function refuseService(definition: Definition): Refusal[] {
  const { name, current, adopted, running, last, restore } = definition;
  const during = refuseDuringRestore(definition);
  if (during.length > 0) return during;
  // The leader's own deployments end within moments, and the move waits for them.
  if (running !== null && last?.kind !== 'straggler') {
    const next = `\`claudecluster updates watch ${running.id}\`, or \`claudecluster updates abort ${running.id}\``;
    return [refusal('update-running', null, `${running.id} is running`, `no deployment of ${name}`, next)];
  }
  if (current === null)
    return [
      refuse(`${name} has no committed release`, 'a deployed service', `set \`hosts\`, and run ${deployCommand(name)}`),
    ];
  if (adopted !== undefined) {
    const seen = `${name} runs under an adopted unit, which may keep its data anywhere on the host`;
    return [
      refusal('adopted', null, seen, 'a service with `run`', 'copy its data and its unit yourself, and adopt it there'),
    ];
  }
  if (findRelease(definition, current)?.settings.quorum !== undefined) {
    const next = `replace the member by the service's own procedure, then run ${deployCommand(name, '--members-changed')}`;
    return [
      refuse(`${name} has \`quorum\`, and a copied member would contradict the others`, 'a service without it', next),
    ];
  }
  if (restore?.unstarted === undefined) return [];
  const next = `run \`claudecluster start ${name}\` first, or swap back with ${undoCommand(name)}`;
  return [refuse(`${name} has not started since its restore`, 'data that a release has run on', next)];
}

function refuseSeveralHosts(service: string, hosts: string[], to: string): Refusal {
  const seen = `${service} runs on ${nameSome(hosts) || 'no host'}, and each host has its own data`;
  const next = `to run it on ${to} without copying any, set ${hostsLine([to])} in claudecluster.yaml and deploy. To move one host's data, first deploy it with only that host in \`hosts\`. Both need --accept-empty-data if \`data\` stays behind`;
  return refuse(seen, 'a service on one host', next);
}

function refuseSealedHome(service: string, home: string, other: string): Refusal {
  const next = `complete that move with ${moveCommand(service, `--to ${other}`)}. If ${other} is lost for good, run \`claudecluster nodes remove ${other} --dead\` and repeat this command`;
  return refuse(
    `${home} is sealed, because the data of ${service} may have moved to ${other}`,
    'the newest data',
    next,
  );
}

const refuseLoss = (service: string, from: string): Refusal =>
  refuse(
    `${from} has the data of ${service}, and is still a node`,
    'no --accept-loss',
    `leave the flag out. If ${from} is lost for good, first run \`claudecluster nodes remove ${from} --dead\``,
  );

/** A target on several hosts stays where it is, so the new host must be one of them. */
function refuseTargets(tied: Definition[], to: string, { all, members }: Cluster): Refusal[] {
  const staying = all.filter((one) => one.current !== null && !tied.some(({ name }) => name === one.name));
  return tied.flatMap((caller) =>
    staying
      .filter((target) => targetsOfService(caller).includes(target.name) && !hostsOf(target, members).includes(to))
      .map(({ name }) =>
        refusal(
          'target',
          to,
          `${caller.name} needs ${name}, which does not run on ${to}`,
          `${name} on ${to}`,
          `deploy ${name} there first`,
        ),
      ),
  );
}

function refuseMany(tied: Definition[]): Refusal[] {
  if (tied.length <= servicesMax) return [];
  const seen = `\`uses\` and \`routes\` tie ${tied.length} services together`;
  return [refusal('limits', null, seen, `at most ${servicesMax}`, 'deploy those without data on both hosts first')];
}
