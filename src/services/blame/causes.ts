/**
 * The table that says why a release has failed, whether that counts against it, and what to do (P10, design/blame.md).
 * Pure. The leader asks it in deploy/4-plan/blame.ts and deploy/watch/watcher.ts.
 * - ../messages/failure-facts.ts: the facts that hosts report
 * - evidence.ts: the table's input, and its longer conditions
 * - words.ts: shared phrases
 * - excuses.ts: translates from and to the verdicts of 0.9.0's hosts
 *
 * A new cause is one fact in `failureFacts` or `LeaderFacts`, and one row here.
 */

import { deployCommand } from '../../base/service-names.ts';
import { shorten } from '../../base/shorten.ts';
import type { FailureNotes } from '../../ports/deployment.ts';
import type { OutOfMemory } from '../../ports/services.ts';
import { describePorts } from '../further-ports.ts';
import { remedyOfMissing } from '../known-data.ts';
import type { FailureFacts } from '../messages/failure-facts.ts';
import { describeOutOfMemory } from '../out-of-memory.ts';
import { adviseOnServed, describeServed } from '../private-files.ts';
import {
  awaitedCommit,
  daemonWasAway,
  databasesOfTrial,
  type Ending,
  type Evidence,
  failedOnPort,
  failedRequests,
  findOverload,
  findRecentOutage,
  findShortage,
  findSlowDatabase,
  type LeaderFacts,
  mayBeDependency,
  mayBeInterrupted,
  neededWhatOldHolds,
  onlyProxySawFailure,
  startMsOf,
  wasDeniedAccess,
} from './evidence.ts';
import {
  adviseOnDatabase,
  adviseOnDependency,
  adviseOnLog,
  describeMissingData,
  describeSymptom,
  describeVariables,
  engineOf,
  nameDatabase,
} from './words.ts';

interface Explanation extends FailureNotes {
  seen: string;
  /** Default: the usual advice for this kind of failure. */
  next?: string;
}

export interface Verdict extends Explanation {
  /** Only 'release' can block it. With 'both', the release may only not fit beside another process. */
  blames: 'release' | 'external' | 'both';
}

type Row = (evidence: Evidence) => Verdict | undefined;

/** `when` returns the fact that `explain` needs, or true. A row does not apply if it returns false or undefined. */
const rowThatBlames =
  (blames: Verdict['blames']) =>
  <Fact>(
    cause: string,
    when: (evidence: Evidence) => Fact | false | undefined,
    explain: (fact: Fact, evidence: Evidence) => Explanation,
  ): Row =>
  (evidence) => {
    const fact = when(evidence);
    return fact === false || fact === undefined ? undefined : { cause, blames, ...explain(fact, evidence) };
  };
const blocks = rowThatBlames('release');
const excuses = rowThatBlames('external');
const spares = rowThatBlames('both');

const fullDisk = {
  seen: 'the disk is full or not writable',
  next: 'free up disk space on the host, then deploy again',
};
const checkDaemon = 'check that claudecluster runs on the host, then deploy again';
const mebibytes = (bytes: number): number => Math.round(bytes / 2 ** 20);

/** The first row that applies decides. */
const causes: Row[] = [
  // No fault of the host explains a leak.
  blocks(
    'served-secret',
    ({ served }) => served,
    ({ secret, ...site }) => ({ seen: describeServed(secret), next: adviseOnServed(secret, site), served: secret }),
  ),

  // The other trials may have taken its memory or its processor time, so only a trial alone can prove the release bad.
  spares('shared-trial', findSharedFailure, ({ sharedWith, seen, notes }, { command }) => ({
    ...notes,
    seen: `${seen} (trial shared with ${shorten(sharedWith.join(', '), 100)})`,
    next: `fix the release, or run ${command} again: that trial runs alone, and a failure then blocks the release`,
  })),

  // The host's copy of the release.
  excuses(
    'damaged',
    ({ damage }) => damage,
    (damage, { symptom, command }) => ({
      seen: `${symptom}; this host's copy of the release was damaged: ${shorten(damage, 300)}`,
      next: `run ${command} again, and check the disk of that host`,
    }),
  ),
  excuses(
    'damaged',
    ({ watch, wasRepaired }) => watch?.isDamaged || wasRepaired,
    (_, { wasRepaired }) => ({ seen: `its files ${wasRepaired ? 'were' : 'are'} damaged` }),
  ),
  excuses(
    'unverified',
    ({ isUnverified }) => isUnverified,
    (_, { symptom, command }) => ({
      seen: `${symptom}; this host's copy of the release was not verified afterwards`,
      next: `run ${command} again`,
    }),
  ),

  // Verdicts that have been reached already keep their own code.
  excuses(
    'external',
    ({ recorded }) => recorded,
    ({ cause, next }, { symptom }) => ({ ...(cause !== undefined && { cause }), seen: symptom, next }),
  ),
  excuses(
    'external',
    ({ excusedAs }) => excusedAs,
    (verdict) => verdict,
  ),

  // The host kept the release from running. A release that has changed its own files gets none of these excuses.
  excuses(
    'missing-data',
    ({ modified, missingData }) => !modified && missingData,
    (missing, { service }) => ({ seen: describeMissingData(missing), next: remedyOfMissing(service, missing) }),
  ),
  excuses(
    'volume',
    ({ modified, volumeProblem }) => !modified && volumeProblem?.preventsStart && volumeProblem,
    ({ seen, next }) => ({ seen, next: `${next}, then deploy again` }),
  ),
  excuses(
    'missing-variable',
    (evidence) => !evidence.modified && !failedRequests(evidence) && evidence.variables,
    (variables) => ({
      seen: describeVariables(variables),
      next: `edit ${variables.envFile} on the host, then deploy again`,
    }),
  ),
  excuses(
    'volume',
    (evidence) =>
      !evidence.modified &&
      (!evidence.volumeProblem?.needsDenial || wasDeniedAccess(evidence)) &&
      evidence.volumeProblem,
    ({ seen, next }) => ({ seen, next: `${next}, then deploy again` }),
  ),
  excuses(
    'disk-full',
    ({ modified, diskFull }) => !modified && diskFull,
    () => fullDisk,
  ),
  excuses(
    'replaced-postgres',
    ({ modified, usesReplacedServer }) => !modified && usesReplacedServer,
    () => ({
      seen: 'a package has replaced the running PostgreSQL',
      next: 'wait until the host has restarted the database, then deploy again',
    }),
  ),
  excuses(
    'port-taken',
    (evidence) => !evidence.modified && failedOnPort(evidence) && evidence.takenPort,
    ({ port }) => ({
      seen: `another process listens on ${port === null ? 'its port' : `port ${port}`}`,
      next: 'stop that process (`ss -ltnp` names it) or change `port`, then deploy again',
    }),
  ),
  excuses(
    'network',
    ({ modified, hasLostNetwork }) => !modified && hasLostNetwork,
    () => ({
      seen: "pasta, which carries the image's network, has failed",
      next: "read its reason in the service's log, then deploy again",
    }),
  ),

  // The trial was interrupted.
  excuses(
    'reboot',
    (evidence) => mayBeInterrupted(evidence) && evidence.rebooted,
    () => ({ seen: 'the host rebooted during the trial', next: 'deploy again' }),
  ),
  excuses(
    'by-hand',
    (evidence) => mayBeInterrupted(evidence) && evidence.stoppedManually,
    () => ({ seen: 'the service was stopped or restarted by hand during the trial', next: 'deploy again' }),
  ),
  excuses(
    'daemon-away',
    (evidence) => mayBeInterrupted(evidence) && onlyProxySawFailure(evidence),
    () => ({ seen: "it failed the proxy's checks while the daemon was away", next: checkDaemon }),
  ),
  excuses(
    'daemon-away',
    (evidence) => mayBeInterrupted(evidence) && daemonWasAway(evidence),
    () => ({ seen: 'the daemon did not check the service throughout the trial', next: checkDaemon }),
  ),
  excuses(
    'daemon-away',
    ({ watch }) => watch?.isDaemonSilent,
    () => ({ seen: 'the daemon does not respond' }),
  ),
  excuses(
    'leader-away',
    (evidence) => mayBeInterrupted(evidence) && awaitedCommit(evidence),
    () => ({
      seen: 'the service was healthy, but the leader did not commit it in time',
      next: 'check `claudecluster status`, then deploy again',
    }),
  ),

  // The release has not run, or cannot be hashed. The rows above say more while the host still shows the reason.
  excuses(
    'external',
    ({ refusedStart }) => refusedStart,
    ({ code, why }) => ({ cause: code, seen: why, next: 'check that this is fixed, then deploy again' }),
  ),
  excuses(
    'disk-full',
    ({ unhashable }) => unhashable,
    () => fullDisk,
  ),

  // The memory and the service's databases. An overloaded database is down too, so that row comes before the outages.
  excuses('overlap-memory', findShortage, ({ ownBytes, oldBytes }) => ({
    seen: `the host ran out of memory while both releases ran (the new one used ${mebibytes(ownBytes)} MiB, the old one ${mebibytes(oldBytes)} MiB)`,
    next: 'set `overlap: false` in the manifest, so that the old process stops first, or add memory; then deploy again',
  })),
  blocks('database-overload', findOverload, ({ kind, of }, evidence) => {
    const { service, nodeId, symptom, page } = evidence;
    const { product } = engineOf(kind);
    const seen = `${page?.symptom ?? symptom}; ${nameDatabase(kind, service)} ran out of ${of} while this release ran`;
    const next = {
      connections: `open fewer connections to ${product}, or set \`overlap: false\` if only the pools of two releases are too many`,
      memory: `make the release ask less of ${product}, or add memory on ${nodeId} and deploy with --again`,
    }[of];
    const outOfMemory = findOwnKill(evidence);
    return { seen, next, overload: of, ...(outOfMemory && explainKill(seen, outOfMemory, evidence)) };
  }),
  // An application may never recover from a lost connection, so an outage counts even if it has ended long before.
  excuses(
    'database-down',
    (evidence) => databasesOfTrial(evidence).find(({ outage }) => outage !== undefined),
    (database, { service }) => ({
      seen: `${nameDatabase(database.kind, service)} was down during the trial (${database.outage?.problem})`,
      next: adviseOnDatabase(database, service),
    }),
  ),
  excuses(
    'database-down',
    (evidence) => databasesOfTrial(evidence).find(({ upAtMs }) => upAtMs === undefined),
    (database, { service }) => ({
      seen: `${nameDatabase(database.kind, service)} had not started yet`,
      next: adviseOnDatabase(database, service),
    }),
  ),
  excuses('database-down', findRecentOutage, ({ kind, outage }, { service }) => ({
    seen: `${nameDatabase(kind, service)} was down: ${outage?.problem}`,
  })),
  excuses('database-slow', findSlowDatabase, (database, { service }) => ({
    seen: `${nameDatabase(database.kind, service)} took ${Math.round(startMsOf(database) / 1_000)}s of \`ready\` to start`,
    next: 'deploy again, and raise `ready` if this repeats',
  })),

  // The previous release fails too.
  excuses(
    'migration',
    ({ page }) => page?.previousFails && page.workedBefore && page,
    ({ symptom, failure }) => ({
      seen: `${symptom}; the previous release now fails this page too`,
      next: 'deploy a release that works with the new schema',
      smoke: failure,
    }),
  ),
  excuses(
    'dependency',
    ({ page }) => page?.previousFails && page,
    ({ symptom, failure }, evidence) => ({
      seen: `${symptom}; the previous release now fails this page too, so a dependency is probably down`,
      next: adviseOnDependency(evidence),
      smoke: failure,
    }),
  ),
  excuses(
    'dependency',
    (evidence) => mayBeDependency(evidence) && failedRequests(evidence) && evidence.previousFailsRequests,
    (where, evidence) => {
      const sign = where === 'after-rollback' ? 'fails in the same way' : 'failed in the same way on other hosts';
      const seen = `${evidence.symptom}; the previous release ${sign}, so a dependency is probably down`;
      return { seen, next: adviseOnDependency(evidence), errors: 'dependency' };
    },
  ),
  excuses(
    'dependency',
    (evidence) => mayBeDependency(evidence) && !failedRequests(evidence) && evidence.previousRecovered,
    (_, evidence) => ({
      seen: `${describeSymptom(evidence)}; the previous release failed in the same way and then recovered, so a dependency was probably down`,
      next: adviseOnDependency(evidence),
    }),
  ),

  // The old process, the host's firewall, or the other members were in the way.
  spares('old-process', neededWhatOldHolds, (_, evidence) => {
    const then = evidence.isDeploy ? 'again' : 'before you repeat this command';
    const next = `set \`overlap: false\` in the manifest, so that the old process stops first, and run ${deployCommand(evidence.service)} ${then}`;
    return { seen: describeSymptom(evidence), next, ...notesOfRelease(evidence) };
  }),
  excuses(
    'port-collision',
    ({ collision }) => collision,
    ({ ports, needsShare }, { command }) => ({
      seen: `the old process holds ${describePorts(ports)}, which the new one did not get beside it`,
      next: `run ${command} again${needsShare ? ' without --canary-share' : ''}, which restarts in place`,
    }),
  ),
  excuses(
    'open-ports',
    ({ openPorts }) => openPorts,
    ({ ports, field, remedy }, { command }) => ({
      seen: `other machines could reach ${describePorts(ports)} despite \`${field}\`, because this host cannot close it`,
      next: `${remedy}; then run ${command} again`,
    }),
  ),
  excuses(
    'no-quorum',
    ({ lackedQuorum }) => lackedQuorum,
    ({ isRegained, missing }, evidence) => {
      const what = isRegained ? 'only just regained their quorum' : 'no quorum';
      const seen = `${evidence.symptom}; the other members had ${what}${missing.length > 0 ? ` (${missing.join('; ')})` : ''}`;
      return { seen, next: adviseOnLog(evidence), lackedQuorum: true };
    },
  ),

  blocks('out-of-memory', findOwnKill, (outOfMemory, evidence) => ({
    ...explainKill(describeSymptom(evidence), outOfMemory, evidence),
    ...notesOfRelease(evidence),
  })),
];

/** Returns the verdict of the first row that applies. Without one, the release has failed by itself. */
export function judge(evidence: Evidence): Verdict {
  for (const row of causes) {
    const verdict = row(evidence);
    if (verdict !== undefined) return verdict;
  }
  const hint = evidence.held && !evidence.outOfMemory ? ' (if both need it, set `overlap: false`)' : '';
  return { blames: 'release', seen: describeSymptom(evidence) + hint, ...notesOfRelease(evidence) };
}

/** For a caller without a deployment's record. Returns null unless these facts show an external cause, or a shared trial. */
export function findExcuse(service: string, facts: Ending & FailureFacts & Pick<LeaderFacts, 'watch'>): Verdict | null {
  const verdict = judge({ ...facts, service, nodeId: 'this host', symptom: 'it failed', command: 'the command' });
  return verdict.blames === 'external' || verdict.cause === 'shared-trial' ? verdict : null;
}

/** Returns what the other rows say about a shared trial, unless they find a cause that the other trials cannot be. */
function findSharedFailure({ sharedWith, ...evidence }: Evidence) {
  if (sharedWith === undefined) return undefined;
  const { blames, cause, seen, next: _, ...notes } = judge(evidence);
  return blames === 'release' || cause === 'overlap-memory' ? { sharedWith, seen, notes } : undefined;
}

/** The views show the page or the counts with which a release has failed. */
function notesOfRelease(evidence: Evidence): FailureNotes {
  if (evidence.page !== undefined) return { smoke: evidence.page.failure };
  return mayBeDependency(evidence) && failedRequests(evidence) ? { errors: 'release' } : {};
}

/** An earlier kill did not end a trial that an operator has ended. */
function findOwnKill({ outOfMemory, cause }: Evidence): OutOfMemory | undefined {
  return cause === 'operator' ? undefined : outOfMemory;
}

function explainKill(symptom: string, outOfMemory: OutOfMemory, { service, nodeId }: Evidence): Explanation {
  const why = describeOutOfMemory(outOfMemory);
  const remedy = {
    limit: 'raise `limits.memory` of that process in the manifest',
    host: `add or free memory on ${nodeId}`,
    unknown: `check the unit's memory limit and the free memory on ${nodeId}`,
  }[outOfMemory.cause];
  // Only a changed manifest makes a new release, which is not blocked.
  const again = outOfMemory.cause === 'limit' ? 'again' : 'with --again';
  const next = `${remedy}, or make ${service} use less, then deploy ${again}`;
  // The symptom may quote the exit, and the text must not repeat it.
  return { seen: symptom.includes(why) ? symptom : `${symptom}; ${why}`, next, outOfMemory };
}
