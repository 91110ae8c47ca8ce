/** How the terminal and the page describe the processes, singletons and schedules of a service. */
import type { InstanceView, RunView, ScheduleView, SingletonView } from '../../deploy/service-api.ts';
import type { InstanceState } from '../../ports/services.ts';
import type { Style } from '../render/text.ts';

export const hasProcesses = ({ processes = [] }: InstanceView): boolean => processes.length > 0;

/** A service with only `web` keeps its column of URLs even without a port. */
export const showsUrls = (nodes: InstanceView[]): boolean =>
  nodes.some(({ url }) => url !== null) || nodes.every(({ processes }) => processes === undefined);

/** The healthy and the wanted replicas, as in "web 1/1, worker 1/2". */
export function replicasText({ processes = [] }: InstanceView): string {
  return processes.map(({ name, healthy, count }) => `${name} ${healthy}/${count}`).join(', ') || '-';
}

/** A singleton's state with its explanation. `stopped` is that of the service. */
export function singletonText({ nodeId, state }: SingletonView, stopped: boolean): string {
  if (state === 'unknown') return `unknown: ${nodeId} is silent, and may still run it`;
  if (state === 'moving') return `moving: waiting until ${nodeId} confirms the stop`;
  if (nodeId !== null) return state;
  return stopped ? 'stopped' : 'not running: no host can run it';
}

export function processStyle(state: InstanceState | SingletonView['state']): Style {
  return state === 'healthy' ? 'good' : state === 'unhealthy' || state === 'unknown' ? 'bad' : 'warn';
}

/** "0 3 * * * Europe/Berlin" */
export const cronText = ({ at, timeZone = 'UTC' }: ScheduleView): string => `${at} ${timeZone}`;

/** Why a schedule does not run, or '' if it has a next time. */
export function holdText({ paused, stalled, nextAt }: ScheduleView): string {
  if (paused) return 'paused';
  return stalled === undefined ? (nextAt === null ? '-' : '') : `stalled: ${stalled}`;
}

/** "failed on host2: exit code 1", "missed 3 times: no quorum" */
export function runText({ state, times = 1, nodeId, why }: RunView): string {
  return `${state}${times > 1 ? ` ${times} times` : ''}${nodeId ? ` on ${nodeId}` : ''}${why && `: ${why}`}`;
}

export function runStyle({ state }: RunView): Style {
  return ({ running: 'plain', succeeded: 'good', skipped: 'warn', failed: 'bad', missed: 'bad', lost: 'bad' } as const)[
    state
  ];
}
