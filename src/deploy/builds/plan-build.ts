/** Decides what a build needs, when two builds are equal, and which hosts may run it. Pure. */

import { createHash } from 'node:crypto';
import { type Refusal, refusal } from '../../base/refusal.ts';
import type { BuildOrder, BuildRequest } from '../../ports/builds.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { defaultPushBytesMax } from '../../release/disk-space.ts';
import { outputPath } from '../../services/build-protocol.ts';
import { wholeScript } from '../../services/build-script.ts';
import { platformsMax } from '../../services/messages/builds.ts';
import { secretDigest } from '../../services/secrets/revisions.ts';
import { matchesPlacement, servesOnlyFiles } from '../../services/spec.ts';
import { type DeployInput, scopeOfInput } from '../1-gather/input.ts';
import { missingOn, oneArchitectureAdvice } from '../2-preflight/host-system.ts';
import { preflight } from '../2-preflight/preflight.ts';
import { hasInstance } from '../hosts.ts';
import { manageable } from '../model/adopted.ts';
import { asKnownRelease, type KnownRelease, noRelease } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';

export interface BuildPlan {
  /** Equal keys share a release. */
  key: string;
  order: Omit<BuildOrder, 'id'>;
  /** The revision that the build host needs, or '' if the script gets no secret. */
  secrets: string;
  /** The hosts that respond, the best one first. */
  hosts: NodeInfo[];
  /** Why a new release could not be deployed. */
  refusals: Refusal[];
}

/** Stands in for the release in preflight. Its architecture is known only when the hosts are. */
export function unbuiltRelease({ spec, source }: Pick<BuildRequest, 'spec' | 'source'>, arch?: string): KnownRelease {
  const version = { ...noRelease.version, buildHash: source, version: spec.version };
  const built = arch === undefined ? spec : { ...spec, built: { arch } };
  return asKnownRelease({ version, spec: built, sizeBytes: 0, inodes: 0 });
}

/**
 * Returns only refusals if not even an earlier release can be reused.
 * @param input for `unbuiltRelease`
 * @param lastHost the node that built last, and so has the service's package caches
 */
export function planBuild(request: BuildRequest, input: DeployInput, lastHost?: string): BuildPlan | Refusal[] {
  const { recipe, source, rebuild } = request;
  const placed = manageable(scopeOfInput(input), input.members).filter((node) => matchesPlacement(input.hosts, node));
  const targets = placed.flatMap(({ nodeId, platform }) => (platform ? [{ ...platform, nodeId }] : []));
  const arch = targets[0]?.arch;
  const refusals = refuseUnbuilt({ ...input, target: unbuiltRelease(request, arch ?? '') });
  if (input.obstacles.length > 0) return refusals;
  if (arch === undefined) return refusals.length > 0 ? refusals : [noBuildHost(request.spec.name, [])];
  const lacking = [...refuseMixed(request.spec.name, targets), ...refuseSecrets(request, input)];
  if (lacking.length > 0) return [...lacking, ...refusals.filter(({ code }) => code !== 'architecture')];

  const { install, node, image } = recipe;
  // Stored builds have the joined scripts in their keys.
  const script = wholeScript(recipe);
  const inputs = install?.inputs.length ? install.inputs : undefined;
  const output = outputPath(request);
  const releasesNode = node !== undefined && !servesOnlyFiles(request.spec);
  const built = { arch, ...(output !== undefined && { output }), ...(releasesNode && { node: true as const }) };
  const spec = image === undefined ? { ...request.spec, built } : request.spec;
  const secrets = input.secrets?.secrets.filter(({ name }) => recipe.secrets.includes(name)) ?? [];
  const platforms = new Map(targets.toReversed().map((host) => [digestOf({ ...host, nodeId: '' }), host]));
  const bytesMax = input.members.find(({ nodeId }) => nodeId === input.self)?.pushBytesMax ?? defaultPushBytesMax;
  const responding = placed.filter(({ nodeId, platform }) => platform !== undefined && input.reports.has(nodeId));
  return {
    // The leader never sees the source, so it cannot rely on the spec inside it.
    key: digestOf({
      source,
      spec,
      inputs,
      script,
      node,
      image,
      secrets: secrets.map((one) => [one.name, secretDigest(one)]),
    }),
    order: {
      spec,
      recipe,
      source,
      ...(rebuild && { rebuild }),
      hosts: [...platforms.values()].slice(0, platformsMax),
      bytesMax,
    },
    secrets: secrets.length > 0 ? (input.secrets?.revision ?? '') : '',
    hosts: bestFirst(input, responding, lastHost),
    refusals,
  };
}

/**
 * A running deployment may end during the build, and the answer about a `releaseCommand` comes with the deployment. Both
 * are left to the plan that follows, because their refusals hide all others.
 */
export function refuseUnbuilt(input: DeployInput): Refusal[] {
  const definition = input.definition && { ...input.definition };
  delete definition?.unanswered;
  return preflight({ ...input, definition, running: null }).refusals;
}

function refuseMixed(service: string, hosts: BuildOrder['hosts']): Refusal[] {
  const all = [...new Set(hosts.map(({ arch }) => arch))];
  if (all.length === 1) return [];
  const namesWith = (arch: string): string =>
    nameSome(hosts.flatMap((host) => (host.arch === arch ? host.nodeId : [])));
  const groups = all.slice(0, 4).map((arch) => `${arch} on ${namesWith(arch)}`);
  const seen = `the hosts of ${service} have different architectures: ${groups.join('; ')}`;
  const wanted = 'one architecture, because all hosts run the same release';
  return [refusal('architecture', null, seen, wanted, oneArchitectureAdvice)];
}

function refuseSecrets({ spec, recipe }: BuildRequest, { secrets, request }: DeployInput): Refusal[] {
  const missing = recipe.secrets.filter((name) => !secrets?.secrets.some((one) => one.name === name));
  if (missing.length === 0) return [];
  const command = `\`claudecluster secrets set ${spec.name} ${missing.length === 1 ? missing[0] : '--from FILE'}\``;
  const next = `${request.isOperator ? 'run' : 'ask an operator to run'} ${command}`;
  const seen = `not set: ${nameSome(missing)}`;
  if (recipe.image !== undefined)
    return [refusal('build-secrets', null, seen, "the registry's login", `${next}, and enter user:password`)];
  return [refusal('build-secrets', null, seen, 'every secret in `buildSecrets`', next)];
}

/** @param reasons why each host that was asked has declined */
export function noBuildHost(service: string, reasons: string[], next?: string): Refusal {
  const seen = reasons.length > 0 ? reasons.join('; ') : `no host of ${service} responds`;
  const advice = next ?? 'try again; `claudecluster status` shows the hosts';
  return refusal('no-hosts', null, seen, 'a host that can build', advice);
}

/**
 * The role counts first, so that nothing that a worker reports lets it write code for voters (P9). Programs run on newer
 * C libraries, but not on older ones. A host with the running release keeps the times of unchanged files, and the leader
 * saves a transfer.
 */
function bestFirst(input: DeployInput, nodes: NodeInfo[], lastHost: string | undefined): NodeInfo[] {
  const drawbacks = (node: NodeInfo): number[] => {
    const [major = 9_999, minor = 0] = node.platform?.libc?.split('.').map(Number) ?? [];
    return [
      node.role !== 'voter',
      missingOn(input, node.nodeId).length > 0,
      major,
      minor,
      node.status !== 'active',
      node.nodeId !== lastHost,
      !hasInstance(node, input.request.service),
      node.nodeId !== input.self,
    ].map(Number);
  };
  const compare = (one: number[], two: number[]): number =>
    one.map((value, at) => value - (two[at] ?? 0)).find(Boolean) ?? 0;
  return nodes
    .map((node) => ({ node, rank: drawbacks(node) }))
    .sort((one, two) => compare(one.rank, two.rank))
    .map(({ node }) => node);
}

/**
 * Packing adds `dataDirectories`, which it finds in the build's output, and the defaults of an image. Those count only
 * as far as they give a release more than its own code has: ports of the host, or a check that the host makes.
 */
export function specDigest({ dataDirectories: _found, ...spec }: ServiceSpec): string {
  const { imageDefaults = [], network, health } = spec;
  return digestOf({
    ...spec,
    ...(imageDefaults.includes('port') && { network: network?.hostPorts }),
    ...(imageDefaults.includes('health') && health.kind !== 'http' && { health: undefined }),
    ...(imageDefaults.includes('ready') && { readyMs: undefined }),
  });
}

/** The order of an object's fields does not count. */
function digestOf(value: object): string {
  const sorted = (_name: string, part: unknown): unknown =>
    typeof part === 'object' && part !== null && !Array.isArray(part)
      ? Object.fromEntries(Object.entries(part).sort(([one], [two]) => (one < two ? -1 : 1)))
      : part;
  return createHash('sha256').update(JSON.stringify(value, sorted)).digest('hex');
}
