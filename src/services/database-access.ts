/** The port and the password with which a service reaches its database. Both belong to the host, and not to the data. */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { createDisk, readOrEmpty, removeDurable, writeTextAtomic } from '../base/files.ts';
import { readFields } from '../base/strict-fields.ts';
import { ClusterError } from '../errors.ts';

export interface DatabaseAccess {
  port: number;
  password: string;
}

/** With `localhost`, clients would try ::1 first, where any program can listen. */
export const databaseAddress = '127.0.0.1';

const passwordFile = (base: string): string => join(base, 'database-password');
const isPassword = (value: unknown): value is string => typeof value === 'string' && /^[0-9a-f]{48}$/.test(value);
export const newPassword = (): string => randomBytes(24).toString('hex');

/** The password in a service's base directory, if this process may read it. Never throws. */
export function storedPassword(base: string): string | undefined {
  const text = readOrEmpty(passwordFile(base));
  return isPassword(text) ? text : undefined;
}

/** Reads a file with a `DatabaseAccess`. Never throws. */
export function readAccess(file: string): DatabaseAccess | undefined {
  const { port, password } = readFields(file);
  return typeof port === 'number' && isPassword(password) ? { port, password } : undefined;
}

/** The values to mask in the output of a service's programs. */
export const withPassword = (
  secrets: Record<string, string>,
  access: DatabaseAccess | undefined,
): Record<string, string> => (access === undefined ? secrets : { ...secrets, 'database password': access.password });

interface PortHolder {
  /** Returns the same port until `release`. */
  claim(): number;
  release(port: number): void;
  /** Listens on the port, also while the database is down. Returns false if another program has it. */
  hold(port: number): Promise<boolean>;
  log(text: string): void;
}

const portsTried = 5;

/**
 * Returns only a port that is held, because a client would give its password and its data to any program that listens
 * there. Calls for one service must not overlap. Throws errno errors or ClusterError.
 */
export async function openAccess(base: string, { claim, release, hold, log }: PortHolder): Promise<DatabaseAccess> {
  for (let tried = 0; tried < portsTried; tried += 1) {
    const port = claim();
    if (await hold(port)) return { port, password: storedPassword(base) ?? createPassword(base) };
    log(`another program has port ${port}, so the database gets a new port and a new password`);
    removeDurable(passwordFile(base), createDisk());
    release(port);
  }
  throw new ClusterError('unavailable', `the database cannot listen on ${databaseAddress}`);
}

function createPassword(base: string): string {
  const password = newPassword();
  // The guard's own disk makes files readable for the daemon.
  writeTextAtomic(passwordFile(base), password, createDisk(), 0o600);
  return password;
}
