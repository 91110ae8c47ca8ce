/** Both ends of a program that systemd starts for a socket. A request and its response are one JSON line each. */
import { createServer } from 'node:net';
import { answerLine, exchangeLine } from '../base/line-socket.ts';
import { asClusterError, ClusterError } from '../errors.ts';

const connectionMs = 600_000;
const responseLengthMax = 2 << 20;

/** Serves the socket that systemd passed. Without `stay`, it lets the process exit after `idleMs` without a request. */
export function serveOnDemand(
  handle: (request: unknown) => Promise<object>,
  { stay = false, idleMs = 60_000 } = {},
): void {
  const respond = async (line: string): Promise<string> => {
    try {
      return JSON.stringify({ answer: await handle(JSON.parse(line)) });
    } catch (thrown) {
      return JSON.stringify({ error: asClusterError(thrown) });
    }
  };
  const server = createServer((socket) => {
    idle?.refresh();
    answerLine(socket, respond, connectionMs);
  });
  const idle = stay ? null : setTimeout(() => server.close(), idleMs);
  server.listen({ fd: 3 });
}

/** Returns the response line. Throws ClusterError 'service-manager' if the program behind `unit` does not respond. */
export function callOnDemand(socket: string, unit: string, request: object, timeoutMs: number): Promise<string> {
  return exchangeLine(socket, JSON.stringify(request), timeoutMs, responseLengthMax).catch((cause: Error) => {
    const next = `systemctl status ${unit}.socket ${unit}.service`;
    throw new ClusterError('service-manager', `${unit} is not responding`, { seen: cause.message, next }, cause);
  });
}
