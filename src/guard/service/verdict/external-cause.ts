/** Decides whether the host, and not the release, explains a failed trial (P10). Pure. */
import type { ExternalCause } from '../../../services/messages.ts';
import type { CheckNote } from '../../../services/service-host.ts';
import type { UnitFacts, VolumeProblem } from '../ports.ts';

export interface TrialFacts {
  /** The cause of the rollback; null while the trial is open. */
  cause: string | null;
  nowMs: number;
  healthTimeoutMs: number;
  /** When the latest process of the trial started; null if none did in this boot. */
  startedAtMs: number | null;
  port: number | null;
  /** How many processes of the trial ended on their own. */
  crashes: number;
  /** The release changed its own files. */
  modified: boolean;
  /** Another program had the port when a process of the trial started or crashed. */
  portWasTaken: boolean;
  rebooted: boolean;
  stoppedManually: boolean;
  /** The daemon's latest check in this trial. */
  note: CheckNote | null;
  facts: UnitFacts;
  logTail: string[];
}

export const diskFullCause: ExternalCause = {
  code: 'disk-full',
  seen: 'the disk is full or not writable',
  next: 'free up disk space on the host, then deploy again',
};

export const manualStopCause: ExternalCause = {
  code: 'by-hand',
  seen: 'the service was stopped or restarted by hand during the trial',
  next: 'deploy again',
};

/** A leader of 0.9.0 rejects a report with a new code, so it has the one for an intervention on the host. */
const replacedServerCause: ExternalCause = {
  code: 'by-hand',
  seen: 'a package has replaced the running PostgreSQL',
  next: 'wait until the host has restarted the database, then deploy again',
};

const lostNetworkCause: ExternalCause = {
  code: 'network',
  seen: "pasta, which carries the image's network, has failed",
  next: "read its reason in the service's log, then deploy again",
};

const volumeCause = ({ seen, next }: VolumeProblem): ExternalCause => ({
  code: 'by-hand',
  seen,
  next: `${next}, then deploy again`,
});

const deniedAccess = /permission denied|AccessDeniedException|readonly database|unable to open database file/i;

type StartFacts = Pick<TrialFacts, 'modified' | 'facts' | 'port' | 'portWasTaken' | 'crashes' | 'note' | 'logTail'>;

/** Returns what on the host keeps a process from running, or null. */
export function findStartCause(input: StartFacts): ExternalCause | null {
  if (input.modified) return null;
  const environment = environmentCause(input.facts);
  if (environment !== null) return environment;
  const { volumeProblem } = input.facts;
  const wasDenied = input.logTail.some((line) => deniedAccess.test(line));
  if (volumeProblem && (wasDenied || !volumeProblem.needsDenial)) return volumeCause(volumeProblem);
  if (input.facts.diskFull) return diskFullCause;
  if (input.facts.usesReplacedServer) return replacedServerCause;
  if (failedOnPort(input)) {
    const seen = `another process listens on ${input.port === null ? 'its port' : `port ${input.port}`}`;
    return {
      code: 'port-taken',
      seen,
      next: 'stop that process (`ss -ltnp` names it) or change `port`, then deploy again',
    };
  }
  return input.facts.hasLostNetwork ? lostNetworkCause : null;
}

/** The process ran and answered, and the proxy counted without the daemon. Only these causes can make it fail requests. */
export function findErrorsCause({ facts, modified }: Pick<TrialFacts, 'facts' | 'modified'>): ExternalCause | null {
  if (modified) return null;
  if (facts.missingData) return facts.missingData;
  if (facts.volumeProblem && !facts.volumeProblem.needsDenial) return volumeCause(facts.volumeProblem);
  if (facts.diskFull) return diskFullCause;
  if (facts.usesReplacedServer) return replacedServerCause;
  return facts.hasLostNetwork ? lostNetworkCause : null;
}

/** Returns null if the failure counts against the release. */
export function findExternalCause(input: TrialFacts): ExternalCause | null {
  if (input.cause === 'errors') return findErrorsCause(input);
  const cause = findStartCause(input);
  if (cause !== null || input.modified) return cause;
  // The remaining causes interrupt a trial, but none of them makes a process crash.
  if (input.crashes > 0) return null;
  const next = 'deploy again';
  if (input.rebooted) return { code: 'reboot', seen: 'the host rebooted during the trial', next };
  if (input.stoppedManually) return manualStopCause;
  if (onlyProxySawFailure(input)) return daemonAway("it failed the proxy's checks while the daemon was away");
  if (daemonWasAway(input)) return daemonAway('the daemon did not check the service throughout the trial');
  if (input.note?.healthy && (input.cause === null || input.cause === 'commit-deadline')) {
    const seen = 'the service was healthy, but the leader did not commit it in time';
    return { code: 'leader-away', seen, next: 'check `claudecluster status`, then deploy again' };
  }
  return null;
}

/** Returns why the host's data or its environment file does not allow a trial, or null. */
export function environmentCause(facts: UnitFacts): ExternalCause | null {
  const { missingData, volumeProblem, missing, envFile, envProblem } = facts;
  if (missingData !== undefined) return missingData;
  if (volumeProblem?.preventsStart) return volumeCause(volumeProblem);
  if (envProblem === '' && missing.length === 0) return null;
  const seen = envProblem || `${missing.join(', ')} ${missing.length === 1 ? 'is' : 'are'} not set`;
  return { code: 'missing-variable', seen, next: `edit ${envFile} on the host, then deploy again` };
}

/** How the record of a slot begins if its guard has refused the start. */
export const refusals = { 'missing-variable': 'not started: ', 'port-taken': 'no port: ' } as const;

/** Returns the cause of a refused start, which the host may no longer show, or null. */
export function refusalCause(why: string): ExternalCause | null {
  const code = (['missing-variable', 'port-taken'] as const).find((one) => why.startsWith(refusals[one]));
  return code === undefined ? null : { code, seen: why, next: 'check that this is fixed, then deploy again' };
}

/** A release's output can rule out the port as the cause of a crash. It can never establish an external cause. */
function failedOnPort({ facts, note, portWasTaken, crashes, logTail }: StartFacts): boolean {
  if (!facts.portTaken && !note?.portTaken && !(portWasTaken && crashes > 0)) return false;
  const mentionsPort = (line: string): boolean => /in ?use|\bbind|\blisten|\bport\b/i.test(line);
  return crashes === 0 || logTail.length === 0 || logTail.some(mentionsPort);
}

const daemonAway = (seen: string): ExternalCause => ({
  code: 'daemon-away',
  seen,
  next: 'check that claudecluster runs on the host, then deploy again',
});

/** Only the daemon knows whether the service's database was down at that time. */
const onlyProxySawFailure = ({ cause, note, nowMs }: TrialFacts): boolean =>
  cause === 'unhealthy' && note?.turnedUnhealthy !== true && nowMs - (note?.atMs ?? 0) > 3_000;

function daemonWasAway({ cause, note, nowMs, startedAtMs, healthTimeoutMs }: TrialFacts): boolean {
  if (note === null || startedAtMs === null) return true;
  // A short `ready` ends before a gap of 3 s does.
  const leastGapMs = cause === 'healthy-deadline' ? 0 : 3_000;
  const maxGapMs = Math.min(10_000, Math.max(leastGapMs, healthTimeoutMs / 2));
  if (nowMs - note.atMs > maxGapMs) return true;
  const cameLate = note.watchingSinceMs - startedAtMs > maxGapMs;
  return cameLate && nowMs - note.watchingSinceMs < healthTimeoutMs;
}
