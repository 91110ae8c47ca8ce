/** Runs skopeo against one registry. */
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { openSync, unlinkSync, writeFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { isLoopback } from '../../../base/address.ts';
import { ownDescriptor } from '../../../base/open-file.ts';
import { withPeriodicCheck } from '../../../release/disk-space.ts';
import type { Variables } from '../../../services/environment.ts';
import { cannotFetch, explainFailure, type Fetch, networkAdvice, plainHttp } from './failures.ts';

export interface SkopeoOptions extends Fetch {
  env: Variables;
  signal: AbortSignal;
  /** The longest time without progress. skopeo itself would wait for ever. */
  idleMs: number;
}

/** Both functions throw ClusterError 'refused'. */
export interface Skopeo {
  /** Returns a manifest, or with `--config` its configuration, byte for byte. `version` is `:TAG` or `@DIGEST`. */
  inspect(version: string, ...flags: string[]): Promise<Buffer>;
  /** Adds the missing blobs to an OCI layout. The result of `progress` must change while data arrives. */
  copy(digest: string, layout: string, progress: () => number): Promise<unknown>;
}

/** skopeo has the same limit for a manifest and a configuration. */
const outputBytesMax = 4 * 1024 ** 2;

export function createSkopeo(options: SkopeoOptions): Skopeo {
  const { registry = '', repository } = options.reference;
  const name = registry ? `docker://${registry}/${repository}` : `docker://${repository}`;

  async function run(args: string[], withoutTls: string, cwd = '/', progress = () => 0): Promise<Buffer> {
    const attempt = (...flags: string[]): Promise<Buffer> => runWatched([...args, ...flags], cwd, progress, options);
    try {
      return await attempt().catch((thrown: Error) => {
        // As in Docker, only a registry on this machine may do without TLS.
        if (plainHttp.test(thrown.message) && isLoopback(registry.replace(/:\d+$/, ''))) return attempt(withoutTls);
        throw thrown;
      });
    } catch (thrown) {
      throw explainFailure(options, thrown);
    }
  }

  const unchanged = ['--preserve-digests', '--dest-oci-accept-uncompressed-layers', '--remove-signatures'];
  return {
    inspect: (version, ...flags) => run(['inspect', '--raw', ...flags, name + version], '--tls-verify=false'),
    copy: (digest, layout, progress) =>
      run(
        ['copy', '--quiet', '--retry-times=2', ...unchanged, `${name}@${digest}`, 'oci:.:fetched'],
        '--src-tls-verify=false',
        layout,
        progress,
      ),
  };
}

async function runWatched(args: string[], cwd: string, progress: () => number, options: SkopeoOptions) {
  const { idleMs, reference } = options;
  let last = { value: progress(), atMs: performance.now() };
  const checkProgress = async () => {
    const now = { value: progress(), atMs: performance.now() };
    if (now.value !== last.value) last = now;
    if (now.atMs - last.atMs < idleMs) return null;
    const why = `${reference.registry ?? 'the registry'} has sent nothing for ${idleMs / 1_000}s`;
    return cannotFetch(options, why, { next: networkAdvice });
  };
  using authFile = ownDescriptor(openAuthFile(options));
  const env = { ...options.env, REGISTRY_AUTH_FILE: `/proc/${process.pid}/fd/${authFile.fd}` };
  const settings = { cwd, env, encoding: 'buffer', maxBuffer: outputBytesMax, killSignal: 'SIGKILL' } as const;
  const { stdout } = await withPeriodicCheck(options.signal, checkProgress, (signal) =>
    promisify(execFile)('skopeo', args, { ...settings, signal }),
  );
  return stdout;
}

/** The file is in memory and has no name, so not even a killed build leaves the login behind. */
function openAuthFile({ reference: { registry }, login }: Fetch): number {
  const path = `/dev/shm/claudecluster-${randomUUID()}`;
  const fd = openSync(path, 'wx', 0o600);
  unlinkSync(path);
  const auths = login && registry ? { [registry]: { auth: Buffer.from(login.value).toString('base64') } } : {};
  writeFileSync(fd, JSON.stringify({ auths }));
  return fd;
}
