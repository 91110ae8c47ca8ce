/** Every reason why a deployment cannot begin, each with its remedy (P8). Pure. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { changeOn, type DeployInput, isUsersDeploy, jobsOf, releaseFor, scopeOfInput } from '../1-gather/input.ts';
import { refuseAccess } from '../domains/access.ts';
import { refuseLostAccess } from '../domains/lost-access.ts';
import { refuseMoves } from '../domains/move.ts';
import { refusePublicPorts } from '../domains/public-ports.ts';
import { changesDomains, refuseDomains, refuseProxy } from '../domains/rules.ts';
import { refuseTargets } from '../domains/targets.ts';
import { answerAdvice } from '../model/jobs.ts';
import { nameSome } from '../model/task-rules.ts';
import { refuseQuorum } from '../quorum/preflight.ts';
import { refuseHiddenChanges } from '../secrets/hidden-variables.ts';
import { refuseOldSecrets } from '../secrets/recovered.ts';
import type { PlannedHost } from '../service-api.ts';
import { refuseFormerHost } from '../snapshots/move/former-hosts.ts';
import { refuseWithoutLocalCopy } from '../snapshots/plan-local-copies.ts';
import { refuseWithSnapshots } from '../snapshots/plan-migration.ts';
import { awaitedStart, hasOtherData, restoredHostOf, undoCommand } from '../snapshots/restore/state.ts';
import { mayRollBack } from '../watch/state.ts';
import { hostsLine } from './data-notes.ts';
import { refuseData } from './data-refusals.ts';
import { missingVariables, refuseDatabase } from './database.ts';
import { refuseFormat } from './format.ts';
import { refuseSystem } from './host-system.ts';
import { refuseBelowFloor } from './one-way.ts';
import { refuseOperatorFields } from './operator-fields.ts';
import { refuseShare } from './overlap.ts';
import { refuseProcessHosts, refuseRestart } from './plan-processes.ts';
import { refusePorts } from './ports.ts';

/** Files take this multiple of their size on a disk. */
const diskFactor = 1.2;

export function refuseDeployment(input: DeployInput, order: PlannedHost[]): Refusal[] {
  const { request, running, members } = input;
  // A user's deployment replaces one that the leader began on its own.
  if (running !== null && (running.kind !== 'straggler' || input.stragglers !== null)) {
    const seen = `${running.id}, started by ${running.startedBy} at ${running.startedAt}`;
    const next = `\`claudecluster updates watch ${running.id}\`, or \`claudecluster updates abort ${running.id}\``;
    return [refusal('update-running', null, seen, `no other deployment of ${request.service}`, next)];
  }
  if (input.obstacles.length > 0) return input.obstacles;
  const ofMoves = [...refuseFormerHost(input), ...refuseMoves(input)];
  if (ofMoves.length > 0) return ofMoves;
  const first = [
    ...refuseAdopted(input, order),
    ...refuseBelowFloor(input, order),
    ...refuseUnanswered(input),
    ...refuseFormat(input, order),
    ...refuseOldSecrets(input),
    ...refuseHiddenChanges(input),
    ...refuseDomains(input),
    ...refuseDatabase(input),
    ...refuseOperatorFields(input),
    ...refuseTargets(input),
    ...refuseAccess(input),
    ...refusePublicPorts(input),
    ...refuseLostAccess(input),
    ...refuseWithSnapshots(input),
    ...refuseShare(input, order),
  ];
  if (first.length > 0) return first;
  if (request.action === 'remove') return refuseMountedData(input);
  if (request.action === 'stop') return refuseNoChange(input, order);
  const does = new Map(order.map((one) => [one.nodeId, one.does]));
  const ofHosts = members
    .filter(({ nodeId }) => does.get(nodeId) === 'change')
    .flatMap((node) => [...refuseSystem(input, node), ...refuseHost(input, node)]);
  ofHosts.push(...refuseQuorum(input, order));
  // New secrets need at least one trial, unless nothing runs.
  if (request.action === 'secrets') return order.length === 0 ? [] : [...refusePlacement(input, order), ...ofHosts];
  const ofPlacement = refusePlacement(input, order);
  const found = [
    ...refuseRelease(input),
    ...refuseWorkersRelease(input, order),
    ...(ofPlacement.length > 0 ? ofPlacement : refuseProcessHosts(input, order)),
    ...(input.definition?.stopped === true ? [] : refuseRestart(input, order)),
    ...(ofPlacement.length > 0 ? [] : refuseData(input)),
    ...ofHosts,
    ...refuseWithoutLocalCopy(input, order),
  ];
  const { answer, ignoreErrors } = request.options ?? {};
  const endsWatch = ignoreErrors === true && input.definition !== null && mayRollBack(input.definition);
  const hasWork = jobsOf(input, order).length > 0 || answer !== undefined || endsWatch || changesDomains(input);
  return found.length > 0 || hasWork ? found : refuseNoChange(input, order);
}

function refuseUnanswered(input: DeployInput): Refusal[] {
  const {
    definition,
    unansweredJob,
    request: { service, options },
  } = input;
  const question = definition?.unanswered;
  if (question === undefined) return [];
  const { nodeId, updateId, release } = question;
  // A rollback runs no job, so it must not bring the release whose migration is in doubt.
  const isInDoubt = input.request.action === 'rollback' && input.target.version.buildHash === release;
  if (!isUsersDeploy(input) && !isInDoubt) return [];
  const job = `the releaseCommand of ${updateId}`;
  const state = unansweredJob?.state ?? 'unknown';
  if (state === 'running') {
    const next = `wait until it has ended, or end it on ${nodeId}`;
    return [refusal('job-running', nodeId, `${job} is still running`, 'one releaseCommand at a time', next)];
  }
  if (options?.answer !== undefined && !isInDoubt) return [];
  const since =
    state === 'unknown' ? '' : `; ${nodeId} now reports that it ${state === 'none' ? 'never started' : state}`;
  const seen = `the result of ${job} is unknown${since}`;
  return [refusal('unanswered', nodeId, seen, 'an answer', answerAdvice(service, nodeId))];
}

function refuseAdopted(input: DeployInput, order: PlannedHost[]): Refusal[] {
  const {
    definition,
    target,
    members,
    request: { service, action },
  } = input;
  const { unit } = target.settings;
  const adopt = `run \`sudo claudecluster services adopt ${unit}\` on each host`;
  const [first] = definition?.adopted ?? [];
  if (first === undefined) {
    if (unit === undefined) return [];
    const [seen, next] =
      definition?.current == null
        ? [`no host has adopted ${unit} as ${service}`, adopt]
        : [`${service} was deployed with \`run\``, 'keep `run` in claudecluster.yaml, or choose another `name`'];
    return [refusal('not-adopted', null, seen, 'an adopted unit for `unit`', next)];
  }
  const hosts = nameSome(definition?.adopted?.map(({ nodeId }) => nodeId) ?? []);
  const refuse = (next: string): Refusal[] => [
    refusal('adopted', null, `${service} runs under the adopted unit ${first.unit}`, 'a service with `run`', next),
  ];
  if (action === 'remove') return refuse(`run \`sudo claudecluster services release-to-host ${service}\` on ${hosts}`);
  if (unit === undefined) return refuse(`replace \`run\` with \`unit: ${first.unit}\` in claudecluster.yaml`);
  if (order.length > 0 || input.stragglers !== null) return [];
  const { adoptionOf } = scopeOfInput(input);
  const next = members.some((node) => adoptionOf(node)?.unit === unit)
    ? 'correct `hosts` in claudecluster.yaml'
    : `set \`unit: ${first.unit}\` in claudecluster.yaml, or ${adopt}`;
  return [refusal('not-adopted', null, `no node in \`hosts\` has adopted ${unit}`, 'at least one host', next)];
}

function refuseRelease({ request, blocked, target, sources, definition, reports }: DeployInput): Refusal[] {
  const { service, action, options } = request;
  const name = `${service} ${target.version.version}`;
  if (action === 'restart') {
    return definition?.stopped === true
      ? [refusal('stopped', null, `${service} is stopped`, 'a running service', `\`claudecluster start ${service}\``)]
      : [];
  }
  if (action === 'rollback' && awaitedStart(definition)) {
    const next = `run \`claudecluster start ${service}\` first, or swap back with ${undoCommand(service)}`;
    return [refusal('snapshots', null, `${service} was restored with --no-start`, 'a service that has started', next)];
  }
  if (action === 'start' && request.restore === undefined && hasOtherData(definition, target.version.buildHash)) {
    const next = `swap back with ${undoCommand(service)}, or migrate that data with ${deployCommand(service)}`;
    return [refusal('snapshots', null, 'a restore has left the data of another release', `the data of ${name}`, next)];
  }
  // A release that became current only because most hosts had it after a recovery has passed no deployment.
  const isUnconfirmed = action === 'deploy' && definition?.generation === null;
  if (blocked !== null && options?.again !== true && (blocked.buildHash !== definition?.current || isUnconfirmed)) {
    const command =
      action === 'deploy'
        ? deployCommand(service, '--again')
        : `\`claudecluster rollback ${service} ${blocked.buildHash.slice(0, 12)} --again\``;
    const next = `deploy a fixed release, or try this one once more: ${command}`;
    // A release that has failed must not run again (P10).
    return [refusal('quarantined', null, `${name} is blocked: ${blocked.why}`, 'a release that is not blocked', next)];
  }
  if (sources.length > 0 || reports.size === 0 || target.isOriginal === true) return [];
  for (const [nodeId, { changed = [] }] of reports) {
    const why = changed.find(({ release }) => release === target.version.buildHash)?.why;
    if (why === undefined) continue;
    const next =
      'deploy it again. If it writes to its own files, list their directory in `data`, or in `writable` for a cache';
    return [refusal('no-way-back', nodeId, `${name} has changed on its disk (${why})`, 'an intact copy', next)];
  }
  return [
    refusal(
      'no-way-back',
      null,
      `no responding host has ${name} on its disk`,
      'a copy of the release',
      `upload it again with ${deployCommand(service)}`,
    ),
  ];
}

/** A worker must not get its own code onto other hosts through a user's `start` or `rollback` (P9). */
function refuseWorkersRelease(
  { request: { action, service }, target, members, reports, stragglers }: DeployInput,
  order: PlannedHost[],
): Refusal[] {
  if (target.fromWorkers !== true || stragglers !== null || action === 'restart') return [];
  const { buildHash, version } = target.version;
  const has = ({ nodeId }: { nodeId: string }): boolean => reports.get(nodeId)?.staged.includes(buildHash) === true;
  if (
    members.some((node) => node.role === 'voter' && has(node)) ||
    order.every((host) => host.does !== 'change' || has(host))
  )
    return [];
  const seen = `only workers have ${service} ${version}, and no recorded deployment brought it`;
  const next = `upload it with ${deployCommand(service)}`;
  return [refusal('release-invalid', null, seen, 'a release that a user uploaded', next)];
}

function refusePlacement(input: DeployInput, order: PlannedHost[]): Refusal[] {
  const { request, hosts, members, stragglers, definition } = input;
  if (stragglers !== null) return [];
  const restoredOn = restoredHostOf(definition);
  const next = restoredOn
    ? `${request.service} was restored on ${restoredOn}: set ${hostsLine([restoredOn])} in claudecluster.yaml`
    : hosts.labels === undefined
      ? 'correct `hosts` in claudecluster.yaml; `claudecluster status` lists the nodes'
      : 'correct `hosts` in claudecluster.yaml, or run `claudecluster nodes label NODE KEY=VALUE`';
  const unknown =
    request.action === 'deploy' ? hosts.names.filter((name) => !members.some(({ nodeId }) => nodeId === name)) : [];
  if (unknown.length > 0)
    return unknown.map((name) =>
      refusal('unknown-node', name, `the cluster has no node ${name}`, 'a node of the cluster', next),
    );
  if (order.some(({ does }) => does === 'change' || does === 'nothing')) return [];
  if (!order.some(({ does }) => does === 'later'))
    return [refusal('no-hosts', null, 'no node matches `hosts`', 'at least one host', next)];
  return [
    refusal(
      'no-hosts',
      null,
      `no host of ${request.service} responds`,
      'at least one responding host',
      'start their daemons; `claudecluster status` shows them',
    ),
  ];
}

/** A volume may have more than this service's files. */
function refuseMountedData({ request, facts }: DeployInput): Refusal[] {
  if (request.options?.keepData === true) return [];
  return [...facts].flatMap(([nodeId, { dataMounts = [] }]) => {
    const [mount] = dataMounts;
    if (mount === undefined) return [];
    const seen = `${JSON.stringify(mount)} is a mount, and the removal would empty its volume`;
    return refusal('disk', nodeId, seen, 'no mount in the data', `pass --keep-data, or unmount it on ${nodeId}`);
  });
}

function refuseHost(input: DeployInput, node: NodeInfo): Refusal[] {
  const { nodeId } = node;
  const { isOriginal } = input.target;
  const { action, service } = input.request;
  const report = input.reports.get(nodeId);
  const isOnDisk = report?.staged.includes(releaseFor(input, report)) === true;
  if (isOriginal === true && !isOnDisk && action !== 'restart') {
    const next = `upload that code with ${deployCommand(service)}`;
    return [refusal('no-way-back', nodeId, 'its adopted code is no longer on its disk', 'the adopted release', next)];
  }
  const facts = input.facts.get(nodeId);
  if (facts === undefined) return [];
  const { envFile, envProblem, diskAvailableBytes } = facts;
  const missing = missingVariables(input, nodeId);
  const found = facts.assignsPorts || isOriginal === true ? [] : refusePorts(input, node);
  found.push(...refuseProxy(input, nodeId));
  if (envProblem !== '')
    found.push(refusal('env-file', nodeId, envProblem, 'a valid environment file', `correct ${envFile} on ${nodeId}`));
  else if (missing.length > 0)
    found.push(
      refusal(
        'requires',
        nodeId,
        `not set: ${missing.join(', ')}`,
        'every variable in `requires`',
        `add ${missing.join(', ')} to ${envFile} on ${nodeId}, or run \`claudecluster secrets set ${service} ${missing[0]}\``,
      ),
    );
  const needed = Math.ceil(diskNeeded(input, node));
  if (diskAvailableBytes < needed && !isOnDisk) {
    found.push(
      refusal(
        'disk',
        nodeId,
        `${diskAvailableBytes} bytes available`,
        `${needed} bytes`,
        `free up disk space on ${nodeId}`,
      ),
    );
  }
  return found;
}

/** The bytes that a host needs while it stages. The host checks its real need again, before anything changes. */
function diskNeeded(input: DeployInput, node: NodeInfo): number {
  const { sizeBytes } = input.target.settings;
  const { writableBytes = 0 } = input.comparison ?? {};
  const report = input.reports.get(node.nodeId);
  // In `dev up`, a release with `writable` runs from a second copy.
  if (node.host === undefined) return diskFactor * sizeBytes * (writableBytes > 0 ? 2 : 1);
  // Root copies what has arrived in the inbox, and removes it only then.
  const sharesFiles = report?.staged.some((hash) => hash !== emptyRelease);
  if (!sharesFiles) return (1 + diskFactor) * sizeBytes + writableBytes;
  const { missingBytes = 0, addedBytes = 0 } = changeOn(input, report) ?? {};
  return missingBytes + (report?.adopted?.asRoot ? diskFactor * sizeBytes : addedBytes) + writableBytes;
}

function refuseNoChange(
  { request: { service, action }, definition, target: { version } }: DeployInput,
  order: PlannedHost[],
): Refusal[] {
  const keepsState = action === 'rollback' || definition?.stopped === (action === 'stop');
  const changesHosts = order.some(({ does }) => does === 'change' || does === 'retire');
  if (changesHosts || !keepsState || definition?.current !== version.buildHash) return [];
  const seen = definition.stopped
    ? `${service} ${version.version} is stopped`
    : `${service} already runs ${version.version}`;
  const next = order.some(({ state }) => state === 'unhealthy')
    ? `it is unhealthy: see \`claudecluster logs ${service}\`, or run \`claudecluster restart ${service}\``
    : 'nothing to do';
  return [refusal('already-at-target', null, seen, 'a host to change', next)];
}
