/** The input of preflight, and the conclusions from it that the plan, its notes and its refusals share. Pure. */

import type { Refusal } from '../../base/refusal.ts';
import type { DomainMove, FirstAttempt } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Gate } from '../../ports/proxy.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import { type JobKind, jobKinds, type Placement } from '../../ports/services.ts';
import type { TaskStatus } from '../../ports/snapshots.ts';
import type { QuarantineEntry } from '../../rollout/journal/quarantine.ts';
import { errorLimitsOf } from '../../services/errors.ts';
import type { ManifestVariable } from '../../services/manifest-variables.ts';
import type { HostFacts, InstanceReport, JobStatus, ReleaseChange, ServiceRelease } from '../../services/messages.ts';
import type { Assignments } from '../assignments/stored.ts';
import { summaryOf } from '../hosts.ts';
import type { Scope } from '../model/adopted.ts';
import type { Definition, KnownRelease } from '../model/definition.ts';
import { jobRules } from '../model/jobs.ts';
import { keepsRelease } from '../model/local-rollbacks.ts';
import type { DeploymentRecord } from '../model/record.ts';
import type { SecretSet } from '../secrets/sets.ts';
import type { DeployRequest, PlannedHost } from '../service-api.ts';
import { hasOtherData } from '../snapshots/restore/state.ts';

export interface RehearsalInput {
  /** null if no responding host of the deployment has run the service. */
  host: { nodeId: string; from: ReleaseRef } | null;
  /** With paths in `rehearse`: whether both releases have the same files there, and those that the target lacks. */
  paths?: { areSame: boolean; missing: string[] };
  /** Of the request's ticket. */
  status?: TaskStatus<'rehearse'>;
}

/** Everything that the plan of a deployment depends on. gather.ts collects it. */
export interface DeployInput {
  request: DeployRequest;
  /** The nodes that the leader brings up to date on its own, or null for a user's request. */
  stragglers: ReadonlySet<string> | null;
  self: string;
  members: NodeInfo[];
  /** null if the service does not exist. */
  definition: Definition | null;
  /** The definition of a removed service knows where its data was kept. */
  tombstone?: Definition | null;
  others: Definition[];
  running: DeploymentRecord | null;
  target: KnownRelease;
  /** For an upload: how it differs from the releases that the hosts have. */
  comparison?: Pick<ServiceRelease, 'changes' | 'writableBytes' | 'repaired' | 'dataLayout' | 'spec'>;
  hosts: Placement;
  /** The domains that the service has afterwards. Absent if it has none. */
  domains?: string[] | undefined;
  /** Those of them that redirect to the first one. */
  redirects?: string[] | undefined;
  routes?: Gate['routes'];
  access?: Gate['access'];
  publicPorts?: Gate['publicPorts'];
  /** With `--take-domain`. `others` then has the former owners as they are afterwards, and `formerOwners` as they are now. */
  moves?: DomainMove[];
  formerOwners?: Definition[];
  /** Read only if the target has a singleton. */
  assignments?: Assignments | undefined;
  /** The secrets that the hosts get, or null if they keep what they have. */
  secrets: SecretSet | null;
  /** After a recovery: the revisions that may be newer than the stored one, by nodeId. */
  newerSecrets?: Map<string, string>;
  /** For a user's deployment: the changed variables of `env` that a secret or the environment files hide. */
  hiddenChanges?: ManifestVariable[];
  /** What its host now reports about the unanswered `releaseCommand`, if it responds. */
  unansweredJob: JobStatus | null;
  firstAttempts?: FirstAttempt[];
  /** For a user's deployment of an existing release with `rehearse`. */
  rehearsal?: RehearsalInput;
  blocked: QuarantineEntry | null;
  /** For a change of secrets: the versions whose block it lifts. */
  unblocks: string[];
  /** By nodeId. A node without a report counts as offline. */
  reports: Map<string, InstanceReport>;
  facts: Map<string, HostFacts>;
  /** The hosts with the most requests, if those will judge the release. */
  busy?: string[];
  /** The nodes that have the target on disk. */
  sources: string[];
  /** The reasons why no plan can be made. The hosts were not asked if there is one. */
  obstacles: Refusal[];
}

export const isUsersDeploy = ({ request, stragglers }: DeployInput): boolean =>
  request.action === 'deploy' && stragglers === null;

/** For a deployment, the same option only accepts files that stay behind. */
export const givesUpMissingData = ({ request: { action, options } }: DeployInput): boolean =>
  action === 'start' && options?.acceptEmptyData === true;

/** Whether the hosts get the target in place of their own release. */
export const changesRelease = ({ request: { action } }: DeployInput): boolean =>
  action === 'deploy' || action === 'rollback' || action === 'start';

/** A restore names the release for its data. */
export const startsRestored = ({ restore, release }: DeployRequest): boolean =>
  restore !== undefined && release !== undefined;

/** Whether failed requests can fail the target on the hosts that serve. */
export function judgesRequests({ request: { action, options }, stragglers, target }: DeployInput): boolean {
  const isUsersChange = stragglers === null && (action === 'deploy' || action === 'secrets');
  return isUsersChange && options?.ignoreErrors !== true && errorLimitsOf(target.settings) !== null;
}

export const scopeOfInput = ({ definition, target, hosts, reports, request }: DeployInput): Scope => ({
  definition,
  target,
  hosts,
  adoptionOf: (node) => (reports.get(node.nodeId) ?? summaryOf(node, request.service))?.adopted,
});

/** Returns the buildHash that the target has on a host. Adopted code never leaves its host. */
export function releaseFor(input: DeployInput, report: InstanceReport | undefined): string {
  const { target, definition, request } = input;
  const endsLocalRollbacks = isUsersDeploy(input) || request.action === 'rollback' || startsRestored(request);
  if (!endsLocalRollbacks && definition && report && keepsRelease(definition, report.installed, report.localRollback))
    return report.installed;
  return (target.isOriginal === true ? report?.adopted?.original : undefined) ?? target.version.buildHash;
}

/** Returns the smallest known change from a release on the host's disk to the target. */
export function changeOn({ comparison }: DeployInput, report: InstanceReport | undefined): ReleaseChange | undefined {
  const changes = comparison?.changes?.filter(({ from }) => report?.staged.includes(from)) ?? [];
  return changes.sort((one, two) => one.addedBytes - two.addedBytes)[0];
}

/** Whether the host has committed other secrets than it should have. */
export function lacksSecrets({ secrets }: DeployInput, report: InstanceReport | undefined): boolean {
  return secrets !== null && secrets.revision !== (report?.secrets?.committed ?? '');
}

/** Returns the answer, if the question was about the target. Another release has its own `releaseCommand`. */
function answerFor({ request, definition, target }: DeployInput): 'done' | 'again' | undefined {
  return definition?.unanswered?.release === target.version.buildHash ? request.options?.answer : undefined;
}

/** Returns the jobs that the deployment has to run. */
export function jobsOf(input: DeployInput, order: PlannedHost[]): JobKind[] {
  const { definition, target } = input;
  if (!isUsersDeploy(input)) return [];
  const occasion = {
    isCurrent: definition?.current === target.version.buildHash && !hasOtherData(definition, target.version.buildHash),
    isIncomplete: definition?.afterCommandDue === target.version.buildHash,
    isMigrated: answerFor(input) === 'done',
    changesHosts: order.some(({ does }) => does === 'change'),
  };
  return jobKinds.filter((kind) => target.settings.jobs?.includes(kind) && jobRules[kind].isDue(occasion));
}

/** Returns the version whose `releaseCommand` has run before this deployment, if that matters to it. */
export function migratedByOf(input: DeployInput): string | undefined {
  if (input.request.action === 'rollback') return input.target.migratedBy;
  return isUsersDeploy(input) && answerFor(input) === 'done' ? input.target.version.version : undefined;
}
