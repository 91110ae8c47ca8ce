/**
 * `deploy --take-domain`: which names move, what each service has meanwhile and afterwards, and what the plan says. Pure.
 * claims.ts writes the move, and site-sender.ts delivers it in order.
 */
import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import type { Deployment, DomainMove } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { internalName, isInternalName, publicNames } from '../../release/parts.ts';
import { domainsMax } from '../../release/service-spec.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import type { Definition } from '../model/definition.ts';
import { reportedWeb } from '../model/processes.ts';
import { nameSome } from '../model/task-rules.ts';
import { hostsOf } from './plan-sites.ts';
import { domainsOf, type Names, namesOf, ownerOf, replaceNames, servedNames, withNames } from './rules.ts';

const idsOf = (nodes: NodeInfo[]): string[] => nodes.map(({ nodeId }) => nodeId);

/** Without a name left, the service is internal. It has no visitors then, and `access` would keep routes from it. */
function namesWithout(service: string, names: Names, moved: string[]): Names {
  const domains = names.domains?.filter((name) => !moved.includes(name));
  if (domains?.length === 0)
    return namesOf({ domains: [internalName(service)], routes: names.routes, publicPorts: names.publicPorts });
  // A name that only redirects must not become the target of the others while one remains that serves.
  return namesOf({ ...names, domains: domains && [...new Set([...servedNames({ ...names, domains }), ...domains])] });
}

/** Returns a service as it is after these moves. A deployment that it is running loses the names too. */
export function afterMoves(before: Definition, moves: DomainMove[]): Definition {
  const { name, running, movedOut = [] } = before;
  const moved = moves.find(({ from }) => from === name)?.domains;
  if (moved === undefined || before.removedAt !== null) return before;
  return {
    ...withNames(before, before, namesWithout(name, before, moved)),
    running: running && replaceNames(running, namesWithout(name, running, moved)),
    movedOut: [...new Set([...moved, ...movedOut])].slice(0, 2 * domainsMax),
  };
}

/** The rest of the plan sees the other services as they will be. */
export function planMoves(input: DeployInput): Pick<DeployInput, 'others' | 'moves' | 'formerOwners'> {
  const { request, others } = input;
  const wanted = request.options?.takeDomain ? publicNames(input.domains) : [];
  const ownedBy = (one: Definition): string[] => wanted.filter((name) => domainsOf(one).includes(name));
  const formerOwners = others.filter((one) => ownedBy(one).length > 0);
  const moves = formerOwners.map((one) => ({ from: one.name, domains: ownedBy(one) }));
  return moves.length === 0 ? { others } : { moves, formerOwners, others: others.map((one) => afterMoves(one, moves)) };
}

/** Until its deployment has succeeded, a service only reserves the names that it takes, and those that redirect. */
export function namesDuring(
  service: string,
  deployment: Deployment,
): Pick<Definition, keyof Names> & { reserved?: string[] } {
  const { moves, domains = [] } = deployment;
  if (moves === undefined) return namesOf(deployment);
  const own = servedNames(deployment).filter((name) => !moves.some((move) => move.domains.includes(name)));
  return { ...namesOf({ ...deployment, domains: own.length > 0 ? own : [internalName(service)] }), reserved: domains };
}

/** The services that now have the names that were taken from this one. */
export const takersOf = ({ name, movedOut = [] }: Definition, all: Definition[]): string[] =>
  [...new Set(movedOut.flatMap((domain) => ownerOf(domain, all) ?? []))].filter((taker) => taker !== name);

function refuseRunning(id: string, seen: string): Refusal {
  const next = `\`claudecluster updates watch ${id}\`, or \`claudecluster updates abort ${id}\``;
  return refusal('update-running', null, seen, 'one change of a domain at a time', next);
}

export function refuseMoves(input: DeployInput): Refusal[] {
  const { request, definition, others, members, formerOwners, target } = input;
  if (!isUsersDeploy(input)) return [];
  const names = [...(definition?.domains ?? []), ...(input.domains ?? [])];
  for (const { name, running } of others) {
    const domain = running?.reserved?.find((one) => names.includes(one));
    if (running && domain) return [refuseRunning(running.id, `${running.id} is moving ${domain} to ${name}`)];
  }
  if (formerOwners === undefined) return [];
  const found: Refusal[] = [];
  const own = idsOf(members.filter((node) => matchesPlacement(input.hosts, node)));
  for (const owner of formerOwners) {
    const { name, running, last } = owner;
    if (running && last?.kind === 'update') return [refuseRunning(running.id, `${running.id} is changing ${name}`)];
    const hosts = idsOf(hostsOf(owner, members));
    if (hosts.join() === own.join()) continue;
    const seen = `${name} runs on ${nameSome(hosts) || 'no host'}, and ${request.service} would run on ${nameSome(own) || 'none'}`;
    const next =
      hosts.length === 0
        ? `first run \`claudecluster services remove ${name}\``
        : `set \`hosts: [${nameSome(hosts)}]\` for ${request.service}; you can change that after the move`;
    found.push(refusal('domain', null, seen, 'the same hosts, because DNS leads to them', next));
  }
  // A move back needs no commit, and may be the way out of an outage.
  const isCommitted = definition?.current === target.version.buildHash && !definition.stopped;
  if (isCommitted && ![...input.reports.values()].some((report) => reportedWeb(report) === 'healthy')) {
    const seen = `${request.service} already has this release, and is healthy on no host`;
    const next = `run \`claudecluster restart ${request.service}\` first, or deploy a fixed release`;
    found.push(refusal('domain', null, seen, 'a service that answers', next));
  }
  const offline = isCommitted ? [] : own.filter((id) => !input.reports.has(id));
  if (offline.length > 0) {
    const seen = `${request.service} cannot commit on ${nameSome(offline)}: no response`;
    const next = 'start the daemon there, or run `claudecluster nodes remove`';
    found.push(refusal('domain', null, seen, 'all hosts online before a domain moves', next));
  }
  return found;
}

export function moveNotes({ request: { service }, moves = [], formerOwners = [] }: DeployInput): string[] {
  return formerOwners.flatMap((before) => {
    const { name, redirects = [] } = before;
    const moved = nameSome(moves.find(({ from }) => from === name)?.domains ?? []);
    const { domains: kept = [] } = afterMoves(before, moves);
    const stranded = kept[0] === before.domains?.[0] ? [] : kept.filter((one) => redirects.includes(one));
    const fate = isInternalName(kept[0]) ? 'becomes internal' : `keeps ${nameSome(kept)}`;
    const work = before.stopped
      ? 'it stays stopped'
      : `its workers and schedules continue until \`claudecluster stop ${name}\``;
    return [
      `${moved} will move from ${name} to ${service}, with any certificates, once ${service} has committed on all hosts`,
      `${name} ${fate}. Its data stays with it, and ${work}`,
      stranded.length > 0 &&
        `${nameSome(stranded)} will lead to ${name} instead of redirecting to ${before.domains?.[0]}. To avoid that, add \`redirect: [${stranded.join(', ')}]\` to ${service}`,
      before.routes && `the \`routes\` of ${name} do not move`,
      before.maintenance && `the maintenance of ${name} will no longer cover ${moved}`,
      `to move back, run ${deployCommand(name, '--take-domain')} with the manifest of ${name}; a rollback moves no name`,
    ].flatMap((note) => note || []);
  });
}
