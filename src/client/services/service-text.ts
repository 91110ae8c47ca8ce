/** Renders services: their list, and one service in detail. */

import type {
  DataChange,
  InstanceView,
  ServiceDetail,
  ServiceReleaseRow,
  ServiceView,
} from '../../deploy/service-api.ts';
import { expectedQuorum, serviceConditions } from '../../deploy/views/conditions.ts';
import { needsAction } from '../../ports/conditions.ts';
import type { Placement } from '../../ports/services.ts';
import { formatLabels } from '../../services/labels.ts';
import { conditionLines } from '../render/conditions.ts';
import { minuteOf, outcomeCell, userOf } from '../render/report.ts';
import { type Line, line, releaseText, short, span, table } from '../render/text.ts';
import { deploymentIdOf, type HistoryEntry, historyOf, isDeployment } from './history.ts';
import { maintenanceNote } from './maintenance-text.ts';
import { imageLines, noteLine } from './plan-text.ts';
import {
  cronText,
  hasProcesses,
  holdText,
  processStyle,
  replicasText,
  runStyle,
  runText,
  showsUrls,
  singletonText,
} from './process-words.ts';
import { memberRemark, memberStyle, quorumStyle, quorumText } from './quorum-text.ts';
import { stateSpan } from './service-state.ts';
import { snapshotsDetail, snapshotsSummary } from './snapshot-text.ts';
import { trafficLine, trafficTable, type WithTraffic } from './traffic-text.ts';
import { describeParts, listText, mixedReleasesText, realRelease, restartsText, versionText } from './words.ts';

/** The list shows this many hosts of a service, the unhealthy ones first. */
const maxListedHosts = 10;
const maxShownDeployments = 10;

/** Those with a condition or a trial come first. */
export function hostsByNeed(service: ServiceView): InstanceView[] {
  const troubled = new Set(serviceConditions(service).flatMap(({ nodeIds }) => nodeIds));
  const rankOf = ({ nodeId, onTrial }: InstanceView): number => Number(!troubled.has(nodeId) && !onTrial);
  return service.nodes.toSorted((one, other) => rankOf(one) - rankOf(other));
}

export function servicesLines(services: WithTraffic<ServiceView>[], now: string): Line[] {
  if (services.length === 0) return [line('No services yet. Deploy one with: claudecluster deploy DIR')];
  return services.flatMap((service, index) => {
    const { name, nodes } = service;
    const hidden = nodes.length - maxListedHosts;
    const shown = hidden > 0 ? hostsByNeed(service) : nodes;
    return [
      ...(index === 0 ? [] : [[]]),
      headLine(service),
      ...urlLines(service, '  '),
      ...quorumLines(service, '  '),
      ...(service.traffic ? trafficLine(service.traffic) : []),
      ...instancesTable(service, shown.slice(0, maxListedHosts)),
      ...(hidden > 0 ? [line(`  … ${hidden} more: claudecluster services show ${name}`, 'dim')] : []),
      ...singletonsTable(service),
      ...schedulesTable(service),
      ...snapshotsSummary(service, now),
      ...notesOf(service),
    ];
  });
}

export function serviceDetailLines(service: WithTraffic<ServiceDetail>, now: string): Line[] {
  const { hosts, nodes, releases } = service;
  const history = historyOf(service);
  const sections = [
    instancesTable(service, nodes, { withProcesses: false }),
    service.traffic ? trafficTable(service.traffic) : [],
    processesTable(nodes),
    singletonsTable(service),
    schedulesTable(service),
    snapshotsDetail(service, now),
    adoptionTable(nodes),
    notesOf(service),
    section(['RELEASE', 'VERSION', ''], releases.map(releaseRow)),
    history.length === 0 ? [] : deploymentsTable(history.slice(0, maxShownDeployments), '  '),
  ];
  const body = sections.flatMap((rows) => (rows.length === 0 ? [] : [[], ...rows]));
  return [
    headLine(service),
    ...urlLines(service, ''),
    ...quorumLines(service, ''),
    line(`hosts: ${placementText(hosts)}`),
    ...(service.release === null ? [] : imageLines(service.image)),
    ...body,
  ];
}

export function placementText({ names, roles, labels = [] }: Placement): string {
  const labelled = labels.map((all) => `nodes with ${formatLabels(all).join(' and ')}`);
  return [...names, ...roles.map((role) => `all ${role}s`), ...labelled].join(', ') || 'all nodes';
}

/** Entries that name their service get a column for it. */
export function deploymentsTable(entries: (HistoryEntry & { service?: string })[], indent = ''): Line[] {
  if (entries.length === 0) return [line('No deployments recorded.')];
  const whyOf = (one: HistoryEntry): string => (isDeployment(one) && one.automatic?.why) || '';
  const hasServices = entries.some(({ service }) => service !== undefined);
  const hasReasons = entries.some(whyOf);
  const rows = entries.map((one) => [
    ...(hasServices ? [line(one.service ?? '-', 'bold')] : []),
    line(deploymentIdOf(one) ?? '-', 'bold'),
    ...(isDeployment(one)
      ? [line(one.action), outcomeCell(one), line(releaseText(realRelease(one.target)))]
      : dataChangeCells(one)),
    line(userOf(one.startedBy) || '-'),
    line(minuteOf(one.startedAt)),
    ...(hasReasons ? [line(whyOf(one))] : []),
  ]);
  const head = [...(hasServices ? ['SERVICE'] : []), 'DEPLOYMENT', 'ACTION', 'OUTCOME', 'RELEASE', 'BY', 'STARTED'];
  return table(hasReasons ? [...head, 'WHY'] : head, rows, indent);
}

function dataChangeCells(change: DataChange): Line[] {
  const { outcome } = change;
  const restore = change.kind === 'restore' && (change.isUndo ? 'undo' : change.snapshot.slice(0, 8));
  const action = change.kind === 'move' ? `move to ${change.to}` : `restore ${restore}`;
  const style = outcome === 'done' ? 'good' : outcome === 'aborted' ? 'warn' : 'bad';
  return [line(action), outcome === null ? line('running') : line(outcome, style), line('-')];
}

function urlLines(view: ServiceView, indent: string): Line[] {
  const { urls = [], redirects, certificates = [] } = view;
  const parts = describeParts(view).map((text) => line(`${indent}${text}`, 'dim'));
  const hint = certificates.some(({ state }) => state !== 'valid') ? '  (see `claudecluster domains`)' : '';
  const from = redirects === undefined ? '' : `  (redirects from ${redirects.join(', ')})`;
  return urls.length === 0 ? parts : [[span(`${indent}${urls.join(' ')}`), span(from + hint, 'dim')], ...parts];
}

function quorumLines(service: ServiceView, indent: string): Line[] {
  const quorum = expectedQuorum(service);
  return quorum === undefined ? [] : [line(indent + quorumText(quorum), quorumStyle(quorum))];
}

function headLine(service: ServiceView): Line {
  const release = realRelease(service.release);
  const mixed = mixedReleasesText(service);
  const units = listText([...new Set(service.nodes.flatMap(({ adopted }) => adopted?.unit ?? []))]);
  return [
    span(service.name, 'bold'),
    span(release ? ` ${versionText(release)}  ` : '  '),
    stateSpan(service),
    ...(mixed ? [span(`  running ${mixed}`, 'warn')] : []),
    ...(service.watchedUntil ? [span(`  watched until ${minuteOf(service.watchedUntil)}`, 'dim')] : []),
    ...(service.minimumVersion ? [span(`  minimum version ${service.minimumVersion}`, 'dim')] : []),
    ...(units ? [span(`  adopted: ${units}`, 'dim')] : []),
  ];
}

function instancesTable(
  { urls = [] }: ServiceView,
  nodes: InstanceView[],
  { withProcesses = nodes.some(hasProcesses) } = {},
): Line[] {
  const withUrls = urls.length > 0 ? nodes.some(({ url }) => url !== null) : showsUrls(nodes);
  const withRoles = nodes.some(({ member }) => member !== undefined);
  const withLag = nodes.some(({ member }) => member?.lag !== undefined);
  const rows = nodes.map((node) => {
    const { nodeId, release, state, healthy, onTrial, crashLoop, url, reason, lastCrash, member } = node;
    const style = crashLoop || state === 'unhealthy' ? 'bad' : healthy ? 'good' : 'warn';
    const remarks = [
      reason === state || reason === lastCrash ? '' : reason,
      restartsText(node),
      member && memberRemark(member),
    ];
    return [
      line(nodeId),
      line(releaseText(realRelease(release))),
      line(crashLoop ? 'crash loop' : onTrial ? `${state}, on trial` : state, style),
      ...(withRoles ? [member ? line(member.role, memberStyle(member)) : line('-')] : []),
      ...(withLag ? [line(String(member?.lag ?? '-'))] : []),
      ...(withProcesses ? [line(replicasText(node))] : []),
      ...(withUrls ? [line(url ?? '-')] : []),
      line(remarks.filter(Boolean).join('; ')),
    ];
  });
  const optional = Object.entries({ ROLE: withRoles, LAG: withLag, PROCESSES: withProcesses, URL: withUrls });
  return section(
    ['HOST', 'RELEASE', 'STATE', ...optional.flatMap(([head, isShown]) => (isShown ? head : [])), ''],
    rows,
  );
}

const section = (head: string[], rows: Line[][]): Line[] => (rows.length === 0 ? [] : table(head, rows, '  '));

function processesTable(nodes: InstanceView[]): Line[] {
  const rows = nodes.flatMap(({ nodeId, processes = [] }) =>
    processes.map((process) => {
      const { name, state, healthy, count, reason = '', lastCrash } = process;
      const remarks = [reason === state || reason === lastCrash ? '' : reason, restartsText(process)];
      return [
        line(nodeId),
        line(name),
        line(`${healthy} of ${count}`),
        line(state, processStyle(state)),
        line(remarks.filter(Boolean).join('; ')),
      ];
    }),
  );
  return section(['HOST', 'PROCESS', 'HEALTHY', 'STATE', ''], rows);
}

function singletonsTable({ singletons = [], stopped }: ServiceView): Line[] {
  const rows = singletons.map((one) => [
    line(one.name),
    line(one.nodeId ?? '-'),
    line(singletonText(one, stopped), processStyle(one.state)),
  ]);
  return section(['SINGLETON', 'HOST', 'STATE'], rows);
}

function schedulesTable({ schedules = [] }: ServiceView): Line[] {
  const rows = schedules.map((schedule) => {
    const { name, nextAt, runs } = schedule;
    const [last] = runs;
    return [
      line(name),
      line(cronText(schedule)),
      holdText(schedule) ? line(holdText(schedule), 'warn') : line(minuteOf(nextAt ?? '')),
      last === undefined ? line('-') : [span(`${minuteOf(last.dueAt)} `), span(runText(last), runStyle(last))],
    ];
  });
  return section(['SCHEDULE', 'AT', 'NEXT', 'LAST RUN'], rows);
}

function notesOf(service: ServiceView): Line[] {
  const { name, notes = [], maintenance } = service;
  return [
    ...conditionLines(serviceConditions(service).filter(needsAction), { indent: '  ' }),
    ...[...(maintenance ? [maintenanceNote(name, maintenance)] : []), ...notes].map((note) => [
      span('  '),
      ...noteLine(note),
    ]),
  ];
}

function adoptionTable(nodes: InstanceView[]): Line[] {
  const rows = nodes.flatMap(({ nodeId, adopted }) => {
    if (adopted === undefined) return [];
    const { unit, code, user, asRoot, bypassed } = adopted;
    const guard = bypassed ? line('bypassed', 'bad') : line('active', 'good');
    return [[line(nodeId), line(unit), line(code), line(asRoot ? `${user} (--as-root)` : user), guard]];
  });
  return section(['HOST', 'UNIT', 'CODE', 'USER', 'GUARD'], rows);
}

function releaseRow({ buildHash, version, role, blocked }: ServiceReleaseRow): Line[] {
  const remarks = [...(role === 'other' ? [] : [role]), ...(blocked ? [`blocked: ${blocked.why}`] : [])];
  return [line(short(buildHash), 'bold'), line(version), line(remarks.join(', '), blocked ? 'bad' : 'plain')];
}
