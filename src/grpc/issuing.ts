/** The CAs that issue, as a voter keeps them: `issuing/` in its data, for itself only; and their certificates, for everybody. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeJsonAtomic } from '../base/files.ts';
import { ClusterError } from '../errors.ts';
import type { Ca } from './ca.ts';
import { type Issuer, issuers, type Trust, trustSchema } from './trust.ts';

/** Keys of the issuing CAs, PEM. */
export type IssuingKeys = Record<Issuer, string>;

const trustFile = (data: string): string => join(data, 'trust.json');
/** Anyone who can read this file can issue certificates. */
export const issuingKeysFile = (data: string): string => join(data, 'issuing.json');

/** False for a cluster that was created without a root CA, as by 0.1.0. */
export const hasTrust = (data: string): boolean => existsSync(trustFile(data));

/** Checks whether this node has the keys of the issuing CAs. */
export const canIssue = (data: string): boolean => hasTrust(data) && existsSync(issuingKeysFile(data));

export function writeTrust(data: string, trust: Trust): void {
  writeJsonAtomic(trustFile(data), trust);
}

export function writeIssuingKeys(data: string, keys: IssuingKeys): void {
  writeJsonAtomic(issuingKeysFile(data), keys);
}

/** Throws ClusterError 'config' if the cluster has no root CA or the file is damaged. */
export function readTrust(data: string): Trust {
  return trustSchema.parse(readOr(trustFile(data), 'cannot create tokens or admit nodes'));
}

/** Throws ClusterError 'config'. */
export function readIssuingCas(data: string): Record<Issuer, Ca> {
  const { clusterId, authorities } = readTrust(data);
  const keys = readOr(issuingKeysFile(data), 'this node cannot issue certificates') as IssuingKeys;
  const caOf = (issuer: Issuer): Ca => ({ clusterId, certPem: authorities[issuer], keyPem: keys[issuer] });
  return Object.fromEntries(issuers.map((issuer) => [issuer, caOf(issuer)])) as Record<Issuer, Ca>;
}

function readOr(file: string, what: string): unknown {
  try {
    return JSON.parse(readFileSync(file, 'utf8'));
  } catch (cause) {
    const next = 'use a voter that was set up with `claudecluster init` or `join`';
    throw new ClusterError(
      'config',
      `${what}: ${file} cannot be read`,
      { seen: (cause as Error).message, next },
      cause,
    );
  }
}
