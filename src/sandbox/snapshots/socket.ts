/** The socket of a step for which `hasSocket` holds. */
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { shortPath } from '../../base/line-socket.ts';
import { realTimers, within } from '../../base/within.ts';
import { stepSocketVariable } from '../../services/snapshots/steps.ts';

export const connectMs = 60_000;

/** Waits for the one connection of the daemon, or returns null after `connectMs`. An abort closes it. Throws errno errors. */
export async function acceptConnection(signal: AbortSignal): Promise<Socket | null> {
  const path = process.env[stepSocketVariable];
  const short = path === undefined ? undefined : shortPath(path);
  const server = createServer().listen(short?.path ?? { fd: 3 });
  const accepted = await within(realTimers, connectMs, once(server, 'connection', { signal })).finally(() => {
    server.close();
    short?.done();
  });
  if (accepted === null) return null;
  const socket = (accepted[0] as Socket).on('error', () => {});
  signal.addEventListener('abort', () => socket.destroy());
  return socket;
}
