/** Looks at a service's PostgreSQL from outside, without root and without its password. */
import { connect } from 'node:net';
import { statFields } from '../../base/boot.ts';
import { readOrEmpty } from '../../base/files.ts';
import { databaseAddress } from '../../services/database-access.ts';
import { applicationName } from '../../services/postgres.ts';
import type { HostDatabases } from '../../services/service-host.ts';

export interface DatabaseCheck {
  /** Why it accepts no connection, or ''. It never quotes the server, which runs as the service. */
  problem: string;
  wasKilledForMemory: boolean;
}

const [notRunning, silent] = ['it is not running', 'it does not answer'];
/** By SQLSTATE. */
const refusals: Record<string, string> = {
  '57P03': 'it is starting, recovering or shutting down',
  '53300': 'it has too many connections',
};

/** The StartupMessage of protocol 3.0, after its length. */
const startup = `\0\x03\0\0user\0${applicationName}\0\0`;
const greeting = Buffer.from(`\0\0\0${String.fromCharCode(4 + startup.length)}${startup}`);

/** Hangs up when the server asks for the password, which PostgreSQL does not log. Returns '' or the problem. */
export function greet(port: number, timeoutMs = 5_000): Promise<string> {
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
      const code = answer.split('\0').find((field) => /^C\w{5}$/.test(field)) ?? '';
      finish(answer.startsWith('R') ? '' : (refusals[code.slice(1)] ?? 'it refuses them'));
    });
    socket.write(greeting);
  });
}

const isCheckpointer = (pid: number): boolean =>
  /^postgres: (\S+: )?checkpointer/.test(readOrEmpty(`/proc/${pid}/cmdline`) ?? '');

/**
 * Returns a function that checks the database. PostgreSQL replaces all its processes when one is killed, so a lost
 * checkpointer shows a crash between two checks.
 */
export function createDatabaseProbe(databases: HostDatabases, service: string): () => Promise<DatabaseCheck> {
  let checkpointer: number | undefined;
  /** At the last two checks, because the checkpointer ends a moment after the kill. */
  let kills: number[] = [];
  const withoutPort = (): string =>
    databases.processes(service).some((pid) => statFields(pid)?.[0] === 'T') ? silent : checkpointer ? '' : notRunning;
  return async () => {
    const hasRestarted = checkpointer !== undefined && !isCheckpointer(checkpointer);
    const count = databases.memoryKills();
    const wasKilledForMemory = hasRestarted && kills.some((earlier) => count > earlier);
    kills = hasRestarted ? [count] : [...kills.slice(-1), count];
    if (hasRestarted || checkpointer === undefined) checkpointer = databases.processes(service).find(isCheckpointer);
    const port = databases.port(service);
    const problem = port === undefined ? withoutPort() : await greet(port);
    return { problem: problem || (hasRestarted ? 'it keeps restarting' : ''), wasKilledForMemory };
  };
}
