/** The final report of a deployment: the last line of `deploy --json`. */

import type { UpdateRecord } from '../../cluster/update/record.ts';
import { publicAgain } from '../../deploy/domains/access.ts';
import { failingPages, findBreakage, redirectedCall } from '../../deploy/model/pages.ts';
import type { Deployment } from '../../ports/deployment.ts';
import type { FailingPage, PageResult } from '../../ports/smoke.ts';
import type { Comparison } from '../../ports/traffic.ts';
import { linesOfFailure } from '../../services/failure-lines.ts';
import { adviseOnImagePort } from '../../services/image-advice.ts';
import { meetsReadOnlyImage, needsRoot } from '../../services/image-signs.ts';
import { messageIn } from '../../services/logged-write.ts';
import { signsOfText } from '../../services/previous-texts.ts';
import { failsCron, nameComplaint, nameFailedStep, type StartedRelease } from '../../services/start-steps.ts';
import { refusedReport, reportOf, type UpdateReport } from '../report.ts';
import { quoteOf, splitReplica } from './error-line.ts';
import { adviseOnIgnoredStep, adviseOnLines } from './output-advice.ts';
import { problemsAfterRepair, type ShownPlan } from './plan-text.ts';
import { furtherPortNotes, openPortWarnings, sharedPortWarnings } from './port-text.ts';
import { findLostPages, hadTooFew, judgedRequests, lackedPrevious } from './requests-text.ts';
import { realRelease } from './words.ts';

export interface BuildReport {
  state: 'built' | 'reused' | 'failed';
  /** The build host. Null if nothing was built, or if the client has built a Dockerfile. */
  nodeId: string | null;
  /** From the end of the source's upload until the build host has the release. */
  durationMs: number;
}

/** A node's `before` and `after` are also null where the service does not run. */
export interface DeployReport
  extends UpdateReport,
    Pick<Deployment, 'jobs' | 'migratedBy' | 'urls' | 'moves' | 'ignoreErrors' | 'canaryShare' | 'canaryRequests'>,
    Pick<Deployment, 'collision'>,
    Pick<Deployment, 'snapshots' | 'snapshotsAfter' | 'localCopies' | 'firstAttempts' | 'snapshotsKeptIn'>,
    Pick<ShownPlan, 'unchanged' | 'repaired'> {
  /** Null if the manifest could not be read. */
  service: string | null;
  action: Deployment['action'];
  /** This deployment blocked its target. */
  blocked: boolean;
  /** Remedies for errors in the failure's evidence. */
  advice?: string[];
  /** After a migration or a first deployment: the pages that failed at the end. */
  failingPages?: FailingPage[];
  /** A page worked before the migration, and fails with both releases. */
  brokenByMigration?: true;
  /** A page of an internal service that redirects a call in plain HTTP to HTTPS. */
  redirectedCall?: string;
  /** The names that are public again, because the deployment that adds `access` did not succeed. */
  publicAgain?: string[];
  /** A host could not close a port of the service, or an image without a domain has further ports. */
  openPortWarnings?: string[];
  /** Why it has restarted in place, or which loopback ports its image has opened for the first time. */
  furtherPortNotes?: string[];
  /** Remedies for start steps that have failed in a successful deployment, and not with the previous release. */
  startStepNotes?: string[];
  /** After the first deployment of an image without `health`: the line to add, or the request for a path. */
  healthNote?: string;
  /** Another service with the same image may answer for this one. */
  sharedPortWarnings?: string[];
  /** The time of the whole command that began it, without the waits for the user's answers. */
  commandMs?: number;
  /** Only from a command that deploys a manifest with `build`. Its time is part of `commandMs`. */
  build?: BuildReport;
  /**
   * The requests of the release on trial (`seen`) and the last hour of the previous one (`before`), on all hosts that
   * judged them. `tooFew`: they could not have failed it. `more4xx`: far more of them got a 4xx than before.
   */
  requests?: Comparison & { tooFew: boolean; more4xx?: true };
  /** The previous release was not healthy on any host. */
  requestsNotJudged?: true;
}

export function deployReportOf(record: UpdateRecord, pushedBytes: number, elapsedMs: number): DeployReport {
  const { service, deployment } = record;
  const report = withoutEmptyRelease(reportOf(record, pushedBytes, elapsedMs));
  for (const nodeId of droppedHosts(record)) {
    report.nodes.push({ nodeId, before: null, after: null, phase: 'pending', durationsMs: {}, bytesTransferred: 0 });
  }
  const advice = adviceOf(record);
  const stepNotes = startStepNotes(record);
  const requests = judgedRequests(record);
  const { ignoreErrors, canaryShare, canaryRequests } = deployment ?? {};
  return {
    service,
    action: deployment?.action ?? 'deploy',
    ...report,
    blocked: deployment?.blocked === true,
    ...(advice.length > 0 && { advice }),
    ...(stepNotes.length > 0 && { startStepNotes: stepNotes }),
    ...pagesReportOf(record),
    ...portsReportOf(record),
    ...(deployment?.jobs ? { jobs: deployment.jobs } : {}),
    ...(deployment?.urls ? { urls: deployment.urls } : {}),
    ...(deployment?.moves && record.outcome === 'committed' && { moves: deployment.moves }),
    ...(deployment?.migratedBy ? { migratedBy: deployment.migratedBy } : {}),
    ...(deployment?.snapshots && { snapshots: deployment.snapshots }),
    ...(deployment?.snapshotsAfter && { snapshotsAfter: deployment.snapshotsAfter }),
    ...(deployment?.localCopies && { localCopies: true }),
    ...(deployment?.firstAttempts && { firstAttempts: deployment.firstAttempts }),
    ...(deployment?.snapshotsKeptIn && { snapshotsKeptIn: deployment.snapshotsKeptIn }),
    ...(requests && {
      requests: { ...requests, tooFew: hadTooFew(record), ...(findLostPages(record) && { more4xx: true }) },
    }),
    ...(lackedPrevious(record) && { requestsNotJudged: true }),
    ...(ignoreErrors && { ignoreErrors }),
    ...(canaryShare && { canaryShare }),
    ...(canaryRequests && { canaryRequests }),
  };
}

/** The lines of the failure's evidence that can explain it. */
export function linesBehindFailure({ failure, deployment }: UpdateRecord): string[] {
  if (failure === null) return [];
  // After any other failure the process still ran, or had been healthy.
  const hasEnded = failure.kind === 'start' || failure.kind === 'job';
  const { replica, lines } = splitReplica(failure.evidence);
  // The guard ends the output of a replica with its exit.
  const output = replica !== null && hasEnded ? lines.slice(0, -1) : lines;
  const survived = new Set<string | null>(deployment?.survivedSteps?.evidence);
  const paths = pathsOf(deployment);
  return linesOfFailure(output, {
    hasEnded,
    wasSurvived: (text) => survived.has(nameComplaint(messageIn(text), paths)),
  });
}

export function adviceOf(record: UpdateRecord): string[] {
  const { service, failure, deployment } = record;
  // The evidence of other failures is our own, as when a host's disk has become read-only.
  if (failure === null || ['internal', 'operator'].includes(failure.kind) || failure.phase === 'pending') return [];
  const { unit, image, data = [] } = deployment?.settings ?? {};
  const options = { isAdopted: unit !== undefined, image, data: { service, paths: image?.data ?? data } };
  const ofOutput = adviseOnLines(linesBehindFailure(record), options);
  // A process that was healthy has found its port.
  const { silentPort } = failure.signs ?? signsOfText(failure.seen);
  const ofPort = failure.kind === 'stability' ? [] : adviseOnImagePort(silentPort, deployment?.settings ?? {});
  return [...ofOutput, ...ofPort];
}

export function startStepNotes({ service, deployment, outcome }: UpdateRecord): string[] {
  if (outcome !== 'committed' || deployment?.failedSteps === undefined) return [];
  const { evidence } = deployment.failedSteps;
  const seen = `${service} runs, but a step of its start failed`;
  if (evidence.length === 0)
    return [`${seen}. \`claudecluster logs ${service}\` shows it to a role that may read logs.`];
  const { unit, image } = deployment.settings ?? {};
  const paths = pathsOf(deployment);
  // Each host reports its own line of a step. All writes to a read-only image have one remedy.
  const steps = Map.groupBy(evidence, (text) =>
    image && isPlainWrite(text) ? 'writes' : (nameFailedStep(text, paths) ?? text),
  );
  return [...steps.values()].flatMap((lines) => {
    const quote = quoteOf(lines.at(-1) ?? '');
    const remedies = adviseOnIgnoredStep(lines, service, { isAdopted: unit !== undefined, image });
    return remedies.map((advice) => `${seen} with "${quote}": ${advice}`);
  });
}

const isPlainWrite = (text: string): boolean =>
  meetsReadOnlyImage(text) && !needsRoot(text) && !failsCron(text, undefined);

function pathsOf(deployment: Deployment | undefined): StartedRelease {
  const { image, data = [] } = deployment?.settings ?? {};
  return image ? { ...image, workdir: image.workdir ?? '/' } : { writable: [], data };
}

/** Many images open their port long before they can answer, and then get requests too early. */
export function healthNotes({ service, deployment, outcome }: UpdateRecord): string[] {
  if (outcome !== 'committed' || !deployment?.isFirst || !deployment.settings?.checksPortOnly) return [];
  const { paths = [], after = [] } = deployment.pages ?? {};
  const answers = after.flatMap(({ results }) => results[paths.indexOf('/')] ?? []);
  const isSuccess = ({ status, end }: PageResult): boolean => Math.floor((status ?? 0) / 100) === 2 && end === 'whole';
  const seen = `${service} has no \`health\`, so it counts as healthy as soon as its port is open, even if it cannot answer yet`;
  if (answers.length > 0 && answers.every(isSuccess))
    return [`${seen}. GET / works, so add \`health: /\` to the manifest.`];
  return [`${seen}. Set \`health\` to a path that answers with 2xx once it is ready, or to {exec: [COMMAND]}.`];
}

export function portsReportOf(
  record: UpdateRecord,
): Pick<DeployReport, 'openPortWarnings' | 'furtherPortNotes' | 'sharedPortWarnings' | 'collision'> {
  const open = openPortWarnings(record);
  const further = furtherPortNotes(record);
  const shared = sharedPortWarnings(record);
  return {
    ...(open.length > 0 && { openPortWarnings: open }),
    ...(further.length > 0 && { furtherPortNotes: further }),
    ...(shared.length > 0 && { sharedPortWarnings: shared }),
    ...(record.deployment?.collision && { collision: record.deployment.collision }),
  };
}

export function pagesReportOf(
  record: UpdateRecord,
): Pick<DeployReport, 'failingPages' | 'brokenByMigration' | 'redirectedCall' | 'publicAgain' | 'healthNote'> {
  const failing = failingPages(record);
  const redirected = redirectedCall(record);
  const names = publicAgain(record);
  const [healthNote] = healthNotes(record);
  return {
    ...(failing.length > 0 && { failingPages: failing }),
    ...(findBreakage(record) && { brokenByMigration: true }),
    ...(redirected && { redirectedCall: redirected }),
    ...(names && { publicAgain: names }),
    ...(healthNote && { healthNote }),
  };
}

/** The report of a deployment that never started. Without a plan, the fields of `target` are empty. */
export function unstartedDeployReport(
  { service, action }: Pick<DeployReport, 'service' | 'action'>,
  plan: ShownPlan | null,
  pushedBytes: number,
  elapsedMs: number,
): DeployReport {
  const report = {
    service,
    action,
    ...withoutEmptyRelease(refusedReport(plan, pushedBytes, elapsedMs)),
    blocked: false,
    ...(plan?.repaired && { repaired: plan.repaired }),
  };
  if (!plan?.unchanged && !plan?.repair) return report;
  const nodes = report.nodes.map((node, index) =>
    plan.order[index]?.does === 'later' ? node : { ...node, phase: 'skipped' },
  );
  if (plan.repair === 'failed') return { ...report, outcome: 'failed', nodes, advice: problemsAfterRepair(plan) };
  return { ...report, outcome: 'committed', nodes, ...(plan.unchanged && { unchanged: true }) };
}

/** The untouched hosts whose tasks a revert has removed from the record. */
export function droppedHosts({ tasks, deployment }: UpdateRecord): string[] {
  const known = new Set(tasks.map(({ nodeId }) => nodeId));
  return (deployment?.untouched ?? []).filter((nodeId) => !known.has(nodeId));
}

/** Takes the tasks of those hosts from an earlier version of the record, for their release and their state. */
export function withDroppedTasks(record: UpdateRecord, earlier: UpdateRecord): UpdateRecord {
  const dropped = new Set(droppedHosts(record));
  return { ...record, tasks: [...record.tasks, ...earlier.tasks.filter(({ nodeId }) => dropped.has(nodeId))] };
}

function withoutEmptyRelease(report: UpdateReport): UpdateReport {
  return {
    ...report,
    // Scripts read `target.version` whatever the outcome is.
    target: realRelease(report.target) ?? { buildHash: '', version: '', gitCommit: '' },
    nodes: report.nodes.map((node) => ({ ...node, before: realRelease(node.before), after: realRelease(node.after) })),
  };
}
