/** Looks at a service's PostgreSQL or Redis from outside, without root and without its password. */
import { lstatSync } from 'node:fs';
import { connect } from 'node:net';
import { statFields } from '../../base/boot.ts';
import { orElse, readOrEmpty } from '../../base/files.ts';
import { databaseAddress } from '../../services/database-access.ts';
import { type DatabaseKind, tooManyConnections } from '../../services/databases.ts';
import { applicationName, collationMarkIn } from '../../services/postgres.ts';
import type { HostDatabases } from '../../services/service-host.ts';

export interface DatabaseCheck {
  /** Why it accepts no connection, or ''. It never quotes the server, which runs as the service. */
  problem: string;
  wasKilledForMemory: boolean;
}

const [notRunning, silent] = ['it is not running', 'it does not answer'];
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

/** Hangs up when the server asks for the password, which neither server logs. Returns '' or the problem. */
export function greet(kind: DatabaseKind, port: number, timeoutMs = 5_000): Promise<string> {
  const { greeting, welcome, codeOf } = protocols[kind];
  return new Promise((resolve) => {
    const socket = connect({ host: databaseAddress, port, timeout: timeoutMs });
    const finish = (problem: string): void => {
      resolve(problem);
      socket.destroy();
    };
    socket.on('timeout', () => finish(silent));
    for (const event of ['error', 'end']) socket.on(event, () => finish(notRunning));
    socket.on('data', (data: Buffer) => {
      const answer = data.toString('latin1');
      finish(welcome.test(answer) ? '' : (refusals[codeOf(answer) ?? ''] ?? 'it refuses them'));
    });
    socket.write(greeting);
  });
}

/** The mark ends with PostgreSQL's unit, so the earlier answer holds while that does not run. */
export function hasChangedCollation(databases: HostDatabases, service: string, before: boolean): boolean {
  const mark = orElse(() => lstatSync(collationMarkIn(databases.marks(service)), { throwIfNoEntry: false }), undefined);
  return mark !== undefined || (before && databases.processes(service).length === 0);
}

/** Returns a function that checks the database. A lost witness shows a crash between two checks. */
export function createDatabaseProbe(
  kind: DatabaseKind,
  databases: Omit<HostDatabases, 'marks'>,
  service: string,
): () => Promise<DatabaseCheck> {
  const isWitness = (pid: number): boolean => protocols[kind].witness.test(readOrEmpty(`/proc/${pid}/cmdline`) ?? '');
  let witness: number | undefined;
  /** At the last two checks, because the witness ends a moment after the kill. */
  let kills: number[] = [];
  const withoutPort = (): string =>
    databases.processes(service).some((pid) => statFields(pid)?.[0] === 'T') ? silent : witness ? '' : notRunning;
  return async () => {
    const hasRestarted = witness !== undefined && !isWitness(witness);
    const count = databases.memoryKills();
    const wasKilledForMemory = hasRestarted && kills.some((earlier) => count > earlier);
    kills = hasRestarted ? [count] : [...kills.slice(-1), count];
    if (hasRestarted || witness === undefined) witness = databases.processes(service).find(isWitness);
    const port = databases.port(service);
    const problem = port === undefined ? withoutPort() : await greet(kind, port);
    return { problem: problem || (hasRestarted ? 'it keeps restarting' : ''), wasKilledForMemory };
  };
}
