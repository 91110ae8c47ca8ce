/** Renders what a deployment did: a line for each host, then a summary. */

import { findMissingProgram } from '../../base/missing-program.ts';
import { shellWord } from '../../base/shell.ts';
import { sumBy } from '../../base/sum.ts';
import type { NodeTask, UpdateRecord } from '../../cluster/update/record.ts';
import { crossesFloor } from '../../deploy/4-plan/plan-one-way.ts';
import { describePublicAgain } from '../../deploy/domains/access.ts';
import { isUnfinished, type JobMoment, jobRules, recordedJobs, runsAt } from '../../deploy/model/jobs.ts';
import { describeFailingPages, failingPages, hasHangingPage, redirectedCall } from '../../deploy/model/pages.ts';
import type { HostFailure } from '../../deploy/model/record.ts';
import { nameSome, releaseNamesOf } from '../../deploy/model/task-rules.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import { snapshotNoun } from '../../deploy/snapshots/first-attempt.ts';
import { unsavedTexts } from '../../deploy/snapshots/removal.ts';
import type { RecordedJob } from '../../ports/deployment.ts';
import { checkResponseMark, type JobKind } from '../../ports/services.ts';
import { publicNames } from '../../release/parts.ts';
import { wasAborted } from '../../rollout/record.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { signsOfText } from '../../services/previous-texts.ts';
import { minuteOf } from '../render/report.ts';
import { type Line, line, short, span } from '../render/text.ts';
import { durationMs } from '../report.ts';
import { databaseLines, lockWaitLines } from './database-text.ts';
import { errorLine, isErrorLine, jobErrorLine, plainOutput } from './error-line.ts';
import { jobStateLine, outputLines, restoreLines, schemaNote, snapshotsBefore } from './job-text.ts';
import { noteLine } from './plan-text.ts';
import { furtherPortNotes, openPortWarnings, sharedPortWarnings } from './port-text.ts';
import { shareLines, trialLines } from './requests-text.ts';
import { adviceOf, deployReportOf, droppedHosts, healthNotes, linesBehindFailure, startStepNotes } from './result.ts';
import { actionText, hostsText, listText, realRelease, secondsText, shareOfHosts, versionText } from './words.ts';

export interface ResultOptions {
  /** The service right after the deployment. */
  now?: ServiceView | null;
  /** The tasks and the jobs that get lines of their own. Default: all. */
  tasks?: NodeTask[];
  jobs?: RecordedJob[];
  /** Whether the start beside the old process gets its line. Default: true. */
  withStart?: boolean;
  /** The time of the whole command. Default: that of the record. */
  commandMs?: number | undefined;
  /** The part of that time in which a host built the release. Default: none. */
  buildMs?: number | undefined;
}

export function deployResultLines(record: UpdateRecord, options: ResultOptions = {}): Line[] {
  const { now = null, tasks = record.tasks, jobs = recordedJobs(record), commandMs = durationMs(record) } = options;
  const width = labelWidth(record);
  const jobLinesAt = (moment: JobMoment): Line[] =>
    jobs.flatMap((job) =>
      runsAt(moment, job.kind) ? [...snapshotLines(record, job.kind, width), ...jobLines(record, job, width)] : [],
    );
  return [
    ...jobLinesAt('before-hosts'),
    ...(options.withStart === false ? [] : startLines(record, width)),
    ...taskLines(record, tasks, width),
    ...jobLinesAt('after-hosts'),
    ...(record.outcome === null ? [] : untouchedLines(record, width)),
    ...shareLines(record),
    ...(record.outcome === 'committed' ? trialLines(record) : []),
    ...summaryLines(record, now, commandMs, options.buildMs),
  ];
}

export function snapshotLines(record: UpdateRecord, job: JobKind, width: number): Line[] {
  const taken = record.deployment?.[jobRules[job].snapshots] ?? [];
  const uncopied = taken.flatMap(({ nodeId, empty, note }) =>
    empty && note ? [labelled(nodeId, width, noteLine(note))] : [],
  );
  const complete = snapshotsBefore(record, job).flatMap(({ nodeId, id }) => {
    const saved = labelled(nodeId, width, [
      span('✓ ', 'good'),
      span(`${snapshotNoun(record.deployment ?? {})} ${id.slice(0, 8)} saved`),
    ]);
    const note = taken.find((one) => one.id === id)?.note;
    return note === undefined ? [saved] : [saved, labelled('', width, noteLine(note))];
  });
  return [...complete, ...uncopied];
}

function jobLines(record: UpdateRecord, job: RecordedJob, width: number): Line[] {
  const output = outputLines(job.lines, job.lineCount - job.lines.length);
  if (job.database?.lockWait) output.push(...lockWaitLines(record, job.database.lockWait));
  return [labelled(job.nodeId, width, jobStateLine(job)), ...output.map((text) => labelled('', width, text))];
}

export const isUntouched = ({ phase }: NodeTask): boolean => phase === 'pending' || phase === 'staged';

function untouchedHosts(record: UpdateRecord): string[] {
  const tasks = record.tasks.filter((task) => task.direction === 'forward' && isUntouched(task));
  return [...tasks.map(({ nodeId }) => nodeId), ...droppedHosts(record)];
}

const maxGroupWidth = 32;

function groupLabel(names: string[]): string {
  const label = names.join(', ');
  return names.length > 1 && label.length > maxGroupWidth ? hostsText(names.length) : label;
}

/** The width of the column of host names. After a failure it includes the group of untouched hosts. */
export function labelWidth(record: UpdateRecord): number {
  const all = () => [...new Set([...record.tasks.map(({ nodeId }) => nodeId), ...droppedHosts(record)])];
  let group = record.failure === null ? 0 : groupLabel(untouchedHosts(record)).length + 1;
  // Any of the hosts may form a group, and a few of many are still named.
  if (record.deployment?.overlap) group = Math.min(all().join(', ').length, maxGroupWidth) + 1;
  return record.tasks.reduce((most, { nodeId }) => Math.max(most, nodeId.length), group);
}

export const labelled = (label: string, width: number, text: Line): Line => [
  span(label.padEnd(width), 'bold'),
  span('  '),
  ...text,
];

/** "host1, host2  ✓ 1.9.0 started beside 1.8.0, healthy after 3s", or no line until all hosts are that far. */
export function startLines(record: UpdateRecord, width: number): Line[] {
  const { target, tasks, deployment } = record;
  const healthyAfterMs = deployment?.beside?.healthyAfterMs;
  if (healthyAfterMs === undefined) return [];
  const started = tasks.filter(
    ({ beside, direction, phase, failure }) =>
      beside &&
      direction === 'forward' &&
      phase !== 'skipped' &&
      !failure?.beside &&
      !failure?.postponed &&
      failure?.phase !== 'pending',
  );
  const hosts = [...started.map(({ nodeId }) => nodeId), ...droppedHosts(record)];
  const before = started.flatMap(({ from }) => realRelease(from) ?? []);
  const others = before.filter(({ buildHash }) => buildHash !== target.buildHash);
  const old = listText([...new Set(others.map((release) => versionText(release, target)))]) || 'the old process';
  const text = `${versionText(target, others[0])} started${before.length === 0 ? '' : ` beside ${old}`}`;
  const row = [span('✓ ', 'good'), span(`${text}, healthy after ${secondsText(healthyAfterMs)}`)];
  return hosts.length === 0 ? [] : [labelled(groupLabel(hosts), width, row)];
}

export const hasResult = ({ phase }: NodeTask): boolean =>
  ['committed', 'skipped', 'rolled-back', 'failed'].includes(phase);

/** The results of these tasks. In a deployment that overlaps, the hosts after the first one share equal results. */
export function taskLines(record: UpdateRecord, tasks: NodeTask[], width: number): Line[] {
  const { overlap, provenBy } = record.deployment ?? {};
  const isFirst = ({ nodeId, direction }: NodeTask): boolean => nodeId === provenBy && direction === 'forward';
  const groups = new Map<unknown, { task: NodeTask; hosts: string[] }>();
  for (const task of tasks.toSorted((one, two) => Number(isFirst(two)) - Number(isFirst(one)))) {
    const key = overlap && !isFirst(task) ? JSON.stringify(resultOf(record, task, 1)) : task;
    groups.getOrInsert(key, { task, hosts: [] }).hosts.push(task.nodeId);
  }
  return [...groups.values()].flatMap(({ task, hosts }) =>
    resultOf(record, task, hosts.length).map((text, index) =>
      labelled(index === 0 ? groupLabel(hosts) : '', width, text),
    ),
  );
}

function resultOf(record: UpdateRecord, task: NodeTask, hosts: number): Line[] {
  const why = task.failure === null ? [] : [failureLine(task.failure), ...responseLines(task.failure)];
  switch (task.phase) {
    case 'committed':
      return [
        task.direction === 'back'
          ? revertedLine(record, task)
          : [span('✓ ', 'good'), span(doneText(record, task, hosts))],
      ];
    case 'skipped':
      return [
        line(record.deployment?.process ? `does not run ${record.deployment.process}` : 'no change needed', 'dim'),
      ];
    case 'rolled-back':
      return [...why, line(rolledBackText(record, task))];
    case 'failed':
      if (task.failure?.kept) {
        const reason = task.from ? 'its previous release is below the minimum version' : 'it has no other release';
        return [...why, line(`stays on ${targetText(record)}: ${reason}`, 'bad')];
      }
      if (task.failure?.beside)
        return [...why, line(hadShare(record) ? returnedText(record, task) : 'stopped before it got a request')];
      return task.failure?.phase === 'rolling-back' ? [...why, line('its rollback is not confirmed', 'bad')] : why;
    default:
      return [];
  }
}

const timeOf = ({ durations }: NodeTask, ...parts: string[]): number => sumBy(parts, (part) => durations[part] ?? 0);

function doneText(record: UpdateRecord, task: NodeTask, hosts: number): string {
  const { deployment, target } = record;
  if (task.to === emptyRelease) return 'stopped and removed';
  if (deployment?.action === 'stop') return 'stopped';
  if (!deployment?.overlap) return healthyText(record, task);
  const release = task.to === target.buildHash ? target : (task.from ?? target);
  return withSoak(
    record,
    `${task.beside ? 'serve' : 'run'}${hosts === 1 ? 's' : ''} ${versionText(release, task.from)}`,
  );
}

/** "healthy after 2s, stable for 10s" */
export function healthyText(record: UpdateRecord, task: NodeTask): string {
  const besideMs = task.beside ? record.deployment?.beside?.healthyAfterMs : undefined;
  return withSoak(record, `healthy after ${secondsText(besideMs ?? timeOf(task, 'activate', 'health'))}`);
}

/** A node commits only after the soak time. A new leader has measured just a part of it. */
function withSoak({ deployment }: UpdateRecord, text: string): string {
  const stableMs = deployment?.soakMs ?? 0;
  return stableMs === 0 ? text : `${text}, stable for ${secondsText(stableMs)}`;
}

function revertedLine(record: UpdateRecord, { nodeId }: NodeTask): Line {
  if (record.deployment?.action === 'secrets') return [span('↺ ', 'warn'), span('reverted to the previous secrets')];
  const before = realRelease(record.tasks.find((task) => task.nodeId === nodeId)?.from ?? null);
  return [span('↺ ', 'warn'), span(before ? `reverted to ${versionText(before, record.target)}` : 'stopped again')];
}

const hadShare = ({ deployment }: UpdateRecord): boolean => deployment?.canaryRequests !== undefined;

function returnedText({ target, deployment }: UpdateRecord, { from, servedMs }: NodeTask): string {
  const before = realRelease(from);
  let to = before ? versionText(before, target) : 'the other hosts';
  if (deployment?.action === 'secrets') to = 'the previous secrets';
  return `traffic returned to ${to}${servedMs === undefined ? '' : ` after ${secondsText(servedMs)}`}`;
}

function rolledBackText(record: UpdateRecord, task: NodeTask): string {
  if (task.failure?.errors) return returnedText(record, task);
  const { target, deployment } = record;
  // Without a measured wait, the sum would only be the time of the command.
  const waitedMs = timeOf(task, 'health', 'stability', 'rollback');
  // Hosts that switch together share a line.
  const after =
    waitedMs === 0 || deployment?.overlap ? '' : ` after ${secondsText(waitedMs + timeOf(task, 'activate'))}`;
  const before = realRelease(task.from);
  if (before && deployment?.action === 'secrets') return `rolled back to the previous secrets${after}`;
  return before
    ? `rolled back to ${versionText(before, target)}${after}`
    : `stopped${after}: it has no earlier release`;
}

/** In released records, only this mark tells the response to a check from the application's output. */
const isResponse = (text: string): boolean => text.startsWith(checkResponseMark);

const responseLines = ({ evidence, smoke }: HostFailure): Line[] =>
  evidence
    .filter(isResponse)
    .slice(-2)
    .map((text) => line(plainOutput(smoke ? text.slice(checkResponseMark.length) : text), 'dim'));

/** The line of the application's output that says why it failed, or '' if `seen` says all. */
export function failureCause({ kind, seen, evidence, excused, errors, smoke, outOfMemory }: HostFailure): string {
  if (excused || errors || outOfMemory || kind === 'internal' || kind === 'operator') return '';
  const output = evidence.filter((one) => !isResponse(one) && (!smoke || isErrorLine(one)));
  const cause = errorLine(output, seen);
  // The evidence of a refusal repeats its message.
  return seen.includes(cause.replace(/^refused: /, '')) ? '' : cause;
}

/** "failed: started 3 times, exit code 1: Cannot find module 'pg'" */
export function failureLine(failure: HostFailure): Line {
  const { kind, seen } = failure;
  if (kind === 'operator') return [span('interrupted: ', 'warn'), span(seen)];
  const cause = failureCause(failure);
  return [span(kind === 'job' ? '' : 'failed: ', 'bad'), span(cause === '' ? seen : `${seen}: ${cause}`)];
}

function untouchedLines(record: UpdateRecord, width: number): Line[] {
  const served = new Set(record.deployment?.served);
  const hosts = untouchedHosts(record);
  const group = (names: string[], text: string): Line[] =>
    names.length === 0 ? [] : [labelled(groupLabel(names), width, line(text))];
  const change = record.deployment?.action === 'secrets' ? 'with the new secrets' : targetText(record);
  if (hadShare(record)) return group(hosts, `served ${change} only to the canary share`);
  if (record.failure?.errors) return group(hosts, `never served ${change}`);
  return [
    ...group(
      hosts.filter((name) => served.has(name)),
      'not touched, served throughout',
    ),
    ...group(
      hosts.filter((name) => !served.has(name)),
      'not touched',
    ),
  ];
}

function summaryLines(record: UpdateRecord, now: ServiceView | null, commandMs: number, buildMs = 0): Line[] {
  const { service, outcome, operatorMust } = record;
  if (outcome === null) return [line(`The deployment of ${service} is still in progress.`, 'warn')];
  const share = buildMs > 0 ? `, of which ${secondsText(buildMs)} for the build` : '';
  const took = span(`  Took ${secondsText(commandMs)}${share}`, 'dim');
  const rows = outcome === 'committed' ? [[span(successText(record, now), 'good'), took]] : [];
  if (outcome === 'committed') rows.push(...stillRunningLines(record));
  if (outcome === 'committed' && now?.watchedUntil !== undefined && record.deployment?.action === 'deploy') {
    const effect = now.watchOnlyNotifies ? 'sends a notification' : 'rolls it back';
    rows.push(line(`It is watched until ${minuteOf(now.watchedUntil)}. Until then, a failure ${effect}.`));
  }
  if (record.failure?.kind === 'job') rows.push(...jobFailureLines(record, record.failure));
  else if (outcome !== 'committed') rows.push(...setbackLines(record));
  rows.push(...missingProgramLines(record), ...adviceOf(record).map(noteLine), ...databaseLines(record));
  const cutOff = listText(record.tasks.filter((task) => task.loopbackOnly).map(({ nodeId }) => nodeId));
  if (cutOff && outcome === 'committed')
    rows.push(
      noteLine(
        `${service} now listens on loopback only on ${cutOff}, so other machines can no longer reach it. If they should, listen on 0.0.0.0.`,
      ),
    );
  rows.push(...openPortWarnings(record).map((text) => [span('Warning: ', 'bad'), span(text)]));
  rows.push(...[...startStepNotes(record), ...furtherPortNotes(record), ...healthNotes(record)].map(noteLine));
  rows.push(...sharedPortWarnings(record).map((text) => [span('Warning: ', 'bad'), span(text)]));
  const schema = schemaNote(record);
  if (schema !== null) rows.push(noteLine(schema));
  const failing = describeFailingPages(record);
  let then = ', then deploy a release that works with the new schema';
  if (record.deployment?.isFirst) then = '. It may lack a `database`, a `releaseCommand` or a secret';
  else if (hasHangingPage(record)) then = ', and whether queries wait for a lock (docs/guides/migrations.md#locks)';
  const remedy =
    failingPages(record).length === 0
      ? 'Check them once it runs again.'
      : `Check \`claudecluster logs ${service}\`${then}.`;
  if (failing !== null) rows.push([span('Warning: ', 'bad'), span(`${failing}. ${remedy}`)]);
  rows.push(...restoreLines(record, failing !== null));
  rows.push(...proxyWarnings(record).map((text) => [span('Warning: ', 'bad'), span(text)]));
  if (outcome === 'committed') rows.push(...removalLines(record));
  return operatorMust === null ? rows : [...rows, [span('Action required: ', 'bad'), span(operatorMust)]];
}

function missingProgramLines(record: UpdateRecord): Line[] {
  const { failure, deployment } = record;
  if (failure === null) return [];
  const { whyCode } = failure.signs ?? signsOfText(failure.seen);
  // A process that still runs may have logged a program that it only tried.
  if (whyCode !== 'exit' && whyCode !== 'no-program') return [];
  const program =
    findMissingProgram(linesBehindFailure(record).join('\n')) ?? (whyCode === 'no-program' && 'a program');
  if (program && deployment?.settings?.image)
    return [noteLine(`If the image lacks ${program}, add it in its Dockerfile.`)];
  const remedy = 'add its Debian package to `packages` in the manifest, and run `claudecluster setup`';
  return program ? [noteLine(`If ${failure.nodeId} lacks ${program}, ${remedy}.`)] : [];
}

export function proxyWarnings(record: UpdateRecord): string[] {
  const { service } = record;
  const reopened = describePublicAgain(record);
  if (reopened !== null)
    return [
      `${reopened}. Deploy a working release with \`access\`. Until then, \`claudecluster maintenance on ${service}\` closes the site.`,
    ];
  const page = redirectedCall(record);
  if (page === undefined) return [];
  return [
    `${service} redirects plain calls to HTTPS (GET ${page}), but \`uses\` reaches it only over HTTP. Turn that redirect off (force_ssl in Rails, SECURE_SSL_REDIRECT in Django), or let its callers send \`X-Forwarded-Proto: https\`.`,
  ];
}

/** A host whose daemon is away may well serve visitors. */
function stillRunningLines({ service, deployment }: UpdateRecord): Line[] {
  const { action, later = [] } = deployment ?? {};
  if ((action !== 'stop' && action !== 'remove') || later.length === 0) return [];
  const follows = `The ${action === 'stop' ? 'stop' : 'removal'} follows there when the daemon responds again.`;
  return [line(`${service} may still run on ${nameSome(later)}, which the leader cannot reach. ${follows}`, 'warn')];
}

function removalLines({ service, deployment }: UpdateRecord): Line[] {
  const { snapshotsKeptIn: keptIn, snapshotsAfter = [] } = deployment ?? {};
  if (keptIn === undefined) return [];
  const saved = snapshotsAfter.flatMap(({ nodeId, id }) => (id ? `${id.slice(0, 8)} of ${nodeId}` : []));
  const unsaved = unsavedTexts(snapshotsAfter).map(noteLine);
  const advice = `To save or delete that data, deploy ${service} there again.`;
  return [
    ...(saved.length > 0 ? [line(`Saved after the stop, and never expires: snapshot ${nameSome(saved)}.`)] : []),
    ...(unsaved.length > 0 ? [...unsaved, line(advice)] : []),
    line(`Its snapshots stay in ${keptIn}, and its restore file opens them.`),
  ];
}

function jobFailureLines(record: UpdateRecord, { seen, next, evidence }: HostFailure): Line[] {
  const cause = jobErrorLine(evidence);
  const version = targetText(record);
  // A job that has ended has a line of its own.
  const isShown = recordedJobs(record).some((job) => !isUnfinished(job) && job.state !== 'succeeded');
  let verdict = `No host was changed, and ${version} is not blocked.`;
  if (record.outcome === 'committed') verdict = `${version} stays committed, but its afterCommand has not succeeded.`;
  else if (untouchedHosts(record).length === 1) verdict = `${version} was not started, and is not blocked.`;
  return [
    ...(isShown ? [] : [line(seen)]),
    ...(cause === '' ? [] : [[span('Its last error: ', 'bad'), span(cause)]]),
    line(verdict, 'bad'),
    ...(next && record.operatorMust === null ? [[span('Next: ', 'dim'), span(next)]] : []),
  ];
}

const targetText = (record: UpdateRecord): string => releaseNamesOf(record)(record.target.buildHash);

function successText(record: UpdateRecord, now: ServiceView | null): string {
  const { service, tasks, deployment } = record;
  if (deployment?.action === 'remove') {
    const kept = deployment.keepData
      ? 'Its data and environment files'
      : 'Environment files, and state outside `data`,';
    return `${service} is removed. ${kept} stay on ${tasks.length === 1 ? tasks[0]?.nodeId : 'the hosts'}.`;
  }
  if (deployment?.process !== undefined) {
    const restarted = tasks.filter(({ phase }) => phase === 'committed');
    return `${deployment.process} of ${service} was restarted on ${hostsText(restarted.length)}.`;
  }
  const done = tasks.filter(({ to, phase }) => to !== emptyRelease && (phase === 'committed' || phase === 'skipped'));
  // Offline hosts have no task, and retired hosts no longer count.
  const all = new Set([...tasks, ...(now?.nodes ?? [])].map(({ nodeId }) => nodeId));
  for (const { nodeId, to } of tasks) if (to === emptyRelease) all.delete(nodeId);
  const hosts = shareOfHosts(
    done.map(({ nodeId }) => nodeId),
    all.size,
  );
  if (deployment?.renewsLogin) return `The registry's login of ${service} is renewed. Nothing was restarted.`;
  if (deployment?.action === 'secrets') {
    return done.length === 0
      ? `The secrets of ${service} are saved for its next deployment or start.`
      : `${service} runs with the changed secrets on ${hosts}.`;
  }
  if (deployment?.action === 'stop')
    return done.length === 0 ? `The stop of ${service} is recorded.` : `${service} is stopped on ${hosts}.`;
  if (deployment?.action === 'rollback' && (now?.stopped ?? done.length === 0)) {
    return `${service} stays stopped. \`claudecluster start ${service}\` starts ${targetText(record)}.`;
  }
  const [url] = deployment?.urls ?? [];
  if (deployment?.domains && publicNames(deployment.domains).length === 0)
    return `${service} ${targetText(record)} runs on ${hosts}. It is internal: other services reach it with \`uses\` or \`routes\`.`;
  return `${service} ${targetText(record)} runs on ${hosts}${url === undefined ? '.' : `: ${url}`}`;
}

/** The hosts that an unsuccessful deployment or rollback has left on its release. */
export function hostsLeftOnTarget(record: UpdateRecord): string[] {
  const { action, outcome, nodes } = deployReportOf(record, 0, 0);
  if (outcome === null || outcome === 'committed' || (action !== 'deploy' && action !== 'rollback')) return [];
  return nodes.filter(({ after }) => after?.buildHash === record.target.buildHash).map(({ nodeId }) => nodeId);
}

/** The service has a committed release other than the target, and no minimum version forbids it. */
const canReturn = ({ tasks, deployment }: UpdateRecord): boolean =>
  deployment?.action === 'deploy' &&
  !deployment.isFirst &&
  !deployment.isCurrent &&
  !crossesFloor({ tasks, deployment });

function setbackLines(record: UpdateRecord): Line[] {
  const { service, failure, target, tasks } = record;
  const { action, blocked, nodes, brokenByMigration } = deployReportOf(record, 0, 0);
  const namesake = tasks.find(({ from }) => from?.version === target.version && from.buildHash !== target.buildHash);
  const version = versionText(target, namesake?.from);
  const switches = action === 'deploy' || action === 'rollback';
  const rows: Line[] = [];
  if (failure !== null && !tasks.some((task) => task.failure?.seen === failure.seen)) {
    rows.push(labelled(failure.nodeId, labelWidth(record), failureLine(failure)));
  }
  const kept = hostsLeftOnTarget(record);
  if (kept.length > 0) rows.push(line(`${version} still runs on ${listText(kept)}.`, 'warn'));
  if (kept.length > 0 && wasAborted(record) && canReturn(record))
    rows.push(line(`To return to the previous release, run \`claudecluster rollback ${service}\`.`));
  const everywhere = nodes.length > 1 ? ' on all hosts' : '';
  let verdict = `Could not ${actionText(action)} ${service}${everywhere}.`;
  if (blocked) verdict = `${version} is blocked${everywhere}.`;
  else if (failure === null || failure.kind === 'operator')
    verdict = `The deployment of ${service} was ${record.state}.`;
  else if (failure.cause === 'shared-trial')
    verdict = `${version} is not blocked, because its trial shared ${failure.nodeId} with other trials.`;
  else if (switches) verdict = `This failure does not count against ${version}.`;
  const release = namesake || !/^\w/.test(target.version) ? short(target.buildHash) : shellWord(target.version);
  const hasLog = blocked || (failure !== null && failure.kind !== 'internal' && failure.evidence.length > 0);
  const log = `  Log: claudecluster logs ${service}${switches ? ` --release ${release}` : ''}`;
  rows.push([span(verdict, 'bad'), span(hasLog ? log : '')]);
  const flags = `${blocked ? '--again ' : ''}--ignore-errors`;
  if (failure?.errors === 'release') {
    rows.push(line(`If clients provoke these errors and the change must stay, repeat it with ${flags}.`, 'dim'));
  }
  if (failure?.smoke && !failure.excused && !brokenByMigration) {
    const remedy = failure.smoke.listed
      ? 'remove it from `smoke`'
      : `set \`smoke: off\`, or repeat the change with ${flags}`;
    rows.push(line(`Fix that page. If it is allowed to fail, ${remedy}.`, 'dim'));
  }
  const hasRemedy = !blocked || failure?.outOfMemory || failure?.overload || failure?.served;
  if (hasRemedy && failure?.next && record.operatorMust === null)
    rows.push([span('Next: ', 'dim'), span(failure.next)]);
  return rows;
}
