/** Writes and reads `meta/` of a snapshot. Its files are plain, so that restic alone gets a user's secrets back. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { writeTextAtomic } from '../../base/files.ts';
import { fieldsOf, isRecord, isText } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import { certificateContext, type SealedCertificate } from '../../ports/proxy.ts';
import type { SnapshotContents, TaskResults } from '../../ports/snapshots.ts';
import { encodeList, type ReleaseList } from '../../release/list.ts';
import { formatEnvFile, parseEnvFile } from '../../services/env-file.ts';
import type { Variables } from '../../services/environment.ts';
import { isSecretName, maxSecrets, maxValueBytes } from '../../services/secrets/format.ts';
import { readHostKey } from '../../services/secrets/host-key.ts';
import { sealSecret } from '../../services/secrets/seal.ts';
import { isSealedCertificate } from '../../services/site.ts';
import { isSnapshotContents } from '../../services/snapshots/format.ts';
import type { MetaFile } from '../../services/snapshots/steps.ts';
import { leafId, pemOf } from '../proxy/certificates.ts';
import { openStored } from '../proxy/store.ts';
import type { ConductorDeps } from './ports.ts';

export type MetaFiles = Partial<Record<MetaFile, Buffer>>;

const contentsBytesMax = 1 << 20;
const json = (value: unknown): Buffer => Buffer.from(`${JSON.stringify(value, null, 2)}\n`);

export function damaged({ service }: ConductorDeps, what: string): ClusterError {
  const next = `it is damaged, or from a newer claudecluster; see the others: claudecluster snapshots list ${service}`;
  return new ClusterError('verify-failed', `the snapshot has no valid ${what}`, { next });
}

/** Fills `metaDir`, and returns notes. The directory's parent keeps other users out. Throws errno errors. */
export function writeMeta(
  deps: ConductorDeps,
  contents: SnapshotContents,
  secrets: Variables,
  list: ReleaseList | null,
): string[] {
  const { ownCertificates } = contents.settings;
  const own = openStored(deps.proxy, deps.service).filter(({ sealed }) => ownCertificates.includes(sealed.domain));
  const certificates = Object.fromEntries(
    own.map(({ sealed: { domain, chain }, pem }) => [domain, { chain, key: pem.slice(pem.lastIndexOf('-----BEGIN')) }]),
  );
  const files: MetaFiles = {
    'instance.json': json(contents),
    'secrets.json': json(secrets),
    'certificates.json': json(certificates),
    ...(existsSync(deps.envFile) && { environment: readFileSync(deps.envFile) }),
    ...(list && { 'release.list': encodeList(list) }),
  };
  mkdirSync(deps.metaDir, { recursive: true, mode: 0o700 });
  for (const [name, bytes] of Object.entries(files))
    writeFileSync(join(deps.metaDir, name), bytes, { mode: 0o600, flag: 'wx' });
  return ownCertificates
    .filter((domain) => !Object.hasOwn(certificates, domain))
    .map((domain) => `The certificate of ${domain} is not in the snapshot, because this host does not have it.`);
}

/** Throws ClusterError 'verify-failed' or 'refused'. */
export function contentsOf(deps: ConductorDeps, files: MetaFiles, service: string): SnapshotContents {
  const contents = fieldsOf(files['instance.json']?.toString('utf8', 0, contentsBytesMax) ?? '');
  if (!isSnapshotContents(contents)) throw damaged(deps, 'meta/instance.json');
  if (contents.service === service) return contents;
  const detail = { seen: JSON.stringify(contents.service), next: `use the restore file of ${service}` };
  throw new ClusterError('refused', 'the snapshot belongs to another service', detail);
}

/** Throws ClusterError 'verify-failed'. */
export function secretsOf(deps: ConductorDeps, files: MetaFiles): Variables {
  const secrets = fieldsOf(String(files['secrets.json']));
  const all = Object.entries(secrets ?? {});
  const isValid = all.every(
    ([name, value]) => isSecretName(name) && isText(value, maxValueBytes) && !value.includes('\0'),
  );
  if (secrets === null || !isValid || all.length > maxSecrets) throw damaged(deps, 'meta/secrets.json');
  return secrets as Variables;
}

export const variablesOf = (files: MetaFiles): Variables => parseEnvFile(String(files.environment ?? '')).values;

/**
 * Seals secrets and certificates for this host, and writes a missing environment file, except the variables in
 * `without`. Throws like `secretsOf`, and errno errors.
 */
export function restoreSecrets(
  deps: ConductorDeps,
  files: MetaFiles,
  without: string[] = [],
  logins: string[] = [],
): TaskResults['fetch'] {
  const { service, envFile } = deps;
  const hosts = [readHostKey(deps.keyFile).publicKey];
  const notes: string[] = [];
  const secrets = Object.entries(secretsOf(deps, files)).map(([name, value]) =>
    sealSecret(service, name, value, hosts, logins.includes(name) ? 'registry' : 'variable'),
  );
  const pairs = Object.entries(fieldsOf(String(files['certificates.json'])) ?? {});
  const certificates = pairs.flatMap(([domain, pair]): SealedCertificate[] => {
    const [chain, key] = isRecord(pair) ? [String(pair.chain), String(pair.key)] : ['', ''];
    const sealed = {
      domain,
      id: leafId(chain),
      chain,
      key: sealSecret(certificateContext(service, domain), 'key', key, hosts),
    };
    if (isSealedCertificate(sealed) && pemOf(chain, key) !== null) return [sealed];
    notes.push(`The certificate of ${JSON.stringify(domain.slice(0, 253))} is invalid. Import it again.`);
    return [];
  });
  if (files.environment !== undefined && !existsSync(envFile)) {
    deps.disk.mkdir(dirname(envFile));
    const all = Object.entries(variablesOf(files));
    const kept = all.filter(([name]) => !without.includes(name));
    // The guard's own disk would make it readable for the daemon.
    writeTextAtomic(envFile, kept.length === all.length ? files.environment : formatEnvFile(Object.fromEntries(kept)));
    if (kept.length > 0) notes.push(`${envFile} is restored, with ${kept.map(([name]) => name).join(', ')}.`);
  } else if (files.environment?.equals(readFileSync(envFile)) === false)
    notes.push(`${envFile} differs from the one in the snapshot, and stays as it is.`);
  return { secrets, certificates, notes };
}
