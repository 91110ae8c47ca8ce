/**
 * The layout of a service's release: the application's files, a hashed spec and an unhashed stamp. A marker in a base
 * directory selects these rules; nothing in a release does. Guards import this file, so it uses only Node.js builtins.
 */
import { lstatSync } from 'node:fs';
import { basename, join } from 'node:path';
import { isBuildHash } from '../base/build-hash.ts';
import { readTextOrNull } from '../base/files.ts';
import { isServiceName } from '../base/service-names.ts';
import { ClusterError } from '../errors.ts';
import type { ReleaseRef, VersionInfo } from '../ports/release-info.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { readImageSettings, withImageSettings } from './image-settings.ts';
import { invalid, invalidFieldIn, metadataDir, readMetadata } from './metadata.ts';
import { invalidSpecField, specPatterns } from './service-spec.ts';
import { dataLinkTarget, printable, serviceStampFile, type TreeHash, type TreeKind } from './tree-hash.js';

/** In a base directory. It contains the name of the service. */
export const serviceMarker = 'service-name';
export { metadataDir };
export const specFile = `${metadataDir}/service.json`;
/** How deeply the directories of a release may be nested. */
export const serviceDepthMax = 100;

/** The release that runs nothing: the hash of a tree with only the metadata directory. */
export const emptyRelease: string = 'f7f3f658d215ca06de481d45e1b74a28e74f7e1fe3de13d9fadec62276431f05';
export const emptyReleaseRef: ReleaseRef = { buildHash: emptyRelease, version: 'none', gitCommit: '' };

/** The service that a base directory belongs to, or null for the daemon's. Throws ClusterError 'disk' or errno errors. */
export function serviceOfBase(base: string): string | null {
  const path = join(base, serviceMarker);
  const name = readTextOrNull(path)?.trim() ?? null;
  if (name === null || isServiceName(name)) return name;
  throw new ClusterError('disk', `${path} is damaged`, { next: 'write the name of the service into it' });
}

export const kindOfBase = (base: string): TreeKind => (serviceOfBase(base) === null ? 'daemon' : 'service');

/** Returns null for the empty release. Follows no link in the release. Throws ClusterError 'release-invalid'. */
export function readSpec(releaseDir: string): ServiceSpec | null {
  const spec = readStoredSpec(releaseDir);
  return spec?.image === undefined ? spec : withImageSettings(spec, readImageSettings(releaseDir));
}

/** Like `readSpec`, without the settings of an image. The leader compares it with the manifest. */
export function readStoredSpec(releaseDir: string): ServiceSpec | null {
  const value = readMetadata(releaseDir, specFile);
  if (value === undefined) {
    if (readServiceVersion(releaseDir).buildHash === emptyRelease) return null;
    throw invalid(`${specFile} is missing`);
  }
  const field = invalidSpecField(value);
  if (field === null) return value as ServiceSpec;
  throw invalidFieldIn(specFile, field);
}

/** The directory of a release in which its commands start, or '' for the top. */
export const startDirectory = ({ workspace = '', built }: Pick<ServiceSpec, 'workspace' | 'built'>): string =>
  built?.output === undefined ? workspace : '';

/** The stamp of a release. A service speaks no cluster protocol and needs no particular Node.js. */
export function serviceStamp(release: ReleaseRef, builtAt: string): VersionInfo {
  return { ...release, builtAt, protocol: { min: 0, max: 0 }, node: '*' };
}

/** Reads the stamp without verifying it against the tree. Throws ClusterError 'release-invalid'. */
export function readServiceVersion(dir: string): VersionInfo {
  const stamp = (readMetadata(dir, serviceStampFile) ?? {}) as Record<string, unknown>;
  const malformed = (): ClusterError => invalid(`${serviceStampFile} is missing or malformed`);
  const text = (value: unknown, pattern: RegExp): string => {
    if (typeof value === 'string' && pattern.test(value)) return value;
    throw malformed();
  };
  const { buildHash } = stamp;
  const builtAt = text(stamp.builtAt, /^[\dTZ:.+-]{10,35}$/);
  if (!isBuildHash(buildHash) || Number.isNaN(Date.parse(builtAt))) throw malformed();
  const version = text(stamp.version, specPatterns.version);
  return serviceStamp({ buildHash, version, gitCommit: text(stamp.gitCommit, /^[\w-]{0,80}$/) }, builtAt);
}

/** Whether `releases/<hash>` has the files needed to start. It does not verify them. Never throws. */
export function isCompleteServiceTree(dir: string): boolean {
  const files = basename(dir) === emptyRelease ? [serviceStampFile] : [serviceStampFile, specFile];
  try {
    return (
      lstatSync(join(dir, metadataDir)).isDirectory() && files.every((file) => lstatSync(join(dir, file)).isFile())
    );
  } catch {
    return false;
  }
}

/** Checks that a hashed tree is a release of `service`, and returns its stamp. Throws ClusterError 'release-invalid'. */
export function checkServiceTree(service: string, dir: string, tree: TreeHash): VersionInfo {
  const stamp = readServiceVersion(dir);
  const spec = readSpec(dir);
  if (stamp.buildHash !== tree.hash || stamp.version !== (spec ?? emptyReleaseRef).version) {
    throw invalid(`${serviceStampFile} describes another release`);
  }
  if (spec !== null && spec.name !== service) throw invalid(`it belongs to ${spec.name}`, `a release of ${service}`);
  const stampEntry = { path: Buffer.from(serviceStampFile), mode: lstatSync(join(dir, serviceStampFile)).mode };
  const writable = [...tree.entries, stampEntry].find(({ mode }) => mode & 0o022);
  if (writable !== undefined) throw invalid(`other users can write to ${printable(writable.path)}`);
  checkDataLinks(tree, (spec?.unit ?? spec?.image) === undefined ? (spec?.data ?? []) : []);
  return stamp;
}

/** Hashing accepts every link of this form, because it does not read the spec. */
function checkDataLinks({ entries }: TreeHash, declared: string[]): void {
  for (const { kind, path, content } of entries) {
    if (kind !== 'link') continue;
    const name = path.toString('latin1');
    if (Buffer.from(content, 'hex').toString('latin1') === dataLinkTarget(name) && !declared.includes(name))
      throw invalid(`the link ${printable(path)} leaves the release, and is not listed in \`data\``);
  }
}
