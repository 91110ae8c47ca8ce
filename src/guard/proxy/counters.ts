/** Reads the requests of each upstream from HAProxy's statistics. */
import type { Outcomes } from '../../ports/traffic.ts';
import { outcomesFrom } from '../../services/errors.ts';
import type { Counters } from '../../services/service-host.ts';
import { askAllWorkers, notResponding } from './control.ts';
import type { ProxyHost } from './files.ts';
import { backendOf, parseBackend, upstreamNames } from './maps.ts';

/**
 * Turns HAProxy's statistics, as CSV, into tallies by service.
 *
 * The row of the server `app` has the application's own responses. The backend's row adds the proxy's 502 and 504, but
 * also the requests that left through `again` and count where they arrive.
 *
 * @param mayOverstate the caller confirms `waiting` with `readStreams`
 */
export function talliesOf(csv: string, mayOverstate = false): Record<string, Counters[string]> {
  const lines = csv.split('\n').map((line) => line.split(','));
  const columns = lines.find(([first]) => first === '# pxname') ?? [];
  const rows = new Map(lines.map((row) => [`${row[0]}/${row[1]}`, row]));
  const services: Record<string, Counters[string]> = Object.create(null);
  for (const [backend = '', server] of lines) {
    const { service, upstream } = parseBackend(backend);
    if (server !== 'BACKEND' || upstream === null) continue;
    const read = (row: string, column: string): number =>
      Number(rows.get(`${backend}/${row}`)?.[columns.indexOf(column)]) || 0;
    const failures = Math.max(read('BACKEND', 'hrsp_5xx') - read('again', 'hrsp_5xx'), 0);
    // A server's 1xx includes interim responses, and the backend's has only the WebSockets that have ended.
    const answered = read('app', 'hrsp_2xx') + read('app', 'hrsp_3xx') + read('app', 'hrsp_4xx');
    const requests = answered + read('BACKEND', 'hrsp_1xx') + failures;
    const { abandoned, waiting } = unansweredOf(read, mayOverstate);
    const counts: Outcomes = {
      requests,
      failures,
      abandoned,
      cut: read('app', 'srv_abrt'),
      clientErrors: read('app', 'hrsp_4xx'),
    };
    services[service] = {
      ...services[service],
      [upstream]: outcomesFrom((name) => counts[name] ?? 0, waiting || undefined),
    };
  }
  return services;
}

/** A server counts a status when the response begins, and the backend when the request ends. */
function unansweredOf(
  read: (row: string, column: string) => number,
  mayOverstate: boolean,
): { abandoned: number; waiting: number } {
  const notEnded = (kind: string): number =>
    read('app', `hrsp_${kind}`) + read('again', `hrsp_${kind}`) - read('BACKEND', `hrsp_${kind}`);
  // The proxy gives an abandoned request 400 or no status. `cli_abrt` also has those who leave an event stream.
  const left = -notEnded('4xx') - notEnded('other') - read('again', 'cli_abrt');
  const open = read('BACKEND', 'scur') - notEnded('2xx') - notEnded('3xx');
  // These are the open WebSockets, plus every interim response so far, such as "100 Continue".
  const upgraded = mayOverstate && notEnded('1xx') > open ? 0 : notEnded('1xx');
  return {
    abandoned: Math.max(0, Math.min(left, read('app', 'cli_abrt'))),
    waiting: Math.max(0, Math.min(open - upgraded, read('app', 'scur'))),
  };
}

/** `ServiceProxy.counters`. It includes old workers. Throws ClusterError 'unavailable' rather than leave one out. */
export async function readCounters(host: ProxyHost, name: string): Promise<Counters> {
  if (!(await host.isRunning())) return {};
  const commands = upstreamNames.map((upstream) => `show stat ${backendOf(name, upstream)} 6 -1`);
  const counters: Counters = {};
  for (const answer of await askAllWorkers(host, ...commands, 'get var proc.worker')) {
    const worker = /value=<(\d+)>/.exec(answer)?.[1];
    // The name comes last, so it is missing if a reload has cut the answer short.
    if (worker === undefined && !/Can't find the target PID|Variable not found/.test(answer))
      throw notResponding('incomplete counters');
    const tallies = talliesOf(answer, true)[name];
    if (worker !== undefined && tallies !== undefined) counters[worker] = tallies;
  }
  return counters;
}
