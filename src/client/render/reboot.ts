/** The words for a rolling reboot: its plan, its schedule, and the phases of its hosts. */
import { describeDowntime, type RebootPlan, type RebootSchedule } from '../../cluster/reboot/api.ts';
import { type Line, line, table } from './text.ts';

const phaseLabels: Record<string, string> = {
  staged: 'not rebooted',
  activating: 'rebooting',
  trial: 'booted',
  committed: 'rebooted',
};

/** The record of a reboot has the phases of an update. */
export const rebootPhaseLabel = (phase: string): string => phaseLabels[phase] ?? phase;

export const hostCount = (count: number): string => `${count} ${count === 1 ? 'host' : 'hosts'}`;

/** "all hosts if needed, at "0 4 * * 0" (UTC), next 2027-01-03 04:00Z" */
export function scheduleText({ nodes, ifNeeded, at, nextAt }: RebootSchedule): string {
  const hosts = nodes.length > 3 ? hostCount(nodes.length) : nodes.join(', ') || 'all hosts';
  return `${hosts}${ifNeeded ? ' if needed' : ''}, at "${at}" (UTC), next ${nextAt.slice(0, 16).replace('T', ' ')}Z`;
}

/** The hosts and the downtime of a plan. */
export function rebootLines({ order, downtime, nextAt }: RebootPlan, notes: string[]): Line[] {
  if (order.length === 0) return [];
  const hosts = `${hostCount(order.length)}${order.length > 1 ? ', one at a time' : ''}`;
  const rows = order.map(({ nodeId, role, need = '-' }, index) => [
    line(String(index + 1)),
    line(nodeId, 'bold'),
    line(role),
    line(need),
  ]);
  const unreachable = downtime.map((one) => line(`  - ${describeDowntime(one)}`));
  return [
    line(nextAt === undefined ? `Reboot ${hosts}` : `Schedule reboots of ${hosts}, first at ${nextAt}`, 'bold'),
    [],
    ...table(['#', 'NODE', 'ROLE', 'NEEDED BECAUSE'], rows, '  '),
    [],
    ...(unreachable.length > 0 ? [line('Unreachable', 'warn'), ...unreachable, []] : []),
    ...(notes.length > 0 ? [line('Notes', 'bold'), ...notes.map((note) => line(`  - ${note}`)), []] : []),
  ];
}
