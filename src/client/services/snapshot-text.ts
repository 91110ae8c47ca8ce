/** The state of a service's snapshots, in the words that commands, the page and MCP share. */
import type { ServiceView } from '../../deploy/service-api.ts';
import type { SnapshotsView } from '../../deploy/snapshots/api.ts';
import type { Coverage, SnapshotInfo, TestResult } from '../../ports/snapshots.ts';
import { overlayGapText } from '../../services/snapshots/coverage.ts';
import { formatBytes } from '../duration.ts';
import { minuteOf } from '../render/report.ts';
import { clean, type Line, line, span, table } from '../render/text.ts';
import { intervalText, lastMomentText, roundsStatements, statementText } from './rounds-text.ts';

export const idText = ({ id }: SnapshotInfo): string => id.slice(0, 8);

export const nounOf = ({ local }: SnapshotInfo): string => (local ? 'local copy' : 'snapshot');

export function reasonText({ reason, final, local }: SnapshotInfo): string {
  if (final) return 'removal';
  return local ? `${reason}, local copy` : reason;
}

export const testText = ({ started, why, roundsUntil }: TestResult): string =>
  `data ${roundsUntil ? 'and last round ' : ''}verified, ${started ? 'application started' : `not started${why && ` (${why})`}`}`;

export function coverageLines(coverage: Coverage | undefined, subject = 'The snapshot'): Line[] {
  if (coverage === undefined) return [];
  const holds = line(`${subject} holds ${coverage.holds.join('; ')}.`);
  return coverage.warning === undefined ? [holds] : [holds, [span('Warning: ', 'warn'), span(coverage.warning)]];
}

export function overlayLines({ nodes }: ServiceView): Line[] {
  const paths = [...new Set(nodes.flatMap(({ overlayData = [] }) => overlayData.map(clean)))];
  return paths.length === 0 ? [] : [[span('Warning: ', 'warn'), span(overlayGapText(paths))]];
}

export function policyText({ at, keep, rounds }: SnapshotsView): string {
  const ofSnapshots = `Schedule: ${at} (UTC), and before each migration. Keeps all for 48 hours, then ${keep.daily} daily, ${keep.weekly} weekly, ${keep.monthly} monthly, and unscheduled ones for ${keep.days} days.`;
  if (!rounds?.everyMs) return ofSnapshots;
  const days = rounds.days === 1 ? 'the last day' : `the last ${rounds.days} days`;
  return `${ofSnapshots} A round every ${intervalText(rounds.everyMs)} keeps the moments of ${days}.`;
}

/** "5 min ago", "26 h ago", "3 days ago". Both times are ISO 8601. */
export function ageText(at: string, now: string): string {
  const minutes = Math.floor((Date.parse(now) - Date.parse(at)) / 60_000);
  if (minutes < 1) return 'just now';
  if (minutes < 120) return `${minutes} min ago`;
  return minutes < 48 * 60 ? `${Math.floor(minutes / 60)} h ago` : `${Math.floor(minutes / 1_440)} days ago`;
}

/** The time of the host that is furthest behind, or null if a host has none. */
export const oldestAt = ({ hosts }: SnapshotsView, which: 'last' | 'lastTest'): string | null =>
  hosts.map((host) => host[which]?.at ?? '').sort()[0] || null;

/** At most one line, for the list of services. */
export function snapshotsSummary(service: ServiceView, now: string): Line[] {
  const { name, snapshots, lacksSnapshots } = service;
  if (lacksSnapshots) return [line(`  Its data has no snapshots: claudecluster snapshots setup ${name}`, 'warn')];
  if (snapshots === undefined) return [];
  const [saved, tested] = [oldestAt(snapshots, 'last'), oldestAt(snapshots, 'lastTest')];
  const where = snapshots.hosts.some(({ last }) => last) ? ' on some hosts' : '';
  const ages = [
    lastMomentText(snapshots, now),
    saved ? `last snapshot ${ageText(saved, now)}` : `no snapshot yet${where}`,
    tested ? `last test ${ageText(tested, now)}` : 'not tested yet',
  ]
    .filter(Boolean)
    .join(', ');
  return [line(`  ${ages}`)];
}

export function snapshotsDetail(service: ServiceView, now: string): Line[] {
  const { snapshots } = service;
  if (snapshots === undefined) return snapshotsSummary(service, now);
  const cell = (text: string | null, isLate: boolean): Line =>
    isLate ? line(`late: ${text ?? 'none yet'}`, 'bad') : line(text ?? 'none yet');
  const rows = snapshots.hosts.map(({ nodeId, last, lastTest, isLate, isTestLate }) => [
    line(nodeId),
    cell(last && `${ageText(last.at, now)}, ${idText(last)}, ${formatBytes(last.bytes)}`, isLate),
    cell(lastTest && `${ageText(lastTest.at, now)}, ${testText(lastTest)}`, isTestLate),
  ]);
  return [
    ...roundsStatements(service.name, snapshots).map((one) => line(`  ${statementText(one, now)}`, one.style)),
    line(`  Snapshots go to ${snapshots.repository}`),
    line(`  ${policyText(snapshots)}`, 'dim'),
    ...table(['HOST', 'LAST SNAPSHOT', 'LAST TEST'], rows, '  '),
    ...snapshots.hosts.flatMap(({ nodeId, problem, testProblem }) => [
      ...(problem ? [line(`  The latest snapshot on ${nodeId} failed: ${problem}`, 'bad')] : []),
      ...(testProblem ? [line(`  The latest test on ${nodeId} failed: ${testProblem}`, 'bad')] : []),
    ]),
  ];
}

/** The cluster tells a new server from the old one of the same name. */
export function snapshotsTable(snapshots: SnapshotInfo[], now: string): Line[] {
  const hasClusters = new Set(snapshots.map(({ cluster }) => cluster)).size > 1;
  const rows = snapshots.map((one) => [
    line(idText(one), 'bold'),
    line(minuteOf(one.at)),
    line(ageText(one.at, now)),
    line(hasClusters ? `${one.nodeId} of ${one.cluster}` : one.nodeId),
    line(reasonText(one)),
    line(one.version || '-'),
    line(formatBytes(one.bytes)),
  ]);
  return table(['ID', 'TAKEN', '', 'HOST', 'REASON', 'VERSION', 'SIZE'], rows);
}
