/**
 * Decides what is wrong. `status`, `services`, the page, MCP, notifications and the metric only present this list. It
 * follows from the views alone. Pure.
 */

import { deployCommand } from '../../base/service-names.ts';
import { shareText } from '../../base/share-text.ts';
import { type ConditionParts, clusterConditions, condition } from '../../cluster/control/conditions.ts';
import type { ClusterStatus } from '../../cluster/control/status.ts';
import { isDueToAbsence, isDueToReboot } from '../../cluster/reboot/expected.ts';
import {
  type Condition,
  type ConditionCode,
  type FailedRequests,
  type Severity,
  severities,
} from '../../ports/conditions.ts';
import type { QuorumView } from '../../ports/quorum.ts';
import { namesText, visible } from '../../project/manifest/field-types.ts';
import { remedyOfReplaced } from '../../services/data-faults.ts';
import { byKind, type Engine, engines, tooManyConnections, unitOf } from '../../services/databases.ts';
import { percentOf } from '../../services/errors.ts';
import { describeMissing, remedyOfMissing } from '../../services/known-data.ts';
import { isBelowFloor } from '../2-preflight/one-way.ts';
import { connectionsAdvice } from '../model/database-trouble.ts';
import { describeOpenPorts, isExposed, remedyOfImagePorts, remedyOfOpenPorts } from '../model/open-ports.ts';
import { nameSome } from '../model/task-rules.ts';
import type { InstanceView, ServiceView } from '../service-api.ts';
import { type HostRounds, partNouns, type SnapshotsView } from '../snapshots/api.ts';

/** The worst first. */
export function conditionsOf(status: ClusterStatus | null, services: readonly ServiceView[]): Condition[] {
  const found = status === null ? [] : clusterConditions(status);
  for (const view of services)
    for (const part of [
      ofQuorum,
      ofHealth,
      ofDomains,
      ofTargets,
      ofOpenPorts,
      ofInstances,
      ofProcesses,
      ofSnapshots,
      ofRounds,
    ])
      for (const own of part(view)) {
        if (isDueToMove(own, view)) continue;
        const one = { ...own, service: view.name };
        const isPlanned = status ? isDueToReboot(one, status.update, view.nodes) : isDueToAbsence(one, view.reboot);
        found.push(isPlanned ? { ...one, severity: 'info' } : one);
      }
  return found.sort((one, two) => severities.indexOf(one.severity) - severities.indexOf(two.severity));
}

/** A service has these while a move keeps it down. */
const codesOfPause: readonly ConditionCode[] = [
  'service.unhealthy',
  'service.missing',
  'service.database-down',
  'service.redis-down',
  'service.singleton-down',
  'service.target-missing',
];

/** A move does not explain a host that is offline. */
const isDueToMove = ({ code }: Condition, { move, nodes }: ServiceView): boolean =>
  move?.pause === 'expected' && codesOfPause.includes(code) && nodes.every(({ state }) => state !== 'offline');

export const serviceConditions = (view: ServiceView): Condition[] => conditionsOf(null, [view]);

export const isDeploying = ({ deployment }: ServiceView): boolean => deployment?.outcome === null;

/** An adopted service runs before its first deployment. */
export const hasCode = ({ release, nodes }: ServiceView): boolean =>
  release !== null || nodes.some(({ adopted }) => adopted);

export const isMeantToRun = (view: ServiceView): boolean =>
  hasCode(view) &&
  !view.stopped &&
  !(isDeploying(view) && ['stop', 'start', 'remove'].includes(view.deployment?.action ?? ''));

/** No host answers its visitors, although it should run. */
export const isServiceDown = (view: ServiceView): boolean =>
  isMeantToRun(view) && !view.nodes.some(({ healthy }) => healthy);

/** Returns its quorum unless the service is not meant to have one now. */
export const expectedQuorum = (view: ServiceView): QuorumView | undefined =>
  view.quorum?.hasQuorum || (view.release !== null && isMeantToRun(view)) ? view.quorum : undefined;

const idsOf = (hosts: { nodeId: string }[]): string[] => hosts.map(({ nodeId }) => nodeId);
const namesOf = (hosts: { nodeId: string }[]): string => nameSome(idsOf(hosts), 5);
const daemonLog = (nodeId: string): string => `on ${nodeId}: journalctl -u claudecluster`;
const logs = ({ name }: ServiceView, { nodeId }: InstanceView): string => `claudecluster logs ${name} --node ${nodeId}`;

/** Only its move may start a service that is moving, and the same command follows that. */
const startCommand = ({ name, move }: ServiceView): string =>
  move?.isRunning ? `claudecluster services move ${name} --to ${move.to}` : `claudecluster start ${name}`;

/** `claudecluster restart` leaves the database out. The supervisor of `dev up` restarts it by itself. */
function repairDatabase(
  engine: Engine,
  { name }: ServiceView,
  { nodeId, databaseLog, databaseDown }: InstanceView,
): string {
  if (engine.kind === 'postgres' && databaseDown === tooManyConnections) return connectionsAdvice;
  const unit = unitOf(engine, name);
  return databaseLog
    ? `see ${databaseLog}`
    : `read \`claudecluster logs ${name} --process ${engine.kind}\`, then run \`systemctl restart ${unit}\` on ${nodeId}`;
}

function* ofHealth(view: ServiceView): Generator<Condition> {
  const { nodes } = view;
  const healthy = nodes.filter((node) => node.healthy).length;
  if (view.stopped || (healthy > 0 && healthy === nodes.length)) return;
  const values = { healthy, instances: nodes.length };
  const severityUnless = (isExpected: boolean): Severity =>
    isExpected || !isMeantToRun(view) ? 'info' : healthy === 0 ? 'critical' : 'warning';
  const missing = nodes.filter(({ state }) => state === 'offline' || (state === 'absent' && !isDeploying(view)));
  // A trial that fails has the report of its deployment, and missing data has its own condition.
  const failing = nodes.filter(
    (node) =>
      !node.healthy && !node.onTrial && !node.missingData && node.state !== 'offline' && node.state !== 'absent',
  );
  const worst = failing.find(({ state, changing }) => state !== 'starting' && !changing);
  const first = worst ?? failing[0];
  if (first !== undefined) {
    const parts = { nodeIds: idsOf(failing), detail: first.reason === first.state ? '' : first.reason, values };
    const summary = `${worst?.state ?? 'starting'} on ${namesOf(failing)}`;
    const next = worst?.state === 'stopped' ? startCommand(view) : logs(view, first);
    yield condition('service.unhealthy', severityUnless(!worst), summary, next, parts);
  }
  if (isMeantToRun(view) && (missing.length > 0 || nodes.length === 0)) {
    const summary = nodes.length === 0 ? 'no host runs it' : `missing on ${namesOf(missing)}`;
    const parts = { nodeIds: idsOf(missing), detail: missing[0]?.reason ?? '', values };
    yield condition('service.missing', severityUnless(false), summary, remedyOfAbsence(view, missing[0]), parts);
  }
}

function remedyOfAbsence(view: ServiceView, node: InstanceView | undefined): string {
  if (node === undefined)
    return `set \`hosts\` in the manifest to nodes of the cluster, and run ${deployCommand(view.name)}`;
  return node.state === 'offline' ? daemonLog(node.nodeId) : startCommand(view);
}

/** The next step for the members of a service with `quorum`. */
function checkMember(view: ServiceView): string {
  const node = view.nodes.find(({ member }) => !member?.up);
  if (node === undefined) return `claudecluster logs ${view.name}`;
  return node.state === 'offline' ? daemonLog(node.nodeId) : logs(view, node);
}

/** `of` returns nothing for an instance without the condition. The names of the hosts follow `what`. */
interface InstanceRule {
  code: ConditionCode;
  severity: Severity;
  of(node: InstanceView, view: ServiceView): (ConditionParts & { what: string; next: string }) | undefined | false | '';
}

const instanceRules: InstanceRule[] = [
  {
    code: 'service.data-missing',
    severity: 'critical',
    of: ({ missingData: found }, { name }) =>
      found && {
        what: 'its data is missing',
        detail: describeMissing(found),
        values: { path: found.paths[0] ?? null, mount: found.mount ?? null },
        next: remedyOfMissing(name, found),
      },
  },
  {
    code: 'service.data-read-only',
    severity: 'critical',
    of: ({ dataFault: fault }) =>
      fault?.kind === 'read-only' && {
        what: 'its data is read-only',
        detail: `the file system of ${fault.path} accepts no writes`,
        values: { path: fault.path },
        next: `on that host, look for disk errors with \`journalctl -k\`. Repair the file system, or run \`mount -o remount,rw ${fault.path}\` if it has none`,
      },
  },
  {
    code: 'service.data-replaced',
    severity: 'critical',
    of: ({ dataFault: fault }, { name }) =>
      fault?.kind === 'replaced' && {
        what: 'its data was replaced while it runs',
        detail: `${fault.path} was mounted, unmounted or renamed, so its writes or snapshots may use the wrong copy`,
        values: { path: fault.path },
        next: remedyOfReplaced(name),
      },
  },
  {
    code: 'service.data-in-overlay',
    severity: 'warning',
    of: ({ overlayData: paths }) =>
      paths && {
        what: 'snapshots lack some of its data',
        detail: `it has written data in ${namesText(paths.map((path) => visible(path, 200)))}, outside \`data\``,
        values: { path: paths[0] ?? null },
        next: 'list that under `data` in claudecluster.yaml, or under `writable` if it may be deleted, and deploy. `data` takes the files along. If the code lies there too, let the application keep its files in a directory of their own first',
      },
  },
  {
    code: 'service.crash-loop',
    severity: 'critical',
    of: (node, view) =>
      node.crashLoop && {
        what: 'crash loop',
        detail: `last: ${node.lastCrash}`,
        values: { restarts: node.restarts ?? 0 },
        next: logs(view, node),
      },
  },
  ...engines.map((engine) => ({
    code: `service.${engine.field}-down` as const,
    severity: 'critical' as const,
    of(node: InstanceView, view: ServiceView) {
      const detail = node[`${engine.field}Down`];
      if (view.stopped || !detail) return undefined;
      return { what: `its ${engine.noun} accepts no connections`, detail, next: repairDatabase(engine, view, node) };
    },
  })),
  {
    code: 'service.errors',
    severity: 'critical',
    of: (node, view) =>
      !view.stopped &&
      node.errors && {
        what: 'requests keep failing',
        detail: `${node.errors.failures} of ${node.errors.requests}, or ${percentOf(node.errors)}, ${describeFailures(node.errors)}`,
        values: { ...node.errors },
        next: `${logs(view, node)}${hasMostlyHung(node.errors) ? ' --requests' : ''}`,
      },
  },
  {
    code: 'service.database-outdated',
    severity: 'warning',
    of: ({ nodeId, databaseOutdated: found }) =>
      found && {
        what: `its ${byKind(({ noun }) => noun)[found.kind]} needs a restart after a package update`,
        detail: found.obstacle,
        values: { kind: found.kind },
        next: `on ${nodeId}, ${found.next}`,
      },
  },
  {
    code: 'service.out-of-memory',
    severity: 'warning',
    of: ({ nodeId, memoryKill: kill }) =>
      kill && {
        what: `${kill.process} was killed for memory`,
        detail: kill.why,
        values: { process: kill.process },
        next: `raise its \`limits.memory\` if it has one, add memory on ${nodeId}, or make it use less`,
      },
  },
  { code: 'service.stop-failed', severity: 'warning', of: findFailedStop },
  {
    code: 'service.write-denied',
    severity: 'warning',
    of: (node, view) =>
      !view.stopped &&
      node.writeDenied && {
        what: 'a write to its read-only release was denied',
        detail: 'its log names the path and the remedy',
        next: logs(view, node),
      },
  },
  {
    code: 'service.collation-changed',
    severity: 'warning',
    of: ({ collationChanged }, { name }) =>
      collationChanged && {
        what: 'a collation of its database has a new version',
        detail: 'indexes on text may miss rows or admit duplicates',
        next: `claudecluster database reindex ${name}`,
      },
  },
  {
    code: 'service.old-release',
    severity: 'warning',
    of: (node, view) =>
      isLeftBehind(node, view) && {
        what: `left on ${node.release?.version}`,
        detail: `${node.rolledBackLocally ? 'by a local rollback; ' : ''}the committed release is ${view.release?.version}`,
        values: { version: node.release?.version ?? null, committed: view.release?.version ?? null },
        next: remedyOfOtherRelease(view),
      },
  },
  {
    code: 'service.proxy',
    severity: 'warning',
    of({ nodeId, proxyProblem = '', proxyFault }) {
      const { seen: detail = proxyProblem, next = daemonLog(nodeId) } = proxyFault ?? {};
      return detail && { what: 'proxy problem', detail, next };
    },
  },
  {
    code: 'service.guard-bypassed',
    severity: 'warning',
    of: ({ nodeId, adopted }) =>
      adopted?.bypassed && {
        what: 'guard bypassed',
        detail: adopted.bypassed,
        next: `on ${nodeId}: systemctl cat ${adopted.unit}`,
      },
  },
  // An application can name files, so this has no detail.
  {
    code: 'service.damaged',
    severity: 'warning',
    of: ({ nodeId, damaged }) =>
      damaged && {
        what: 'damaged release',
        next: `check the disk of ${nodeId}. If the leader has not repaired it in a minute, deploy that version again`,
      },
  },
  {
    code: 'service.unplaced',
    severity: 'warning',
    of: ({ nodeId, unplaced }, { name }) =>
      unplaced && {
        what: 'runs outside `hosts`',
        next: `make \`hosts\` match ${nodeId} again, or retire it there with ${deployCommand(name)}`,
      },
  },
];

/** Whether a host runs another release than the committed one, as after an abort, and no user has chosen that. */
export const hasStrayHost = (view: ServiceView): boolean =>
  view.nodes.some((node) => isLeftBehind(node, view) && !node.rolledBackLocally);

function remedyOfOtherRelease(view: ServiceView): string {
  const { name, release, minimumVersion } = view;
  const deploy = `run ${deployCommand(name)}`;
  if (release === null || !hasStrayHost(view) || isBelowFloor(release, minimumVersion)) return deploy;
  return `bring all hosts to ${release.version} with \`claudecluster rollback ${name} ${release.buildHash.slice(0, 12)}\`, or ${deploy}`;
}

function findFailedStop({ nodeId, oldProcess }: InstanceView, { name }: ServiceView): ReturnType<InstanceRule['of']> {
  if (oldProcess === undefined || oldProcess.state === 'stopping') return undefined;
  const { state, stopMs } = oldProcess;
  if (state === 'killed') {
    return {
      what: 'the old process had to be killed',
      detail: `it did not exit within ${stopMs / 1000}s of its signal`,
      values: { state, stopMs },
      next: 'make the application exit on its `stopSignal` (default: SIGTERM), or raise `stop` in the manifest',
    };
  }
  return {
    what: 'the old process does not stop',
    detail: `it had ${stopMs / 1000}s, and occupies the slot of the next deployment`,
    values: { state, stopMs },
    next: `on ${nodeId}, see \`systemctl status 'claudecluster-process-web.*@${name}.service'\`; if SIGKILL does not end it, reboot the host`,
  };
}

/** Adopted code has another hash on each host, and the leader leaves it in place until a user deploys. */
function isLeftBehind({ release, onTrial, adopted, unplaced }: InstanceView, view: ServiceView): boolean {
  if (!release || !view.release || release.buildHash === view.release.buildHash || onTrial || unplaced) return false;
  const isChanging = isDeploying(view) && view.deployment?.kind !== 'straggler';
  return !view.stopped && !isChanging && release.buildHash !== adopted?.original;
}

function* ofInstances(view: ServiceView): Generator<Condition> {
  for (const { code, severity, of } of instanceRules) {
    const hosts = view.nodes.filter((node) => of(node, view));
    const found = hosts[0] && of(hosts[0], view);
    if (found)
      yield condition(code, severity, `${found.what} on ${namesOf(hosts)}`, found.next, {
        ...found,
        nodeIds: idsOf(hosts),
      });
  }
}

function* ofQuorum(view: ServiceView): Generator<Condition> {
  const quorum = expectedQuorum(view);
  if (quorum === undefined) return;
  const { leader, members, up, needed, hasQuorum } = quorum;
  const parts = {
    detail: `${shareText(up, members, 'member is', 'members are')} up, and it needs ${needed}`,
    values: { leader, members, up, needed },
  };
  // Hosts that have died look the same as silent ones, but a member that is up shows that the quorum holds.
  if (hasQuorum === false || (up === 0 && !isDeploying(view))) {
    yield condition(
      'service.quorum-lost',
      'critical',
      `quorum ${hasQuorum === null ? 'unknown' : 'lost'}`,
      checkMember(view),
      parts,
    );
    return;
  }
  // A deployment restarts members on purpose.
  if (isDeploying(view)) return;
  if (hasQuorum === null)
    yield condition('service.member-missing', 'warning', 'quorum unknown', checkMember(view), parts);
  for (const role of ['behind', 'unknown']) {
    const hosts = view.nodes.filter(({ healthy, member }) => healthy && member?.role === role);
    const summary = role === 'behind' ? `${namesOf(hosts)} not caught up` : `no status from ${namesOf(hosts)}`;
    if (hosts.length > 0)
      yield condition('service.member-missing', 'warning', summary, checkMember(view), {
        ...parts,
        nodeIds: idsOf(hosts),
      });
  }
}

function* ofProcesses(view: ServiceView): Generator<Condition> {
  const { stopped, singletons = [], schedules = [] } = view;
  for (const { name, nodeId, state } of singletons) {
    const parts = { nodeIds: nodeId === null ? [] : [nodeId], values: { process: name } };
    if (state === 'unknown')
      yield condition(
        'service.singleton-unknown',
        'warning',
        `singleton ${name} unknown`,
        daemonLog(nodeId ?? 'its host'),
        parts,
      );
    else if (nodeId === null && !stopped)
      yield condition(
        'service.singleton-down',
        'warning',
        `singleton ${name} not running`,
        `claudecluster logs ${view.name}`,
        parts,
      );
  }
  for (const { name, paused, stalled, runs } of schedules) {
    if (stopped || paused) continue;
    const { state = '', why = '' } = runs.find((run) => run.state !== 'running') ?? {};
    const [next, parts] = [`claudecluster jobs ${view.name}`, { detail: stalled ?? why, values: { schedule: name } }];
    if (stalled !== undefined) yield condition('job.stalled', 'warning', `job ${name} stalled`, next, parts);
    else if (['failed', 'missed', 'lost'].includes(state))
      yield condition('job.failed', 'warning', `job ${name} ${state}`, next, parts);
  }
}

/** A first order that is under way is no problem. */
function* ofDomains({ certificates = [] }: ServiceView): Generator<Condition> {
  for (const { domain, state, problem, expiresAt } of certificates) {
    if (state === 'valid' || (state === 'pending' && problem === null)) continue;
    const summary = state === 'pending' ? `no certificate for ${domain}` : `certificate of ${domain} ${state}`;
    const parts = { detail: problem?.seen ?? '', values: { domain, expiresAt } };
    yield condition(
      'domain.failing',
      state === 'expired' ? 'critical' : 'warning',
      summary,
      'claudecluster domains',
      parts,
    );
  }
}

function* ofTargets({ missingTargets = [] }: ServiceView): Generator<Condition> {
  for (const { service, nodeIds, why, next } of missingTargets) {
    const parts = { nodeIds, detail: `it ${why}, so requests for it get 503`, values: { target: service } };
    yield condition('service.target-missing', 'warning', `cannot reach ${service}`, next, parts);
  }
}

/** Another firewall may cover the ports, so only a failure of our own table needs action. */
function* ofOpenPorts({ name, access, internal, image, urls, publicPorts, nodes }: ServiceView): Generator<Condition> {
  const isProxied = urls !== undefined;
  // The ports of a public service count only where a host was told to close them.
  const counts = (node: (typeof nodes)[number]): boolean =>
    Boolean(access || internal || (image && !isProxied) || (publicPorts && node.openPorts?.cause !== 'no-firewall'));
  const exposed = nodes.filter((node) => isExposed(node) && counts(node));
  const failed = exposed.filter(({ openPorts }) => openPorts?.cause === 'failed');
  const hosts = failed.length > 0 ? failed : exposed;
  const [first] = hosts;
  if (first === undefined) return;
  const summary = `${isProxied ? 'reachable around the proxy' : 'further ports are open'} on ${namesOf(hosts)}`;
  const ofProxied =
    publicPorts || failed.length > 0 ? remedyOfOpenPorts(first) : `run ${deployCommand(name)}, which closes its ports`;
  yield condition(
    'service.exposed',
    failed.length > 0 ? 'warning' : 'info',
    summary,
    isProxied ? ofProxied : remedyOfImagePorts,
    {
      nodeIds: idsOf(hosts),
      detail: describeOpenPorts(first),
      values: { port: first.openPorts?.ports[0] ?? null, cause: first.openPorts?.cause ?? null },
    },
  );
}

const lateText = (last: { at: string } | null): string =>
  last ? `the last successful one is from ${last.at}` : 'none has succeeded yet';

const snapshotRules: [ConditionCode, (host: SnapshotsView['hosts'][number]) => string | false][] = [
  ['snapshot.failed', (host) => host.problem],
  ['snapshot.late', (host) => host.isLate && lateText(host.last)],
  ['snapshot.test-failed', (host) => host.testProblem],
  ['snapshot.test-late', (host) => host.isTestLate && lateText(host.lastTest)],
];

function* ofSnapshots({ name, snapshots, restore }: ServiceView): Generator<Condition> {
  if (restore?.savedElsewhere) {
    const { id, cluster, nodeId, at } = restore.savedElsewhere;
    const next = `stop ${name} in that cluster, then run \`claudecluster snapshots resume ${name} --accept-loss\``;
    yield condition('snapshot.other-cluster', 'warning', 'another cluster has saved it', next, {
      detail: `${nodeId} in cluster ${cluster} took snapshot ${id.slice(0, 8)} at ${at}, so jobs may run twice`,
      values: { snapshot: id, cluster, at },
    });
  }
  for (const [code, why] of snapshotRules) {
    const hosts = snapshots?.hosts.filter(why) ?? [];
    const detail = hosts[0] && why(hosts[0]);
    if (!detail) continue;
    const next = `claudecluster snapshots ${code.includes('test') ? 'test' : 'save'} ${name}`;
    yield condition(code, 'warning', `${code.replace(/\W/g, ' ')} on ${namesOf(hosts)}`, next, {
      nodeIds: idsOf(hosts),
      detail,
    });
  }
}

/** A restore and a move pause the rounds. */
function* ofRounds({ name, snapshots, restore, move }: ServiceView): Generator<Condition> {
  const hosts = snapshots?.hosts.filter(({ rounds }) => rounds?.behind) ?? [];
  const { behind, spans = [], problem } = hosts[0]?.rounds ?? {};
  if (behind === undefined || restore?.isRunning || move?.pause === 'expected') return;
  const next = `claudecluster snapshots status ${name}`;
  yield condition('snapshot.behind', 'warning', `rounds are behind on ${namesOf(hosts)}`, next, {
    nodeIds: idsOf(hosts),
    detail: [behindText(behind), problem].filter(Boolean).join(': '),
    values: { lastMoment: spans.at(-1)?.to ?? null, ageMs: behind.ageMs, part: behind.part ?? null },
  });
}

function behindText({ ageMs, part }: NonNullable<HostRounds['behind']>): string {
  if (ageMs === null) return 'no moment is restorable yet';
  const minutes = Math.floor(ageMs / 60_000);
  const age = minutes < 120 ? `${minutes} minutes` : `${Math.floor(minutes / 60)} hours`;
  return part ? `the last save of its ${partNouns[part]} is ${age} old` : `the last restorable moment is ${age} old`;
}

/** An application seldom logs a request that hangs, so only the access log names the page. */
const hasMostlyHung = ({ failures, hung = 0 }: FailedRequests): boolean => hung > failures / 2;

function describeFailures({ failures, hung = 0 }: FailedRequests): string {
  if (hung === 0) return 'got errors';
  return `${hung < failures ? 'got errors or ' : ''}hung until their visitors gave up`;
}
