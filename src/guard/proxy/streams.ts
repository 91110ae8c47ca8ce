/** Reads from HAProxy's list of streams how long an upstream has kept each request waiting. */
import type { WaitingStreams } from '../../ports/traffic.ts';
import { silenceMs } from '../../services/hangs.ts';
import type { Upstream } from '../../services/service-host.ts';
import { askAllWorkers } from './control.ts';
import { type ProxyHost, readRecord } from './files.ts';
import { backendOf } from './maps.ts';
import { defaultTimeoutMs } from './sections.ts';

/** HAProxy's AN_RES_WAIT_HTTP: the stream waits for the headers of a final response. */
const waitsForHeaders = 0x400000;
/** CF_EOI of HAProxy 2.6: the whole request has arrived. */
const endOfInput = 0x40000000;
const idsMax = { silent: 1_000, open: 200 };

const fieldOf = (line: string, pattern: RegExp): string => pattern.exec(line)?.[1] ?? '';
const hasFlag = (hex: string, flag: number): boolean => (Number.parseInt(hex, 16) & flag) !== 0;
const msOf = (time: string): number =>
  3_600_000 * Number(fieldOf(time, /(\d+)h/)) +
  60_000 * Number(fieldOf(time, /(\d+)m/)) +
  1_000 * Number(fieldOf(time, /(\d+)s/));

/**
 * A stream's age includes its upload, and in HAProxy 2.6 the idle time of its connection. The server's timeout starts
 * again whenever the application accepts a byte, so its remainder tells. An upload that waits for its client counts as 0.
 */
function silentMsOf(line: string, timeoutMs: number): number {
  // In 2.6, the timers belong to the channels, and the one for the response also runs during an upload.
  const isComplete = hasFlag(fieldOf(line, / rq\[f=(\w+)h/), endOfInput);
  const remainder =
    fieldOf(line, / scb=\[[^\]]*,[rw]ex=(\d\w+)/) ||
    fieldOf(line, / rq\[[^\]]*,wx=(\d\w+)/) ||
    (isComplete ? fieldOf(line, / rp\[[^\]]*,rx=(\d\w+)/) : '');
  // HAProxy rounds the remainder down to seconds.
  return remainder === '' ? 0 : timeoutMs - msOf(remainder) - 1_000;
}

/** A later stream may get the same address. Each list begins a new epoch, so both together are unique. */
const idOf = (line: string): string => `${fieldOf(line, /^0x(\w+)/)}/${fieldOf(line, / epoch=(\w+)/)}`;

/** Parses the answer to `show sess`. `timeoutMs` is the server timeout of the backend. */
export function streamsOf(text: string, backend: string, timeoutMs: number = defaultTimeoutMs): WaitingStreams {
  const open = text.split('\n').filter((line) => line.includes(` be=${backend} srv=app `));
  const waiting = open.filter((line) => hasFlag(fieldOf(line, / rp\[[^\]]*an=(\w+)h/), waitsForHeaders));
  const silent = waiting.filter((line) => silentMsOf(line, timeoutMs) >= silenceMs.abandoned);
  return {
    waiting: waiting.length,
    silent: silent.slice(0, idsMax.silent).map(idOf),
    overdue: silent.filter((line) => silentMsOf(line, timeoutMs) >= silenceMs.overdue).length,
    open: open.slice(0, idsMax.open).map(idOf),
  };
}

/** `ServiceProxy.streams`. It includes old workers. Throws ClusterError 'unavailable'. */
export async function readStreams(host: ProxyHost, name: string, upstream: Upstream): Promise<WaitingStreams> {
  const answers = (await host.isRunning()) ? await askAllWorkers(host, 'show sess') : [];
  // A process keeps its timeout for life, so old workers have the same one for its requests.
  const timeoutMs = readRecord(host, `${name}.route`)?.upstreams[upstream]?.requestTimeoutMs;
  return streamsOf(answers.join('\n'), backendOf(name, upstream), timeoutMs);
}
