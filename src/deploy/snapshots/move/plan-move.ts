/** Finds every reason why a host cannot take a service's data, and what the plan of a move says. Pure. */

import { hostAndPort } from '../../../base/address.ts';
import { type Refusal, refusal } from '../../../base/refusal.ts';
import { deployCommand } from '../../../base/service-names.ts';
import { sum } from '../../../base/sum.ts';
import { withoutImageRoot } from '../../../ports/images.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import type { DataSurvey } from '../../../ports/moves.ts';
import { namesText, visible } from '../../../project/manifest/field-types.ts';
import { publicNames } from '../../../release/parts.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { postgres, redis } from '../../../services/databases.ts';
import { describePorts } from '../../../services/further-ports.ts';
import type { HostFacts, InstanceReport } from '../../../services/messages.ts';
import { fixedPortsOf } from '../../../services/spec.ts';
import { isCache } from '../../../services/writable-paths.ts';
import { hostsLine } from '../../2-preflight/data-notes.ts';
import { adviseOnLeft, allLeft, describeLeft } from '../../2-preflight/overlay-data.ts';
import { summaryOf } from '../../hosts.ts';
import type { Definition, KnownRelease } from '../../model/definition.ts';
import { guessPace } from '../../model/pace.ts';
import { hasWeb, processesOf, selects } from '../../model/processes.ts';
import { nameSome } from '../../model/task-rules.ts';
import type { MovedService, MovePlan } from './api.ts';
import { hasContent, moveCommand } from './state.ts';

/** One service on one of the two hosts. */
export interface Side {
  node: NodeInfo;
  report: InstanceReport;
  survey: DataSurvey;
}

type SideWithFacts = Side & { facts: HostFacts };

export interface Part {
  definition: Definition;
  release: KnownRelease;
  /** Absent if the target starts on its old copy. */
  source?: SideWithFacts;
  target: SideWithFacts;
  /** What would refuse a start of the release on the target. */
  startRefusals: Refusal[];
  /** What would not refuse that start, but may harm the service. */
  startNotes: string[];
}

type CopiedPart = Part & { source: SideWithFacts };

export interface MoveInput {
  service: string;
  from: string;
  target: NodeInfo;
  parts: Part[];
}

/** Bounds the size of the definition. */
const copiesMax = 20;
const bySnapshot = 'move it with a snapshot instead (docs/guides/move.md#refused-moves)';

const isCopied = (part: Part): part is CopiedPart => part.source !== undefined;
const isOlder = (one: string, other: string): boolean => one.localeCompare(other, 'en', { numeric: true }) < 0;
const minorOf = (version = ''): string => version.split('.', 2).join('.');

export function planMove({ service, from, target, parts }: MoveInput): MovePlan {
  const copied = parts.filter(isCopied);
  const services = parts.map(describeService);
  const missingPackages = [...new Set(parts.flatMap((part) => part.target.facts.missingPackages ?? []))];
  const refusals = [
    ...refusePackages(target, missingPackages),
    // Without the packages, the target's versions are unknown.
    ...copied.flatMap((part) => [...refuseSystem(part), ...(missingPackages.length > 0 ? [] : refuseDatabases(part))]),
    ...copied.flatMap((part) => [...refuseSource(part), ...refuseTarget(part), ...refuseProcesses(part)]),
    ...refuseSpace(target, copied),
    ...parts.flatMap(({ startRefusals }) => startRefusals),
  ];
  const notes = parts.flatMap((part) => [...(isCopied(part) ? notesOf(part) : oldCopyNotes(part)), ...part.startNotes]);
  return {
    service,
    from,
    to: target.nodeId,
    address: hostAndPort(target.address).host,
    services,
    bytes: sum(services.map(({ bytes }) => bytes)),
    pauseMs: pauseMsOf(parts, sum(copied.map(guessPassMs))),
    ...(copied.length === 0 && { usesOldCopy: true }),
    missingPackages,
    notes: [...new Set(notes)],
    refusals: [...new Map(refusals.map((one) => [one.seen, one])).values()],
  };
}

function describeService({ definition, release, source }: Part): MovedService {
  const { data = {}, bytes = 0, files = 0 } = source?.survey ?? {};
  const { data: paths = [] } = release.settings;
  const holds = [
    ...[postgres, redis].flatMap(({ kind, product }) => (data[kind] ? product : [])),
    ...paths.map(withoutImageRoot),
  ];
  return {
    name: definition.name,
    holds: holds.length === 0 && files > 0 ? ['state directory'] : holds,
    bytes,
    domains: publicNames(definition.domains),
    isStopped: definition.stopped,
  };
}

/** A pass reads each changed file on both hosts, and a database changes its large ones, ms. */
const guessPassMs = ({ source: { survey } }: CopiedPart): number =>
  1_500 + survey.files / 20 + (survey.data.postgres ? survey.bytes / 500_000 : 0);

/** What a service's stop, its swap and the start of its databases take, beside its own start, ms. */
const handOverMs = 3_000;

type PausedPart = Pick<Part, 'definition' | 'release'> & { source?: Pick<SideWithFacts, 'facts'> };

/**
 * The time for which requests wait. A host runs one trial at a time, so each service but the last adds its soak. Most
 * applications finish their open requests before they exit, so a lasting one adds all of `stop`.
 * @param passMs what the last pass takes for all services together
 */
export function pauseMsOf(parts: PausedPart[], passMs: number): number {
  const startsMs = parts.map(
    ({ definition, release }) => (definition.pace ?? guessPace(release.settings)).startMs + handOverMs,
  );
  const soaksMs = parts.slice(0, -1).map(({ release }) => release.settings.soakMs);
  const stopsMs = parts.map(({ source }) => source?.facts.lastingRequests?.stopMs ?? 0);
  return Math.round(sum(stopsMs) + passMs + sum(startsMs) + sum(soaksMs));
}

function refusePackages({ nodeId }: NodeInfo, missing: string[]): Refusal[] {
  if (missing.length === 0) return [];
  const next = `on ${nodeId}, run \`sudo apt install ${missing.join(' ')}\``;
  return [
    refusal('missing-packages', nodeId, `not installed: ${missing.join(', ')}`, 'the packages of the service', next),
  ];
}

/** Compiled programs and the files of PostgreSQL depend on the system that has made them. */
function refuseSystem({ definition: { name }, release, source, target }: CopiedPart): Refusal[] {
  const [from, to] = [source.node, target.node];
  const [before, after] = [from.platform, to.platform];
  if (before === undefined || after === undefined) {
    const { nodeId } = before === undefined ? from : to;
    return [
      refusal(
        'node-stale',
        nodeId,
        `${nodeId} has not reported its system yet`,
        'its architecture',
        'try again in a minute',
      ),
    ];
  }
  const refuse = (seen: string, wanted: string): Refusal[] => [
    refusal('architecture', to.nodeId, seen, wanted, bySnapshot),
  ];
  if (before.arch !== after.arch)
    return refuse(`${from.nodeId} is ${before.arch}, and ${to.nodeId} is ${after.arch}`, 'the same architecture');
  const usesLibc = release.settings.image === undefined || source.survey.data.postgres !== undefined;
  if (usesLibc && before.libc && after.libc && isOlder(after.libc, before.libc))
    return refuse(
      `${from.nodeId} has libc ${before.libc}, and ${to.nodeId} has ${after.libc}`,
      'the same or a newer libc',
    );
  const [python, other] = [minorOf(before.python), minorOf(after.python)];
  // A heartbeat shows a Python that was just installed only later.
  if (source.survey.hasVirtualenv && other !== '' && python !== other)
    return refuse(
      `${name} has a virtual environment for Python ${python}, and ${to.nodeId} has ${other}`,
      'the same Python',
    );
  return [];
}

/** libc takes de_DE.UTF-8 for de_DE.utf8. */
const normalLocale = (locale: string): string =>
  locale.replace(/\.[^@]*/, (codeset) => codeset.toLowerCase().replace(/[-_]/g, ''));

/** A locale that the source does not list either is an alias, or is already missing. */
function findLackedLocales(source: DataSurvey, target: DataSurvey): string[] {
  const has = ({ installed }: DataSurvey, locale: string): boolean | undefined =>
    installed.locales?.map(normalLocale).includes(normalLocale(locale));
  return (source.data.locales ?? []).filter((locale) => has(source, locale) === true && has(target, locale) === false);
}

function refuseDatabases({ definition: { name }, source, target }: CopiedPart): Refusal[] {
  const { nodeId } = target.node;
  const { data, installed: before } = source.survey;
  const { installed } = target.survey;
  const found: Refusal[] = [];
  const refuse = (seen: string, wanted: string, next: string): void =>
    void found.push(refusal('database', nodeId, seen, wanted, next));
  if (data.postgres) {
    const { major, extensions } = data.postgres;
    const same = installed.postgres.find((one) => one.major === major);
    const lacking = extensions.filter((extension) => same?.extensions.includes(extension) === false);
    const others = nameSome(installed.postgres.map((one) => String(one.major))) || 'none';
    if (same === undefined)
      refuse(
        `${name} has PostgreSQL ${major}, and ${nodeId} has ${others}`,
        'the same major version',
        `install postgresql-${major} on ${nodeId}, or ${bySnapshot}`,
      );
    if (lacking.length > 0)
      refuse(
        `the PostgreSQL of ${nodeId} lacks ${lacking.join(', ')}`,
        `the extensions of ${name}`,
        `install their packages on ${nodeId}`,
      );
  }
  const locales = findLackedLocales(source.survey, target.survey);
  if (locales.length > 0)
    refuse(
      `the PostgreSQL of ${name} uses ${namesText(locales)}, which ${nodeId} lacks`,
      'the same locales',
      `on ${nodeId}, run \`sudo apt install locales-all\``,
    );
  if (data.redis && before.redis && (!installed.redis || isOlder(minorOf(installed.redis), minorOf(before.redis))))
    refuse(
      `${name} has Redis ${before.redis}, and ${nodeId} has ${installed.redis ?? 'none'}`,
      'the same or a newer Redis',
      `install a newer redis-server on ${nodeId}`,
    );
  return found;
}

function refuseSource({ definition, release, source, target }: CopiedPart): Refusal[] {
  const { name, current, move } = definition;
  const { node, report, survey } = source;
  const { nodeId } = node;
  const { missingData, dataFault } = summaryOf(node, name) ?? {};
  const found = survey.obstacles.map(({ seen, next }) =>
    refusal('move', nodeId, seen, 'data that a move can copy', next),
  );
  const refuse = (seen: string, wanted: string, next: string): void =>
    void found.push(refusal('move', nodeId, seen, wanted, next));
  const show = `see \`claudecluster services show ${name}\``;
  if (missingData || dataFault?.kind === 'replaced')
    refuse(`${name} has lost a directory of its data on ${nodeId}`, 'all of its data', show);
  const left = allLeft(source.facts.overlays);
  if (left.length > 0)
    refuse(
      `${name} has written ${describeLeft(left)} on ${nodeId}, which a move does not take along`,
      'all of its data under `data`',
      `first ${adviseOnLeft(left, release.settings)}`,
    );
  // After a start that has failed, the host has the data and no release.
  if (report.trial !== null || ![current, emptyRelease].includes(report.installed))
    refuse(
      `${nodeId} does not run ${name} ${release.version.version}`,
      'the committed release',
      `run ${definition.stopped ? `\`claudecluster start ${name}\`` : deployCommand(name)} first`,
    );
  // Its copy is the newest one only if the seal's target has never had the data.
  if (report.sealed && (report.sealed.to !== target.node.nodeId || target.report.sealed))
    refuse(`the data of ${name} may have moved to ${report.sealed.to || 'another host'}`, 'the newest data', show);
  if ((move?.copies.filter(hasContent).length ?? 0) >= copiesMax)
    refuse(
      `moves have left ${copiesMax} copies of ${name}`,
      'fewer',
      `run \`claudecluster snapshots discard ${name}\``,
    );
  return found;
}

function refuseTarget({ definition: { name }, source, target }: CopiedPart): Refusal[] {
  const { node, report, survey, facts } = target;
  const { nodeId } = node;
  const found = survey.obstacles.map(({ seen, next }) =>
    refusal('move', nodeId, seen, 'a host that can take the data', next),
  );
  // A former host may be retiring its instance just now, and runs nothing meanwhile.
  if (!report.sealed && (report.trial !== null || !['absent', 'stopped'].includes(report.state))) {
    const next = `deploy it with ${hostsLine([source.node.nodeId])} first`;
    found.push(refusal('move', nodeId, `${name} still runs on ${nodeId}`, 'a host without it', next));
  } else if (survey.files > 0) {
    const next = `if you no longer need it, run on ${nodeId}: \`sudo mv ${survey.directory} ${survey.directory}.old\``;
    found.push(
      refusal('move', nodeId, `${nodeId} has other data of ${name} in ${survey.directory}`, 'a host without any', next),
    );
  }
  const { file, digest } = source.survey.environment;
  if (digest !== survey.environment.digest) {
    const seen = `${survey.environment.file} on ${nodeId} sets other variables than on ${source.node.nodeId}`;
    const next = digest === '' ? `delete it on ${nodeId}` : `copy ${file} from ${source.node.nodeId} to ${nodeId}`;
    found.push(refusal('env-file', nodeId, seen, 'the same environment file', next));
  }
  if (facts.proxyProblem)
    found.push(
      refusal('proxy', nodeId, facts.proxyProblem.seen, 'a host on which the proxy can run', facts.proxyProblem.next),
    );
  return found;
}

function refuseProcesses({ definition, release: { settings }, source, target }: CopiedPart): Refusal[] {
  const { nodeId } = target.node;
  return processesOf(settings)
    .filter(([process]) => selects(settings, process, source.node) && !selects(settings, process, target.node))
    .map(([process]) => {
      const field = `\`processes.${process}.hosts\``;
      const next = `remove ${field} from claudecluster.yaml and deploy, or give ${nodeId} its labels`;
      return refusal(
        'no-hosts',
        nodeId,
        `${field} of ${definition.name} does not match ${nodeId}`,
        `a host for ${process}`,
        next,
      );
    });
}

function refuseSpace({ nodeId }: NodeInfo, parts: CopiedPart[]): Refusal[] {
  const neededBytes = sum(parts.map(({ source }) => source.survey.bytes));
  const spareBytes = Math.max(0, ...parts.map(({ target }) => target.survey.spareBytes));
  const partialBytes = sum(parts.map(({ target }) => target.survey.partialBytes));
  if (neededBytes <= spareBytes + partialBytes) return [];
  const hasCopy = parts.find(({ definition }) =>
    definition.move?.copies.some((one) => one.nodeId === nodeId && one.state === 'old' && hasContent(one)),
  );
  const discard = hasCopy
    ? `, or delete its old copy with \`claudecluster snapshots discard ${hasCopy.definition.name}\``
    : '';
  const [spareMb, neededMb] = [Math.floor((spareBytes + partialBytes) / 1e6), Math.ceil(neededBytes / 1e6)];
  return [
    refusal(
      'disk',
      nodeId,
      `${spareMb} MB are free above the reserve`,
      `${neededMb} MB`,
      `free up disk space on ${nodeId}${discard}`,
    ),
  ];
}

/** The directories of `writable` that have files of the service, or may have. Known caches do not count. */
function writtenDirectories({ writable = { paths: [] } }: HostFacts): string[] {
  const { paths, written } = writable;
  if (written === undefined) return paths.filter((dir) => !isCache(dir));
  const { files, unsearched } = written;
  return paths.filter((dir) => unsearched.includes(dir) || files.some((file) => file.startsWith(`${dir}/`)));
}

function lastingNote(service: string, { lastingRequests }: HostFacts): string | undefined {
  if (lastingRequests === undefined) return undefined;
  const { count, stopMs } = lastingRequests;
  const open = count === 1 ? 'a slow request or stream' : `${count} slow requests or streams`;
  return `${service} has ${open} open, so the estimate includes ${stopMs / 1_000}s (\`stop\`). A request that takes longer fails`;
}

function notesOf({ definition, release: { settings }, source, target }: CopiedPart): string[] {
  const { name, domains, hosts, snapshots, stopped } = definition;
  const [from, to] = [source.node.nodeId, target.node.nodeId];
  const isServing = hasWeb(settings) && !stopped;
  const { takenPorts = [] } = target.facts;
  const fixedPorts = fixedPortsOf(settings);
  const written = writtenDirectories(source.facts).map((dir) => visible(dir));
  return [
    stopped && `${name} is stopped, and stays so. \`claudecluster start ${name}\` then starts it on ${to}`,
    lastingNote(name, source.facts),
    isServing && domains && 'open WebSockets end at the stop, and their clients must connect again',
    isServing &&
      fixedPorts.length > 0 &&
      `no proxy holds or forwards connections to ${describePorts(fixedPorts)} of ${name}: they fail during the pause, and must then go to ${to}`,
    !stopped &&
      settings.schedule &&
      `a job of ${name} that runs at the stop is ended. Jobs that become due run on ${to}`,
    takenPorts.length > 0 &&
      `${name} also listens on ${describePorts(takenPorts)}, and so does another program on ${to}. Stop that program first, or ${name} may fail to start there`,
    written.length > 0 &&
      `any files that ${name} has written in ${namesText(written)} are not copied. To keep them, first deploy with their directory in \`data\` instead of \`writable\``,
    snapshots?.repository.startsWith('/') &&
      `the snapshots of ${name} are in ${snapshots.repository} on ${from}, which is not copied. Afterwards, run \`claudecluster snapshots setup ${name}\` to create a repository on ${to}`,
    !hosts.byData && `if the manifest of ${name} has \`hosts\`, set ${hostsLine([to])} before its next deployment`,
    ...source.survey.notes,
  ].flatMap((note) => note || []);
}

function oldCopyNotes({ definition, release, target }: Part): string[] {
  const { name, move, current } = definition;
  const copy = move?.copies.find(
    ({ id, nodeId }) => id === target.report.sealed?.move && nodeId === target.node.nodeId,
  );
  const since = copy ? `${copy.at.slice(0, 16).replace('T', ' ')} UTC` : 'its move';
  return [
    `${name} loses every write since ${since}`,
    copy &&
      copy.release !== current &&
      `an earlier release wrote that copy, and ${release.version.version} starts without a migration. If it fails, run ${deployCommand(name)}`,
  ].flatMap((note) => note || []);
}

export const moveBackAdvice = (service: string, from: string): string =>
  `see \`claudecluster logs ${service}\`. Run ${deployCommand(service)} with a fix, or move back with ${moveCommand(service, `--to ${from}`)}`;
