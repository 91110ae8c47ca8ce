/** What a release needs of a host's system: its architecture, its Debian packages, and namespaces for an image. Pure. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { outdatedPart } from '../../cluster/control/targets.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { describePart } from '../../project/pack/target-nodes.ts';
import { enginesOf, packagesOf } from '../../services/databases.ts';
import type { HostFacts } from '../../services/messages.ts';
import { webServers } from '../../services/proxy-settings.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import { hasInstance, isOnline } from '../hosts.ts';
import { type Definition, findRelease, type KnownRelease } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import type { DeployPlan } from '../service-api.ts';

export const oneArchitectureAdvice =
  'limit `hosts` in claudecluster.yaml to one architecture, by names or labels; `claudecluster nodes label` changes labels';
const installAdvice = '`claudecluster setup` installs';

/** Whether the node is known to have another architecture than the release was built for. */
export const isForeign = ({ settings: { arch } }: KnownRelease, { platform }: NodeInfo): boolean =>
  arch !== undefined && platform !== undefined && platform.arch !== arch;

/** For a host that the deployment changes. */
export function refuseSystem(input: DeployInput, node: NodeInfo): Refusal[] {
  const { action } = input.request;
  // A restart would end a process that could not start again.
  const ofImage = refuseImage(node.nodeId, input.facts.get(node.nodeId));
  if (action === 'restart' || action === 'secrets') return ofImage;
  return [
    ...refuseArchitecture(input, node),
    ...ofImage,
    ...refuseOldPasta(input, node),
    ...refusePackages(input, node),
  ];
}

const pastaDamage = 'which damages the answer if the image closes its sending side of a connection first';

/** A stored release has run with that pasta, or must replace one that is down, so it only gets a note. */
function refuseOldPasta(input: DeployInput, node: NodeInfo): Refusal[] {
  const { nodeId } = node;
  if (!isUsersDeploy(input) || !input.facts.get(nodeId)?.hasOldPasta) return [];
  const part = outdatedPart(node);
  const ways = [
    part === undefined
      ? `on ${nodeId}, use a kernel with tun and policy routing, as Debian's has`
      : describePart(part, nodeId).remedy,
    "install a `passt` from February 2025 or later, such as Debian 13's",
    "set `port: false` under `image`, so that the image shares the host's network",
  ];
  const seen = `the image's TCP would pass through an old pasta on ${nodeId}, ${pastaDamage}`;
  return [refusal('image', nodeId, seen, 'a host that bypasses that pasta, or has a newer one', ways.join('; or '))];
}

export function refuseImage(nodeId: string, facts: HostFacts | undefined): Refusal[] {
  if (facts?.imageProblem === undefined) return [];
  const { seen, next } = facts.imageProblem;
  const wanted = "user and mount namespaces in the service's sandbox";
  return [refusal('image', nodeId, `${nodeId} cannot run images: ${seen}`, wanted, `on ${nodeId}, ${next}`)];
}

function refuseArchitecture({ request, target, stragglers }: DeployInput, { nodeId, platform }: NodeInfo): Refusal[] {
  const { arch } = target.settings;
  // A daemon reports its platform shortly after its start. The leader waits for that, but a user's fix must not.
  if (arch === undefined || platform?.arch === arch || (platform === undefined && stragglers === null)) return [];
  const release = `${request.service} ${target.version.version}`;
  const seen = `${release} was built for ${arch}, and ${nodeId} is ${platform?.arch ?? 'of an unknown architecture'}`;
  const rebuild = target.settings.image ? "deploy an image for the hosts' architecture, or " : '';
  return [refusal('architecture', nodeId, seen, `a host with ${arch}`, rebuild + oneArchitectureAdvice)];
}

/** A host may answer with any names. */
export function missingOn({ facts, target }: DeployInput, nodeId: string): string[] {
  const { missingPackages = [], assignsPorts } = facts.get(nodeId) ?? {};
  const { packages = [] } = target.settings;
  // `dev up` takes PostgreSQL and Redis from any source.
  const optional = assignsPorts ? packagesOf(enginesOf(target.settings)) : [];
  return packages.filter((name) => !optional.includes(name) && missingPackages.includes(name));
}

/**
 * Only a package that a user's deployment adds is a reason to refuse, so that no fix or rollback waits for apt. The
 * leader also leaves a new host alone: a failed trial would be final, while a refusal ends with the installation.
 */
function refusePackages(input: DeployInput, node: NodeInfo): Refusal[] {
  const { definition, stragglers, request } = input;
  const before = findRelease(definition, definition?.current)?.settings.packages ?? [];
  const isNewHost = stragglers !== null && !hasInstance(node, request.service);
  const missing = missingOn(input, node.nodeId).filter(
    (name) => isNewHost || (isUsersDeploy(input) && !before.includes(name)),
  );
  if (missing.length === 0) return [];
  // apt alone would also start Debian's own PostgreSQL or Redis, or a web server on the proxy's ports.
  const engine = enginesOf(input.target.settings).find((one) => missing.includes(one.package));
  const startsServer = engine || missing.some((name) => webServers.some((server) => name.includes(server)));
  const byHand = startsServer ? '' : `, or on ${node.nodeId}: \`sudo apt install ${missing.join(' ')}\``;
  const next = `run \`claudecluster setup\` in the application's directory${byHand}`;
  const wanted = engine ? `the packages of \`${engine.field}\` and \`packages\`` : 'every package in `packages`';
  const seen = `not installed: ${missing.join(', ')}`;
  return [refusal('missing-packages', node.nodeId, seen, wanted, next)];
}

/** Names the hosts that are left out for their architecture, lack packages without being refused, or have an old pasta. */
export function systemPlanNotes(input: DeployInput, { action, order, refusals }: DeployPlan): string[] {
  const planned = new Set(order.map(({ nodeId }) => nodeId));
  const left = input.members.filter((node) => matchesPlacement(input.hosts, node) && !planned.has(node.nodeId));
  const refused = new Set(refusals.filter(({ code }) => code === 'missing-packages').map(({ nodeId }) => nodeId));
  const hosts = order
    .filter(({ nodeId, does }) => does !== 'retire' && !refused.has(nodeId) && missingOn(input, nodeId).length > 0)
    .map(({ nodeId }) => nodeId);
  const names = nameSome([...new Set(hosts.flatMap((nodeId) => missingOn(input, nodeId)))]);
  const withOldPasta = order
    .filter(({ nodeId, does }) => does === 'change' && input.facts.get(nodeId)?.hasOldPasta)
    .map(({ nodeId }) => nodeId);
  return [
    ...(action === 'rollback' || action === 'start' ? foreignNotes(input.target, left) : []),
    ...(hosts.length === 0 ? [] : [`packages are missing on ${nameSome(hosts)}; ${installAdvice} ${names}`]),
    ...(isUsersDeploy(input) ? [] : oldPastaNotes(withOldPasta)),
  ];
}

/** `hosts` get a stored release, and their images' TCP passes through an old pasta. */
export function oldPastaNotes(hosts: string[]): string[] {
  if (hosts.length === 0) return [];
  return [
    `the image's TCP passes through an old pasta on ${nameSome(hosts)}, ${pastaDamage} (docs/reference/image-rules.md#an-old-pasta)`,
  ];
}

/** Explains why a host that joined or got a label does not run the service. Heartbeats do not list packages. */
export function systemNotes(definition: Definition, members: NodeInfo[]): string[] {
  const { name, current, hosts, running, stopped } = definition;
  const release = findRelease(definition, current);
  if (release === undefined) return [];
  const absent = members.filter((node) => isOnline(node) && matchesPlacement(hosts, node) && !hasInstance(node, name));
  const waiting = namesOf(absent.filter((node) => !isForeign(release, node)));
  const { packages, image } = release.settings;
  const notes = foreignNotes(release, absent);
  if (waiting === '' || running !== null || stopped) return notes;
  if (image !== undefined)
    notes.push(
      `${name} starts on ${waiting} only if images run there; \`claudecluster start ${name}\` names the obstacle`,
    );
  if (packages !== undefined)
    notes.push(`${name} starts on ${waiting} only with its packages; ${installAdvice} ${nameSome(packages)}`);
  return notes;
}

function foreignNotes(release: KnownRelease, nodes: NodeInfo[]): string[] {
  const names = namesOf(nodes.filter((node) => isForeign(release, node)));
  const what = `${release.version.version}, which was built for ${release.settings.arch}`;
  return names === '' ? [] : [`${names} cannot run ${what}; ${oneArchitectureAdvice}`];
}

const namesOf = (nodes: NodeInfo[]): string => nameSome(nodes.map(({ nodeId }) => nodeId));
