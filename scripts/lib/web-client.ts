/** A client that sends requests all the time, and records what each host answered. */
import { get } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { nowMs } from '../../test/support/wait.ts';

export interface WebHost {
  nodeId: string;
  url: string;
}

/** A period in which a host always gave the same answer. Times are monotonic. */
export interface Period {
  nodeId: string;
  /** null: the requests failed. */
  answer: string | null;
  fromMs: number;
  toMs: number;
}

export interface Traffic {
  /** Requests that the first host answered. */
  direct: number;
  /** Requests that another host answered after the first one failed. */
  retried: number;
  /** Requests that no host answered. */
  failed: number;
  periods: Period[];
}

export interface WebClient {
  /** Waits for the open request. It can be called again. */
  stop(): Promise<Traffic>;
}

const timeoutMs = 5000;

/** Returns the body of a GET on a new connection, or null unless the status is 200. */
export function ask(url: string): Promise<string | null> {
  return new Promise((resolve) => {
    const fail = (): void => resolve(null);
    get(url, { agent: false, signal: AbortSignal.timeout(timeoutMs) }, (response) => {
      text(response).then((body) => resolve(response.statusCode === 200 ? body.trim() : null), fail);
    }).on('error', fail);
  });
}

/** Sends one request at a time to the hosts in turn. Like a load balancer, it retries a failed one on the other hosts. */
export function startWebClient(hosts: WebHost[], pauseMs: number): WebClient {
  const traffic: Traffic = { direct: 0, retried: 0, failed: 0, periods: [] };
  let stopped = false;

  async function attempt({ nodeId, url }: WebHost): Promise<boolean> {
    const atMs = nowMs();
    const answer = await ask(url);
    const last = traffic.periods.findLast((period) => period.nodeId === nodeId);
    if (last !== undefined) last.toMs = atMs;
    if (last?.answer !== answer) traffic.periods.push({ nodeId, answer, fromMs: atMs, toMs: atMs });
    return answer !== null;
  }

  async function request(first: number): Promise<'direct' | 'retried' | 'failed'> {
    for (const host of [...hosts.slice(first), ...hosts.slice(0, first)]) {
      if (await attempt(host)) return host === hosts[first] ? 'direct' : 'retried';
    }
    return 'failed';
  }

  async function run(): Promise<Traffic> {
    for (let turn = 0; !stopped; turn += 1) {
      const outcome = await request(turn % hosts.length);
      traffic[outcome] += 1;
      await sleep(pauseMs);
    }
    return traffic;
  }

  const running = run();
  return {
    stop() {
      stopped = true;
      return running;
    },
  };
}
