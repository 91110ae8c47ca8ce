/** What the leader knows about the processes of a release: where they belong, and how `web` is doing. Pure. */

import type { ReleaseSettings } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { type InstanceState, type InstanceSummary, type ServiceSpec, webProcess } from '../../ports/services.ts';
import type { InstanceReport } from '../../services/messages.ts';
import { hasProcesses, hasWeb as hasWebCommand, instanceStopMs, matchesPlacement } from '../../services/spec.ts';

type Processes = NonNullable<ReleaseSettings['processes']>;
/** Undefined for a release that the definition does not know. */
type Release = Pick<ReleaseSettings, 'processes'> | undefined;

const onlyWeb: Processes = { [webProcess]: { count: 1 } };

/** Returns the settings that cover all processes and schedules. */
export function partsOf(spec: ServiceSpec): Pick<ReleaseSettings, 'stopMs' | 'processes' | 'schedule'> {
  const processes: Processes = hasWebCommand(spec)
    ? { [webProcess]: { count: 1, ...(spec.web?.hosts && { hosts: spec.web.hosts }) } }
    : {};
  for (const [name, { count, hosts, singleton }] of Object.entries(spec.processes ?? {}))
    processes[name] = { count, ...(hosts && { hosts }), ...(singleton && { singleton }) };
  const schedule = Object.entries(spec.schedule ?? {}).map(([name, { run: _, ...rest }]) => [name, rest]);
  return {
    stopMs: instanceStopMs(spec),
    ...(hasProcesses(spec) && { processes }),
    ...(schedule.length > 0 && { schedule: Object.fromEntries(schedule) }),
  };
}

export const processesOf = (release: Release): [string, Processes[string]][] =>
  Object.entries(release?.processes ?? onlyWeb);

export const singletonsOf = (release: Release): string[] =>
  processesOf(release).flatMap(([name, { singleton }]) => (singleton ? name : []));

export const hasWeb = (release: Release): boolean => processesOf(release).some(([name]) => name === webProcess);

/** Whether a host needs its `Assignment` to select the processes of this release, or to know its members. */
export const needsAssignment = (release: Pick<ReleaseSettings, 'processes' | 'quorum'> | undefined): boolean =>
  release?.quorum !== undefined ||
  processesOf(release).some(([, { hosts, singleton }]) => hosts !== undefined || singleton === true);

/** Whether the release has this process, and the process's own `hosts` match the node. The node needs its labels. */
export function selects(release: Release, process: string, node: NodeInfo): boolean {
  return processesOf(release).some(
    ([name, { hosts }]) => name === process && (hosts === undefined || matchesPlacement(hosts, node)),
  );
}

/** Returns the state of `web` alone, which is 'absent' on a host without it. */
export const reportedWeb = ({ web, state }: InstanceReport): InstanceState => web ?? state;

/** The same from a heartbeat. */
export function summarisedWeb(summary: InstanceSummary | undefined): InstanceState {
  if (summary?.processes === undefined) return summary?.state ?? 'absent';
  return summary.processes.find(({ name }) => name === webProcess)?.state ?? 'absent';
}
