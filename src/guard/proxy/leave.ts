/** Drains the proxy before a reboot. Its instances become the last resort of other hosts, so no request is refused. */
import { peerCheckMs } from './backends.ts';
import { askAllWorkers, askWorker } from './control.ts';
import { type ProxyHost, readRecord, servedNames } from './files.ts';
import { leavingMark } from './wait-script.ts';

/** WebSockets, and visitors whom DNS sends here, never end. */
const waitMs = 20_000;
/** A second failed check confirms the first. */
const confirmMs = 1_500;
const pollMs = 200;
/** The fifth column of HAProxy's statistics has the open requests. */
const hasOpenRequests = /^[^,\n]+,(app|\d+\.[^,]+),\d*,\d*,[1-9]/m;

/** Begins or renews the drain, which ends after `forMs`. Only its beginning waits. Throws ClusterError 'unavailable'. */
export async function drainProxy(host: ProxyHost, forMs: number): Promise<void> {
  const { clock } = host;
  if (!(await host.isRunning())) return;
  // HAProxy's script has only the wall clock.
  const nowMs = Date.now();
  const before = new RegExp(` ${leavingMark} (\\d+)`).exec(await askWorker(host, 'show map routes.map'))?.[1];
  await askWorker(host, `${before === undefined ? 'add' : 'set'} map routes.map ${leavingMark} ${nowMs + forMs}`);
  if (Number(before) > nowMs) return;
  const untilMs = clock.nowMs() + waitMs;
  const sites = servedNames(host).flatMap((name) => readRecord(host, `${name}.site`) ?? []);
  if (sites.some(({ forwardTo }) => forwardTo.length > 0))
    await clock.sleep(Math.min(peerCheckMs(sites) + confirmMs, waitMs));
  while (clock.nowMs() < untilMs && hasOpenRequests.test((await askAllWorkers(host, 'show stat -1 4 -1')).join('\n')))
    await clock.sleep(pollMs);
}
