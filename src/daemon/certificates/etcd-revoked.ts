/**
 * The revocation list for etcd. etcd knows no node names; it reads a list of revoked serial numbers at each handshake.
 * Every voter therefore records its own serial numbers in the store, and writes the list for its own etcd.
 */
import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { createCrl, emptyCrl } from '../../api/ca.ts';
import { canIssue, readIssuingCas } from '../../api/trust.ts';
import { writeTextAtomic } from '../../base/files.ts';
import { parseAs } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { Revocation } from '../../cluster/members/revocations.ts';
import type { NodeConfig } from '../../config/node.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Store } from '../../ports/store.ts';
import { keepPolling, logAsDebug } from '../polling.ts';
import { readEtcdCertificates } from './own-files.ts';
import { putUntil } from './revoke.ts';

/** Poll interval for this node's certificate files, in ms. */
const pollMs = 10_000;

const serialsSchema = z.looseObject({
  serials: z.array(z.looseObject({ serial: z.string().regex(/^[0-9A-F]+$/), until: z.string() })),
});

/** The list in a voter's data/. If it is missing, etcd starts without one. */
export const etcdRevokedFile = (data: string): string => join(data, 'etcd-revoked.crl');

/**
 * Returns the serial numbers of that node's etcd certificates that may still be valid. Throws ClusterError
 * 'unavailable'.
 */
export async function etcdSerialsOf(store: Pick<Store, 'get'>, nodeId: string): Promise<string[]> {
  return (await readSerials(store, nodeId)).map(({ serial }) => serial);
}

async function readSerials(store: Pick<Store, 'get'>, nodeId: string): Promise<{ serial: string; until: string }[]> {
  const parsed = parseAs((await store.get(keys.etcdCertificates(nodeId)))?.value ?? '', serialsSchema);
  return 'value' in parsed ? parsed.value.serials : [];
}

/**
 * Ensures that the list has all revoked serial numbers. Call it before etcd starts and after each change. Never
 * rejects.
 */
export async function writeEtcdRevoked(
  data: string,
  revoked: readonly Revocation[],
  logger: Pick<Logger, 'warn'>,
): Promise<void> {
  const file = etcdRevokedFile(data);
  const serials = [...new Set(revoked.flatMap(({ etcd = [] }) => etcd))];
  try {
    // A cluster created by 0.1.0 has no key on its voters to sign the list with.
    if (!canIssue(data) || (existsSync(file) && hasAll(readFileSync(file), serials))) return;
    writeTextAtomic(file, serials.length === 0 ? emptyCrl : await createCrl(readIssuingCas(data).etcd, serials));
  } catch (thrown) {
    logger.warn(
      { error: asClusterError(thrown, 'disk').message },
      'cannot write the certificate revocation list for etcd',
    );
  }
}

/** Serial numbers are 16 random bytes, so a byte search is enough. Expired entries may stay in the list. */
const hasAll = (list: Buffer, serials: readonly string[]): boolean =>
  isComplete(list) && serials.every((serial) => list.includes(Buffer.from(serial, 'hex')));

/** Checks the length against the DER header. With a truncated list etcd rejects every connection. */
function isComplete(list: Buffer): boolean {
  const [tag, length = 0] = list;
  if (tag !== 0x30) return false;
  const more = length < 0x80 ? 0 : length - 0x80;
  if (more > 4 || list.length < 2 + more) return false;
  return list.length === 2 + more + (more === 0 ? length : list.readUIntBE(2, more));
}

export interface OwnSerials {
  config: Pick<NodeConfig, 'nodeId' | 'tls' | 'etcd'>;
  store: Pick<Store, 'get' | 'put' | 'grantLease'>;
  clock: Clock;
  logger: Pick<Logger, 'debug'>;
  /** Restores the list if it is missing. Without it etcd rejects every connection. */
  keepList(): Promise<void>;
}

/** Records this voter's serial numbers whenever they change, until `signal` aborts. Never rejects. */
export function recordOwnSerials(own: OwnSerials, signal: AbortSignal): Promise<void> {
  let recordedPems = '';
  const poll = async (): Promise<void> => {
    await own.keepList();
    const pems = readEtcdCertificates(own.config);
    if (pems.join('') !== recordedPems) await recordSerials(own, pems);
    recordedPems = pems.join('');
  };
  const onFailure = logAsDebug(own.logger, "cannot record this node's etcd certificates, retrying");
  return keepPolling({ clock: own.clock, everyMs: pollMs, poll, onFailure }, signal);
}

async function recordSerials({ config, store, clock }: OwnSerials, pems: readonly string[]): Promise<void> {
  const { nodeId } = config;
  const now = clock.wallIso();
  const known = (await readSerials(store, nodeId)).filter(({ until }) => Date.parse(until) > Date.parse(now));
  // Some voters use the same certificate as client and as peer.
  const mine = [...new Set(pems)].map((pem) => {
    const { serialNumber: serial, validTo } = new X509Certificate(pem);
    return { serial, until: new Date(validTo).toISOString() };
  });
  const more = mine.filter(({ serial }) => !known.some((one) => one.serial === serial));
  if (more.length === 0) return;
  const serials = [...known, ...more];
  const lastMs = Math.max(...serials.map(({ until }) => Date.parse(until)));
  await putUntil(store, clock, keys.etcdCertificates(nodeId), { until: new Date(lastMs).toISOString(), serials });
}
