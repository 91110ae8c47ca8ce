/**
 * The supervisor's control socket, with one JSON line per request and reply: its server, its client, and the
 * ServiceManager port on top of the client.
 */
import { errno } from '../../base/files.ts';
import { exchangeLine, type LineServer, serveLines } from '../../base/line-socket.ts';
import { nodePaths } from '../../base/paths.ts';
import { fieldsOf } from '../../base/strict-fields.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { ServiceManager } from '../../ports/service-manager.ts';

export type SupervisorRequest =
  | { cmd: 'status' }
  | { cmd: 'stop' }
  | { cmd: 'arm' }
  | { cmd: 'disarm' }
  | { cmd: 'restart'; why: string; unlessRuns?: string | undefined };

export interface SupervisorStatus {
  pid: number;
  base: string;
  state: 'starting' | 'running' | 'stopping' | 'waiting' | 'stuck';
  daemonPid: number | null;
  /** The buildHash of the running release; null if nothing runs or the directory is not a release. */
  release: string | null;
  /** How often this supervisor has started the daemon. */
  starts: number;
  /** The result of the last guard run. */
  lastGuard: string;
  /** The buildHash of the supervisor's own code; null if it is not from a release. */
  code: string | null;
}

export type SupervisorReply =
  | { ok: true; status?: SupervisorStatus }
  | { ok: false; error: { code: 'trial-busy' | 'service-manager' | 'usage'; message: string } };

function parseRequest(line: string): SupervisorRequest | null {
  const { cmd, why, unlessRuns } = fieldsOf(line) ?? {};
  if (cmd === 'restart')
    return { cmd, why: typeof why === 'string' ? why : '', ...(typeof unlessRuns === 'string' && { unlessRuns }) };
  return cmd === 'status' || cmd === 'stop' || cmd === 'arm' || cmd === 'disarm' ? { cmd } : null;
}

type Handle = (request: SupervisorRequest) => SupervisorReply | Promise<SupervisorReply>;

/**
 * Listens on run/supervisor.sock (mode 0600). The caller holds the supervisor lock, so an existing socket belongs to a
 * supervisor that has died or is handing over. Throws ClusterError 'service-manager'.
 */
export async function serveSupervisor(base: string, handle: Handle): Promise<LineServer> {
  const socketPath = nodePaths(base).supervisorSocket;
  try {
    return await serveLines(socketPath, async (line) => JSON.stringify(await answer(line, handle)));
  } catch (cause) {
    throw new ClusterError('service-manager', `cannot listen on ${socketPath}`, { seen: errno(cause) }, cause);
  }
}

/** Never rejects: a disk error becomes the reply and does not crash the supervisor. */
async function answer(line: string, handle: Handle): Promise<SupervisorReply> {
  const request = parseRequest(line);
  if (request === null) {
    return { ok: false, error: { code: 'usage', message: 'invalid supervisor request' } };
  }
  try {
    return await handle(request);
  } catch (thrown) {
    const message = `the supervisor request failed: ${errno(thrown) || String(thrown)}`;
    return { ok: false, error: { code: 'service-manager', message } };
  }
}

/**
 * Sends one request to the supervisor. Throws ClusterError 'service-manager' if none responds within `timeoutMs`, or
 * the supervisor's own error if it refuses.
 */
export async function askSupervisor(
  base: string,
  request: SupervisorRequest,
  timeoutMs: number,
): Promise<SupervisorReply & { ok: true }> {
  const socketPath = nodePaths(base).supervisorSocket;
  let line: string;
  try {
    line = await exchangeLine(socketPath, JSON.stringify(request), timeoutMs);
  } catch (cause) {
    throw new ClusterError(
      'service-manager',
      'the supervisor is not responding',
      {
        seen: `${socketPath}: ${errno(cause) || (cause as Error).message}`,
        next: 'start it: claudecluster supervise --config FILE',
      },
      cause,
    );
  }
  const reply = JSON.parse(line) as SupervisorReply;
  if (reply.ok) return reply;
  throw new ClusterError(reply.error.code, reply.error.message, { next: 'claudecluster node status' });
}

/** Controls a running supervisor. */
export interface SupervisorClient {
  /** Throws ClusterError 'service-manager' when none runs on this base. */
  status(): Promise<SupervisorStatus>;
  /** Tells the supervisor to stop the daemon and exit. Returns when it has accepted the request. */
  stop(): Promise<void>;
}

/** A client of the supervisor of this base. `timeoutMs` per request, default 5,000. */
export function createSupervisorClient(base: string, timeoutMs = 5000): SupervisorClient {
  return {
    async status() {
      const reply = await askSupervisor(base, { cmd: 'status' }, timeoutMs);
      if (reply.status === undefined)
        throw asClusterError(new Error('the supervisor sent no status'), 'service-manager');
      return reply.status;
    },
    async stop() {
      await askSupervisor(base, { cmd: 'stop' }, timeoutMs);
    },
  };
}

/** The service manager of a base that `claudecluster supervise` runs. `timeoutMs` per request, default 5,000. */
export function createSupervisorServiceManager(base: string, timeoutMs = 5000): ServiceManager {
  return {
    kind: 'supervisor',
    async armTrial() {
      await askSupervisor(base, { cmd: 'arm' }, timeoutMs);
    },
    async disarmTrial() {
      // A watcher that finds no trial does nothing, so a message that is lost does no harm.
      await askSupervisor(base, { cmd: 'disarm' }, timeoutMs).catch(() => {});
    },
    async requestRestart(why, unlessRuns) {
      await askSupervisor(base, { cmd: 'restart', why, unlessRuns }, timeoutMs);
    },
  };
}
