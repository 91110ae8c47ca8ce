/** Sends commands to HAProxy's sockets. Every function throws ClusterError 'unavailable' if it does not respond in time. */
import { connect } from 'node:net';
import { join } from 'node:path';
import { errno } from '../../base/files.ts';
import { shortPath } from '../../base/line-socket.ts';
import { ClusterError } from '../../errors.ts';
import type { ProxyHost } from './files.ts';

/** A proxy that hangs delays each start of a service by this time. */
const answerMs = 3_000;
/** A master that has just answered is slow rather than hanging. Others wait 30 s for the proxy's lock. */
const reloadMs = 25_000;
const retryMs = 10;
const answerBytesMax = 16 * 1024 * 1024;

function exchange(socketPath: string, command: string, timeoutMs: number): Promise<string> {
  const { path, done } = shortPath(socketPath);
  return new Promise<string>((resolve, reject) => {
    const socket = connect(path).setEncoding('latin1');
    const timer = setTimeout(() => socket.destroy(new Error('no response')), timeoutMs);
    let answer = '';
    socket.on('data', (chunk) => {
      answer += chunk;
      if (answer.length > answerBytesMax) socket.destroy(new Error('the response is too long'));
    });
    socket.on('error', reject).on('close', () => {
      clearTimeout(timer);
      resolve(answer.trim());
    });
    socket.end(`${command}\n`);
  }).finally(done);
}

/** A proxy that starts or reloads has no socket for a moment. The error never quotes a command, which may have a key. */
async function ask({ dir, clock }: ProxyHost, socket: string, command: string, timeoutMs = answerMs): Promise<string> {
  const until = clock.nowMs() + timeoutMs;
  for (;;) {
    try {
      return await exchange(join(dir, socket), command, Math.max(until - clock.nowMs(), retryMs));
    } catch (error) {
      if (clock.nowMs() >= until) throw notResponding(errno(error) || 'no response');
      await clock.sleep(retryMs);
    }
  }
}

export const notResponding = (seen: string): ClusterError =>
  new ClusterError('unavailable', 'the proxy does not respond', { seen, next: 'see its log, and restart it' });

/** Asks the current worker. */
export const askWorker = (host: ProxyHost, command: string): Promise<string> => ask(host, 'admin.sock', command);

/** The number of reloads that the master has tried, and the pids of its workers, old ones included. */
async function showProcesses(host: ProxyHost, timeoutMs = answerMs): Promise<{ reloads: number; workers: string[] }> {
  const text = await ask(host, 'master.sock', 'show proc', timeoutMs);
  const workers = [...text.matchAll(/^(\d+) +worker /gm)].flatMap(([, pid]) => pid ?? []);
  return { reloads: Number(/^\d+ +master +(\d+)/m.exec(text)?.[1] ?? -1), workers };
}

/** Returns the answers of each worker as one text. One that has just ended answers with an error. */
export async function askAllWorkers(host: ProxyHost, ...commands: string[]): Promise<string[]> {
  const answers: string[] = [];
  for (const pid of (await showProcesses(host)).workers)
    answers.push(await ask(host, 'master.sock', commands.map((command) => `@!${pid} ${command}`).join('; ')));
  return answers;
}

/** Returns whether a new worker runs. HAProxy 2.6 does not report that, so this compares the processes. */
export async function reload(host: ProxyHost): Promise<boolean> {
  const { clock, dir } = host;
  const before = await showProcesses(host);
  const until = clock.nowMs() + reloadMs;
  // The master closes this connection when it executes itself again.
  await exchange(join(dir, 'master.sock'), 'reload', reloadMs).catch(() => '');
  do {
    const after = await showProcesses(host, until - clock.nowMs());
    if (after.reloads > before.reloads) return after.workers.some((pid) => !before.workers.includes(pid));
    await clock.sleep(retryMs);
  } while (clock.nowMs() < until);
  throw notResponding(`no reload within ${reloadMs / 1000}s`);
}
