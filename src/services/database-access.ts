/** The port and the password with which a service reaches its database. The host keeps both, apart from the data. */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { createDisk, readOrEmpty, removeDurable, writeTextAtomic } from '../base/files.ts';
import { type Fields, isRecord, readFields } from '../base/strict-fields.ts';
import { ClusterError } from '../errors.ts';
import { byKind, type DatabaseKind, type Engine } from './databases.ts';

export interface DatabaseAccess {
  port: number;
  /** The one that programs get. */
  password: string;
  /** While the password is being replaced, the database accepts these too. */
  alsoAccepted?: string[];
}

export const passwordsOf = ({ password, alsoAccepted = [] }: DatabaseAccess): string[] => [password, ...alsoAccepted];

/** Each unfinished change of a password adds one. */
export const passwordsMax = 8;

export type Accesses = { [Kind in DatabaseKind]?: DatabaseAccess | undefined };

/** A database in its service manager. Repeating a call has no effect. The promises reject with ClusterError. */
export interface DatabaseRunner {
  /** Creates the database if there is none, and returns when it accepts connections. It restarts after a crash. */
  start(): Promise<void>;
  /** Returns when its processes have ended. The next process, job or run of the service starts it again. */
  stop(): Promise<void>;
  /** Known after a start, unless the database has only its Unix socket. */
  access(): DatabaseAccess | undefined;
  /** Applies other passwords to the running database, to its next start, and to the programs that start from now on. */
  changeAccess(access: DatabaseAccess): Promise<void>;
  /** What its next start would use. Like `adopt`, it is absent where nodes share their ports. Never throws. */
  storedAccess?(): DatabaseAccess | undefined;
  /** Makes the next start use the login that a moved service had, unless that port is taken. Throws errno errors. */
  adopt?(access: DatabaseAccess): void;
}

export type DatabaseRunners = Record<DatabaseKind, DatabaseRunner>;

export const accessesOf = (runners: DatabaseRunners): Accesses => byKind(({ kind }) => runners[kind].access());

export async function stopDatabases(runners: DatabaseRunners): Promise<void> {
  await Promise.all(Object.values(runners).map((runner) => runner.stop()));
}

/** With `localhost`, clients would try ::1 first, where any program can listen. */
export const databaseAddress = '127.0.0.1';

const passwordFile = ({ field }: Engine, base: string): string => join(base, `${field}-password`);
const isPassword = (value: unknown): value is string => typeof value === 'string' && /^[0-9a-f]{48}$/.test(value);
export const isPasswordList = (value: unknown): value is string[] =>
  Array.isArray(value) && value.length > 0 && value.length <= passwordsMax && value.every(isPassword);
export const newPassword = (): string => randomBytes(24).toString('hex');

/** The password in a service's base directory, if this process may read it. Never throws. */
export function storedPassword(engine: Engine, base: string): string | undefined {
  const text = readOrEmpty(passwordFile(engine, base));
  return isPassword(text) ? text : undefined;
}

/** Reads a file with a `DatabaseAccess`. Never throws. */
export const readAccess = (file: string): DatabaseAccess | undefined => parseAccess(readFields(file));

export function parseAccess(value: unknown): DatabaseAccess | undefined {
  const { port, password, alsoAccepted } = isRecord(value) ? value : ({} as Fields);
  if (typeof port !== 'number' || !isPassword(password)) return undefined;
  return { port, password, ...(isPasswordList(alsoAccepted) && { alsoAccepted }) };
}

/** A database that restarts during a change of its password keeps accepting those of the running processes. */
export function resumeAccess(opened: DatabaseAccess, before: DatabaseAccess | undefined): DatabaseAccess {
  if (before?.port !== opened.port || !passwordsOf(before).includes(opened.password)) return opened;
  const alsoAccepted = passwordsOf(before).filter((one) => one !== opened.password);
  return alsoAccepted.length === 0 ? opened : { ...opened, alsoAccepted };
}

/** The values to mask in the output of a service's programs. */
export function withPasswords(secrets: Record<string, string>, accesses: Accesses): Record<string, string> {
  const passwords = Object.entries(accesses).flatMap(([kind, one]) =>
    one ? [[`${kind} password`, one.password]] : [],
  );
  return { ...secrets, ...Object.fromEntries(passwords) };
}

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
export async function openAccess(engine: Engine, base: string, holder: PortHolder): Promise<DatabaseAccess> {
  const { claim, release, hold, log } = holder;
  const file = passwordFile(engine, base);
  for (let tried = 0; tried < portsTried; tried += 1) {
    const port = claim();
    if (await hold(port))
      return { port, password: storedPassword(engine, base) ?? storePassword(engine, base, newPassword()) };
    log(`another program has port ${port}, so the ${engine.noun} gets a new port and a new password`);
    removeDurable(file, createDisk());
    release(port);
  }
  throw new ClusterError('unavailable', `the ${engine.noun} cannot listen on ${databaseAddress}`);
}

/** Returns it. Throws errno errors. */
export function storePassword(engine: Engine, base: string, password: string): string {
  if (storedPassword(engine, base) === password) return password;
  // The guard's own disk makes files readable for the daemon.
  writeTextAtomic(passwordFile(engine, base), password, createDisk(), 0o600);
  return password;
}
