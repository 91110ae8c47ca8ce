/** Decrypted secrets. Root writes them below /run, and systemd passes each file to one unit as its credential. */

import { mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createDisk, readTextOrNull, writeJsonAtomic } from '../base/files.ts';
import { fieldsOf } from '../base/strict-fields.ts';
import type { ServiceGuardDeps } from '../guard/service/ports.ts';
import { type Accesses, type DatabaseAccess, readAccess } from '../services/database-access.ts';
import { byKind, type Engine } from '../services/databases.ts';
import { nodeVariables } from '../services/environment.ts';
import { readProxyHttp } from '../services/proxy-settings.ts';
import { type SecretFiles, storedValues } from '../services/secrets/revisions.ts';
import type { ServicePaths } from './service-paths.ts';

export interface Credential {
  secrets?: Record<string, string>;
  /** The revision of the secrets of a start. */
  revision?: string;
  /** The variables that name the node. The service cannot read the node's configuration. */
  node?: Record<string, string>;
  /** For the URLs of `uses`. */
  proxyHttp?: string;
  /** The value of PORT, if the host has assigned it. */
  port?: number | null;
  /** The start must fail, because the proxy will not route to it. */
  isPortTaken?: true | undefined;
  replica?: { name: string; release: string };
  /** A job or a run. A one-off command has no arguments here. */
  job?: { id: string; release: string; argv: string[]; outside?: true; isRun?: true };
}

type Writer = ServiceGuardDeps & { paths: ServicePaths };
type MaskWriter = SecretFiles & { paths: ServicePaths };

export const credentialFile = ({ secrets }: ServicePaths, unit: string): string => join(secrets, unit);

/** Throws errno errors. */
export function writeCredential(guard: Writer, unit: string, credential: Credential): void {
  writeMasks(guard);
  const node = nodeVariables(guard.paths.nodeConfig);
  writePrivate(
    credentialFile(guard.paths, unit),
    { ...credential, node, proxyHttp: readProxyHttp(guard.paths.base) },
    0o600,
  );
}

/** The credential of this process's unit. A JSON error would quote it, so a damaged one reads as empty. */
export const readCredential = (dir: string): Credential => fieldsOf(readTextOrNull(join(dir, 'secrets')) ?? '{}') ?? {};

/** All units of a service load this credential. Throws errno errors. */
export function writeDatabaseCredential(guard: MaskWriter, { field }: Engine, access: DatabaseAccess): void {
  writeMasks(guard);
  writePrivate(credentialFile(guard.paths, field), access, 0o600);
}

/** `dir` has the credentials of a unit, or root's files for a service. Never throws. */
export const readDatabaseCredentials = (dir: string): Accesses => byKind(({ field }) => readAccess(join(dir, field)));

/** Bounds the values that are kept after their revision is deleted. The journal may still have them. */
const formerMasksMax = 200;

/** Tells the log reader which values to hide. Throws errno errors. */
export function writeMasks(guard: MaskWriter): void {
  const stored = storedValues(guard);
  if (stored.length === 0) return;
  const former = readMasks(guard.paths).filter((value) => !stored.includes(value));
  // The reader has no fixed user. It reaches the file through a mount.
  writePrivate(guard.paths.masks, { values: [...stored, ...former.slice(0, formerMasksMax)] }, 0o644);
}

/** Throws errno errors. */
export function readMasks({ masks }: ServicePaths): string[] {
  const values = fieldsOf(readTextOrNull(masks) ?? '{}')?.values;
  return Array.isArray(values) ? values : [];
}

/** It does not use the guard's disk, which makes every file readable for the daemon. */
function writePrivate(path: string, value: object, mode: number): void {
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  writeJsonAtomic(path, value, createDisk(), mode);
}
