/** Writes small service releases for tests. */
import { mkdirSync, mkdtempSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { ImageSettings } from '../../ports/images.ts';
import type { VersionInfo } from '../../ports/release-info.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { serviceOfBase, serviceStamp, specFile } from '../../release/service-tree.ts';
import { hashServiceTreeSync, serviceStampFile } from '../../release/tree-hash.js';

const defaults: ServiceSpec = {
  v: 1,
  name: 'shop',
  version: '1.0.0',
  run: ['node', 'server.js'],
  port: null,
  health: { kind: 'process' },
  hosts: { names: [], roles: [] },
  env: {},
  requires: [],
  readyMs: 60_000,
  soakMs: 10_000,
  stopMs: 30_000,
  atOnce: 1,
  limits: {},
};

export const imageSettings = (changes: Partial<ImageSettings> = {}): ImageSettings => ({
  arch: 'x64',
  id: `sha256:${'0'.repeat(64)}`,
  entrypoint: [],
  command: ['serve'],
  workdir: '/app',
  env: {},
  user: { uid: 1000, gid: 1000, name: 'app', isSubstitute: true },
  exposed: [],
  places: {},
  ...changes,
});

/** Adds the files and a spec to `dir`, and stamps it. */
export function writeServiceTree(
  dir: string,
  changes: Partial<ServiceSpec> = {},
  files: Record<string, string> = {},
): VersionInfo {
  const spec = { ...defaults, ...changes };
  for (const [path, text] of Object.entries({ [specFile]: JSON.stringify(spec), ...files })) {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), text, { mode: text.startsWith('#!') ? 0o755 : 0o644 });
  }
  const release = { buildHash: hashServiceTreeSync(dir).hash, version: spec.version, gitCommit: '' };
  const stamp = serviceStamp(release, '2026-01-01T00:00:00.000Z');
  writeFileSync(join(dir, serviceStampFile), JSON.stringify(stamp), { mode: 0o644 });
  return stamp;
}

/** Puts a release into a service's base directory, and returns its hash. */
export function addServiceRelease(
  base: string,
  changes: Partial<ServiceSpec> = {},
  files: Record<string, string> = {},
): string {
  const dir = mkdtempSync(join(base, 'releases', 'new-'));
  const { buildHash } = writeServiceTree(dir, { name: serviceOfBase(base) ?? 'shop', ...changes }, files);
  renameSync(dir, join(base, 'releases', buildHash));
  return buildHash;
}
