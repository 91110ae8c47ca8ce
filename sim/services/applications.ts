/** The releases of simulated applications. Their files are real enough for the guard, but nothing hashes them. */
import { createHash } from 'node:crypto';
import type { JobKind, ServiceSpec } from '../../src/ports/services.ts';
import { metadataDir, serviceStamp, specFile } from '../../src/release/service-tree.ts';
import { serviceStampFile } from '../../src/release/tree-hash.js';
import type { ServiceRelease } from '../../src/services/messages.ts';
import { type DirNode, type DiskNode, newDir } from '../world/disk.ts';

export const serviceNames = ['shop', 'blog', 'mail'];
export const timing = { readyMs: 2_000, soakMs: 150, stopMs: 3_000 };

export type Flaw = 'crashes' | 'hangs' | 'never listens' | 'healthy, then dead' | 'healthy, then failing';

export interface Behaviour {
  flaw: Flaw | null;
  /** The only host on which the flaw shows, or null for all. */
  onlyOn: string | null;
  /** It ignores SIGTERM, so its stop takes longer than `ready`. */
  slowToStop: boolean;
}

export interface ReleaseFiles extends ServiceRelease {
  hash: string;
  /** All disks share it. */
  tree: DirNode;
}

export type Release = ReleaseFiles & Behaviour;

function dirOf(entries: [string, DiskNode][]): DirNode {
  return { ...newDir(), entries: new Map(entries), durable: new Map(entries) };
}

function metadata(path: string, value: object): [string, DiskNode] {
  const text = JSON.stringify(value);
  return [path.slice(metadataDir.length + 1), { kind: 'file', text, synced: text }];
}

/** The stories combine few manifests, so all seeds share their files. */
const known = new Map<string, ReleaseFiles>();

export function releaseFiles(
  fields: Pick<ServiceSpec, 'name' | 'version' | 'hosts' | 'atOnce' | 'soakMs' | 'drainMs' | 'settleMs' | JobKind>,
): ReleaseFiles {
  const key = JSON.stringify(fields);
  const found = known.get(key);
  if (found !== undefined) return found;
  const spec: ServiceSpec = {
    v: 1,
    run: ['app'],
    port: 3_000 + serviceNames.indexOf(fields.name),
    health: { kind: 'http', host: '127.0.0.1', port: null, path: '/' },
    env: {},
    requires: ['TOKEN'],
    limits: {},
    ...timing,
    ...fields,
  };
  // A version is unique within a story. Few different hashes keep the caches of paths small.
  const hash = createHash('sha256').update(`${spec.name} ${spec.version}`).digest('hex');
  const version = serviceStamp({ buildHash: hash, version: spec.version, gitCommit: '' }, '2026-01-01T00:00:00.000Z');
  const tree = dirOf([[metadataDir, dirOf([metadata(specFile, spec), metadata(serviceStampFile, version)])]]);
  const files = { hash, spec, version, tree, sizeBytes: 1_000, inodes: 3 };
  known.set(key, files);
  return files;
}
