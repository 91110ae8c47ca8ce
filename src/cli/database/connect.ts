/** `claudecluster database connect`: a local port whose connections reach the service's PostgreSQL. */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { whenAborted } from '../../base/signals.ts';
import { type Context, printRemark, printResult } from '../../client/context.ts';
import { parseCount } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { line } from '../../client/render/text.ts';
import { openTunnel, type Tunnel } from '../../client/services/database-tunnel.ts';
import type { Scope, SnapshotOptions } from '../../client/services/snapshot-calls.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { databaseAddress, newPassword } from '../../services/database-access.ts';
import { tunnelUser } from '../../services/database-tunnel.ts';
import { applicationName } from '../../services/postgres.ts';
import { chooseHost } from '../commands/run.ts';
import { inScope } from '../snapshots/calls.ts';

export interface ConnectOptions extends SnapshotOptions {
  port: string;
  readOnly?: boolean;
}

/** The application needs the rest of PostgreSQL's 100 or 200. */
const connectionsMax = 30;

/** Serves the port until it is interrupted. Throws ClusterError if the first tunnel cannot be opened. */
export async function connectDatabase(ctx: Context, service: string, options: ConnectOptions): Promise<ExitCode> {
  const port = parseCount(options.port, '--port', 0);
  return inScope(ctx, service, options, async (scope) => {
    const listener = await listen(port);
    return serve(scope, listener, options.readOnly === true).finally(() => listener.close());
  });
}

async function listen(port: number): Promise<Server> {
  const listener = createServer({ noDelay: true, allowHalfOpen: true });
  try {
    await once(listener.listen({ host: databaseAddress, port }), 'listening');
  } catch (cause) {
    const detail = { seen: (cause as Error).message, next: 'name another --port, or omit it' };
    throw new ClusterError('usage', `cannot listen on ${databaseAddress}:${port}`, detail, cause);
  }
  listener.maxConnections = connectionsMax;
  return listener.on('error', () => {});
}

async function serve(scope: Scope, listener: Server, readOnly: boolean): Promise<ExitCode> {
  const { ctx, session, service, options } = scope;
  const signal = ctx.interrupts();
  const password = newPassword();
  let current: Promise<Tunnel> | undefined;
  // The port and the password outlast a laptop's sleep and a restart of the daemon.
  const open = async (): Promise<Tunnel> => {
    const node = await chooseHost(ctx, session, service, {});
    const tunnel = await openTunnel(session, node, { service, readOnly, password, signal });
    void tunnel.ended.then(async ({ message }) => {
      current = undefined;
      if (signal.aborted) return;
      await printRemark(ctx, `Lost the connection to ${node.nodeId}: ${message}. Reconnect with the same URL.`);
    });
    return tunnel;
  };
  const reopen = (): Promise<Tunnel> =>
    open().catch(async (thrown: unknown) => {
      current = undefined;
      if (!signal.aborted) await printRemark(ctx, `Cannot reach the database: ${asClusterError(thrown).message}`);
      throw thrown;
    });
  current = open();
  listener.on('connection', (socket: Socket) => {
    socket.on('error', () => {});
    current ??= reopen();
    current.then((tunnel) => tunnel.carry(socket)).catch(() => socket.destroy());
  });
  listener.on('drop', () => void printRemark(ctx, `Refused a connection, because ${connectionsMax} are open.`));
  const { nodeId } = await current;

  const { port } = listener.address() as AddressInfo;
  const login = { host: databaseAddress, port, user: tunnelUser(readOnly), password, database: applicationName };
  const url = `postgresql://${login.user}:${password}@${login.host}:${port}/${login.database}`;
  await printResult(ctx, options, { service, nodeId, readOnly, url, ...login }, [line(url)]);
  const access = readOnly ? 'reads' : 'reads and writes';
  await printRemark(ctx, `This URL ${access} the database of ${service} on ${nodeId}, until you press Ctrl-C.`);
  await whenAborted(signal);
  return exit.done;
}
