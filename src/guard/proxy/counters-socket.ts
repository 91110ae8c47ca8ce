/** The daemon's way to the counters: HTTP on a socket that takes no commands. */
import { Agent, get, type IncomingMessage } from 'node:http';
import { errno } from '../../base/files.ts';
import { shortPath } from '../../base/line-socket.ts';
import type { Counters } from '../../services/service-host.ts';
import { notResponding } from './control.ts';
import { talliesOf } from './counters.ts';

const answerMs = 3_000;

/**
 * `HostProxy.counters`. The connection stays open between calls, so a worker that a reload has replaced responds once
 * more, and its last requests are not lost.
 */
export function createCountersReader(socketPath: string): () => Promise<Record<string, Counters>> {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  const ask = async (): Promise<{ worker: string; isLast: boolean; csv: string }> => {
    const { path, done } = shortPath(socketPath);
    const options = { agent, socketPath: path, path: '/;csv', signal: AbortSignal.timeout(answerMs) };
    const response = await new Promise<IncomingMessage>((resolve, reject) =>
      get(options, resolve).on('error', reject),
    ).finally(done);
    const csv = (await response.setEncoding('latin1').toArray()).join('');
    return { worker: String(response.headers.worker), isLast: response.headers.connection === 'close', csv };
  };
  return async () => {
    const services: Record<string, Counters> = Object.create(null);
    try {
      // The open connection may belong to a proxy that has ended.
      const first = await ask().catch((error) => (errno(error) === 'ABORT_ERR' ? Promise.reject(error) : ask()));
      for (const { worker, csv } of first.isLast ? [first, await ask()] : [first])
        for (const [name, tallies] of Object.entries(talliesOf(csv)))
          services[name] = { ...services[name], [worker]: tallies };
    } catch (error) {
      if (!['ENOENT', 'ECONNREFUSED'].includes(errno(error))) throw notResponding(errno(error) || 'no response');
    }
    return { ...services };
  };
}
