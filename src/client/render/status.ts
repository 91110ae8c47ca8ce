/** Renders the cluster and its nodes for `claudecluster status`. */
import { sumBy } from '../../base/sum.ts';
import type { ClusterStatus, NodeStatusView } from '../../cluster/control/status.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { formatDuration } from '../duration.ts';
import { describeWait } from '../waits.ts';
import { scheduleText } from './reboot.ts';
import { type Line, line, releaseText, type Span, short, span, table } from './text.ts';

/** Uses at most `maxRows` lines if possible. If not all nodes fit, those that need attention come first. */
export function statusLines(status: ClusterStatus, maxRows = Number.POSITIVE_INFINITY): Line[] {
  const isAlone = status.nodes.length === 1;
  const release = status.release === null ? 'as installed (no update yet)' : short(status.release);
  // The row of the only node says all that these lines would say.
  const rows: Line[] = isAlone ? [] : [clusterLine(status), line(`release ${release}`)];
  if (status.rebootSchedule) {
    const nodes = isAlone ? status.nodes.map(({ nodeId }) => nodeId) : status.rebootSchedule.nodes;
    rows.push(line(`reboots ${scheduleText({ ...status.rebootSchedule, nodes })}`));
  }
  if (status.update) rows.push(...updateLines(status.update, isAlone));
  if (rows.length > 0) rows.push([]);
  // Two lines are reserved for the table header and the count of hidden nodes.
  const shown = fitting(status.nodes, maxRows - rows.length - 2);
  const left = status.nodes.length - shown.length;
  return [...rows, ...nodeTable(shown, isAlone), ...(left === 0 ? [] : [line(`… ${left} more nodes`, 'dim')])];
}

/** The nodes that fit together with their notes, but at least one. */
function fitting(nodes: NodeStatusView[], maxLines: number): NodeStatusView[] {
  const linesOf = (some: NodeStatusView[]): number => sumBy(some, (node) => 1 + notesOf(node).length);
  if (linesOf(nodes) <= maxLines + 1) return nodes;
  const isHealthy = ({ healthy, status, trial }: NodeStatusView): boolean =>
    healthy && status === 'active' && trial === null;
  const byNeed = [...nodes.filter((node) => !isHealthy(node)), ...nodes.filter(isHealthy)];
  const past = byNeed.findIndex((_, at) => linesOf(byNeed.slice(0, at + 1)) > maxLines);
  return byNeed.slice(0, Math.max(1, past));
}

/** "2 of 3 voters healthy, 2 needed". A single voter has no quorum to count. */
export function votersText(group: { voters: number; healthyVoters: number; quorum: number }): string {
  const { voters, healthyVoters, quorum } = group;
  if (voters === 1) return `single voter, ${healthyVoters === 1 ? 'healthy' : 'not healthy'}`;
  return `${healthyVoters} of ${voters} voters healthy, ${quorum} needed`;
}

/** Quorum, leader and Raft leader in one line. The live view shows it too. */
export function clusterLine({ cluster }: ClusterStatus): Line {
  const enough = cluster.healthyVoters >= cluster.quorum;
  const all = cluster.healthyVoters === cluster.voters;
  const leader = cluster.leader ? span(cluster.leader, 'bold') : span('none', 'bad');
  if (cluster.voters === 1)
    return [
      span(votersText(cluster), all ? 'good' : 'bad'),
      span('   leader '),
      leader,
      span(` (epoch ${cluster.epoch})`),
    ];
  return [
    span('quorum '),
    span(`${cluster.healthyVoters} of ${cluster.voters} voters healthy`, all ? 'good' : enough ? 'warn' : 'bad'),
    span(`, ${cluster.quorum} needed   leader `),
    leader,
    span(` (epoch ${cluster.epoch})   raft leader `),
    cluster.raftLeader ? span(cluster.raftLeader, 'bold') : span('none', 'bad'),
    span(` (term ${cluster.term})`),
  ];
}

function updateLines(update: UpdateRecord, isAlone: boolean): Line[] {
  const done = update.tasks.filter(({ phase }) => phase === 'committed' || phase === 'skipped').length;
  const [noun, to] = update.reboot ? ['reboot', ''] : ['update', ` to ${releaseText(update.target)}`];
  const row: Line = [span(`${noun}  `), span(update.id, 'bold'), span(` ${update.state}${to}`)];
  if (!isAlone) row.push(span(`, ${done} of ${update.tasks.length} nodes done`));
  if (update.requested) row.push(span(`, ${update.requested} requested`, 'warn'));
  // These get their own lines, so that a narrow terminal does not cut them off.
  const rows = [row];
  if (update.reservation) rows.push(line(`        out of service for this ${noun}: ${update.reservation}`, 'warn'));
  if (update.waiting) rows.push(line(`waiting for ${describeWait(update.waiting)}: ${update.waiting.seen}`));
  return rows;
}

/** @param isAlone the cluster has no other node, so roles, heartbeats and addresses say nothing */
function nodeTable(nodes: NodeStatusView[], isAlone: boolean): Line[] {
  const ofSeveral = (cellOf: (node: NodeStatusView) => Line): Line[] => (isAlone ? [] : nodes.map(cellOf));
  const columns = Object.entries({
    NODE: nodes.map(({ nodeId }) => line(nodeId, 'bold')),
    ROLE: ofSeveral(({ role }) => line(role)),
    STATUS: nodes.map(statusCell),
    RELEASE: nodes.map(({ release }) => line(releaseText(release))),
    TRIAL: nodes.some(({ trial }) => trial !== null) ? nodes.map(trialCell) : ofSeveral(trialCell),
    SEEN: ofSeveral(({ lastSeenMsAgo }) => line(lastSeenMsAgo === null ? 'never' : formatDuration(lastSeenMsAgo))),
    ADDRESS: ofSeveral(({ address }) => line(address)),
    CERT: certificateCells(nodes),
    PACKAGE: packageCells(nodes),
  }).filter(([, cells]) => cells.length > 0);
  const lines = table(
    columns.map(([head]) => head),
    nodes.map((_, at) => columns.map(([, cells]) => cells[at] ?? [])),
  );
  for (const node of nodes) {
    for (const note of notesOf(node)) lines.push([span(`${node.nodeId}: `, 'bold'), span(note, 'warn')]);
  }
  return lines;
}

/** Days until each certificate expires. Empty if all are valid for over a year, as in clusters without renewal. */
function certificateCells(nodes: NodeStatusView[]): Line[] {
  const left = nodes.map(({ certificate }) => certificate?.daysLeft ?? null);
  if (!left.some((days) => days !== null && days < 366)) return [];
  return left.map((days) => {
    if (days === null) return line('-');
    return line(`${days < 1 ? days : Math.floor(days)}d`, days < 1 ? 'bad' : days < 7 ? 'warn' : 'plain');
  });
}

/** Each host's package version. Empty if all packages and guards have the same version. */
function packageCells(nodes: NodeStatusView[]): Line[] {
  const texts = nodes.map(({ host }) => {
    if (host === undefined) return '-';
    return host.guard === host.package ? host.package : `${host.package}, guard ${host.guard}`;
  });
  const known = nodes.flatMap(({ host }) => (host === undefined ? [] : [host.package, host.guard]));
  return new Set(known).size <= 1 ? [] : texts.map((text) => line(text));
}

/** The health of an active node, or the status of any other node. */
function statusCell({ status, healthy }: NodeStatusView): Line {
  if (status !== 'active') return line(status, 'warn');
  return healthy ? line('healthy', 'good') : line('unhealthy', 'bad');
}

/** What no condition says about a node. The first start on trial is normal and gets no note. */
function notesOf({ warnings = [], trial }: NodeStatusView): string[] {
  if (trial === null || trial.bootsUsed < 2) return warnings;
  return [...warnings, `start ${trial.bootsUsed} of ${trial.bootsMax} on trial`];
}

function trialCell({ trial }: NodeStatusView): Span[] {
  if (trial === null) return line('-');
  const { healthyInMs, commitInMs } = trial;
  const left =
    healthyInMs === null ? `${formatDuration(commitInMs)} to commit` : `${formatDuration(healthyInMs)} to healthy`;
  return line(left, 'warn');
}
