/** Looks at a service's PostgreSQL or Redis from outside, without root and without its password. */
import { lstatSync } from 'node:fs';
import { connect } from 'node:net';
import { statFields } from '../../../base/boot.ts';
import { orElse, readOrEmpty } from '../../../base/files.ts';
import { databaseAddress } from '../../../services/database-access.ts';
import { type DatabaseKind, tooManyConnections } from '../../../services/databases.ts';
import { applicationName, collationMarkIn } from '../../../services/postgres.ts';
import type { HostDatabases } from '../../../services/service-host.ts';

export interface DatabaseCheck {
  /** Why it accepts no connection, or ''. It never quotes the server, which runs as the service. */
  problem: string;
  wasKilledForMemory: boolean;
}

const [notRunning, silent, restarting] = ['it is not running', 'it does not answer', 'it keeps restarting'];
/** Redis answers nobody while it runs a command. */
export const busy = 'it is busy';
/** By SQLSTATE, or by the first words of Redis. */
const refusals: Record<string, string> = {
  '57P03': 'it is starting, recovering or shutting down',
  '53300': tooManyConnections,
  '-ERR max': tooManyConnections,
};

/** The StartupMessage of protocol 3.0, after its length. */
const startup = `\0\x03\0\0user\0${applicationName}\0\0`;

interface Protocol {
  greeting: string;
  /** Matches an answer that asks for the password. */
  welcome: RegExp;
  /** Finds the key for `refusals` in any other answer. */
  codeOf(answer: string): string | undefined;
  /** Matches the title of a process that every crash replaces. */
  witness: RegExp;
}

const protocols: Record<DatabaseKind, Protocol> = {
  postgres: {
    greeting: `\0\0\0${String.fromCharCode(4 + startup.length)}${startup}`,
    welcome: /^R/,
    codeOf: (answer) =>
      answer
        .split('\0')
        .find((field) => /^C\w{5}$/.test(field))
        ?.slice(1),
    // PostgreSQL replaces all its processes when one is killed.
    witness: /^postgres: (\S+: )?checkpointer/,
  },
  redis: {
    greeting: 'PING\r\n',
    welcome: /^(-NOAUTH|\+PONG)/,
    codeOf: (answer) => /^-ERR max/.exec(answer)?.[0],
    witness: /^redis-server/,
  },
};

/**
 * Hangs up when the server asks for the password, which neither server logs. Returns '' or the problem.
 * @param connections how many the server must accept at the same time
 */
export function greet(kind: DatabaseKind, port: number, timeoutMs = 5_000, connections = 1): Promise<string> {
  const { greeting, welcome, codeOf } = protocols[kind];
  return new Promise((resolve) => {
    const socket = connect({ host: databaseAddress, port, timeout: timeoutMs });
    const finish = (problem: string): void => {
      resolve(problem);
      socket.destroy();
    };
    socket.on('timeout', () => finish(silent));
    for (const event of ['error', 'end']) socket.on(event, () => finish(notRunning));
    socket.once('data', (data: Buffer) => {
      const answer = data.toString('latin1');
      if (!welcome.test(answer)) finish(refusals[codeOf(answer) ?? ''] ?? 'it refuses them');
      else if (connections === 1) finish('');
      else void greet(kind, port, timeoutMs, connections - 1).then(finish);
    });
    socket.write(greeting);
  });
}

/** The mark ends with PostgreSQL's unit, so the earlier answer holds while that does not run. */
export function hasChangedCollation(databases: HostDatabases, service: string, before: boolean): boolean {
  const mark = orElse(() => lstatSync(collationMarkIn(databases.marks(service)), { throwIfNoEntry: false }), undefined);
  return mark !== undefined || (before && databases.processes(service).length === 0);
}

const hasState = (pids: number[], state: string): boolean => pids.some((pid) => statFields(pid)?.[0] === state);

/** Returns a function that checks the database. A lost witness shows a crash between two checks. */
export function createDatabaseProbe(
  kind: DatabaseKind,
  databases: Omit<HostDatabases, 'marks'>,
  service: string,
  ask: (port: number) => Promise<string> = (port) => greet(kind, port),
): () => Promise<DatabaseCheck> {
  const isWitness = (pid: number): boolean => protocols[kind].witness.test(readOrEmpty(`/proc/${pid}/cmdline`) ?? '');
  let witness: number | undefined;
  /** At the last two checks, because the witness ends a moment after the kill. */
  let kills: number[] = [];
  const withoutPort = (): string => (hasState(databases.processes(service), 'T') ? silent : witness ? '' : notRunning);
  return async () => {
    const hasRestarted = witness !== undefined && !isWitness(witness);
    const count = databases.memoryKills();
    const wasKilledForMemory = hasRestarted && kills.some((earlier) => count > earlier);
    kills = hasRestarted ? [count] : [...kills.slice(-1), count];
    if (hasRestarted || witness === undefined) witness = databases.processes(service).find(isWitness);
    const port = databases.port(service);
    // A held port keeps a connection waiting while the server is gone.
    if (hasRestarted && witness === undefined) return { problem: notRunning, wasKilledForMemory };
    const problem = port === undefined ? withoutPort() : await ask(port);
    return { problem: problem || (hasRestarted ? restarting : ''), wasKilledForMemory };
  };
}

const closeTimeoutMs = 2_000;
/** PostgreSQL keeps three connections for superusers, and refuses the others only after their password. */
const beyondReserve = 4;
/** With fewer processes, even a small `max_connections` has room. */
const crowdedProcesses = 15;

/** Like `createDatabaseProbe`, for the frequent checks of a deployment. It also finds short freezes and full pools. */
export function checkClosely(
  kind: DatabaseKind,
  databases: Omit<HostDatabases, 'marks'>,
  service: string,
): () => Promise<DatabaseCheck> {
  let roomAt = 0;
  const check = createDatabaseProbe(kind, databases, service, async (port) => {
    const pids = databases.processes(service);
    if (hasState(pids, 'T')) return silent;
    // The further connections could displace those of the application, so they are tried only when it has opened more.
    const mayBeFull = kind === 'postgres' && pids.length >= crowdedProcesses && pids.length > roomAt;
    const problem = await greet(kind, port, closeTimeoutMs, mayBeFull ? beyondReserve : 1);
    if (mayBeFull && problem === '') roomAt = pids.length;
    return problem === silent && kind === 'redis' && hasState(pids, 'R') ? busy : problem;
  });
  // One restart is enough here, while a condition needs several.
  return () => check().then((one) => (one.problem === restarting ? { ...one, problem: 'it has restarted' } : one));
}
