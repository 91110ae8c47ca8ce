/**
 * The connections of this process to voters that have a destination for ssh: direct if the port is open, and otherwise
 * through ssh. All sessions share them, because the MCP server opens a session for each call. Only a call or
 * early-login.ts starts a login, and failed ones are spaced out, so that fail2ban or a rate limit locks nobody out.
 */

import { createHash } from 'node:crypto';
import { setMaxListeners } from 'node:events';
import {
  type CallLimits,
  type Channel,
  type ChannelProxy,
  type ChannelSettings,
  createChannel,
  type OwnChannel,
  RouteError,
} from '../api/channel.ts';
import { isConnectionRefused } from '../api/errors.ts';
import type { Tls } from '../api/tls.ts';
import { windowBytes } from '../api/transfer-client.ts';
import { hostAndPort, isLoopback } from '../base/address.ts';
import { linkSignals, whenAborted } from '../base/signals.ts';
import { sshDestination } from '../base/ssh.ts';
import { within } from '../base/within.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import { type EarlyLogin, noteNeedsSsh } from './early-login.ts';
import { forwardThroughSsh, type SshForward, type SshSettings } from './ssh-forward.ts';

export interface SshRoutesDeps extends SshSettings {
  clock: Pick<Clock, 'nowMs' | 'sleep'>;
  /** Receives what ssh prints during a slow login, such as the URL of a second factor. */
  warn(text: string): void;
  /** The first connection to its address uses it. */
  early?: EarlyLogin | undefined;
}

export interface SshVoter {
  address: string;
  destination: string;
  tls: Tls;
  /** For a direct connection. Its `nodes` also apply through ssh. */
  settings: ChannelSettings;
}

export interface SshRoutes {
  /**
   * Returns a channel that connects on the first call. Closing it leaves the connection to later sessions.
   * @param onAttempt receives the result of each new attempt to connect
   */
  open(voter: SshVoter, onAttempt: (address: string, error: ClusterError | null) => void): Channel;
  /** Ends all connections. The end of the process does so too. */
  close(): Promise<void>;
}

/** A port that has not accepted the connection by then is probably filtered. */
const headStartMs = 300;
/** sshd gives a user two minutes to log in. */
const loginMs = { withTerminal: 120_000, without: 60_000 };
const slowLoginMs = 3000;
/** A connection that lasted this long ends a series of failures. */
const stableMs = 30_000;
/** A connection without sessions stays for this long. */
const idleMs = 300_000;

/** @param message includes what ssh has printed */
export const isRefusedLogin = (message: string): boolean =>
  /Permission denied|Host key verification failed|Too many authentication failures/.test(message);

/** By default, fail2ban allows 4 refused logins in 10 minutes, and ufw's limit 5 connections in 30 seconds. */
export function pauseAfterFailureMs(failures: number, message: string): number {
  return isRefusedLogin(message)
    ? Math.min(60_000 * 2 ** (failures - 1), 600_000)
    : Math.min(1000 * 2 ** failures, 15_000);
}

export function createSshRoutes(deps: SshRoutesDeps): SshRoutes {
  const routes = new Map<string, { route: Route; sessions: number; idle?: NodeJS.Timeout }>();
  const pauses = new Map<string, Pause>();
  let { early } = deps;
  return {
    open(voter, onAttempt) {
      const { address, destination, tls, settings } = voter;
      const certificates = createHash('sha256').update(tls.ca).update(tls.cert).digest('hex');
      const key = JSON.stringify([address, destination, settings.nodes, certificates]);
      const shared = routes.get(key) ?? { route: createRoute(voter, { ...deps, early }, pauses), sessions: 0 };
      early = undefined;
      routes.set(key, shared);
      shared.sessions += 1;
      clearTimeout(shared.idle);
      return channelOver(
        address,
        () => shared.route.connection(onAttempt),
        () => {
          shared.sessions -= 1;
          if (shared.sessions === 0) shared.idle = setTimeout(shared.route.disconnect, idleMs).unref();
        },
      );
    },
    close: async () => void (await Promise.all([...routes.values()].map(({ route }) => route.disconnect()))),
  };
}

/** One session's use of a shared connection. A login does not count against the time limit of a call. */
function channelOver(address: string, connection: () => Promise<Channel>, release: () => void): Channel {
  const closed = new AbortController();
  const start = async (limits: CallLimits) => {
    const { signal, unlink } = linkSignals([limits.signal, closed.signal]);
    try {
      const channel = signal.aborted ? null : await Promise.race([connection(), whenAborted(signal)]);
      if (!channel) throw new ClusterError('unavailable', `${address}: the call was cancelled`);
      return { channel, limits: { ...limits, signal }, unlink };
    } catch (thrown) {
      unlink();
      throw thrown;
    }
  };
  const stream = async <Call extends { once(event: 'status', listener: () => void): unknown }>(
    given: CallLimits,
    open: (channel: Channel, limits: CallLimits) => Promise<Call>,
  ): Promise<Call> => {
    const { channel, limits, unlink } = await start(given);
    const call = open(channel, limits);
    call.then((opened) => opened.once('status', unlink), unlink);
    return call;
  };
  // Each open call listens.
  setMaxListeners(0, closed.signal);
  return {
    address,
    // After one failure the caller connects to all voters at once, which must not start a login on each.
    connect: async () => {},
    async unary(method, request, given) {
      const { channel, limits, unlink } = await start(given);
      return channel.unary(method, request, limits).finally(unlink);
    },
    serverStream: (method, request, given) => stream(given, (one, limits) => one.serverStream(method, request, limits)),
    duplex: (method, given) => stream(given, (one, limits) => one.duplex(method, limits)),
    close() {
      if (!closed.signal.aborted) release();
      closed.abort();
    },
  };
}

interface Route {
  /** Throws ClusterError 'unavailable'. */
  connection(onAttempt: (address: string, error: ClusterError | null) => void): Promise<Channel>;
  disconnect(): Promise<void>;
}

interface Pause {
  untilMs: number;
  /** The answer to calls until then. */
  error: ClusterError;
}

/** @param pauses after a failed login, by destination: one destination may lead to several voters */
function createRoute(
  { address, destination, tls, settings }: SshVoter,
  deps: SshRoutesDeps,
  pauses: Map<string, Pause>,
): Route {
  const { clock } = deps;
  const way = `through ssh ${destination}`;
  let current: { channel?: OwnChannel; forward?: SshForward; sinceMs?: number } = {};
  let attempt: Promise<Channel> | null = null;
  let wasDirect = false;
  let failures = 0;
  let pause: Pause | undefined;
  const unused = deps.early?.address === address ? [deps.early.forward] : [];

  const disconnect = async (): Promise<void> => {
    const { channel, forward } = current;
    current = {};
    channel?.close();
    await forward?.close();
  };

  const use = (proxy: ChannelProxy, connectTimeoutMs = settings.connectTimeoutMs): OwnChannel => {
    const proxies = new Map([[address, proxy]]);
    current.channel = createChannel(address, tls, {
      ...settings,
      ...(connectTimeoutMs && { connectTimeoutMs }),
      windowBytes,
      proxies,
    });
    return current.channel;
  };

  /** Returns 'silent' if the port has not answered within `waitMs`, and the error if something else has. */
  const tryDirectly = async (waitMs: number): Promise<OwnChannel | ClusterError | 'silent'> => {
    const proxy = settings.proxies?.get(address) ?? { address };
    let isAccepted = false;
    const channel = use({
      ...proxy,
      async connect(socket) {
        const opened = (await proxy.connect?.(socket)) ?? socket;
        isAccepted = true;
        return opened;
      },
    });
    const established = channel.establish().then(() => channel, asClusterError);
    const result = (await within(clock, waitMs, established)) ?? (isAccepted ? await established : 'silent');
    wasDirect ||= result === channel;
    if (result === channel) noteNeedsSsh(deps.env, address, destination, false);
    else channel.close();
    return result;
  };

  const logIn = async (early?: SshForward): Promise<OwnChannel> => {
    const forward = early ?? (await forwardThroughSsh(destination, address, deps));
    current.forward = forward;
    const channel = use({ address: forward.address, way }, deps.hasTerminal ? loginMs.withTerminal : loginMs.without);
    try {
      const established = channel.establish().then(() => channel);
      if ((await within(clock, slowLoginMs, established)) === null && forward.output() !== '')
        deps.warn(`ssh ${destination}: ${forward.output()}`);
      await established;
      current.sinceMs = clock.nowMs();
      if (early === undefined) noteNeedsSsh(deps.env, address, destination, true);
      return channel;
    } catch (thrown) {
      noteNeedsSsh(deps.env, address, destination, false);
      channel.close();
      const reason = await forward.close();
      throw forward.hasAnswered() || reason === '' ? thrown : sshError(address, destination, reason);
    }
  };

  const connect = async (): Promise<Channel> => {
    // The first lost connection costs no pause, because Ctrl-C ends ssh too and the command may have to clean up.
    if (current.sinceMs !== undefined && clock.nowMs() - current.sinceMs >= stableMs) failures = 0;
    else if (current.sinceMs !== undefined && ++failures > 1) {
      const error = new ClusterError('unavailable', `${address} (${way}): dropped the connection`);
      pause = { untilMs: clock.nowMs() + pauseAfterFailureMs(failures, ''), error };
    }
    await disconnect();
    const early = unused.pop();
    // On this computer, a loopback address is not the voter.
    const direct = isLoopback(hostAndPort(address).host)
      ? null
      : early
        ? 'silent'
        : await tryDirectly(wasDirect ? 2000 : headStartMs);
    if (direct instanceof ClusterError) {
      // The port is open, so the daemon is down, and ssh would find the same.
      if (wasDirect && isConnectionRefused(direct)) throw direct;
    } else if (direct !== null && direct !== 'silent') return direct;
    for (const one of [pause, pauses.get(destination)]) if (one && clock.nowMs() < one.untilMs) throw one.error;
    try {
      return await logIn(early);
    } catch (thrown) {
      const error = asClusterError(thrown);
      failures += 1;
      pause = { untilMs: clock.nowMs() + pauseAfterFailureMs(failures, error.message), error };
      if (error instanceof RouteError && !error.message.includes('open failed')) pauses.set(destination, pause);
      // The port may be open but far away, and this user may have no login.
      const late = direct === 'silent' && !wasDirect ? await tryDirectly(2000) : 'silent';
      if (late === 'silent' || late instanceof ClusterError) throw error;
      return late;
    }
  };

  return {
    disconnect,
    async connection(onAttempt) {
      if (attempt !== null) return attempt;
      if (current.channel?.isConnected()) return current.channel;
      attempt = connect().finally(() => {
        attempt = null;
      });
      attempt.then(
        () => onAttempt(address, null),
        (thrown: unknown) => onAttempt(address, asClusterError(thrown)),
      );
      return attempt;
    },
  };
}

const remedies: [RegExp, (destination: string) => string][] = [
  [/administratively prohibited/, () => 'set `AllowTcpForwarding local` in sshd_config on that host, or open its port'],
  [
    /open failed: connect failed/,
    () => 'the login works; check the daemon on that host: systemctl status claudecluster',
  ],
  [/Host key verification failed/, (destination) => `check the host key on a terminal: ${sshCommand(destination)}`],
  [
    /Permission denied/,
    (destination) =>
      `without a terminal, ssh needs an agent or a key without a passphrase; try: ${sshCommand(destination)}`,
  ],
];

const sshCommand = (destination: string): string =>
  ['ssh', ...sshDestination(destination).filter((word) => word !== '--')].join(' ');

/** The reason is in the message, because the error for several voters repeats only their messages. */
function sshError(address: string, destination: string, reason: string): ClusterError {
  const remedy = remedies.find(([pattern]) => pattern.test(reason))?.[1];
  return new RouteError('unavailable', `${address} (through ssh ${destination}): ${reason}`, {
    next: remedy?.(destination) ?? `check that this logs in: ${sshCommand(destination)}`,
  });
}
